"""`/people`: an administrator invites colleagues, and assigns their roles.

The page also sets whether an approver must consent before the organisation joins a task. Turning that off (`ending`) is
normally only a proposal, which an approver must confirm.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.web.auth.login import invitation_path
from fabric_fl.web.auth.middleware import AccessRules, posted_form
from fabric_fl.web.auth.roles import for_role
from fabric_fl.web.auth.sessions import Authenticator
from fabric_fl.web.frame import Pages, logged_in
from fabric_fl.web.rendering import NonRefreshingPage
from fabric_fl.workspace.approvals import Approvals, is_approval_required
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import ADMINISTRATOR, APPROVER, INVITATION_SECONDS, READER, ROLES, Actor, Colleague

_LOGGED = 30
MAY = {
    READER: "reads questions and results",
    "data manager": "adds tables, starts and ends a participation",
    "approver": "approves what is sent, and sets privacy budgets",
    "asker": "asks questions",
    ADMINISTRATOR: "invites colleagues and organisations, and votes",
}


@dataclass(frozen=True, kw_only=True)
class PeoplePage(NonRefreshingPage):
    """The organisation's people and their roles."""

    template = "people.html"

    colleagues: tuple[Colleague, ...]
    """All who were invited."""
    log: Sequence[Mapping[str, str]]
    """The newest lines of the log, the last one first."""
    duties: Mapping[str, str]
    """What each role may do."""
    days: int
    """How long an invitation is valid."""
    new: Colleague | None
    """The colleague who was just invited."""
    link: str
    """That colleague's link; "" if there is none."""
    is_local: bool
    """Whether only this computer can reach the pages."""
    needed: bool | None
    """Whether approvals are required; None if this page cannot change that."""
    is_new: bool
    """Whether no colleague was ever invited."""
    ending: Actor | None
    """The user who has proposed to make approvals optional."""


def people_routes(
    authenticator: Authenticator, pages: Pages, rules: AccessRules, profile: Path | None = None
) -> list[Route]:
    """Return the routes of the user administration page and its buttons.

    Args:
        authenticator: Manages users and their sessions.
        pages: Renders the page.
        rules: Access rules, which give the origin for invitation links.
        profile: The organisation's folder, whose participant.json says whether approvals are needed.
    """
    approvals = None if profile is None else Approvals(Workspace(profile))

    def page(request: Request, new: tuple[Colleague, str] | None = None) -> Response:
        origin = rules.origin(request.headers["host"])
        shown = PeoplePage(
            colleagues=authenticator.users.colleagues(),
            log=authenticator.users.log_entries(_LOGGED),
            duties=MAY,
            days=INVITATION_SECONDS // 86400,
            link=origin + invitation_path(new[1]) if new else "",
            new=new[0] if new else None,
            is_local=rules.allows_local_reading,
            needed=None if profile is None else is_approval_required(profile),
            is_new=authenticator.users.is_new,
            ending=None if approvals is None else approvals.ending_proposed_by(),
        )
        return pages.show(request, shown)

    async def invite(request: Request) -> Response:
        sent = await posted_form(request)
        is_first = authenticator.users.is_new
        new = await run_in_threadpool(
            authenticator.users.invite, sent.get("name", ""), _ticked_roles(sent), _logged_in_actor(request)
        )
        if is_first and approvals is not None and "optional" not in sent:
            await run_in_threadpool(approvals.require_approvals, _logged_in_actor(request))
        return await run_in_threadpool(page, request, new)

    def invite_again(request: Request) -> Response:
        return page(
            request, authenticator.users.invite_again(request.path_params["colleague"], _logged_in_actor(request))
        )

    async def change(request: Request) -> Response:
        given = _ticked_roles(await posted_form(request))
        await run_in_threadpool(
            authenticator.users.set_roles, request.path_params["colleague"], given, _logged_in_actor(request)
        )
        return RedirectResponse("/people", 303)

    def remove(request: Request) -> Response:
        authenticator.users.remove(request.path_params["colleague"], _logged_in_actor(request))
        return RedirectResponse("/people", 303)

    async def decide(request: Request) -> Response:
        assert approvals is not None  # otherwise this route is not registered
        change = approvals.require_approvals if "needed" in await posted_form(request) else approvals.propose_ending
        await run_in_threadpool(change, _logged_in_actor(request))
        return RedirectResponse("/people", 303)

    async def confirm(request: Request) -> Response:
        assert approvals is not None
        await run_in_threadpool(
            approvals.decide_ending, _logged_in_actor(request), confirms="confirm" in await posted_form(request)
        )
        return RedirectResponse("/", 303)

    about_approvals = [
        Route("/people/approval", for_role(ADMINISTRATOR, decide), methods=["POST"]),
        Route("/people/approval/end", for_role(APPROVER, confirm), methods=["POST"]),
    ]
    return [
        *([] if approvals is None else about_approvals),
        Route("/people", for_role(ADMINISTRATOR, page), methods=["GET"]),
        Route("/people", for_role(ADMINISTRATOR, invite), methods=["POST"]),
        Route("/people/{colleague}/link", for_role(ADMINISTRATOR, invite_again), methods=["POST"]),
        Route("/people/{colleague}/roles", for_role(ADMINISTRATOR, change), methods=["POST"]),
        Route("/people/{colleague}/remove", for_role(ADMINISTRATOR, remove), methods=["POST"]),
    ]


def _ticked_roles(sent: Mapping[str, str]) -> list[str]:
    return [role for role in ROLES if f"may {role}" in sent]


def _logged_in_actor(request: Request) -> Actor:
    return logged_in(request).actor
