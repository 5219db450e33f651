"""The first page: a question and a field for a table, what waits for somebody, what runs, and the newest answer."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from starlette.requests import Request
from starlette.responses import HTMLResponse, Response
from starlette.routing import Route

from fabric_fl.countingtask import counting_ids, is_beside
from fabric_fl.desk import approvals
from fabric_fl.desk.approvals import Approvals, Decision
from fabric_fl.desk.drafts import Draft, Drafts
from fabric_fl.desk.folder import Desk
from fabric_fl.desk.people import ADMINISTRATOR, APPROVER, ASKER, Actor, House
from fabric_fl.explain.headline import Headline
from fabric_fl.explain.outcome import terms_of
from fabric_fl.ledger.mirror import Reading
from fabric_fl.pages import reports
from fabric_fl.pages.organisation import Organisation
from fabric_fl.pages.reports.records import find, find_record, needed_record
from fabric_fl.pages.roles import held
from fabric_fl.pages.service import Service
from fabric_fl.pages.site import Pages, person
from fl_chaincode.records import RUNNING, Head, Task

_LOOKED_AT = 12
"""So many of the newest tasks are searched for an answer."""


@dataclass(frozen=True)
class Asked:
    """A question and where it stands.

    Attributes:
        question: In words; its task's name where nobody wrote one down.
        answer: None while there is none.
    """

    task: str
    question: str
    answer: Headline | None = None


def home_route(service: Service, pages: Pages, organisation: Organisation, desk: Desk | None) -> Route:
    """Return the address of the first page."""

    def show(request: Request) -> Response:
        who = person(request)
        with service.reading() as reading:
            it = reports.overview(reading, service.caller, service.following, service.findings)
            mine = [step for step in reports.steps(reading, service.caller) if service.caller.msp_id in step.who]
            mine = [step for step in mine if step.must or step.task or step.buttons]  # a first task is drafted above
            questions = {step.task: _question(reading, step.task) for step in mine if step.task}
            values = {
                "names": reports.names(reading),
                "counts_for": lambda task: reports.counts_for(reading, task),
                "it": it,
                "troubles": [finding for finding in it.findings if finding.problem],
                "mine": sorted(mine, key=lambda step: not step.must),
                "questions": {task: question for task, question in questions.items() if question != task},
                "running": [(task, _question(reading, task.id)) for task in it.tasks if _asks(reading, task.id)][:3],
                "newest": _newest(reading, pages),
                "asks": desk is not None and ASKER in held(request),
                "signs": organisation.signs,
                "to_approve": _waiting(desk, reading) if desk is not None and APPROVER in held(request) else [],
                "refusals": [] if desk is None or who is None else _refusals(desk, reading, it, who.actor),
                **_about_people(desk, held(request)),
                "drafts": [] if desk is None or who is None else _open(desk, who.actor),
            }
            return HTMLResponse(pages.render("home.html", request, values))

    return Route("/", show)


def _open(desk: Desk, who: Actor) -> list[Draft]:
    """Return the questions that somebody has begun and not sent."""
    return [draft for draft in Drafts(desk).all() if draft.owner.is_same(who) and not draft.task][:3]


def _waiting(desk: Desk, reading: Reading) -> list[approvals.Asked]:
    """Return the requests for approval whose question is still open."""
    return [asked for asked in Approvals(desk).waiting() if not reports.has_ended(reading, asked.task)]


def _refusals(desk: Desk, reading: Reading, it: reports.Overview, who: Actor) -> list[Decision]:
    """Return what others of the house have refused of what somebody asked, as long as the question is open."""
    running = {reports.counts_for(reading, task.id) or task.id for task in it.tasks}
    decided = Approvals(desk)
    refusals = filter(None, map(decided.refusal, sorted(running)))
    latest = (no for no in refusals if decided.is_decided(decided.require(no.asked.task)))
    return [no for no in latest if no.asked.involves(who) and no.who != who.name]


def _about_people(desk: Desk | None, roles: frozenset[str]) -> dict[str, Any]:
    """Return what approvers should know about changes of people and rules, and whether the first rule is open."""
    values: dict[str, Any] = {"notices": [], "ending": None, "is_first_start": False}
    if desk is None:
        return values
    if APPROVER in roles:
        values |= {"notices": House(desk).notices(), "ending": Approvals(desk).ending_proposed_by()}
    if ADMINISTRATOR in roles and House(desk).is_new and (desk.profile / "participant.json").exists():
        values["is_first_start"] = not approvals.needed(desk.profile)
    return values


def _asks(reading: Reading, task: str) -> bool:
    """Return whether a task answers a question, and does not follow the one that does."""
    return not is_beside(needed_record(reading, Task, task))


def _question(reading: Reading, task: str) -> str:
    """Return what a task asks, also while its data is counted; its name where nobody wrote it down."""
    record = next((known for name in (task, *counting_ids(task)) if (known := find(reading, Task, name))), {})
    terms = terms_of(record.get("data"))
    named = reports.counts_for(reading, task) or task
    return named if terms is None or terms.plan is None else terms.plan.question


def _newest(reading: Reading, pages: Pages) -> Asked | None:
    """Return the newest question that has an answer."""
    for line in reports.as_people_see(reading, reports.task_list(reading, limit=_LOOKED_AT).tasks):
        head = find_record(reading, Head, line.id) if line.state != RUNNING else None
        if head is not None and head.j:
            answer = pages.answer(reading, line.id)
            if answer is not None:
                return Asked(line.id, _question(reading, line.id), answer)
    return None
