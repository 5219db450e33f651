"""Security middleware: checks each request's host, origin, session, CSRF token and size, and sets security headers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import parse_qsl

from starlette.concurrency import run_in_threadpool
from starlette.datastructures import Headers, MutableHeaders
from starlette.requests import Request, cookie_parser
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from fabric_fl.web.auth.sessions import Authenticator, Person
from hlf.osutil.local_user import host_name, is_own_request, user_of

_SAFE_METHODS = ("GET", "HEAD")
_STATIC = "/static/"
_LARGEST_BODY = 1 << 20
TABLES_PATH = "/files"
"""Path to which tables are sent. It is exempt from the size limit, and its endpoint validates the stream."""
JOIN_REQUESTS_PATH = "/join/answers"
"""Path to which a newcomer sends its request to join. It needs no session, because it names a secret invitation."""
_WITHOUT_SESSION = (
    JOIN_REQUESTS_PATH,
    "/login",
    "/login/challenge",
    "/login/answer",
    "/login/passkey",
    "/login/invited",
)
_METRICS = "/metrics"
_STRANGERS = "`fabric-fl login URL` opens the page. Behind a proxy, start it with `--public-host NAME`."
_HOST_REMEDY = (
    "Use a name from its TLS certificate. For any other name, start it with `--public-host NAME`, "
    "or `--public-host NAME:PORT` if the port is not 443."
)
_LOG_IN = "Open /login, and log in with your passkey. If you have a certificate instead, run `fabric-fl login URL`."
_REMEDIES = {
    "FL-PAGE-LOGIN": _LOG_IN,
    "FL-PAGE-STRANGER": _LOG_IN,
    "FL-PAGE-FORM": "Reload the page, log in if it asks you to, and send the form again.",
    "FL-PAGE-ORIGIN": "Open the web interface at its own address, and send the form from there.",
    "FL-PAGE-SIZE": "Shorten what you entered, and send it again.",
}
_CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self';"
    " base-uri 'none'; frame-ancestors 'none'"
)
HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": _CONTENT_SECURITY_POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Permissions-Policy": "camera=(), geolocation=(), microphone=()",
    "Referrer-Policy": "same-origin",
    "X-Accel-Buffering": "no",  # Otherwise nginx delays events, and writes large responses with records to its disk.
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}


@dataclass(frozen=True)
class AccessRules:
    """Access rules of the web interface.

    Attributes:
        hosts: Allowed host names, without port. Other names are rejected, which prevents DNS rebinding.
        secure: Whether browsers reach the web interface over TLS.
        allows_local_reading: Whether the user who runs the server may read without a log-in; only on loopback.
        public: Public origin if a proxy forwards to the server, such as https://fl.hospital.example.
        owner: UID of the owner of the organisation's folder, who may also read without a log-in.
    """

    hosts: frozenset[str]
    secure: bool
    allows_local_reading: bool
    public: str = ""
    owner: int | None = None

    def origin(self, host: str) -> str:
        """Return this server's origin (scheme, host and port) as a browser sees it, given the request's Host header."""
        return self.public or f"{'https' if self.secure else 'http'}://{host}".lower()

    def accepts(self, host: str) -> bool:
        """Return whether a Host header is an allowed host name. A wildcard matches one label (RFC 9525, 6.3)."""
        name = host_name(host)
        label, _, domain = name.partition(".")
        return name in self.hosts or (bool(label) and f"*.{domain}" in self.hosts)


class SecurityMiddleware:
    """ASGI middleware that rejects unauthorised requests, and adds security headers to responses.

    It stores in the request's state: `person`, the logged-in user or None; `session`, the session token; `form_token`,
    the CSRF token; `reads`, whether reading needs no log-in; and `welcome`, a function that event streams call
    periodically to check that the reader still has access.
    """

    def __init__(self, app: ASGIApp, authenticator: Authenticator, rules: AccessRules) -> None:
        self._app = app
        self._authenticator = authenticator
        self._rules = rules
        self._cookie = cookie_name(authenticator.organisation, rules)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        headers = Headers(scope=scope)
        session, by_header = self._session_token(headers)
        is_stolen = await self._is_of_another_user(scope, session)
        session = "" if is_stolen else session
        person = self._authenticator.person(session) if session else None
        reads = not scope["path"].startswith(_STATIC) and await self._can_read_anonymously(scope, headers, session)
        is_free = reads or self._needs_no_session(scope["path"])
        scope.setdefault("state", {}).update(
            person=person,
            session=session,
            form_token=self._authenticator.form_token(session) if person and session else "",
            reads=reads,
            welcome=lambda: is_free or self._authenticator.person(session) is not None,
        )
        refusal = self._check_host_origin_and_login(scope, headers, is_free or person is not None)
        if is_stolen and not is_free:
            refusal = _error_json_response(403, "FL-PAGE-STRANGER", "another user of this computer began this session")
        if refusal is None and scope["path"] == TABLES_PATH and scope["method"] == "PUT":
            refusal = self._check_table_transfer(headers, person, session, by_header=by_header)
        elif refusal is None and scope["method"] not in _SAFE_METHODS:
            body = await _read_limited_body(receive)
            if body is None:
                refusal = _error_json_response(413, "FL-PAGE-SIZE", "the request is too long")
            else:
                receive = _replay_body(body, receive)
                # CSRF protection: another site can neither set the Authorization header nor know the form token
                if person is not None and not by_header and not self._has_valid_csrf_token(headers, body, session):
                    refusal = _error_json_response(403, "FL-PAGE-FORM", "the form belongs to another session")
        await (refusal or self._app)(scope, receive, self._with_security_headers(send))

    def _session_token(self, headers: Headers) -> tuple[str, bool]:
        """Return a request's session token, and whether it came from the Authorization header and not the cookie."""
        scheme, _, token = headers.get("authorization", "").partition(" ")
        if scheme.lower() == "bearer":
            return token.strip(), True
        # Not `http.cookies`, which stops at the first malformed cookie, such as one of another program on this host.
        return cookie_parser("; ".join(headers.getlist("cookie"))).get(self._cookie, ""), False

    async def _is_of_another_user(self, scope: Scope, session: str) -> bool:
        """Return whether a session is bound to another operating-system user than the one who sent the request.

        Browsers send cookies to every port of a host, so another local user's server could have received this session's
        cookie.
        """
        user = self._authenticator.bound_user(session) if session else None
        return user is not None and user != await run_in_threadpool(local_user, scope, self._rules)

    def _needs_no_session(self, path: str) -> bool:
        """Return whether a path is open without a log-in: the log-in routes, requests to join and static files."""
        return path in _WITHOUT_SESSION or path.startswith(_STATIC)

    async def _can_read_anonymously(self, scope: Scope, headers: Headers, token: str) -> bool:
        """Return whether a request may read pages without a log-in.

        That is allowed for /metrics with the bearer token for metrics. If the access rules allow local reading, it is
        also allowed over loopback, without a proxy, for the operating-system user who runs the server or owns the
        organisation's folder.
        """
        if scope["path"] == _METRICS and self._authenticator.is_metrics_token(token):
            return True
        if not self._rules.allows_local_reading:
            return False
        return await run_in_threadpool(is_own_request, scope, headers, self._rules.owner)

    def _check_host_origin_and_login(self, scope: Scope, headers: Headers, is_welcome: bool) -> Response | None:
        """Return the response that rejects a wrong host, a cross-site write or a missing log-in; otherwise None."""
        host = headers.get("host", "")
        if not self._rules.accepts(host):
            return _error_json_response(
                421, "FL-PAGE-HOST", "this page does not answer to that host name", _HOST_REMEDY
            )
        if scope["method"] not in _SAFE_METHODS:
            origin = headers.get("origin")
            own = self._rules.origin(host)
            if headers.get("sec-fetch-site", "same-origin") != "same-origin" or (origin or own).lower() != own:
                return _error_json_response(403, "FL-PAGE-ORIGIN", "another site sent this request")
        if is_welcome:
            return None  # endpoints that write check the user's role themselves
        if "text/html" in headers.get("accept", "") and scope["method"] in _SAFE_METHODS:
            return RedirectResponse("/login", 303)
        if self._rules.allows_local_reading:
            message = "without a log-in, only the user who runs this page reads it, on Linux and not through a proxy"
            return _error_json_response(403, "FL-PAGE-STRANGER", message, _STRANGERS)
        return _error_json_response(401, "FL-PAGE-LOGIN", "nobody is logged in")

    def _check_table_transfer(
        self, headers: Headers, person: Person | None, session: str, *, by_header: bool
    ) -> Response | None:
        """Return an error response for a PUT of a table without a valid session or CSRF token; otherwise None.

        The check needs only the headers, so that the large body is not read first.
        """
        if person is None:
            return _error_json_response(401, "FL-PAGE-LOGIN", "nobody is logged in")
        if not by_header and not self._has_valid_csrf_token(headers, b"", session):
            return _error_json_response(403, "FL-PAGE-FORM", "the table belongs to another session")
        return None

    def _has_valid_csrf_token(self, headers: Headers, body: bytes, session: str) -> bool:
        token = headers.get("x-form-token") or ""
        if not token and headers.get("content-type", "").startswith("application/x-www-form-urlencoded"):
            token = form(body).get("form_token", "")
        return self._authenticator.is_form_token(token, session)

    def _with_security_headers(self, send: Send) -> Send:

        async def guarded(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in HEADERS.items():
                    if name != "Cache-Control" or name not in headers:  # An event stream has its own.
                        headers[name] = value
            await send(message)

        return guarded


def cookie_name(organisation: str, rules: AccessRules) -> str:
    """Return the session cookie's name. It includes the MSP ID, as several organisations may share a host.

    Browsers accept a cookie with the prefix __Host- only from this exact host, and only over TLS.
    """
    return f"{'__Host-' if rules.secure else ''}fabric-fl-{organisation}"


def local_user(scope: Scope, rules: AccessRules) -> int | None:
    """Return the UID of the operating-system user who sent a request over loopback; None if it is unknown.

    The result is always None for a server that other computers can reach.
    """
    client, server = scope.get("client"), scope.get("server")
    return user_of(client, server) if rules.allows_local_reading and client and server else None


def form(body: bytes) -> Mapping[str, str]:
    """Parse a URL-encoded form body into a dict. If a field occurs twice, its last value counts."""
    return dict(parse_qsl(body.decode("utf-8", "replace"), keep_blank_values=True, max_num_fields=10_000))


async def posted_form(request: Request) -> Mapping[str, str]:
    """Return the form fields in a request's body."""
    return form(await request.body())


async def _read_limited_body(receive: Receive) -> bytes | None:
    parts: list[bytes] = []
    more = True
    while more:
        message = await receive()
        if message["type"] != "http.request":
            return None
        parts.append(message.get("body", b""))
        more = message.get("more_body", False)
        if sum(map(len, parts)) > _LARGEST_BODY:
            return None
    return b"".join(parts)


def _replay_body(body: bytes, receive: Receive) -> Receive:
    """Return an ASGI `receive` callable that delivers an already read request body again."""
    given = False

    async def again() -> Message:
        nonlocal given
        if given:
            return await receive()
        given = True
        return {"type": "http.request", "body": body, "more_body": False}

    return again


def _error_json_response(status: int, code: str, message: str, remedy: str = "") -> JSONResponse:
    return JSONResponse({"code": code, "message": message, "remedy": remedy or _REMEDIES[code]}, status)
