"""Assemble the ASGI application: pages, JSON API and event streams, wrapped in the security middleware."""

from __future__ import annotations

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Mount
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp

from fabric_fl.errors import FabricFLError
from fabric_fl.web.api import create_api
from fabric_fl.web.auth.login import login_routes
from fabric_fl.web.auth.middleware import Rules, SecurityMiddleware
from fabric_fl.web.auth.sessions import People
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages
from fabric_fl.web.metrics import metrics
from fabric_fl.web.rendering import STATIC
from fabric_fl.web.sse import changes
from fabric_fl.web.state import Service, status_of
from fabric_fl.web.views.actions import Buttons
from fabric_fl.web.views.approval import approval_routes
from fabric_fl.web.views.audit import proof_routes
from fabric_fl.web.views.calculator import calculator_routes
from fabric_fl.web.views.devices import device_route
from fabric_fl.web.views.downloads import model_route, paper_route, pay_tables
from fabric_fl.web.views.files import files_route
from fabric_fl.web.views.home import home_route
from fabric_fl.web.views.join import join_routes
from fabric_fl.web.views.local_data import data_routes
from fabric_fl.web.views.members import member_routes
from fabric_fl.web.views.network import network_routes
from fabric_fl.web.views.new_question import ask_routes
from fabric_fl.web.views.new_task import creation_routes
from fabric_fl.web.views.participate import Participating, part_routes
from fabric_fl.web.views.setup import start_routes
from fabric_fl.web.views.task_details import detail_routes
from fabric_fl.web.views.tasks import task_routes
from fabric_fl.web.views.trading import trade_route
from fabric_fl.web.views.users import people_routes
from fabric_fl.web.views.validation import check_routes
from fabric_fl.workspace.folder import Desk


def create_app(
    service: Service,
    people: People,
    rules: Rules,
    organisation: Organisation,
    desk: Desk | None = None,
    taking: Participating | None = None,
) -> ASGIApp:
    """Return the ASGI application for a running service.

    Args:
        service: Shared state, with the copy of the ledger.
        people: Authenticates users and manages their sessions.
        rules: Access rules, such as the allowed host names.
        organisation: The organisation's connection to the network.
        desk: The workspace with the organisation's tables and approvals; None disables those pages.
        taking: Starts the organisation's training jobs; None if they cannot be started from the web interface.
    """
    profile = desk.profile if desk is not None and (desk.profile / "participant.json").exists() else None
    pages = Pages(service, organisation)
    buttons = Buttons(service, organisation, pages.outcomes, people.house)

    async def failed(request: Request, error: Exception) -> Response:
        assert isinstance(error, FabricFLError)
        if request.method == "PUT":  # a script reads the answer
            problem = {"code": error.code, "message": error.message, "remedy": error.remedy}
            return JSONResponse(problem, status_of(error))
        return pages.failure(request, error, status_of(error))

    async def unknown(request: Request, error: Exception) -> Response:
        assert isinstance(error, HTTPException)
        message = "there is no such page" if error.status_code == 404 else error.detail
        problem = FabricFLError(message, code="FL-PAGE", remedy="Use the links above.")
        if request.url.path.startswith("/api/"):  # An address with a line break does not reach the API's own handler.
            return JSONResponse(
                {"code": problem.code, "message": problem.message, "remedy": problem.remedy}, error.status_code
            )
        return pages.failure(request, problem, error.status_code)

    parts = None if taking is None else taking.parts
    routes = [
        home_route(service, pages, organisation, desk, parts),
        *([] if desk is None or profile is None else start_routes(service, pages, rules, desk)),
        *login_routes(people, pages, rules),
        *people_routes(people, pages, rules, profile),
        *creation_routes(service, pages, organisation),
        *buttons.routes(),
        *data_routes(service, pages, organisation, buttons, desk, parts),
        *member_routes(service, pages, organisation),
        *join_routes(service, pages, organisation, rules),
        *proof_routes(service, pages, organisation),
        *calculator_routes(service, pages, organisation),
        *([] if desk is None else check_routes(service, pages, organisation, desk)),
        *([] if desk is None else ask_routes(service, pages, organisation, desk, taking)),
        *([] if desk is None else [files_route(desk)]),
        *([] if desk is None else approval_routes(service, people, pages, rules, organisation, desk, taking)),
        *([] if taking is None else part_routes(service, pages, organisation, taking)),
        *network_routes(service, pages),
        trade_route(service, pages, organisation),
        *task_routes(service, pages, rules, desk, parts),
        *detail_routes(service, pages),
        device_route(pages, organisation),
        changes(service),
        metrics(service),
        *pay_tables(service),
        model_route(service, organisation),
        paper_route(organisation),
        Mount("/api/v1", create_api(service, pages.results)),
        Mount("/static", StaticFiles(directory=STATIC)),
    ]
    app = Starlette(
        routes=routes,
        exception_handlers={FabricFLError: failed, HTTPException: unknown},
    )
    return SecurityMiddleware(app, people, rules)
