"""What all web servers share: quiet, without web sockets, and with an end for requests that never come whole."""

from __future__ import annotations

import asyncio
from typing import Any

import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.h11_impl import H11Protocol

_PATIENCE_S = 30.0
"""How long a client may take to begin a request, and from when on it must keep sending one."""
_SLOWEST = 10_000
"""Bytes a second: a request that comes more slowly than that, and takes longer than patience, is ended."""
_LAST_S = 1
"""How long answers may go on after the server was told to end. Streams of events would never end."""


def configuration(app: ASGIApp, **options: Any) -> uvicorn.Config:
    """Return the settings of a server, to which options such as the certificate are added."""
    common: dict[str, Any] = {
        "http": _Patient,
        "ws": "none",
        "lifespan": "off",
        "log_config": None,
        "access_log": False,
        "server_header": False,
        "proxy_headers": False,
        "timeout_graceful_shutdown": _LAST_S + 2,
    }
    return uvicorn.Config(app, **(common | options))


class _Patient(H11Protocol):
    """A connection that ends when its client does not finish a request, for which uvicorn would wait for ever.

    An answer may take as long as it likes: events of a page, a large model.
    """

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._received = 0
        self._seen: tuple[object, bool] = (None, True)
        self._heard = self.loop.time()
        self._check = self.loop.call_later(_PATIENCE_S, self._look)
        if self.limit_concurrency is not None and len(self.connections) >= self.limit_concurrency:
            self._make_room()

    def connection_lost(self, exc: Exception | None) -> None:
        self._check.cancel()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        self._received += len(data)
        self._heard = self.loop.time()
        super().data_received(data)

    def shutdown(self) -> None:
        super().shutdown()
        self.loop.call_later(_LAST_S, self.transport.abort)

    @property
    def _is_silent(self) -> bool:
        return self.cycle is None or self.cycle.response_complete

    def _make_room(self) -> None:
        """End the connection that has waited longest for its client, so that idle ones cannot keep people out."""
        others = (other for other in self.connections if isinstance(other, _Patient) and other is not self)
        waiting = [other for other in others if other._is_silent or other.cycle.more_body]
        if waiting:
            oldest = min(waiting, key=lambda other: other._heard)
            self.connections.discard(oldest)
            oldest.transport.abort()

    def _look(self) -> None:
        """End the connection when its client has not gone on since the last look."""
        silent = self._is_silent
        unfinished = silent or self.cycle.more_body
        slow = silent or (self._received < _PATIENCE_S * _SLOWEST and not self.flow.read_paused)
        if unfinished and slow and self._seen == (self.cycle, silent):
            self.transport.abort()
            return
        self._seen, self._received = (self.cycle, silent), 0
        self._check = self.loop.call_later(_PATIENCE_S, self._look)
