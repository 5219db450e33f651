"""`/data`, "Our data": the organisation's tables, disclosures, declared purposes and privacy budgets."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from starlette.requests import Request
from starlette.routing import Route

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.supervisor import JobStore
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.budgets import StatementLine, likelihood_factor, meaning, statement
from fabric_fl.reporting.disclosure_log import CALLS, Disclosure, Span, disclosures
from fabric_fl.web.auth.roles import for_role
from fabric_fl.web.auth.sessions import Person
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages, person
from fabric_fl.web.queries.questions import question_text
from fabric_fl.web.rendering import Page
from fabric_fl.web.state import Service
from fabric_fl.web.views.actions import Buttons, Decision, FormFields
from fabric_fl.workspace import actions
from fabric_fl.workspace.actions import ActionResult
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import FileRefused, StoredTable, TableStore
from fabric_fl.workspace.table_uses import DRAFT, JOB, TableCopy, TableUse, stored_copies, table_uses
from fabric_fl.workspace.users import ADMINISTRATOR, APPROVER, DATA_MANAGER, READER, ROLES
from fl_chaincode.codec import Record
from fl_chaincode.records import Budget, Declaration, Task

_EPSILONS = ("0.5", "1", "2", "3", "5", "8")
"""The privacy budgets (epsilon) that the page offers."""


class ListedTable(NamedTuple):
    """A stored table, as one user sees it.

    Attributes:
        use: What it is needed for; None if for nothing.
        is_own: Whether the user has added it.
        is_private: Whether it belongs to another person's unsent question, so that the user may not touch it.
    """

    table: StoredTable
    use: TableUse | None
    is_own: bool
    is_private: bool


def _as_listed(table: StoredTable, use: TableUse | None, who: Person | None) -> ListedTable:
    is_own = who is not None and table.owner.is_same(who.actor)
    is_trusted = is_own or (who is not None and ADMINISTRATOR in who.may)
    return ListedTable(table, use, is_own, is_private=use is not None and use.kind == DRAFT and not is_trusted)


@dataclass(frozen=True, kw_only=True)
class OurDataPage(Page):
    """The organisation's tables, disclosures, declarations and privacy budgets."""

    template = "ourdata.html"

    tables: tuple[ListedTable, ...]
    """The tables that people have added here."""
    copies: tuple[TableCopy, ...]
    """The copies of tables in the private folder."""
    titles: Mapping[str, str]
    """The words of each question on the page, by the ID of its task."""
    keeps: bool
    """Whether the server has access to the organisation's private folder."""
    declarations: tuple[Declaration, ...]
    """What the organisation has declared."""
    purposes: Sequence[str]
    """The purposes of the tasks in which it trains."""
    departed: tuple[Disclosure, ...]
    """The disclosure log: what the organisation has sent to the consortium, the newest first."""
    budgets: Sequence[tuple[Budget, tuple[StatementLine, ...], str]]
    """Each privacy budget, what was spent of it, and what it means."""
    epsilons: Sequence[tuple[str, str]]
    """The privacy budgets to choose from, each with its meaning."""


def data_routes(
    service: Service,
    pages: Pages,
    organisation: Organisation,
    buttons: Buttons,
    workspace: Workspace | None,
    jobs: JobStore | None = None,
) -> list[Route]:
    """Return the routes of the page /data, and of its buttons that declare or delete a table, or erase a patient."""
    me = service.caller.msp_id

    def tables(who: Person | None) -> tuple[ListedTable, ...]:
        if workspace is None:
            return ()
        uses = table_uses(workspace, jobs)
        return tuple(_as_listed(table, uses.get(table.id), who) for table in TableStore(workspace).all())

    def copies() -> tuple[TableCopy, ...]:
        return () if organisation.private is None else stored_copies(organisation.private)

    def named(form: FormFields) -> ListedTable:
        """Return the table that a form names, or raise FileRefused unless it exists and the sender may use it."""
        assert workspace is not None
        table = TableStore(workspace).find(form.text("table"))
        listed = _as_listed(table, table_uses(workspace, jobs).get(table.id), form.person)
        if listed.is_private:
            raise FileRefused("another person added this table", code="FL-PAGE-ROLE", remedy="Add your own table.")
        return listed

    def answer(snapshot: Snapshot, request: Request) -> Page:
        ledger = mirrored_ledger(snapshot, service.caller)
        sent = _disclosure_times(snapshot, me)
        first: dict[str, int] = {}
        for (task, _), (began, _) in sent.items():
            first[task] = min(began, first.get(task, began))

        def when(records: Sequence[Record]) -> Span | None:
            task = records[0].id if isinstance(records[0], Task) else getattr(records[0], "task", "")
            spans = [sent[task, function] for function in CALLS[type(records[0])] if (task, function) in sent]
            return (min(begin for begin, _ in spans), max(end for _, end in spans)) if spans else None

        trained = {task.purpose for task in ledger.tasks() if task.purpose and me in task.trainers}
        *of_tasks, of_itself = disclosures(ledger, me, when)
        of_tasks.sort(key=lambda each: -first.get(each.task, 0))
        listed, kept = tables(person(request)), copies()
        tasks = {each.task for each in of_tasks} | {each.task for each in kept}
        tasks |= {each.use.task for each in listed if each.use}
        return OurDataPage(
            tables=listed,
            copies=kept,
            titles={task: question_text(snapshot, task) for task in tasks - {""}},
            keeps=organisation.private is not None,
            declarations=ledger.declarations(me),
            purposes=sorted(trained),
            departed=(*of_tasks, of_itself),
            budgets=[(budget, statement(ledger, budget, first), meaning(budget)) for budget in ledger.budgets(me)],
            epsilons=[(epsilon, likelihood_factor(epsilon)) for epsilon in _EPSILONS],
        )

    def declare(own: Organisation, form: FormFields) -> ActionResult[Declaration]:
        table = named(form).table
        last = form.number("last_round") if form.optional("last_round") else None
        return actions.declare(own.connected, form.purpose(), table.path, last, private=own.private, in_subprocess=True)

    def delete(_: Organisation, form: FormFields) -> ActionResult[None]:
        assert workspace is not None
        table, use, *_rest = named(form)
        if use is not None and use.kind == JOB:
            remedy = "End the participation on the question's page first, or wait for the answer."
            raise FabricFLError(f"{table.name} is used for {use.task}", code="FL-FILE-USED", remedy=remedy)
        TableStore(workspace).delete(table.id)
        return ActionResult(f"{table.name} is deleted from this computer.", None)

    def forget(own: Organisation, form: FormFields) -> ActionResult[None]:
        if own.private is None:
            raise FabricFLError(
                "this web interface has no private folder", remedy="`fabric-fl data forget NAME` erases the person."
            )
        return actions.forget_patient(own.connected.ledger, own.private, form.text("name"))

    def local_key(request: Request) -> Hashable:
        return tables(person(request)), copies()

    page = pages.route("/data", answer, local_key)
    # Users with only the role `READER` may see the consortium's results, but not this page.
    staff_roles = tuple(role for role in ROLES if role != READER)
    routes = [
        Route("/data", for_role(staff_roles, page.endpoint, local=True)),
        buttons.route("/data/forget", Decision(DATA_MANAGER, forget), signs=False),
    ]
    if workspace is not None:
        routes.append(buttons.route("/data/declare", Decision(APPROVER, declare)))
        routes.append(buttons.route("/data/delete", Decision(DATA_MANAGER, delete), signs=False))
    return routes


def _disclosure_times(snapshot: Snapshot, me: str) -> Mapping[tuple[str, str], Span]:
    """Return when the organisation `me` first and last disclosed something on the ledger, by (task, contract function).

    Only the functions that disclose its information count, such as those that publish an update or declare a data set.
    """
    query = "SELECT task, function, min(time_ms), max(time_ms) FROM call WHERE msp_id = ? GROUP BY task, function"
    disclosing = {function for functions in CALLS.values() for function in functions}
    return {
        (task or "", function): (first, last)
        for task, function, first, last in snapshot.rows(query, me)
        if function in disclosing
    }
