"""Routes for logging in and out, with a certificate or a passkey.

With a certificate, `fabric-fl login` signs a challenge and prints a link with a one-time ticket, which the browser
exchanges for a session cookie. A colleague without one registers a passkey through an invitation link, whose secret
token is called `word`, and then logs in with that passkey.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import urlencode, urlsplit

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.routing import Route

from fabric_fl.errors import FabricFLError
from fabric_fl.web.auth import passkeys
from fabric_fl.web.auth.login_client import LoginError
from fabric_fl.web.auth.middleware import AccessRules, cookie_name, local_user, posted_form
from fabric_fl.web.auth.sessions import SESSION_SECONDS, Authenticator
from fabric_fl.web.frame import Pages
from fabric_fl.web.rendering import NonRefreshingPage
from fabric_fl.web.state import CopyMissing
from fabric_fl.workspace.users import Colleague, expired_link_error


@dataclass(frozen=True, kw_only=True)
class LoginPage(NonRefreshingPage):
    """The ways to log in."""

    template = "login.html"

    ticket: str
    """The ticket in a link that an earlier version of `fabric-fl login` printed; "" if there is none."""
    reads: bool
    """Whether the reader may read the pages without logging in."""
    address: str
    """The address by which the browser called this page."""
    passkeys: bool
    """Whether browsers offer passkeys at this address."""
    elsewhere: str
    """Another address at which passkeys work; "" if none is needed or known."""


@dataclass(frozen=True, kw_only=True)
class WelcomePage(NonRefreshingPage):
    """The page on which an invited colleague makes a passkey."""

    template = "login_invited.html"

    word: str
    """The secret token in the invitation's link."""
    link: str
    """The invitation's link, without its host."""
    colleague: Colleague
    """Who was invited."""
    passkeys: bool
    """Whether browsers offer passkeys at this address."""
    elsewhere: str
    """Another address at which passkeys work; "" if none is needed or known."""


def invitation_path(token: str) -> str:
    """Return the path of the link with which an invited colleague creates a passkey, with the token after `#`.

    Browsers do not send what follows `#`, so no proxy logs it. The log-in page's script posts the token instead.
    """
    return f"/login#/login/invited?{urlencode({'word': token})}"


def login_routes(authenticator: Authenticator, pages: Pages, rules: AccessRules) -> list[Route]:
    """Return the log-in routes: a signed challenge for programs, and tickets and passkeys for browsers."""
    cookie = cookie_name(authenticator.organisation, rules)

    def origin(request: Request) -> str:
        return rules.origin(request.headers["host"])

    async def challenge(_: Request) -> Response:
        return JSONResponse({"challenge": authenticator.challenge()})

    async def answer(request: Request) -> Response:
        try:
            reply = await run_in_threadpool(
                authenticator.verify_challenge, origin(request), json.loads(await request.body())
            )
        except ValueError:
            return _login_error_response(LoginError("that is not JSON"))
        except LoginError as error:
            return _login_error_response(error)
        except CopyMissing as error:
            return _login_error_response(error, 503)
        return JSONResponse(reply)

    async def show(request: Request) -> Response:
        page = LoginPage(
            ticket=request.query_params.get("ticket", ""),
            reads=request.state.reads,
            address=origin(request),
            passkeys=passkeys.works_at(origin(request)),
            elsewhere=elsewhere(request),
        )
        return pages.show(request, page)

    def elsewhere(request: Request) -> str:
        here = origin(request)
        return (
            f"http://localhost:{urlsplit(here).port or 80}"
            if rules.allows_local_reading and not passkeys.works_at(here)
            else ""
        )

    def invited(request: Request) -> Response:
        """Open a link of an earlier version. A proxy may have logged its word, so a new one replaces it."""
        return welcome(request, authenticator.users.replace_token(request.query_params.get("word", "")))

    def welcome(request: Request, token: str) -> Response:
        colleague = authenticator.users.find_invited(token)
        if colleague is None:
            return pages.failure(request, expired_link_error(), 403)
        page = WelcomePage(
            word=token,
            link=invitation_path(token),
            colleague=colleague,
            passkeys=passkeys.works_at(origin(request)),
            elsewhere=elsewhere(request),
        )
        return pages.show(request, page)

    async def come_in(request: Request) -> Response:
        sent = await posted_form(request)
        if "passkey" not in sent:
            return await run_in_threadpool(welcome, request, sent.get("word", ""))
        return await entered(
            request, authenticator.register_passkey, sent.get("word", ""), sent.get("passkey", ""), origin(request)
        )

    async def by_passkey(request: Request) -> Response:
        return await entered(
            request, authenticator.log_in, (await posted_form(request)).get("passkey", ""), origin(request)
        )

    async def enter(request: Request) -> Response:
        sent = (await posted_form(request)).get("ticket", "")  # without scripts, people paste the whole link
        return await entered(request, authenticator.redeem, sent.rpartition("=")[2].strip())

    async def entered(request: Request, log_in: Callable[..., str], *answer: str) -> Response:
        try:
            session = await run_in_threadpool(log_in, *answer)
        except FabricFLError as error:
            return pages.failure(request, error, 403)
        session = authenticator.bind(session, await run_in_threadpool(local_user, request.scope, rules))
        response = RedirectResponse("/", 303)
        response.set_cookie(
            cookie, session, max_age=SESSION_SECONDS, path="/", secure=rules.secure, httponly=True, samesite="lax"
        )
        return response

    def leave(request: Request) -> Response:
        authenticator.end(request.state.session)
        response = RedirectResponse("/login", 303)
        response.delete_cookie(cookie, path="/", secure=rules.secure, httponly=True, samesite="lax")
        return response

    return [
        Route("/login/challenge", challenge, methods=["POST"]),
        Route("/login/answer", answer, methods=["POST"]),
        Route("/login", show, methods=["GET"]),
        Route("/login", enter, methods=["POST"]),
        Route("/login/invited", invited, methods=["GET"]),
        Route("/login/invited", come_in, methods=["POST"]),
        Route("/login/passkey", by_passkey, methods=["POST"]),
        Route("/logout", leave, methods=["POST"]),
    ]


def _login_error_response(error: FabricFLError, status: int = 403) -> JSONResponse:
    return JSONResponse({"code": error.code, "message": error.message, "remedy": error.remedy}, status)
