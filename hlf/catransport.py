"""HTTP transport for Fabric CA, with token authentication, timeouts and typed errors.

Only `CAClient` imports this module, because it depends on the optional fabric-sdk-py.
"""

from __future__ import annotations

import base64
from typing import Any

import requests
from hfc.fabric_ca.caservice import CAClient, Enrollment
from requests.auth import HTTPBasicAuth

from hlf import signing
from hlf.ca_errors import CAError, CAUnavailable
from hlf.osutil import http_client


class Transport(CAClient):  # type: ignore[misc]  # the library has no types
    """A subclass of fabric-sdk-py's CA HTTP client, with the CA's current token format, typed errors and a timeout."""

    def __init__(self, target: str, ca_certs_path: str | None, *, ca_name: str, timeout: float) -> None:
        super().__init__(target, ca_certs_path, ca_name=ca_name)
        self._timeout = timeout

    def generateAuthToken(self, req: Any, registrar: Enrollment) -> Enrollment:  # noqa: N802 -- theirs
        """Override fabric-sdk-py's creation of an authorisation token, and return the registrar's credentials instead.

        The token must sign the HTTP request's exact bytes, so `_send` creates it later from these credentials.
        """
        return registrar

    def call(self, method: str, path: str) -> dict[str, Any]:
        """Send an unauthenticated request to the Fabric CA, and return the `result` field of its JSON response."""
        answer, _ = self._send(method, path)
        result: dict[str, Any] = answer["result"]
        return result

    def _send_ca_post(self, path: str, **param: Any) -> tuple[dict[str, Any], int]:
        return self._send("POST", path, **param)

    def _send(
        self,
        method: str,
        path: str,
        *,
        json: dict[str, Any] | None = None,
        headers: dict[str, Enrollment] | None = None,
        auth: tuple[str, str] | None = None,
        verify: str | None = None,
    ) -> tuple[dict[str, Any], int]:
        """Send an HTTP request to the Fabric CA, and return the JSON response and HTTP status.

        A rejected request raises `CAError`. A failed connection or malformed response raises `CAUnavailable`.
        """
        url = self._base_url + path
        body = dict(json or {})
        if self._ca_name and method == "POST":
            body.setdefault("caname", self._ca_name)
        try:
            with requests.Session() as session:
                # Fabric CA expects UTF-8 credentials; `requests` would encode strings as Latin-1.
                basic = None if auth is None else HTTPBasicAuth(auth[0].encode(), auth[1].encode())
                request = requests.Request(method, url, json=body or None, auth=basic)
                prepared = session.prepare_request(request)
                prepared.headers["Connection"] = "close"  # otherwise an exception would keep the connection open
                if headers:
                    prepared.headers["Authorization"] = _token(prepared, headers["Authorization"])
                settings = session.merge_environment_settings(url, {}, None, verify or self._ca_certs_path, None)
                settings["proxies"] = http_client.proxies(url)
                try:
                    response = session.send(prepared, timeout=self._timeout, **settings)
                except requests.exceptions.ProxyError:  # the proxy may not reach internal hosts, so retry directly
                    response = session.send(prepared, timeout=self._timeout, **settings | {"proxies": {}})
        except (requests.RequestException, OSError) as error:
            raise _unavailable(self._base_url, error) from error
        try:
            answer = response.json()
            if answer["success"]:
                return answer, response.status_code
            errors = answer["errors"] or [{"code": 0, "message": f"HTTP {response.status_code}"}]
            message, number = "; ".join(str(each["message"]) for each in errors), int(errors[0]["code"])
        except (ValueError, TypeError, LookupError) as error:
            raise CAUnavailable(f"{self._base_url} does not answer like a Fabric CA") from error
        raise CAError(message, number=number)


def _token(request: requests.PreparedRequest, caller: Enrollment) -> str:
    """Return Fabric CA's authorisation token, which signs the method, path with query, body and certificate."""
    body = request.body or b""
    body = body.encode() if isinstance(body, str) else bytes(body)  # type: ignore[arg-type]  # JSON is not a stream
    uri, payload, certificate = (
        base64.b64encode(part).decode() for part in (request.path_url.encode(), body, caller.cert)
    )
    signature = signing.sign(caller.private_key, f"{request.method}.{uri}.{payload}.{certificate}".encode())
    return f"{certificate}.{base64.b64encode(signature).decode()}"


def _unavailable(url: str, error: Exception) -> CAUnavailable:
    """Convert a `requests` exception to a `CAUnavailable` with a readable cause."""
    why = http_client.failure_reason(error)
    if isinstance(error, requests.exceptions.SSLError):
        why = why or "its TLS certificate is not accepted"
        expiry = http_client.certificate_expired_at(url)
        if expiry is not None:
            return CAUnavailable(
                f"{url}: its TLS certificate ended on {expiry:%Y-%m-%d}",
                remedy="Ask the CA's operator to renew it.",
            )
    elif isinstance(error, requests.exceptions.ConnectTimeout | requests.exceptions.ReadTimeout):
        why = "no answer in time"
    elif isinstance(error, requests.exceptions.ConnectionError):
        why = why or "connection refused or lost"
    return CAUnavailable(f"{url}: {why or error}")
