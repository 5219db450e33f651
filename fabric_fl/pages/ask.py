"""Asking a question: a table is dropped, four sentences have blanks, and a plan is sent to the others."""

from __future__ import annotations

import datetime
import logging
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.countingtask import counting_ids, name_of
from fabric_fl.data import Terms
from fabric_fl.data.drafting import CATEGORY, DATE, NUMBER, YES_NO
from fabric_fl.data.errors import TableError
from fabric_fl.desk.apart import apart, seconds_for
from fabric_fl.desk.choices import Choice, Choices
from fabric_fl.desk.drafts import Draft, Drafts
from fabric_fl.desk.files import Files
from fabric_fl.desk.folder import Desk
from fabric_fl.desk.looking import look
from fabric_fl.desk.people import ASKER, DATA_MANAGER
from fabric_fl.errors import FabricFLError
from fabric_fl.explain.planned import leaving, planned
from fabric_fl.ledger.mirror import Reading
from fabric_fl.ledger.names import in_words
from fabric_fl.pages.door import form
from fabric_fl.pages.organisation import Organisation
from fabric_fl.pages.part import Participating
from fabric_fl.pages.proposals import Verdict, judge
from fabric_fl.pages.rendering import Remembered
from fabric_fl.pages.reports import has_ended, members
from fabric_fl.pages.reports.records import find
from fabric_fl.pages.roles import for_role, held, require_signing
from fabric_fl.pages.service import CopyMissing, Service
from fabric_fl.pages.site import Pages, logged_in
from fabric_fl.questions.questions import Said, Understood, task_file, understand
from fabric_fl.questions.taskfile import TaskDraft, read_task_file
from fl_chaincode.groups import LEAST
from fl_chaincode.records import Task

logger = logging.getLogger(__name__)

_KEPT = 32
"""Tables whose understanding is remembered."""
_KINDS = {YES_NO: "yes or no", NUMBER: "a number", CATEGORY: "a category", DATE: "a date"}.items()
_LOOK_S = 2.0
_WEEKS = 6
"""After so many weeks a question lapses, unless its asker says otherwise."""


def ask_routes(
    service: Service, pages: Pages, organisation: Organisation, desk: Desk, taking: Participating | None = None
) -> list[Route]:
    """Return the addresses under which a question is written and sent.

    Args:
        service: What the pages show.
        pages: Renders them.
        organisation: In whose name it is sent.
        desk: Where questions and tables lie.
        taking: Lets the organisation take part from here, too; None if it cannot.
    """
    asking = _Asking(service, pages, organisation, desk, taking)
    return [
        Route("/ask", for_role(ASKER, asking.begin), methods=["POST"]),
        Route("/ask/{draft}", for_role(ASKER, asking.show), methods=["GET"]),
        Route("/ask/{draft}", for_role(ASKER, asking.said), methods=["POST"]),
        Route("/ask/{draft}/plan", for_role(ASKER, asking.plan), methods=["GET"]),
        Route("/ask/{draft}/plan", for_role(ASKER, asking.sent), methods=["POST"]),
        Route("/ask/{draft}/delete", for_role(ASKER, asking.forget), methods=["POST"]),
    ]


class _Asking:
    """The pages of one organisation's questions."""

    def __init__(
        self, service: Service, pages: Pages, organisation: Organisation, desk: Desk, taking: Participating | None
    ) -> None:
        self._service = service
        self._pages = pages
        self._organisation = organisation
        self._drafts = Drafts(desk)
        self._files = Files(desk)
        self._choices = Choices(desk)
        self._taking = taking
        self._read = Remembered(_KEPT)

    async def begin(self, request: Request) -> Response:
        """Begin a question about a table that lies at the desk."""
        who = logged_in(request).actor
        file = self._files.of(who, form(await request.body()).get("file", ""))
        said = Said(missing=self._choices.nothing)
        return RedirectResponse(f"/ask/{self._drafts.begin(file.id, file.name, who, said).id}", 303)

    async def show(self, request: Request) -> Response:
        """Show the question with its blanks, and the columns as they were understood."""
        draft = self._own(request)
        if draft.task:
            return RedirectResponse(f"/tasks/{draft.task}", 303)
        values: dict[str, Any] = {"live": False, "draft": draft, "problem": None, "seen": None, "kinds": _KINDS}
        try:
            values["seen"] = await self._understand(draft)
        except TableError as error:
            values["problem"] = self._files.find(draft.file).named(error)
        return HTMLResponse(await run_in_threadpool(self._pages.render, "ask.html", request, values))

    async def said(self, request: Request) -> Response:
        """Take what somebody has said of the question."""
        draft, fields = self._own(request), form(await request.body())
        self._drafts.keep(replace(draft, said=_said(draft.said, fields)))
        return RedirectResponse(f"/ask/{draft.id}{'/plan' if fields.get('next') else ''}", 303)

    async def plan(self, request: Request) -> Response:
        """Show the plan in sentences, whom to ask, and what would stop the question later."""
        draft = self._own(request)
        if draft.task or not (seen := await self._understand(draft)).schema:
            return RedirectResponse(f"/ask/{draft.id}", 303)
        with self._service.reading() as reading:
            known = [participant for participant in members(reading).participants if participant.status == "active"]
        draft = self._filled(draft, [participant.msp_id for participant in known])
        made, verdict = await self._checked(draft, seen)
        values = {
            "live": False,
            "draft": draft,
            "seen": seen,
            "participants": known,
            "sentences": planned(self._record(made)),
            "leaving": leaving(Terms.from_text(made.spec["data"])),
            "verdict": verdict,
            "signs": self._organisation.signs,
            "file": str(self._drafts.folder(draft.id) / "task.yaml"),
            "fewest": LEAST,
        }
        return HTMLResponse(await run_in_threadpool(self._pages.render, "plan.html", request, values))

    async def sent(self, request: Request) -> Response:
        """Take whom to ask, until when, and a message; send the question where this is wanted."""
        draft, fields = self._own(request), form(await request.body())
        asked = tuple(name.removeprefix("ask:") for name in fields if name.startswith("ask:"))
        own = self._service.caller.msp_id
        draft = replace(
            draft,
            asked=(own, *(msp_id for msp_id in asked if msp_id != own)),
            until=_day(fields.get("until", "")),
            message=fields.get("message", "").replace("\r\n", "\n").strip()[:2000],
        )
        self._drafts.keep(draft)
        if not fields.get("send"):
            return RedirectResponse(f"/ask/{draft.id}/plan", 303)
        task = draft.task or await self._send(draft)  # the button may be pressed twice
        goes_on = self._taking is not None and DATA_MANAGER in held(request)  # with the same table
        return RedirectResponse(f"/tasks/{task}{'/part' if goes_on else ''}", 303)

    async def forget(self, request: Request) -> Response:
        """Forget a question that was not sent, and its table."""
        draft = self._own(request)
        if not draft.task:
            self._files.delete(draft.file)
            self._drafts.delete(draft.id)
        return RedirectResponse("/", 303)

    async def _send(self, draft: Draft) -> str:
        """Send a question if nothing would stop it later; return the name by which people know it."""
        require_signing(self._organisation)
        made, verdict = await self._checked(draft, await self._understand(draft))
        if not verdict.accepted:
            raise FabricFLError(verdict.message, code=verdict.code, remedy=verdict.remedy)
        return await run_in_threadpool(self._create, draft, made)

    def _create(self, draft: Draft, made: TaskDraft) -> str:
        """Create the task, or the one with its initial counts."""
        self._drafts.keep(replace(draft, task=made.spec["id"]))  # first, so that a page that is killed goes on with it
        try:
            task = self._organisation.create(made)
        except FabricFLError:
            self._drafts.keep(draft)
            raise
        self._choices.keep(name_of(task), Choice(draft.file, draft.said.reading, (draft.owner,)))
        self._choices.remember_nothing(draft.said.reading)
        self._service.await_copy(task)
        return name_of(task)

    def _own(self, request: Request) -> Draft:
        """Return the question that an address names, for whoever writes it alone."""
        return self._drafts.of(logged_in(request).actor, request.path_params["draft"])

    async def _understand(self, draft: Draft) -> Understood:
        file = self._files.find(draft.file)
        read = partial(apart, understand, file.path, draft.said, seconds=seconds_for(file.size))
        understood: Understood = await self._read.get((file.id, repr(draft.said)), read)
        return understood

    async def _checked(self, draft: Draft, seen: Understood) -> tuple[TaskDraft, Verdict]:
        """Return the task, and whether the contract accepts it and the analyst's own table gets through it."""

        def judged() -> tuple[TaskDraft, Verdict]:
            with self._service.reading() as reading:
                made = self._made(reading, draft, seen)
                return made, self._judged(reading, draft, made)

        made, verdict = await run_in_threadpool(judged)
        if not verdict.accepted or self._taking is None:
            return made, verdict
        key = (draft.file, repr(draft.said), len(draft.asked), self._service.news.number)
        try:
            await self._read.get(key, partial(self._rehearse, self._taking, draft, made))
        except TableError as error:
            named = self._files.find(draft.file).named(error)
            message = f"your own table could not take part: {named.message}"
            return made, Verdict(False, False, named.code, message, named.remedy)
        return made, verdict

    def _rehearse(self, taking: Participating, draft: Draft, made: TaskDraft) -> None:
        """Match the analyst's table as the page for taking part will, and run its part."""
        file, schema = self._files.find(draft.file), Terms.from_text(made.spec["data"]).schema
        known = dict(self._choices.known)
        table = apart(look, file.path, schema, draft.said.reading, known, seconds=seconds_for(file.size))
        taking.rehearse(self._record(made), file, table.reading)

    def _record(self, made: TaskDraft) -> Task:
        return Task.from_json({**made.spec, "sponsor": self._service.caller.msp_id})

    def _filled(self, draft: Draft, active: list[str]) -> Draft:
        """Return a draft with whom to ask, and until when: everybody, within some weeks."""
        own = self._service.caller.msp_id
        asked = draft.asked or (own, *(msp_id for msp_id in active if msp_id != own))
        until = (
            draft.until or (datetime.datetime.now(datetime.UTC).date() + datetime.timedelta(weeks=_WEEKS)).isoformat()
        )
        return replace(draft, asked=asked, until=until)

    def _made(self, reading: Reading, draft: Draft, seen: Understood) -> TaskDraft:
        """Write the task's files, and read them as the command line does."""

        def is_taken(name: str) -> bool:
            return any(find(reading, Task, known) is not None for known in (name, *counting_ids(name)))

        text = task_file(seen, draft.asked, is_taken, until=draft.until, message=draft.message)
        return read_task_file(self._drafts.write_task(draft, text, seen.schema))

    def _judged(self, reading: Reading, draft: Draft, made: TaskDraft) -> Verdict:
        if len(draft.asked) < LEAST:
            few = f"only {in_words(len(draft.asked))} would take part, and each could read what the others add up to"
            return Verdict(False, False, "FL-PLAN-FEW", few, f"Ask {in_words(LEAST)} or more, your own house included.")
        return judge(reading, self._service.caller, made.spec)


def go_on(service: Service, desk: Desk, organisation: Organisation) -> None:
    """Create the tasks of questions that were sent, and whose page ended before everybody had counted.

    Args:
        service: Tells which tasks exist.
        desk: Where the questions lie.
        organisation: In whose name.
    """
    drafts = Drafts(desk)
    for draft in drafts.all():
        if draft.task and _is_missing(service, draft.task):
            try:
                organisation.create(read_task_file(drafts.folder(draft.id) / "task.yaml"))
            except FabricFLError as error:
                logger.warning("%s is not created: %s", draft.task, error)


def _is_missing(service: Service, task: str) -> bool:
    """Return whether an open question still lacks its task, once the copy of the ledger is made."""
    while True:
        with suppress(CopyMissing), service.reading() as reading:
            return find(reading, Task, task) is None and not has_ended(reading, task)
        time.sleep(_LOOK_S)


def _said(before: Said, fields: Mapping[str, str]) -> Said:
    """Return what a form says of a question. Columns are chosen anew where the outcome is another one."""

    def by_column(what: str) -> dict[str, str]:
        return {name.removeprefix(what): value for name, value in fields.items() if name.startswith(what) and value}

    target, kinds = fields.get("target", before.target), by_column("kind:")
    low, high, units = by_column("low:"), by_column("high:"), by_column("unit:")
    ranges = {**before.ranges, **{name: (low[name], high[name]) for name in low if name in high}}
    answers = {**before.answers, **by_column("answer:")}
    missing, values = (*before.missing, *by_column("missing:")), by_column("value:")
    is_same = "columns" in fields and target == before.target and fields.get("born", before.born) == before.born
    chosen = (*by_column("use:"), *kinds) if is_same else None
    return Said(
        kind=fields.get("kind", before.kind),
        target=target,
        about=fields.get("about", before.about),
        used=chosen,
        yes={**before.yes, **by_column("yes:")},
        ranges={name: ends for name, ends in ranges.items() if name not in units},  # a new unit needs a new range
        since=fields.get("since", before.since),
        until=fields.get("until", before.until),
        dates=fields.get("dates", before.dates),
        trial=fields.get("trial", before.trial),
        trees="trees" in fields,
        time=fields.get("time", before.time),
        born=fields.get("born", before.born),
        aged=fields.get("aged", before.aged),
        kinds={**before.kinds, **kinds},
        missing=tuple(word for word in missing if word not in values),
        units={**before.units, **units},
        sheet=fields.get("sheet", before.sheet),
        decimal=fields.get("decimal", before.decimal),
        answers={key: answer for key, answer in answers.items() if key not in by_column("change:")},
    )


def _day(text: str) -> str:
    """Return a day as a plan has it; "" for what is none."""
    try:
        return datetime.date.fromisoformat(text.strip()).isoformat()
    except ValueError:
        return ""
