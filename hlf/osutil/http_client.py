"""Helpers for outgoing connections: proxy selection, timeouts, and readable explanations of network and TLS errors.

HTTP clients use `http_proxy` and `https_proxy`, except for loopback addresses and the hosts in `no_proxy`. `tunnel`
has the rule for members' servers, whose ports a proxy may not allow.
"""

from __future__ import annotations

import datetime
import ipaddress
import ssl
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import urlsplit

from cryptography import x509

from hlf.osutil import scheduler

if TYPE_CHECKING:
    import urllib.request

_Result = TypeVar("_Result")
_CERTIFICATE_TIMEOUT_S = 5.0  # timeout for fetching a server's certificate
_UNKNOWN_AUTHORITY = "its TLS certificate comes from an authority that is not known here"
_VERIFICATION = {  # OpenSSL's X509_V_ERR_*
    9: "its TLS certificate is not valid yet: its clock or this machine's is off",
    10: "its TLS certificate has ended",
    18: "its TLS certificate is self-signed, and not known here",
    **dict.fromkeys((19, 20, 21), _UNKNOWN_AUTHORITY),
    62: "its TLS certificate is for another host name",
    64: "its TLS certificate is for another address",
}


def is_loopback(host: str) -> bool:
    """Return whether a host name or address is this machine's loopback interface."""
    name = host.strip("[]").lower()
    if name == "localhost" or name.endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(name).is_loopback
    except ValueError:
        return False


def proxies(url: str) -> dict[str, str]:
    """Return the proxy for a URL as `{scheme: proxy}`, or an empty dict for a direct connection."""
    import urllib.request  # It loads slowly, and a connection to a peer does not need it.

    parts = urlsplit(url)
    host = parts.hostname or ""
    if is_loopback(host) or urllib.request.proxy_bypass(host):
        return {}
    known = urllib.request.getproxies()
    proxy = known.get(parts.scheme) or known.get("all")
    return {parts.scheme: proxy if "://" in proxy else f"http://{proxy}"} if proxy else {}


def open_url(request: urllib.request.Request, seconds: float, context: ssl.SSLContext | None = None) -> Any:
    """Send an HTTP request, through the environment's proxy if one applies, and return the open response.

    Raises:
        OSError: As for `urllib.request.urlopen`.
    """
    import urllib.request

    handlers: list[urllib.request.BaseHandler] = [urllib.request.ProxyHandler(proxies(request.full_url))]
    if context is not None:
        handlers.append(urllib.request.HTTPSHandler(context=context))
    return urllib.request.build_opener(*handlers).open(request, timeout=seconds)


def call_with_timeout(seconds: float, call: Callable[[], _Result]) -> _Result:
    """Run `call` in a thread and return its result, waiting for at most `seconds`.

    A call that times out is abandoned in its daemon thread, which does not keep the process from exiting.

    Raises:
        TimeoutError: The call did not finish in time.
    """
    thread, outcome = scheduler.start_call(call, "outside")
    thread.join(max(0.0, seconds))
    if not outcome.done():
        raise TimeoutError(f"did not answer within {seconds:.0f} s")
    return outcome.result()


def failure_reason(error: BaseException) -> str:
    """Return a plain explanation of a connection or TLS error, or "" if the error is not recognised."""
    for cause in causes(error):
        if isinstance(cause, ssl.SSLCertVerificationError) and hasattr(cause, "verify_code"):
            return _VERIFICATION.get(cause.verify_code, f"its TLS certificate is not accepted: {cause.verify_message}")
        if type(cause) is ssl.SSLError:  # not a library's subclass, which wraps the real error
            speaks = "WRONG_VERSION" not in str(cause) and "RECORD_LAYER" not in str(cause)
            return f"the TLS connection failed: {cause.reason}" if speaks else "it does not speak TLS on this port"
        if isinstance(cause, ConnectionRefusedError):
            return "connection refused"
        if isinstance(cause, TimeoutError):
            return str(cause) if str(cause).startswith("did not answer") else "did not answer in time"
        if isinstance(cause, OSError) and type(cause).__name__ == "gaierror":
            return "its host name is not known here"
    return ""


def trust_remedy(error: BaseException, variable: str = "SSL_CERT_FILE") -> str | None:
    """Return advice on trusting a server's CA if the error is an untrusted certificate, else None.

    Args:
        error: The exception that a client library raised.
        variable: The environment variable from which that library reads trusted CA certificates.
    """
    if failure_reason(error) not in (_UNKNOWN_AUTHORITY, _VERIFICATION[18]):
        return None
    return (
        "If it is your organisation's own authority, or that of its proxy: ask for its certificate in PEM, and start "
        f"again with {variable}=FILE in the environment, such as {variable}=company.pem."
    )


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an exception and all its nested causes, in whichever attributes libraries store them."""
    seen: set[int] = set()
    waiting: list[object] = [error]
    while waiting:
        cause = waiting.pop(0)
        if not isinstance(cause, BaseException) or id(cause) in seen:
            continue
        seen.add(id(cause))
        yield cause
        waiting += [
            getattr(cause, "reason", None),
            getattr(cause, "os_error", None),
            getattr(cause, "certificate_error", None),
        ]
        waiting += [*cause.args, cause.__cause__, cause.__context__]


def certificate_expired_at(url: str) -> datetime.datetime | None:
    """Return the expiry time of an HTTPS server's certificate if it has expired; None if not, or if unreachable."""
    parts = urlsplit(url)
    try:
        pem = ssl.get_server_certificate((parts.hostname or "", parts.port or 443), timeout=_CERTIFICATE_TIMEOUT_S)
        end = x509.load_pem_x509_certificate(pem.encode()).not_valid_after_utc
    except (OSError, ValueError):
        return None
    return end if end <= datetime.datetime.now(datetime.UTC) else None
