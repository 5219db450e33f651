"""Pages on which an administrator invites a new organisation, and members vote on its request to join.

`fabric_fl.network` performs the membership changes, through the `Members` protocol of `backend`.
"""

from __future__ import annotations

from dataclasses import dataclass
from urllib.parse import parse_qs, quote

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.analyses.jobs.external_validation import can_be_checked
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.models.model_file import SavedModel
from fabric_fl.ledger.mirror import Snapshot
from fabric_fl.ledger.newer_tasks import read_task
from fabric_fl.web.auth.middleware import JOIN_REQUESTS_PATH, AccessRules
from fabric_fl.web.auth.roles import for_role
from fabric_fl.web.backend import MembershipProposal, Organisation
from fabric_fl.web.frame import Pages
from fabric_fl.web.queries import number_to_use
from fabric_fl.web.queries.records import find_record, json_under, require_json
from fabric_fl.web.rendering import NonRefreshingPage, Page
from fabric_fl.web.state import Service
from fabric_fl.web.views.actions import members_of
from fabric_fl.workspace.users import ADMINISTRATOR
from fl_chaincode.records import Participant, Task

_MAX_REQUEST_BYTES = 64 * 1024


@dataclass(frozen=True, kw_only=True)
class InvitePage(NonRefreshingPage):
    """The page with the form that creates an invitation for a new organisation to join the network."""

    template = "invite.html"

    models: tuple[str, ...]
    """Tasks whose model the new organisation can try."""
    contact: str
    """Whom the new organisation should call, as this organisation has published it."""


@dataclass(frozen=True, kw_only=True)
class JoinRequestPage(NonRefreshingPage):
    """The page on which a member votes on a proposal to admit an organisation to the network, or to dismiss one."""

    template = "asks.html"

    it: MembershipProposal
    """The organisation concerned, and the votes so far."""


async def _posted_form_fields(request: Request) -> dict[str, str]:
    fields = parse_qs((await request.body()).decode("utf-8", "replace"), max_num_fields=10)
    return {name: values[0] for name, values in fields.items()}


def join_routes(service: Service, pages: Pages, organisation: Organisation, rules: AccessRules) -> list[Route]:
    """Return the routes for inviting an organisation, and for receiving and viewing requests to join."""

    def form(snapshot: Snapshot, _request: Request) -> Page:
        tasks = [task for task in json_under(snapshot, Task) if can_be_checked(task) and number_to_use(snapshot, task)]
        own = find_record(snapshot, Participant, service.caller.msp_id)
        return InvitePage(models=tuple(task["id"] for task in tasks), contact=(own and own.contact) or "")

    def model(name: str) -> bytes:
        with service.snapshot() as snapshot:
            record = require_json(snapshot, Task, name)
            task, number = read_task(record), number_to_use(snapshot, record)
        return SavedModel(task, number, organisation.model(task, number)).to_bytes()

    def asks(_reading: Snapshot, request: Request) -> Page:
        return JoinRequestPage(it=members_of(organisation, signs=False).question(request.path_params["who"]))

    async def invite(request: Request) -> Response:
        sent = await _posted_form_fields(request)
        guest = sent.get("guest", "").strip()
        members = members_of(organisation)
        task = sent.get("task", "")
        invitation = await run_in_threadpool(
            lambda: members.invite(
                guest,
                sent.get("contact", "").strip(),
                model=model(task) if task else b"",
                page=rules.origin(request.headers.get("host", "")),
            )
        )
        headers = {"Content-Disposition": 'attachment; filename="invitation.fl"'}
        return Response(invitation.to_bytes(), media_type="application/octet-stream", headers=headers)

    async def take(request: Request) -> Response:
        content = (await _posted_form_fields(request)).get("content", "")
        question = await run_in_threadpool(members_of(organisation).receive_request, content[:_MAX_REQUEST_BYTES])
        return RedirectResponse(f"/members/asks/{quote(question.motion_id)}", 303)

    async def answer(request: Request) -> Response:
        """Receive a request from a newcomer's program. It needs no log-in, but must name an unused invitation."""
        content = b""
        async for piece in request.stream():
            content += piece
            if len(content) > _MAX_REQUEST_BYTES:
                return PlainTextResponse("this is too long for a request", 413)
        if organisation.members is None:
            return PlainTextResponse("this web interface does not accept requests to join", 404)
        try:
            await run_in_threadpool(organisation.members.receive_request, content, by_stranger=True)
        except FabricFLError as error:
            return PlainTextResponse(f"{error.message}. {error.remedy}", 422)
        service.changes.notify(immediately=True)
        return PlainTextResponse("taken", 201)

    return [
        Route(JOIN_REQUESTS_PATH, answer, methods=["POST"]),
        Route("/members/invite", for_role(ADMINISTRATOR, pages.route("/members/invite", form).endpoint, local=True)),
        Route("/members/invite", for_role(ADMINISTRATOR, invite), methods=["POST"]),
        Route("/members/asks", for_role(ADMINISTRATOR, take), methods=["POST"]),
        pages.route("/members/asks/{who}", asks),
    ]
