"""The web page on which an invited organisation joins the network: it tests a sample model and asks to be admitted.

There is no log-in. Instead, the page's address contains an unguessable token.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol
from urllib.parse import parse_qs

from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from fabric_fl.errors import FabricFLError
from fabric_fl.web.auth.middleware import HEADERS
from fabric_fl.web.rendering import STATIC, NonRefreshingPage, environment
from fabric_fl.workspace.table_store import MAX_BYTES

_MAX_INVITATION_BYTES = 1 << 25


class Invited(Protocol):
    """An invitation to join the network, with the fields that the invited organisation's page shows."""

    @property
    def guest(self) -> str:
        """The name of the organisation that is invited to join the network."""
        ...

    @property
    def host(self) -> str:
        """The name of the member that has invited this organisation to join the network."""
        ...

    @property
    def contact(self) -> str:
        """The contact details of the member that has invited this organisation to join the network."""
        ...

    @property
    def model(self) -> str:
        """A sample model that the invited organisation can test on its own data, in base64; "" if there is none."""
        ...


class Joining(Protocol):
    """The interface behind an invited organisation's page for joining the network: its progress and next actions."""

    @property
    def invitation(self) -> Invited | None:
        """The invitation to join the network; None until the user has added its file."""
        ...

    @property
    def needs(self) -> Sequence[str]:
        """Which addresses the joining organisation must enter: `host` for its machine, `blobs` for its blob store."""
        ...

    @property
    def words(self) -> Sequence[str]:
        """Six verification words derived from the request to join the network; empty until that request is made.

        The newcomer reads them to a member by phone, who checks that the request that arrived has the same words.
        """
        ...

    @property
    def state(self) -> str:
        """The stage of joining the network that the organisation has reached.

        It is "new" (no invitation yet), "invited", "preparing" (its keys and its request to join are being made),
        "asked" (the request is made) or "member".
        """
        ...

    @property
    def problem(self) -> str:
        """The message of an error that occurred while joining the network; "" if there was none."""
        ...

    @property
    def sent(self) -> bool:
        """Whether the request to join has already been delivered to the inviting member's web interface."""
        ...

    @property
    def next(self) -> str:
        """The command line that the page tells the user to run once their organisation has joined the network."""
        ...

    def take(self, content: str) -> None:
        """Check and save the content of an invitation file."""
        ...

    def tried(self, table: Path) -> str:
        """Evaluate the sample model that came with the invitation on a local table, and return the result as text."""
        ...

    def ask(self, name: str, contact: str, host: str, blobs: str) -> None:
        """Start creating the new organisation's keys, and its request to be admitted to the network."""
        ...

    def request(self) -> bytes:
        """Return the content of the request-to-join file, which is sent to the inviting member."""
        ...


@dataclass(frozen=True, kw_only=True)
class NewcomerPage(NonRefreshingPage):
    """The page that guides an invited organisation through the steps of joining the network."""

    template = "newcomer.html"

    it: Joining
    """The organisation's progress in joining the network."""
    page: str
    """This page's address."""
    problem: str
    """What went wrong, and what to do; empty if nothing did."""


def create_join_app(joining: Joining, token: str) -> Starlette:
    """Return the Starlette application that guides an invited organisation through joining, at `/join/TOKEN`."""
    page = f"/join/{token}"
    templates = environment()

    def show(problem: FabricFLError | None = None) -> Response:
        message = "" if problem is None else f"{problem.message}. {problem.remedy}"
        shown = NewcomerPage(it=joining, page=page, problem=message or joining.problem)
        html = templates.get_template(shown.template).render(shown.values())
        return HTMLResponse(html, 200 if problem is None else 422, HEADERS)

    async def fields(request: Request) -> dict[str, str]:
        body = b""
        async for piece in request.stream():
            body += piece
            if len(body) > _MAX_INVITATION_BYTES:
                raise FabricFLError("this file is too large for an invitation", remedy="Choose the file invitation.fl.")
        return {name: values[0] for name, values in parse_qs(body.decode("utf-8", "replace")).items()}

    async def take(request: Request) -> Response:
        sent = await fields(request)
        await run_in_threadpool(joining.take, sent.get("content", ""))
        return RedirectResponse(page, 303, HEADERS)

    async def ask(request: Request) -> Response:
        sent = await fields(request)
        given = (sent.get(name, "").strip() for name in ("name", "contact", "host", "blobs"))
        await run_in_threadpool(joining.ask, *given)
        return RedirectResponse(page, 303, HEADERS)

    async def attempt(request: Request) -> Response:
        """Try the invitation's model on a table, which is kept in a temporary file only meanwhile."""
        suffix = Path(request.query_params.get("name", "")).suffix[:8]
        with tempfile.NamedTemporaryFile(suffix=suffix) as file:
            async for piece in request.stream():
                file.write(piece)
                if file.tell() > MAX_BYTES:
                    return PlainTextResponse("This table is too large to be read here.", 413, HEADERS)
            file.flush()
            try:
                said = await run_in_threadpool(joining.tried, Path(file.name))
            except FabricFLError as error:
                said = f"{error.message}. {error.remedy}"
        return PlainTextResponse(said, headers=HEADERS)

    def download(_: Request) -> Response:
        named = {"Content-Disposition": 'attachment; filename="request.fl"'}
        return Response(joining.request(), media_type="application/octet-stream", headers=HEADERS | named)

    async def failed(_: Request, error: Exception) -> Response:
        assert isinstance(error, FabricFLError)
        return show(error)

    routes = [
        Route(page, lambda _: show()),
        Route(f"{page}/invitation", take, methods=["POST"]),
        Route(f"{page}/ask", ask, methods=["POST"]),
        Route(f"{page}/try", attempt, methods=["PUT"]),
        Route(f"{page}/request.fl", download),
        Mount("/static", StaticFiles(directory=STATIC)),
    ]
    return Starlette(routes=routes, exception_handlers={FabricFLError: failed})
