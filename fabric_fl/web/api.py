"""The read-only JSON API, which gives programs the data that the web pages show.

/api/v1/openapi.json describes version 1.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Any

from fastapi import Depends, FastAPI, Path, Query, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse, StreamingResponse
from starlette.exceptions import HTTPException

from fabric_fl import __version__
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.mirror import Snapshot
from fabric_fl.web import queries
from fabric_fl.web.results import Results
from fabric_fl.web.sse import EVENT_STREAM, CallStream, StreamClient, event_stream, position
from fabric_fl.web.state import Service, status_of
from fabric_fl.web.view_context import View
from fabric_fl.web.views.questions import QuestionsPage, questions_page
from fabric_fl.web.views.tasks import QuestionPage, question_page

_INVALID = "FL-API-REQUEST"
"""A request to the REST API lacks a value, or has an invalid one."""
_UNKNOWN = "FL-API-PATH"
"""The REST API has no such path, or the path does not take this method."""
_LARGEST = 99_999_999

Task = Annotated[str, Path(max_length=200, description="The task's ID.")]
Organisation = Annotated[str, Path(max_length=200, description="An MSP id.")]
Search = Annotated[str, Query(max_length=300, description="Only questions that contain this text.")]
Number = Annotated[int, Path(ge=1, le=_LARGEST, description="The round's number.")]
Before = Annotated[
    int | None, Query(ge=1, le=_LARGEST, description="Where the page begins: `older` of the page before it.")
]


def _ledger_snapshot(request: Request) -> Iterator[Snapshot]:
    """Yield a consistent snapshot of the local ledger copy for one API request, as a FastAPI dependency."""
    with request.app.state.service.snapshot() as lent:
        yield lent


Copy = Annotated[Snapshot, Depends(_ledger_snapshot)]


@dataclass(frozen=True)
class Problem:
    """What went wrong, with a stable code and what to do about it."""

    code: str
    message: str
    remedy: str


_PROBLEMS: dict[int | str, dict[str, Any]] = {
    404: {"model": Problem, "description": "Nothing has this ID or name."},
    422: {"model": Problem, "description": "The request is not as described here, or the contract refuses it."},
    503: {"model": Problem, "description": "The copy of the ledger is being made; ask again in a moment."},
}


def create_api(service: Service, results: Results) -> FastAPI:
    """Return the FastAPI application of the read-only JSON API, which is mounted at /api/v1."""
    calls = CallStream(service)
    api = FastAPI(
        title="fabric-fl coordinator",
        version=__version__,
        description="Scores and metrics are in millionths, amounts in tokens, times in milliseconds since 1970.",
        docs_url=None,  # the interactive docs would load scripts from another host
        redoc_url=None,
        responses=_PROBLEMS,
    )
    api.state.service = service
    api.add_exception_handler(FabricFLError, _handle_sdk_error)
    api.add_exception_handler(RequestValidationError, _handle_validation_error)
    api.add_exception_handler(HTTPException, _handle_unknown_path)

    @api.get("/overview")
    def overview(copy: Copy) -> queries.Overview:
        """Say whether everything is all right, and what waits for whom."""
        return queries.overview(copy, service.caller, service.following, service.findings)

    @api.get("/questions")
    def questions(copy: Copy, find: Search = "", before: Before = None) -> QuestionsPage:
        """List questions with the first sentence of each result: exactly what the page /tasks is made from."""
        return questions_page(View(copy, service.caller, results), find, before)

    @api.get("/questions/{task}")
    def question(copy: Copy, task: Task) -> QuestionPage:
        """Return exactly what the page /tasks/TASK is made from, which depends on the question's stage."""
        return question_page(View(copy, service.caller, results), task)

    @api.get("/tasks")
    def tasks(copy: Copy, before: Before = None) -> queries.TaskList:
        """List tasks, the newest first."""
        return queries.task_list(copy, before)

    @api.get("/tasks/{task}")
    def task(copy: Copy, task: Task, before: Before = None) -> queries.TaskReport:
        """Say how a task is doing; `before` pages its rounds."""
        return queries.task_report(copy, service.caller, task, before)

    @api.get("/tasks/{task}/rounds/{number}")
    def round_(copy: Copy, task: Task, number: Number) -> queries.RoundReport:
        """Say what happened in a round."""
        return queries.round_report(copy, task, number)

    @api.get("/tasks/{task}/pay")
    def pay(copy: Copy, task: Task, before: Before = None) -> queries.Pay:
        """Say who contributed what to a task, and was paid what for it."""
        return queries.pay(copy, task, before)

    @api.get("/participants")
    def participants(copy: Copy) -> queries.MemberList:
        """List who takes part."""
        return queries.members(copy)

    @api.get("/participants/{msp_id}")
    def participant(copy: Copy, msp_id: Organisation) -> queries.Member:
        """Say what there is about an organisation."""
        return queries.member(copy, msp_id)

    @api.get("/todo")
    def todo(copy: Copy) -> tuple[queries.Duty, ...]:
        """List what the organisation that runs this is to do, or may decide."""
        return queries.duties(copy, service.caller)

    @api.get("/market")
    def market(copy: Copy) -> queries.Market:
        """List balances, prices, orders and offers."""
        return queries.market(copy)

    @api.get("/events", response_class=StreamingResponse, responses={200: {"content": {EVENT_STREAM: {}}}})
    async def events(
        request: Request,
        task: Annotated[str | None, Query(max_length=200, description="Only calls about this task.")] = None,
        after: Annotated[
            str | None, Query(pattern=r"^[0-9]{1,15}-[0-9]{1,9}$", description="The ID of the last event seen.")
        ] = None,
    ) -> StreamingResponse:
        """Stream every call of the contract as a server-sent event, from now on or after an earlier one.

        None is left out, however slowly they are read; `Last-Event-ID` continues as `after` does.
        """
        since = position(request.headers.get("last-event-id") or after)
        return event_stream(calls.stream(StreamClient(request), task, since))

    return api


def _error_json_response(error: FabricFLError, status: int) -> JSONResponse:
    return JSONResponse({"code": error.code, "message": error.message, "remedy": error.remedy}, status)


async def _handle_sdk_error(_: Request, error: Exception) -> JSONResponse:
    assert isinstance(error, FabricFLError)
    return _error_json_response(error, status_of(error))


async def _handle_validation_error(_: Request, error: Exception) -> JSONResponse:
    assert isinstance(error, RequestValidationError)
    message = "; ".join(f"{'.'.join(map(str, mistake['loc']))}: {mistake['msg']}" for mistake in error.errors())
    return _error_json_response(
        FabricFLError(message, code=_INVALID, remedy="/api/v1/openapi.json describes all requests."), 422
    )


async def _handle_unknown_path(_: Request, error: Exception) -> JSONResponse:
    assert isinstance(error, HTTPException)
    problem = FabricFLError(error.detail, code=_UNKNOWN, remedy="/api/v1/openapi.json lists the paths.")
    return _error_json_response(problem, error.status_code)
