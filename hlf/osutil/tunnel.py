"""Decide whether a TLS connection to a peer, an orderer or a blob store goes through the environment's proxy.

It does, unless the host is in `no_proxy` or is this machine. Many proxies allow only port 443, so a server that the
proxy does not reach is contacted directly if that is possible. For gRPC, the variable `grpc_proxy` overrides this.
"""

from __future__ import annotations

import base64
import logging
import math
import socket
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from typing import NamedTuple
from urllib.parse import unquote_to_bytes, urlsplit

from hlf.osutil.http_client import is_loopback

PROXY_VARIABLES = ("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")
EXEMPTION_VARIABLES = ("no_proxy", "NO_PROXY")
_PROBE_S = 3.0
_RETRY_S = 10.0

_routes: dict[tuple[str, str], tuple[Route, float]] = {}
"""For each proxy and address, the cached route and its expiry time."""

_log = logging.getLogger(__name__)


class Route(NamedTuple):
    """The proxy to use, or None for a direct connection, and whether the server was reached in that way."""

    proxy: str | None
    is_certain: bool = True


def proxy_for(address: str, environ: Mapping[str, str]) -> str | None:
    """Return the URL of the proxy for a TLS connection to `host:port`; None for a direct connection."""
    return route_to(address, environ).proxy


def route_to(address: str, environ: Mapping[str, str]) -> Route:
    """Return the route for a TLS connection to `host:port`. One that worked is kept until `forget_routes`."""
    proxy = configured_proxy(environ)
    if not proxy or is_this_machine(address.rpartition(":")[0]) or _is_exempt(address, environ):
        return Route(None)
    route, until = _routes.get((proxy, address), (Route(None), -math.inf))
    if time.monotonic() > until:
        route = _try_routes(proxy, address)
        _routes[proxy, address] = route, math.inf if route.is_certain else time.monotonic() + _RETRY_S
    return route


def forget_routes() -> None:
    """Try each route again before its next use."""
    _routes.clear()


def configured_proxy(environ: Mapping[str, str]) -> str:
    """Return the URL of the environment's proxy for TLS connections; "" if it names none."""
    proxy = _first_value(environ, PROXY_VARIABLES)
    return f"http://{proxy}" if proxy and "://" not in proxy else proxy


def grpc_options(address: str, environ: Mapping[str, str]) -> dict[str, int | str]:
    """Return the options with which a gRPC channel reaches `host:port` through the proxy, or directly."""
    if environ.get("grpc_proxy"):  # gRPC reads it, and `no_proxy`, by itself.
        return {"grpc.enable_http_proxy": int(not is_loopback(address.rpartition(":")[0]))}
    proxy = proxy_for(address, environ)
    if proxy is None or not proxy.startswith("http://"):  # gRPC supports no other kind.
        return {"grpc.enable_http_proxy": 0}
    return {"grpc.enable_http_proxy": 1, "grpc.http_proxy": proxy}


def is_this_machine(host: str) -> bool:
    """Return whether a host name leads to one of this machine's interfaces. Behind NAT, the public name does not."""
    if is_loopback(host):
        return True
    with suppress(OSError, UnicodeError):
        for family, *_, address in socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM):
            with suppress(OSError), closing(socket.socket(family)) as probe:
                probe.bind(address)
                return True
    return False


def is_directly_reachable(address: str) -> bool:
    """Return whether `host:port` accepts a connection without a proxy."""
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), _PROBE_S).close()
    except (OSError, UnicodeError):
        return False
    return True


def _first_value(environ: Mapping[str, str], names: tuple[str, ...]) -> str:
    return next((environ[name] for name in names if name in environ), "")


def _is_exempt(address: str, environ: Mapping[str, str]) -> bool:
    import urllib.request  # It loads slowly, and most connections do not need it.

    exempt = {"no": _first_value(environ, EXEMPTION_VARIABLES)}
    return bool(urllib.request.proxy_bypass_environment(address, exempt))  # type: ignore[attr-defined]


def _try_routes(proxy: str, address: str) -> Route:
    """Return the proxy if it reaches the server, or else the direct route if that does.

    If neither does, the route is uncertain: the proxy if it tried but failed (status 5xx), and otherwise direct.
    """
    status = _tunnel_status(proxy, address)
    if status == 200:
        return Route(proxy)
    if is_directly_reachable(address):
        return Route(None)
    if status >= 500:
        return Route(proxy, is_certain=False)
    answer = f"answers with status {status}" if status else "does not answer"
    _log.warning("%s cannot be reached directly, and the proxy %s %s", address, proxy.rpartition("@")[2], answer)
    return Route(None, is_certain=False)


def _tunnel_status(proxy: str, address: str) -> int:
    """Return the HTTP status with which a proxy answers a request for a tunnel; 0 if it does not answer."""
    parts = urlsplit(proxy)
    if parts.scheme != "http":
        return 200  # Only http:// proxies are probed; assume that others work.
    lines = [f"CONNECT {address} HTTP/1.1", f"Host: {address}"]
    if credentials := parts.netloc.rpartition("@")[0]:
        lines.append(f"Proxy-Authorization: Basic {base64.b64encode(unquote_to_bytes(credentials)).decode()}")
    try:
        with socket.create_connection((parts.hostname, parts.port or 80), _PROBE_S) as connection:
            connection.sendall("\r\n".join([*lines, "", ""]).encode())
            with connection.makefile("rb") as answer:
                return int(answer.readline(200).split()[1])
    except (OSError, ValueError, IndexError):
        return 0
