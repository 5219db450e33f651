"""Shared uvicorn settings for all web servers: no access log, no WebSockets, and timeouts for slow clients."""

from __future__ import annotations

import asyncio
from typing import Any

import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.h11_impl import H11Protocol

_CHECK_INTERVAL_S = 30.0
"""Interval in seconds at which a connection is checked for an idle client or a slow, unfinished request."""
_MIN_BYTES_PER_S = 10_000
"""Minimum upload rate in bytes per second. A request that stays slower for a whole interval is aborted."""
_SHUTDOWN_GRACE_S = 1
"""Seconds for which responses may continue after shutdown begins. Event streams would otherwise never end."""


def configuration(app: ASGIApp, **options: Any) -> uvicorn.Config:
    """Return the uvicorn configuration for an ASGI app: timeouts for slow clients, no access log, no WebSockets.

    `options` are further arguments of `uvicorn.Config`, such as a TLS certificate, and override these defaults.
    """
    common: dict[str, Any] = {
        "http": _TimeoutProtocol,
        "ws": "none",
        "lifespan": "off",
        "log_config": None,
        "access_log": False,
        "server_header": False,
        "proxy_headers": False,
        "timeout_graceful_shutdown": _SHUTDOWN_GRACE_S + 2,
    }
    return uvicorn.Config(app, **(common | options))


class _TimeoutProtocol(H11Protocol):
    """An HTTP connection that is aborted if its client does not finish a request. Uvicorn would wait for ever.

    Responses have no time limit, because event streams and large models can take long.
    """

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Set up a new HTTP connection, and start checking periodically whether its client has stalled.

        If the server has reached its connection limit, another connection that is waiting for its client is aborted.
        """
        super().connection_made(transport)
        self._received = 0
        self._seen: tuple[object, bool] = (None, True)  # `cycle` and `_is_idle` at the last check
        self._last_received_at = self.loop.time()
        self._check = self.loop.call_later(_CHECK_INTERVAL_S, self._check_progress)
        if self.limit_concurrency is not None and len(self.connections) >= self.limit_concurrency:
            self._make_room()

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel the periodic check for a stalled client when the HTTP connection ends."""
        self._check.cancel()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Record the amount and time of incoming data for the stalled client check, then let uvicorn parse it."""
        self._received += len(data)
        self._last_received_at = self.loop.time()
        super().data_received(data)

    def shutdown(self) -> None:
        """Begin a graceful shutdown of the HTTP connection, and abort it if it is still open a second later."""
        super().shutdown()
        self.loop.call_later(_SHUTDOWN_GRACE_S, self.transport.abort)

    @property
    def _is_idle(self) -> bool:
        return self.cycle is None or self.cycle.response_complete  # uvicorn's `cycle` is the latest request

    def _make_room(self) -> None:
        """Free a slot in the server by aborting another HTTP connection, so that idle clients cannot fill all slots.

        Of the connections that are idle or await more of a request body, the one silent for longest is aborted.
        """
        others = (other for other in self.connections if isinstance(other, _TimeoutProtocol) and other is not self)
        waiting = [other for other in others if other._is_idle or other.cycle.more_body]
        if waiting:
            oldest = min(waiting, key=lambda other: other._last_received_at)
            self.connections.discard(oldest)
            oldest.transport.abort()

    def _check_progress(self) -> None:
        """Abort an HTTP connection whose client has stalled, or else schedule the next check.

        A client has stalled if, for a whole interval between checks, it was idle or sent a request body too slowly.
        """
        silent = self._is_idle
        unfinished = silent or self.cycle.more_body
        slow = silent or (self._received < _CHECK_INTERVAL_S * _MIN_BYTES_PER_S and not self.flow.read_paused)
        if unfinished and slow and self._seen == (self.cycle, silent):
            self.transport.abort()
            return
        self._seen, self._received = (self.cycle, silent), 0
        self._check = self.loop.call_later(_CHECK_INTERVAL_S, self._check_progress)
