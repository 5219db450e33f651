"""The pages: each answers one question."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Hashable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, Response
from starlette.routing import Route

from fabric_fl.analyses.analysis import Context
from fabric_fl.analyses.report import Report
from fabric_fl.data import Terms
from fabric_fl.desk.decisions import Done
from fabric_fl.errors import FabricFLError
from fabric_fl.explain.checked import checked_by_others
from fabric_fl.explain.context import context_of, look_of
from fabric_fl.explain.duties import run_command
from fabric_fl.explain.headline import Headline, analysis_in
from fabric_fl.explain.outcome import guesses, terms_of
from fabric_fl.explain.planned import planned
from fabric_fl.explain.revoked import revoked_data
from fabric_fl.learning.checking import can_be_checked
from fabric_fl.learning.kinds import kind_of
from fabric_fl.learning.savedmodel import example_record, predicts
from fabric_fl.ledger.mirror import Following, Reading, mirrored_ledger
from fabric_fl.pages import reports
from fabric_fl.pages.answer import answer_of, checks_of, report_of
from fabric_fl.pages.closing import ClosingReport, closing_report, times_of
from fabric_fl.pages.decisions import Outcomes, may_decide
from fabric_fl.pages.downloads import file_name
from fabric_fl.pages.organisation import Organisation
from fabric_fl.pages.people import Person
from fabric_fl.pages.plot import contribution_plot, plots
from fabric_fl.pages.rendering import Page, Remembered, StillPage, environment
from fabric_fl.pages.reports.records import needed, needed_record
from fabric_fl.pages.results import KindResult, KindResults, use_command
from fabric_fl.pages.service import CopyMissing, Service
from fabric_fl.pages.steering import steering
from fabric_fl.question import Question, curves_id, has_rounded_counts
from fabric_fl.questions.judging import left_out
from fl_chaincode.records import Head, Task

Answer = Callable[[Reading, Request], dict[str, Any]]
_MAX_NUMBER = 99_999_999
_PAID = 100
"""Paid rounds on a page, where those that paid the same are one line."""


@dataclass(frozen=True, kw_only=True)
class Frame:
    """What every template can use, beside the fields of its `Page`."""

    path: str
    """The page's address, with its query."""
    section: str
    """The first part of that address, which chooses the entry of the menu."""
    organisation: str
    """The MSP ID of the organisation whose pages these are."""
    names: Mapping[str, str]
    """The name of each organisation, by MSP ID."""
    us: str
    """This organisation's name."""
    has_devices: bool
    """Whether devices take part for it."""
    profile: str
    """Its folder, quoted for a shell; "" if readers may not know it."""
    signs: bool
    """Whether the pages can sign in its name."""
    person: Person | None
    """Who is logged in."""
    form_token: str
    """What this session's forms must send."""
    may_decide: Callable[[str], bool]
    """Returns whether the reader can make a decision here, given its name."""
    done: Done[Any] | None
    """The outcome of the button that the reader has just pressed."""
    following: Following
    """How far the copy of the ledger is."""
    news: int
    """The number of the last change that the page includes."""
    counts_for: Callable[[str], str | None]
    """Returns the question whose initial counts a task collects; None for any other task."""


@dataclass(frozen=True, kw_only=True)
class ErrorPage(StillPage):
    """What went wrong, and what to do."""

    template = "error.html"

    error: FabricFLError
    """The cause and the remedy."""
    again: bool
    """Whether trying again may help."""


class Pages:
    """Make pages out of reports.

    Args:
        service: Where the reports come from.
        organisation: Fetches models, for the kinds that show more of them than metrics; None where nobody can.
    """

    def __init__(self, service: Service, organisation: Organisation | None = None) -> None:
        self._service = service
        self._organisation = organisation
        self._results = KindResults(organisation)
        self._templates = environment()
        self._remembered = Remembered()
        self.outcomes = Outcomes()

    def routes(self) -> list[Route]:
        return [
            self.page("/tasks", "tasks.html", self._tasks),
            self.page("/tasks/{task}", "task.html", self._task),
            self.page("/tasks/{task}/rounds/{number:int}", "round.html", self._round),
            self.page("/tasks/{task}/data", "data.html", self._data),
            self.page("/tasks/{task}/report", "report.html", self._report),
            Route("/tasks/{task}/report.html", self._report_file),
            self.page("/tasks/{task}/pay", "pay.html", self._pay),
            self.page("/tasks/{task}/pay/{msp_id}", "explained.html", self._explained),
        ]

    def show(self, request: Request, page: Page, status: int = 200) -> Response:
        """Return a page inside the frame that all pages share."""
        return HTMLResponse(self.render(page.template, request, page.values()), status)

    def render(self, template: str, request: Request, values: dict[str, Any]) -> str:
        """Return a page with what all pages share."""
        return self._templates.get_template(template).render(vars(self._frame(request)) | {"live": True} | values)

    def _frame(self, request: Request) -> Frame:
        service, organisation, names = self._service, self._organisation, self._names()
        return Frame(
            path=request.url.path + (f"?{request.url.query}" if request.url.query else ""),
            section=request.url.path.split("/")[1],
            organisation=service.caller.msp_id,
            names=names,
            us=names.get(service.caller.msp_id, service.caller.msp_id),
            has_devices=organisation is not None and organisation.has_devices,
            profile=shlex.quote(service.profile) if service.profile else "",
            signs=organisation is not None and organisation.signs,
            person=person(request),
            form_token=form_token(request),
            may_decide=lambda decision: may_decide(request, organisation, decision),
            done=self.outcomes.of(request),
            following=service.following,
            news=service.news.number,
            counts_for=self._counts_for,
        )

    def _counts_for(self, task: str) -> str | None:
        with self._service.reading() as reading:
            return reports.counts_for(reading, task)

    def _names(self) -> dict[str, str]:
        """Return what organisations are called; nobody has a name while the copy is being made."""
        with suppress(CopyMissing), self._service.reading() as reading:
            return reports.names(reading)
        return {}

    def failure(self, request: Request, error: FabricFLError, status: int) -> Response:
        """Return a page that says what went wrong, and what to do."""
        response = self.show(request, ErrorPage(error=error, again=status == 503), status)
        if status == 503:
            response.headers["Retry-After"] = "1"
        return response

    def route(
        self,
        path: str,
        make: Callable[[Reading, Request], Page],
        beside: Callable[[Request], Hashable] = lambda _: None,
    ) -> Route:
        """Return the address of a page that is made again only when something has changed.

        Args:
            path: The address.
            make: Returns what the page shows.
            beside: Returns all that the page shows which is not on the ledger.
        """

        def text(request: Request) -> str:
            with self._service.reading() as reading:
                page = make(reading, request)
            return self.render(page.template, request, page.values())

        async def endpoint(request: Request) -> Response:
            news, local = self._service.news.number, await run_in_threadpool(beside, request)
            key = (request.url.path, request.url.query, news, form_token(request), local)
            return HTMLResponse(await self._remembered.get(key, lambda: text(request)))

        return Route(path, endpoint)

    def page(self, path: str, template: str, answer: Answer, beside: Callable[[], Hashable] = lambda: None) -> Route:
        """Return a page that is made anew when something has changed.

        Args:
            path: Its address.
            template: Its file.
            answer: What the template is given.
            beside: What the page shows that is not on the ledger.
        """

        async def endpoint(request: Request) -> Response:
            task = request.path_params.get("task")
            local = self._compared(task), self._not_created(task)
            news, others = self._service.news.number, await run_in_threadpool(beside)
            key = (request.url.path, request.url.query, news, form_token(request), local, others)
            return HTMLResponse(await self._remembered.get(key, lambda: self._made(template, answer, request)))

        return Route(path, endpoint, name=template)

    def answer(self, reading: Reading, name: str) -> Headline | None:
        """Return a task's answer; None while it has none."""
        task, head = needed(reading, Task, name), needed(reading, Head, name)
        look = look_of(mirrored_ledger(reading), Task.from_json(task))
        context = Context(report_of(self._curves(reading, name)), look=look)
        return answer_of(task, self._results.of(task, head), reports.task_outcome(reading, task), context=context)

    def _made(self, template: str, answer: Answer, request: Request) -> str:
        with self._service.reading() as reading:
            values = {
                "names": reports.names(reading),
                "counts_for": lambda task: reports.counts_for(reading, task),
                **answer(reading, request),
            }
            return self.render(values.pop("template", template), request, values)

    def _tasks(self, reading: Reading, request: Request) -> dict[str, Any]:
        it = reports.task_list(reading, before(request))
        return {"tasks": reports.as_people_see(reading, it.tasks), "older": it.older}

    def _task(self, reading: Reading, request: Request) -> dict[str, Any]:
        name, caller = request.path_params["task"], self._service.caller
        counting = reports.being_counted(reading, caller, name)
        if counting is not None:
            terms = terms_of(counting.task.get("data"))
            return {"template": "counting.html", "task": name, "it": counting} | {
                **_asked(terms),
                "command": run_command(counting.task),
                "plan": _plan(counting.task),
                "failure": self._not_created(name),
                "end": steering(reading, caller, counting.task["id"]).end,
            }
        it = reports.task_report(reading, caller, name, before(request))
        result, terms = reports.task_outcome(reading, it.task), terms_of(it.task.get("data"))
        record = Task.from_json(it.task)
        answers, analysis = kind_of(record.model.kind).answers, analysis_in(record)
        known = {} if answers else guesses(it.task["model"]["loss"], terms)
        own = self._results.of(it.task, it.head)
        worth, curves = self._worth(reading, name), self._curves(reading, name)
        answer = answer_of(it.task, own, result, worth, context_of(mirrored_ledger(reading), record, report_of(curves)))
        return {
            "it": it,
            "main": reports.counts_for(reading, name),
            "newest": before(request) is None,
            **_asked(terms),
            "result": result,
            "plots": [] if answers else plots(it.curves, known, result.outcome.curve if result else ""),
            "contribution_plot": contribution_plot(reports.recent_contributions(reading, name)),
            "steps": [step for step in reports.steps(reading, caller) if step.task == name],
            "steer": steering(reading, caller, name),
            "plan": _plan(it.task),
            "own": own,
            "curves": curves if report_of(curves) else None,
            "drawing": curves_id(name),
            "answer": answer,
            "worth": worth,
            "left_out": "" if worth else left_out(mirrored_ledger(reading, caller), Task.from_json(it.task)),
            "checks": list(checks_of(it.task, answer)) if it.head["j"] else [],
            "compared": self._compared(name),
            "use": use_command(it.task),
            "file": file_name(name, reports.number_to_use(reading, it.task)) if predicts(it.task) else None,
            "example": example_record(it.task) if predicts(it.task) else None,
            "calculates": predicts(it.task) and analysis is not None and analysis.has_calculator,
            "validated": self._validated(reading, it.task) if it.head["j"] and can_be_checked(it.task) else "",
            "revoked": revoked_data(mirrored_ledger(reading, caller), name),
        }

    def _validated(self, reading: Reading, task: dict[str, Any]) -> str:
        """Return in how many other organisations the model was checked that people use."""
        ledger, record = mirrored_ledger(reading, self._service.caller), Task.from_json(task)
        model = ledger.model(record.id, reports.number_to_use(reading, task))
        return checked_by_others(record, model.digest, ledger.validations(record.id))

    def _worth(self, reading: Reading, name: str) -> Report | None:
        """Return what a task's models are worth to all together; None where nobody has added it up."""
        return report_of(self._result_of(reading, Question(mirrored_ledger(reading), name).benefit))

    def _curves(self, reading: Reading, name: str) -> KindResult | None:
        """Return the curves beside a task's answer; None where there are none."""
        return self._result_of(reading, Question(mirrored_ledger(reading), name).curves)

    def _result_of(self, reading: Reading, task: Task | None) -> KindResult | None:
        return None if task is None else self._results.of(task.to_json(), needed(reading, Head, task.id))

    def _data(self, reading: Reading, request: Request) -> dict[str, Any]:
        name = request.path_params["task"]
        question = Question(mirrored_ledger(reading), name)
        terms, state = terms_of(question.current.data), question.state
        if terms is None:
            return {"task": name, "state": state, "columns": ()}
        return {
            "task": name,
            "state": state,
            "columns": reports.counted_columns(terms),
            "question": reports.question(terms),
            "counted": terms.counted if terms.counts else None,
            "least": reports.fewest(terms),
            "threes": has_rounded_counts(terms.counted),
        }

    def _report(self, reading: Reading, request: Request) -> dict[str, Any]:
        return {"it": self._closing(reading, request.path_params["task"])}

    def _report_file(self, request: Request) -> Response:
        task = request.path_params["task"]
        with self._service.reading() as reading:
            text = self._closing(reading, task).to_html(f"fabric-fl report {task} --out report.html")
        return HTMLResponse(text, headers={"Content-Disposition": f'attachment; filename="{task}-report.html"'})

    def _closing(self, reading: Reading, name: str) -> ClosingReport:
        began_ms, ended_ms = times_of(reading, name)
        report = partial(closing_report, mirrored_ledger(reading), name, began_ms=began_ms, ended_ms=ended_ms)
        if self._organisation is not None:
            with suppress(FabricFLError):  # no store can be reached: all else is there
                return report(self._organisation.model)
        return report(None)

    def _compared(self, task: str | None) -> str:
        """Return what this organisation found when it compared a task's model with its own; "" where it has not."""
        return "" if task is None or self._organisation is None else self._organisation.compared(task)

    def _not_created(self, task: str | None) -> str:
        return "" if task is None or self._organisation is None else self._organisation.not_created(task)

    def _round(self, reading: Reading, request: Request) -> dict[str, Any]:
        return {"it": reports.round_report(reading, request.path_params["task"], request.path_params["number"])}

    def _pay(self, reading: Reading, request: Request) -> dict[str, Any]:
        it = reports.pay(reading, request.path_params["task"], before(request), _PAID)
        state = needed_record(reading, Head, it.task).status
        contributed = reports.recent_contributions(reading, it.task)
        return {
            "it": it,
            "state": state,
            "spans": reports.paid_spans(it.rounds),
            "newest": before(request) is None,
            "contributions": contributed,
            "contribution_plot": contribution_plot(contributed),
        }

    def _explained(self, reading: Reading, request: Request) -> dict[str, Any]:
        task, msp_id = request.path_params["task"], request.path_params["msp_id"]
        lines = reports.explained(reading, self._service.caller, task, msp_id)
        paid = next((share.paid for share in reports.pay(reading, task, limit=1).shares if share.msp_id == msp_id), 0)
        return {"task": task, "msp_id": msp_id, "lines": lines, "paid": paid}


def _asked(terms: Terms | None) -> dict[str, str]:
    """Return what a task is about, and the question that somebody has asked; "" where nobody has."""
    asked = terms.plan.question if terms is not None and terms.plan is not None else ""
    return {"question": "" if terms is None else reports.question(terms), "asked": asked}


def _plan(task: dict[str, Any]) -> tuple[str, ...]:
    """Return the plan of a task in sentences; nothing where nobody wrote it down."""
    terms = terms_of(task.get("data"))
    return () if terms is None or terms.plan is None else planned(Task.from_json(task))


def person(request: Request) -> Person | None:
    """Return who is logged in."""
    who: Person | None = getattr(request.state, "person", None)
    return who


def logged_in(request: Request) -> Person:
    """Return who is logged in, where `for_role` has let nobody else through."""
    who = person(request)
    assert who is not None
    return who


def form_token(request: Request) -> str:
    """Return what the forms of this session carry; "" where nobody is logged in."""
    return str(getattr(request.state, "form_token", ""))


def before(request: Request) -> int | None:
    """Return where a page of a long list begins, as its link says; anything else is the first page."""
    text = request.query_params.get("before", "")
    return min(int(text), _MAX_NUMBER) if text.isascii() and text.isdigit() and len(text) <= 9 else None
