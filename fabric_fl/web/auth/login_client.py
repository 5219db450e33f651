"""Client for logging in to the web interface: it signs a challenge with a Fabric identity, whose key stays local."""

from __future__ import annotations

import base64
import json
import ssl
import time
import urllib.error
import urllib.request
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from fabric_fl.errors import FabricFLError
from hlf.identity import SigningIdentity
from hlf.osutil import http_client

_SECONDS = 15.0
_COPYING_SECONDS = 120.0  # A server that has just started may still be copying the ledger.
_MAX_RESPONSE_BYTES = 1 << 20


class LoginError(FabricFLError):
    """A log-in to the web interface failed."""

    code = "FL-LOGIN-REFUSED"
    remedy = "Log in with a valid certificate of the organisation whose page it is."


@dataclass(frozen=True)
class Login:
    """A log-in that was accepted.

    Attributes:
        link: A URL that opens the web interface in a browser, logged in. It works once, within a minute.
        token: The session token, which programs send as `Authorization: Bearer …`.
        until: When the session ends, in seconds since 1970.
    """

    link: str = field(repr=False)
    token: str = field(repr=False)
    until: int


def signed_bytes(origin: str, challenge: str) -> bytes:
    """Return the message that a client signs to log in: a fixed prefix, the server's origin and its challenge.

    The origin is included so that another site cannot relay the signature.

    No Fabric transaction begins with this prefix, so the signature cannot be used for anything else.
    """
    return f"fabric-fl coordinator log-in\n{origin}\n{challenge}".encode()


def log_in(url: str, identity: SigningIdentity, authority: Path | None = None) -> Login:
    """Log in to the web interface at `url` by signing its challenge, and return a session token and a link.

    Args:
        url: Address of the web interface, such as https://fl.hospital.example:8686.
        identity: The user's Fabric identity.
        authority: PEM file with the CA of the server's TLS certificate; None for this machine's trusted CAs.

    Raises:
        LoginError: The web interface cannot be reached, or refuses the log-in.
    """
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise LoginError(f"{url!r} is not an address of a page", remedy="Give it as https://host:port.")
    origin = f"{parts.scheme}://{parts.netloc}".lower()
    context = None
    if parts.scheme == "https":
        try:
            context = ssl.create_default_context(cafile=authority)
        except OSError as error:
            raise LoginError(f"{authority} holds no certificate: {error}") from error
    deadline = time.monotonic() + _COPYING_SECONDS
    while True:
        try:
            return _log_in_once(origin, identity, context)
        except LoginError as error:
            if error.code != "FL-COORDINATOR-COPY" or time.monotonic() > deadline:
                raise
        time.sleep(0.5)


def _log_in_once(origin: str, identity: SigningIdentity, context: ssl.SSLContext | None) -> Login:
    """Fetch a challenge from the web interface, sign it, and exchange the signature for a session, without retry."""
    challenge = str(_post_json(f"{origin}/login/challenge", context, {})["challenge"])
    answer = {
        "challenge": challenge,
        "identity": base64.b64encode(identity.serialize()).decode(),
        "signature": base64.b64encode(identity.sign(signed_bytes(origin, challenge))).decode(),
    }
    answered = _post_json(f"{origin}/login/answer", context, answer)
    return Login(f"{origin}/login#ticket={answered['ticket']}", str(answered["token"]), int(answered["until"]))


def _post_json(address: str, context: ssl.SSLContext | None, body: dict[str, str]) -> dict[str, Any]:
    """POST a JSON body and return the JSON reply; raise `LoginError` if the server refuses or is unreachable."""
    request = urllib.request.Request(  # noqa: S310 -- http or https, as was checked
        address, json.dumps(body).encode(), {"Content-Type": "application/json"}
    )
    try:
        with http_client.open_url(request, _SECONDS, context) as answer:
            return dict(json.loads(answer.read(_MAX_RESPONSE_BYTES)))
    except urllib.error.HTTPError as error:
        raise _login_error_from_http_error(error) from error
    except OSError as error:
        message = f"{address} cannot be reached: {getattr(error, 'reason', None) or error}"
        raise LoginError(message, code="FL-LOGIN-UNREACHABLE", remedy="Check the address, and --ca.") from error
    except ValueError as error:
        message = f"{address} is not a web interface of fabric-fl"
        raise LoginError(message, code="FL-LOGIN-UNREACHABLE", remedy="Check the address.") from error


def _login_error_from_http_error(error: urllib.error.HTTPError) -> LoginError:
    try:
        problem = json.loads(error.read(_MAX_RESPONSE_BYTES))
        return LoginError(str(problem["message"]), code=str(problem["code"]), remedy=str(problem["remedy"]))
    except (ValueError, KeyError, TypeError, OSError):
        return LoginError(f"the page answers {error.code}")
