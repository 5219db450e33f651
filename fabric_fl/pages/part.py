"""`/tasks/TASK/part`: do we have what the question needs, and where? Then the organisation takes part by itself."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.countingtask import counting_ids
from fabric_fl.data import ReadingOptions, TableError, Terms
from fabric_fl.data.options import and_also
from fabric_fl.desk.apart import apart, seconds_for
from fabric_fl.desk.approvals import Answer, Approvals, Consent
from fabric_fl.desk.approvals import needed as approval_needed
from fabric_fl.desk.asking import Examined, Part, ask, examine, has_holdout, require_open
from fabric_fl.desk.choices import Choice, Choices
from fabric_fl.desk.drafts import Drafts
from fabric_fl.desk.files import BroughtFile, FileRefused, Files
from fabric_fl.desk.folder import Desk
from fabric_fl.desk.looking import look
from fabric_fl.desk.parts import DONE, NEEDS, WAITS, Keeper, PartError, Parts, State
from fabric_fl.desk.people import DATA_MANAGER, Actor, House
from fabric_fl.desk.seen import Seen
from fabric_fl.desk.statement import Basis
from fabric_fl.errors import FabricFLError
from fabric_fl.explain.duties import ARRAYS, LOG, NOTHING, PROGRAM, TABLE, brought, holds_out, run_command
from fabric_fl.explain.leaving import REFUSED, TAKEN_BACK
from fabric_fl.explain.outcome import terms_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.mirror import Reading, mirrored_ledger
from fabric_fl.ledger.waiting import missing
from fabric_fl.pages import reports
from fabric_fl.pages.door import posted
from fabric_fl.pages.organisation import Organisation
from fabric_fl.pages.rendering import Remembered
from fabric_fl.pages.reports.records import find, needed
from fabric_fl.pages.roles import for_role, require_signing
from fabric_fl.pages.service import Service
from fabric_fl.pages.site import Pages, logged_in
from fl_chaincode.records import Head, Task
from hlf.profile import ParticipantFile

_FILE, _COLUMNS, _APPROVAL, _RUNS = "Your file", "Your columns", "Approval", "It runs by itself"
_ABSENT = "-"
"""Chosen for a column that the table does not have."""
_HOLDOUT = 0.2
_STARTS = 3
"""A participation that was started this often counts as failed, even if it left no message."""


class Participating:
    """What the pages need to let an organisation take part.

    Args:
        desk: Where its people keep what they bring and decide.
        settings: Its participant.json.

    Attributes:
        choices: What people have said of their tables.
        files: These tables.
        parts: Participations.
        keeper: Starts them, once it was told to begin.
        approvals: What somebody was asked to approve.
    """

    def __init__(self, desk: Desk, settings: ParticipantFile) -> None:
        self.desk = desk
        self.settings = replace(settings, stores={}, store_options={})  # processes that read tables get no credentials
        self.choices = Choices(desk)
        self.files = Files(desk)
        self.parts = Parts(desk, settings.private)
        self.keeper = Keeper(self.parts, self.files)
        self.approvals = Approvals(desk)

    @property
    def needs_approval(self) -> bool:
        """Return whether nobody takes part without an approval. That may change while the page runs."""
        is_there = (self.desk.profile / "participant.json").exists()
        return approval_needed(self.desk.profile) if is_there else self.settings.approval

    def stop(self, task: str, *, unapproved: bool = False) -> None:
        """End a participation for good, and delete its copy of the table.

        Args:
            task: The task's id.
            unapproved: Its approval was taken back, so that a process that was begun elsewhere ends by itself.

        Raises:
            PartError: Somebody else's process takes part.
        """
        wish = self.parts.wish(task)
        with suppress(PartError) if unapproved else nullcontext():
            self.parts.end(task)
        if wish is not None and wish.file:
            self._release(task, wish.file)

    def forget_ended(self, has_ended: Callable[[str], bool]) -> None:
        """Delete the tables and drafts of questions that have ended, with or without a result."""
        for wish in self.parts.wishes():
            state = self.parts.state(wish.task)
            is_idle = state is not None and state.name in (NEEDS, WAITS)
            has_failed = (state is not None and state.last is not None) or len(wish.processes) >= _STARTS
            if is_idle and has_failed and has_ended(wish.task):
                self.stop(wish.task)
        for task, choice in self.choices.with_tables().items():
            if has_ended(task):
                self._release(task, choice.file)
        drafts = Drafts(self.desk)
        for draft in drafts.all():
            if draft.task and has_ended(draft.task) and self._release(draft.task, draft.file):
                drafts.delete(draft.id)

    def _release(self, task: str, file: str) -> bool:
        """Delete a question's table unless a participation still reads it. Return whether it is deleted."""
        if self.parts.need(file):
            return False
        self.files.delete(file)
        if (choice := self.choices.of(task)).file == file:
            self.choices.keep(task, replace(choice, file=""))
        return True

    def consent(self, task: str) -> Consent:
        """Return whether the organisation may take part with what it last asked an approver about."""
        asked = self.approvals.asked(task)
        return self.approvals.consent(
            task,
            is_needed=self.needs_approval,
            is_covered=lambda decision: asked is not None and decision.covers(asked.basis, asked.export),
        )

    def rehearse(self, task: Task, file: BroughtFile, reading: ReadingOptions) -> tuple[str, ...]:
        """Run the organisation's own part without sending anything. Return what it should know before it joins.

        Raises:
            TableError: `participant run` would stop with this error.
        """
        leaves = _examined(task, self.part(task.to_json(), TABLE, file, reading)).leaving
        if leaves is not None and leaves.obstacle is not None:
            message, code, remedy = leaves.obstacle
            raise TableError(message, code=code, remedy=remedy)
        return () if leaves is None else leaves.told

    def part(self, task: Mapping[str, Any], brings: str, file: BroughtFile | None, reading: ReadingOptions) -> Part:
        """Return with what the organisation would take part: for the rehearsal, the approval and the process."""
        if file is None or brings == NOTHING:
            return Part(self.settings)
        holdout: Path | float | None = None
        if brings == TABLE and holds_out(task):
            holdout = _HOLDOUT
        elif brings == ARRAYS and apart(has_holdout, file.path):
            holdout = file.path
        return Part(self.settings, file.path, holdout, reading, is_log=brings == LOG)

    def begin(self, ledger: FLLedger, task: str, part: Part, file: BroughtFile | None, by: Actor) -> None:
        """Have a participation started. It waits if an approval is needed, or if an approver has declined."""
        require_open(ledger, task)
        if self.needs_approval or self.consent(task).answer is Answer.NO:
            hands = (*([file.owner] if file else []), *self.choices.of(task).hands)
            ask(self.desk, ledger, task, part, by, file.name if file else "", hands=hands, read=_examined)
        words = [] if part.data is None else ["--log" if part.is_log else "--data", str(part.data)]
        words += [] if part.holdout is None else ["--holdout", str(part.holdout)]
        words += ["--profile", str(self.desk.profile.absolute())]
        self.parts.begin(task, words, person=by.name, file=file.id if file else "", reading=part.reading)
        self.keeper.wake()


def _examined(task: Task, part: Part) -> Examined:
    return apart(examine, task, part, seconds=seconds_for(part.data.stat().st_size if part.data else 0))


@dataclass(frozen=True)
class Asked:
    """What a task asks of this organisation.

    Attributes:
        record: The task's, or that of the one in which its data is counted first.
        terms: What its columns mean; None where it has none.
        brings: A table, arrays, a log, nothing, or a program of its own.
        head: Where the task stands.
    """

    record: Mapping[str, Any]
    terms: Terms | None
    brings: str
    head: Mapping[str, Any]


def part_routes(service: Service, pages: Pages, organisation: Organisation, taking: Participating) -> list[Route]:
    """Return the page on which a data manager takes part, and what its buttons call."""
    me = service.caller.msp_id
    looked = Remembered(16)

    def asked(reading: Reading, task: str) -> Asked:
        first, *others = [task, *counting_ids(task)]
        record = next((found for name in (first, *others) if (found := find(reading, Task, name))), None)
        record = record or needed(reading, Task, first)
        head = needed(reading, Head, record["id"])
        return Asked(record, terms_of(record.get("data")), brought(record, me), head)

    async def seen(question: Asked, choice: Choice) -> tuple[BroughtFile | None, Seen | None, FabricFLError | None]:
        """Return the table that was brought, how it is understood, or why it cannot be."""
        if not choice.file:
            return None, None, None
        try:
            file = taking.files.find(choice.file)
            if question.brings != TABLE or question.terms is None:
                return file, None, None
            terms, known = question.terms, taking.choices.known
            schema = terms.schema if terms.crossing is None else terms.crossing.schema_of(terms.schema, me)
            key = (file.id, question.record["data"], repr(choice.said), repr(known))
            seconds = seconds_for(file.size)
            table = await looked.get(
                key, lambda: apart(look, file.path, schema, choice.said, dict(known), seconds=seconds)
            )
        except FileRefused as error:
            return None, None, error
        except TableError as error:
            return file, None, file.named(error)
        return file, table, None

    async def rehearsed(
        question: Asked, file: BroughtFile | None, table: Seen | None
    ) -> tuple[tuple[str, ...], FabricFLError | None]:
        """Return what to know before joining with a table that is matched, or what would stop it later."""
        if file is None or table is None or not table.is_ready:
            return (), None
        task = Task.from_json(question.record)
        key = (file.id, task.id, repr(table.reading), service.news.number)  # other analyses may have begun since
        try:
            return await looked.get(key, lambda: taking.rehearse(task, file, table.reading)), None
        except TableError as error:
            return (), file.named(error)

    async def show(request: Request) -> Response:
        task = request.path_params["task"]
        with service.reading() as reading:
            question, names = asked(reading, task), reports.names(reading)
            status = reports.task_report(reading, service.caller, question.record["id"])
            is_missing = me in missing(mirrored_ledger(reading, service.caller).status(question.record["id"]))
            has_ended = reports.has_ended(reading, task)
        choice, state = taking.choices.of(task), taking.parts.state(task)
        file, table, problem = (None, None, None) if state is not None or has_ended else await seen(question, choice)
        warnings, obstacle = await rehearsed(question, file, table)
        values = {
            "names": names,
            "live": state is not None,
            "task": task,
            "question": reports.question(question.terms) if question.terms else "",
            "it": status,
            "is_counting": question.record["id"] != task,
            "asks": me in question.record["trainers"] or me in question.record["validators"],
            "brings": question.brings,
            "command": run_command(question.record, me),
            "signs": organisation.signs,
            "is_missing": is_missing,
            "refused": REFUSED,
            "taken_back": TAKEN_BACK,
            "state": state,
            **(approval := _approval(taking, task, Task.from_json(question.record))),
            **_steps(state, table, question.brings, is_approved=approval["is_asked"], lacks=approval["lacks"]),
            "file": file,
            "seen": table,
            "shown": "" if table is None else shown(table),
            "problem": problem,
            "warnings": warnings,
            "obstacle": obstacle,
            "has_ended": has_ended,
            "look_again": "again" in request.query_params,
        }
        return HTMLResponse(await run_in_threadpool(pages.render, "part.html", request, values))

    async def bring(request: Request) -> Response:
        """Take a table that was just brought in the place of an earlier one."""
        task, form = request.path_params["task"], await posted(request)
        old, new, who = taking.choices.of(task), form.get("file", ""), logged_in(request).actor
        if new:
            taking.files.of(who, new)  # or it is rejected
        with service.reading() as reading:
            question = asked(reading, task)
        table = (await seen(question, Choice(new, old.said)))[1]
        # most likely the same table, in which somebody has corrected a cell
        is_same = not new or (table is not None and old.said.columns.keys() <= {*table.headers})
        said = old.said if is_same else ReadingOptions(missing=taking.choices.nothing)
        if new and question.terms is not None:
            said = said.for_another_table(question.terms.schema)
        taking.choices.keep(task, Choice(new, said, old.hands if is_same else ()))
        if old.file and old.file != new and not taking.parts.need(old.file):
            taking.files.delete(old.file)
        return RedirectResponse(request.url.path.removesuffix("/file"), 303)

    async def say(request: Request) -> Response:
        """Take what somebody has said of the table, and begin if that is how it was shown and nothing is open."""
        task, form = request.path_params["task"], await posted(request)
        with service.reading() as reading:
            question = asked(reading, task)
        before = taking.choices.of(task)
        choice = Choice(
            before.file, said(form, before.said), (*dict.fromkeys((*before.hands, logged_in(request).actor)),)
        )
        file, table, problem = await seen(question, choice)
        taking.choices.keep(task, choice)
        is_shown = table is None or form.get("shown") == shown(table)
        needs_file = question.brings not in (NOTHING, PROGRAM)
        is_ready = (table is None or table.is_ready) and (file is not None or not needs_file)
        begins = "begin" in form and problem is None and is_shown and is_ready
        if not begins or (await rehearsed(question, file, table))[1] is not None:
            return RedirectResponse(f"{request.url.path}?again", 303)
        await run_in_threadpool(begin, request, task, question, file, table)
        return RedirectResponse(request.url.path, 303)

    def begin(request: Request, task: str, question: Asked, file: BroughtFile | None, table: Seen | None) -> None:
        require_signing(organisation)
        part = taking.part(question.record, question.brings, file, table.reading if table else ReadingOptions())
        taking.begin(organisation.connected.ledger, task, part, file, logged_in(request).actor)
        if table is not None:
            taking.choices.remember(table.reading)

    async def end(request: Request) -> Response:
        """End a participation, for good if somebody says so, or begin anew where only a person could go on."""
        task, form = request.path_params["task"], await posted(request)
        await run_in_threadpool(taking.stop if "for_good" in form else taking.parts.end, task)
        return RedirectResponse(request.url.path.removesuffix("/end"), 303)

    def refuse(request: Request) -> Response:
        """Tell the others that the organisation does not take part."""
        require_signing(organisation)
        task = request.path_params["task"]
        organisation.decline(task)
        House(taking.desk).log(logged_in(request).name, f"said that we do not take part in {task}")
        return RedirectResponse(request.url.path.removesuffix("/refuse"), 303)

    page = "/tasks/{task}/part"
    return [
        Route(page, for_role(DATA_MANAGER, show), methods=["GET"]),
        Route(page, for_role(DATA_MANAGER, say), methods=["POST"]),
        Route(f"{page}/file", for_role(DATA_MANAGER, bring), methods=["POST"]),
        Route(f"{page}/end", for_role(DATA_MANAGER, end), methods=["POST"]),
        Route(f"{page}/refuse", for_role(DATA_MANAGER, refuse), methods=["POST"]),
    ]


def _approval(taking: Participating, task: str, record: Task) -> dict[str, Any]:
    """Return what an approver was asked, who can approve it, and the latest decision if it was a refusal."""
    consent = taking.consent(task)
    is_asked = taking.needs_approval or consent.answer is Answer.NO
    asked = taking.approvals.asked(task) if is_asked else None
    is_outdated = asked is not None and asked.basis.plan != Basis.of(record).plan
    return {
        "asked": asked,
        "is_asked": is_asked,
        "is_outdated": is_outdated,
        "approved": taking.approvals.stands(task) is not None,
        "lacks": asked is not None and (is_outdated or not consent.allows),
        "no": taking.approvals.refusal(task) if asked and taking.approvals.is_decided(asked) else None,
        "approvers": [] if asked is None else taking.approvals.approvers(asked),
    }


def _steps(state: State | None, table: Seen | None, brings: str, *, is_approved: bool, lacks: bool) -> dict[str, Any]:
    """Return the steps of taking part, and which of them is open. Nothing runs while an approval lacks."""
    steps = [_FILE, *[_COLUMNS] * (brings == TABLE), *[_APPROVAL] * is_approved, _RUNS]
    last = state.last if state is not None and state.name == NEEDS else None
    is_refused = last is not None and last.code.startswith("FL-APPROVAL-")
    is_open = is_refused or (lacks and state is not None and state.name != DONE)
    step = _APPROVAL if is_open and is_approved else _RUNS if state else _COLUMNS if table else _FILE
    return {"steps": steps, "step": step}


def said(form: Mapping[str, str], before: ReadingOptions) -> ReadingOptions:
    """Return what a form says of how a table is to be read.

    Args:
        form: Fields such as `column.age`, whose value is a header of the table.
        before: What was said earlier, and holds where the form does not ask again.
    """
    given: dict[str, dict[str, str]] = {}
    for field, value in form.items():
        kind, dot, name = field.partition(".")
        if dot and value:
            given.setdefault(kind, {})[name] = value
    chosen, spans = given.get("column", {}), given.get("span", {})
    for name, dates in spans.items():  # pressed: it is counted, and no column has it
        chosen.pop(name, None)
        given.setdefault("since", {})[name], given.setdefault("until", {})[name] = _texts(dates, 2)
    columns = {header: name for name, header in chosen.items() if header != _ABSENT}
    for role in ("since", "until"):
        for name, header in given.get(role, {}).items():
            if name not in chosen:
                columns[header] = and_also(columns.get(header, ""), f"{name}.{role}")
    yes = _lists(before.yes) | {name: [word] for name, word in given.get("yes", {}).items()}
    no = _lists(before.no)
    levels, missing = {name: dict(meant) for name, meant in before.levels.items()}, [*before.missing]
    for text in given.get("means", {}).values():
        name, word, answer = _texts(text, 3)  # of a column, and what it means there; "" where it means nothing
        if not answer:
            missing.append(word)
        elif answer in ("yes", "no"):
            (yes if answer == "yes" else no).setdefault(name, []).append(word)
        else:
            levels.setdefault(name, {})[word] = answer
    answers = {**before.answers, **given.get("answer", {})}
    return ReadingOptions(
        columns,
        given.get("unit", {}),
        tuple(name for name, header in chosen.items() if header == _ABSENT),
        tuple(word for word in dict.fromkeys(missing) if word not in given.get("value", {}).values()),
        form.get("decimal") or before.decimal,
        form.get("dates") or before.dates,
        before.encoding,
        form.get("sheet") or before.sheet,
        yes,
        no,
        levels=levels,
        answers={key: answer for key, answer in answers.items() if key not in given.get("change", {})},
    )


def _lists(given: Mapping[str, str | Sequence[str]]) -> dict[str, list[str]]:
    return {name: [words] if isinstance(words, str) else [*words] for name, words in given.items()}


def _texts(text: str, count: int) -> list[str]:
    """Return the texts that a field of this page has as JSON."""
    with suppress(ValueError, TypeError):
        texts = [*map(str, json.loads(text))]
        if len(texts) == count:
            return texts
    raise FabricFLError("this form is not one of this page", code="FL-PAGE", remedy="Load the page anew.")


def shown(table: Seen) -> str:
    """Return by what a form knows how the table was understood when it was shown."""
    return json.dumps([sorted(table.reading.arguments()), table.complete])
