"""`/data`, "Our data": the organisation's tables, disclosures, declared purposes and privacy budgets."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass

from starlette.requests import Request
from starlette.routing import Route

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.supervisor import JobStore
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.budgets import StatementLine, likelihood_factor, meaning, statement
from fabric_fl.reporting.disclosure_log import CALLS, Disclosure, Span, disclosures
from fabric_fl.web.auth.roles import for_role, request_roles
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages
from fabric_fl.web.rendering import Page
from fabric_fl.web.state import Service
from fabric_fl.web.views.actions import Buttons, Decision, FormFields
from fabric_fl.workspace import actions
from fabric_fl.workspace.actions import ActionResult
from fabric_fl.workspace.drafts import Drafts
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import StoredTable, TableStore
from fabric_fl.workspace.users import ADMINISTRATOR, APPROVER, DATA_MANAGER, READER, ROLES
from fl_chaincode.codec import Record
from fl_chaincode.records import Budget, Declaration, Task

_EPSILONS = ("0.5", "1", "2", "3", "5", "8")
"""The privacy budgets (epsilon) that the page offers."""


@dataclass(frozen=True, kw_only=True)
class OurDataPage(Page):
    """The organisation's tables, disclosures, declarations and privacy budgets."""

    template = "ourdata.html"

    tables: tuple[StoredTable, ...]
    """The tables on this computer."""
    used: Mapping[str, str]
    """By a table's ID, the task that uses it."""
    paused: Mapping[str, str]
    """By a table's ID, the paused task that needs it to resume."""
    drafted: Mapping[str, str]
    """By a table's ID, the unsent question that uses it."""
    may_declare: bool
    """Whether the reader can declare a table for a purpose here."""
    may_manage: bool
    """Whether the reader is a data manager."""
    keeps: bool
    """Whether the server has access to the organisation's private folder."""
    declarations: tuple[Declaration, ...]
    """What the organisation has declared."""
    purposes: Sequence[str]
    """The purposes of the tasks in which it trains."""
    departed: tuple[Disclosure, ...]
    """The disclosure log: what the organisation has sent to the consortium."""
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
    files = None if workspace is None else TableStore(workspace)

    def tables() -> tuple[StoredTable, ...]:
        return () if files is None else tuple(files.all())

    def used() -> dict[str, str]:
        """Return, by table ID, the task that uses each table."""
        desired_jobs = [] if jobs is None else jobs.desired_jobs()
        return {table: desired.task for desired in desired_jobs for table in desired.tables}

    def paused() -> dict[str, str]:
        """Return, by table ID, the paused task that needs each table to resume."""
        paused_jobs = {} if jobs is None else jobs.paused_jobs()
        return {table: task for task, job in paused_jobs.items() for table in job.tables}

    def drafted() -> dict[str, str]:
        """Return, by table ID, the unsent question that uses each table."""
        return (
            {} if workspace is None else {draft.file: draft.id for draft in Drafts(workspace).all() if not draft.task}
        )

    def named(form: FormFields) -> StoredTable:
        """Return the table that a form names. Only its owner or an administrator gets the table of an unsent draft."""
        assert files is not None
        assert form.person is not None
        number = form.text("table")
        is_private = number in drafted() and ADMINISTRATOR not in form.person.may
        return files.of(form.person.actor, number) if is_private else files.find(number)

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
        return OurDataPage(
            tables=tables(),
            used=used(),
            paused=paused(),
            drafted=drafted(),
            may_declare=files is not None and organisation.signs and APPROVER in request_roles(request),
            may_manage=DATA_MANAGER in request_roles(request),
            keeps=organisation.private is not None,
            declarations=ledger.declarations(me),
            purposes=sorted(trained),
            departed=disclosures(ledger, me, when),
            budgets=[(budget, statement(ledger, budget, first), meaning(budget)) for budget in ledger.budgets(me)],
            epsilons=[(epsilon, likelihood_factor(epsilon)) for epsilon in _EPSILONS],
        )

    def declare(own: Organisation, form: FormFields) -> ActionResult[Declaration]:
        table = named(form)
        last = form.number("last_round") if form.optional("last_round") else None
        return actions.declare(
            own.connected, form.text("purpose"), table.path, last, private=own.private, in_subprocess=True
        )

    def delete(_: Organisation, form: FormFields) -> ActionResult[None]:
        assert files is not None
        table = named(form)
        if task := used().get(table.id):
            remedy = "End the participation on the question's page first, or wait for the answer."
            raise FabricFLError(f"{table.name} is used for {task}", code="FL-FILE-USED", remedy=remedy)
        files.delete(table.id)
        return ActionResult(f"{table.name} is deleted from this computer.", None)

    def forget(own: Organisation, form: FormFields) -> ActionResult[None]:
        if own.private is None:
            raise FabricFLError(
                "this web interface has no private folder", remedy="`fabric-fl data forget NAME` erases the person."
            )
        return actions.forget_patient(own.connected.ledger, own.private, form.text("name"))

    def local_key(_: Request) -> Hashable:
        return tables(), *(tuple(tasks.items()) for tasks in (used(), paused(), drafted()))

    page = pages.route("/data", answer, local_key)
    # Users with only the role `READER` may see the consortium's results, but not this page.
    staff_roles = tuple(role for role in ROLES if role != READER)
    routes = [
        Route("/data", for_role(staff_roles, page.endpoint, local=True)),
        buttons.route("/data/forget", Decision(DATA_MANAGER, forget), signs=False),
    ]
    if files is not None:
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
