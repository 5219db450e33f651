"""Role-based access control: `for_role` guards a route, and pages ask `may_request` before they offer one."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Awaitable, Callable
from typing import Any, cast
from urllib.parse import urlsplit

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Match

from fabric_fl.errors import FabricFLError
from fabric_fl.web.auth.sessions import Person
from fabric_fl.web.backend import Organisation
from fabric_fl.workspace.users import READER, ROLES, role_name

Endpoint = Callable[[Request], Any]
_LOCAL = "local"


class RoleMissing(FabricFLError):  # noqa: N818 -- it names the condition
    """The user lacks the role that a page or action needs."""

    code = "FL-PAGE-ROLE"
    remedy = "Ask an administrator of your organisation for the role. Administrators assign roles under More, People."


def request_roles(request: Request) -> frozenset[str]:
    """Return the roles of a request's user. A user who is not logged in is only a reader."""
    who: Person | None = getattr(request.state, "person", None)
    return who.may if who is not None else frozenset({READER})


def for_role(
    role: str | tuple[str, ...], endpoint: Endpoint, *, local: bool = False
) -> Callable[[Request], Awaitable[Response]]:
    """Wrap an endpoint so that it raises `RoleMissing` unless the user has one of the given roles.

    Args:
        role: One or more of `fabric_fl.workspace.users.ROLES`.
        endpoint: The endpoint to protect.
        local: Whether to also admit requests without a log-in. `SecurityMiddleware` lets these reach a page only from
            the local user who runs the server or owns the organisation's folder.

    Raises:
        ValueError: There is no such role.
    """
    roles = (role,) if isinstance(role, str) else role
    if not roles or not set(roles) <= set(ROLES):
        raise ValueError(f"{role!r} is not a role")
    admitted = (*roles, *[_LOCAL] * local)

    @functools.wraps(endpoint)
    async def guarded(request: Request) -> Response:
        if not _is_admitted(request, admitted):
            raise _role_missing_error(request, roles)
        if inspect.iscoroutinefunction(endpoint):
            return cast(Response, await endpoint(request))
        return cast(Response, await run_in_threadpool(endpoint, request))

    vars(guarded)["roles"] = admitted
    return guarded


def may_request(request: Request, address: str, method: str = "GET") -> bool:
    """Return whether this server has a route for an address, and its guard would admit the request's user."""
    scope = {"type": "http", "method": method, "path": urlsplit(address).path}
    for route in request.app.routes:
        if route.matches(scope)[0] is Match.FULL:
            admitted = getattr(getattr(route, "endpoint", None), "roles", None)
            return admitted is None or _is_admitted(request, admitted)
    return False


def _is_admitted(request: Request, admitted: tuple[str, ...]) -> bool:
    is_local = _LOCAL in admitted and getattr(request.state, "person", None) is None
    return is_local or not request_roles(request).isdisjoint(admitted)


def require_signing(organisation: Organisation, code: str = "FL-PAGE-SIGN") -> None:
    """Raise unless this web interface may sign transactions for the organisation.

    Raises:
        FabricFLError: The web server was not started with `--sign`.
    """
    if not organisation.signs:
        raise FabricFLError(
            "this web interface cannot sign for your organisation",
            code=code,
            remedy="Start it with `fabric-fl web serve --sign`.",
        )


def _role_missing_error(request: Request, roles: tuple[str, ...]) -> RoleMissing:
    needed = " or ".join(map(role_name, roles))
    who: Person | None = getattr(request.state, "person", None)
    if who is None:
        remedy = (
            "Your session may have ended. Log in with your passkey; saved drafts are kept. If you have a certificate "
            f"instead, `fabric-fl login {request.url.scheme}://{request.url.netloc}` prints a link."
        )
        return RoleMissing(f"this is for people with the role {needed}, and you are not logged in", remedy=remedy)
    return RoleMissing(f"this is for people with the role {needed}, which {who.name} does not have")
