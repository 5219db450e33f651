"""What the web interface and the monitoring port share: the listening socket, TLS, and the token for /metrics."""

from __future__ import annotations

import logging
import secrets
import socket
import ssl
from collections.abc import Mapping
from pathlib import Path

import uvicorn

from fabric_fl.errors import FabricFLError
from hlf.osutil.atomic_write import read_or_create_secret
from hlf.osutil.portability import user_name

logger = logging.getLogger(__name__)

SERVER_FOLDER = "coordinator"
"""The folder with the servers' secrets, in the organisation's folder."""
METRICS_TOKEN = "metrics.token"  # noqa: S105 -- a file's name
_TOKEN_BYTES = 32
_TICKS = 10  # uvicorn ticks ten times a second


class ListeningError(FabricFLError):
    """The web interface or the monitoring port cannot listen with the given address, host name or TLS certificate."""

    code = "FL-COORDINATOR-LISTEN"
    remedy = "Pass an address of this computer with --host, or omit --host to serve this computer only."


def metrics_token(folder: Path) -> bytes:
    """Return the bearer token for /metrics from its file in `folder`. The first call creates both."""
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    file = folder / METRICS_TOKEN
    if file.exists():  # An operator may empty it, so that no token is accepted.
        return file.read_bytes().strip()
    return read_or_create_secret(file, lambda: secrets.token_urlsafe(_TOKEN_BYTES).encode()).strip()


def bind(host: str, port: int, remedies: Mapping[int | None, str]) -> socket.socket:
    """Return a socket that listens on an address. `remedies` says what to do about an error, by its number.

    Raises:
        ListeningError: The address cannot be bound.
    """
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, port))
        listener.listen()  # early connections queue until the server has started
    except OSError as error:
        listener.close()
        message = f"cannot listen on {host}:{port}: {error.strerror or error}"
        raise ListeningError(message, remedy=remedies.get(error.errno, remedies.get(None))) from error
    return listener


def load_tls(certificate: Path, key: Path, password: str | None = None) -> ssl.SSLContext:
    """Return a server's TLS context. Without `password`, an encrypted key asks for one at the terminal.

    Raises:
        ListeningError: A file cannot be read, or the key does not belong to the certificate.
    """
    for file in (certificate, key):
        try:
            file.read_bytes()
        except OSError as error:
            raise ListeningError(
                f"the user {user_name()} cannot read {file}: {error.strerror}",
                remedy="Check the path. If only root may read the file, give this user a private copy.",
            ) from error
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        context.load_cert_chain(certificate, key, password)
    except OSError as error:
        raise ListeningError(
            f"{key} is not the private key of the certificate {certificate}, or it is encrypted",
            remedy="Pass both in PEM format, with the server's own certificate first in its file.",
        ) from error
    return context


class TLSReloadingServer(uvicorn.Server):
    """A server that uses a renewed TLS certificate without a restart. Without `tls`, it serves plain HTTP."""

    def __init__(
        self, configuration: uvicorn.Config, tls: ssl.SSLContext | None, certificate: Path | None, key: Path | None
    ) -> None:
        configuration.load()
        configuration.ssl = tls
        super().__init__(configuration)
        self._tls, self._certificate, self._key = tls, certificate, key
        self._stamps = self._read_stamps()

    async def on_tick(self, counter: int) -> bool:
        """Check once a second whether the TLS certificate was renewed, then run uvicorn's own periodic work."""
        if counter % _TICKS == 0:
            self._reload_certificate_if_changed()
        return await super().on_tick(counter)

    def _reload_certificate_if_changed(self) -> None:
        tls, certificate, key = self._tls, self._certificate, self._key
        if tls is None or certificate is None or key is None or (stamps := self._read_stamps()) == self._stamps:
            return
        self._stamps = stamps
        try:
            load_tls(certificate, key, password="")  # Test first: a mismatched pair would break the live context.
            tls.load_cert_chain(certificate, key, password="")
        except (ListeningError, OSError) as error:
            logger.warning("the earlier TLS certificate stays in use: %s", error)

    def _read_stamps(self) -> list[tuple[int, int]]:
        """Return the inode and change time of the TLS certificate and key files, to detect that one was renewed."""
        try:
            statuses = [file.stat() for file in (self._certificate, self._key) if file]
        except OSError:
            return []
        return [(status.st_ino, status.st_ctime_ns) for status in statuses]
