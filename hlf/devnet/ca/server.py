"""Serve a certificate authority over TLS, inside a running event loop."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import uvicorn

from hlf.devnet.ca.app import create_app
from hlf.devnet.ca.fabricca import FabricCA
from hlf.osutil import webserver

_log = logging.getLogger(__name__)
_MAX_CONNECTIONS = 500


class CAServer:
    """A TLS server for one CA; `start` and `stop` run in the caller's event loop.

    Args:
        ca: The CA to serve.
        host: Address to listen on.
        port: Port to listen on; 0 for any free one.
        certificate: PEM file of the server's certificate.
        key: PEM file of its private key.
    """

    def __init__(self, ca: FabricCA, host: str, port: int, certificate: Path, key: Path) -> None:
        self._ca = ca
        self._address = (host, port)
        self._files = (certificate, key)
        self._server: _Embedded | None = None
        self._task: asyncio.Task[None] | None = None
        self.port = port

    async def start(self) -> None:
        """Start the CA's HTTPS server, and return once it accepts connections.

        Raises:
            OSError: The port is taken.
        """
        listener = socket.socket(socket.AF_INET6 if ":" in self._address[0] else socket.AF_INET)
        try:
            # Lets a restart follow at once; unlike SO_REUSEPORT, a port that is in use stays an error.
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(self._address)
        except OSError:
            listener.close()
            raise
        self.port = listener.getsockname()[1]
        config = webserver.configuration(
            create_app(self._ca),
            ssl_certfile=self._files[0],
            ssl_keyfile=self._files[1],
            limit_concurrency=_MAX_CONNECTIONS,
            timeout_keep_alive=30,
        )
        self._server = _Embedded(config)
        self._task = asyncio.create_task(self._server.serve([listener]))
        while not self._server.started:
            if self._task.done():
                await self._task
                raise OSError(f"the CA's server on {self._address[0]}:{self.port} did not start")
            await asyncio.sleep(0.005)
        _log.info("%s listens on https://%s:%d", self._ca.name, self._address[0], self.port)

    async def stop(self) -> None:
        """Stop the CA's HTTPS server. Requests in progress get a second to finish."""
        if self._server is None or self._task is None:
            return
        self._server.end()
        await self._task
        # Abort idle connections, which TLS shutdown would otherwise keep half closed for 30 seconds.
        for connection in list(self._server.server_state.connections):
            if connection.transport is not None:
                connection.transport.abort()
        await asyncio.sleep(0)
        self._server = self._task = None


class _Embedded(uvicorn.Server):
    """A uvicorn server that installs no signal handlers, and wakes once a second instead of ten times."""

    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self._ending = asyncio.Event()

    def end(self) -> None:
        """Ask the uvicorn server to shut down, and wake its main loop at once."""
        self.should_exit = True
        self._ending.set()

    async def main_loop(self) -> None:
        """Keep the uvicorn server running until it is asked to exit, refreshing its `Date` header once a second."""
        while not await self.on_tick(0):  # updates the Date header, and returns whether to exit
            with suppress(TimeoutError):
                await asyncio.wait_for(self._ending.wait(), 1.0)

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Override uvicorn's signal handling to do nothing, because the host process handles signals."""
        yield
