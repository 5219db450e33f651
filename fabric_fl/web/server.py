"""Bind the web interface's socket, set up TLS, and serve it with uvicorn."""

from __future__ import annotations

import errno
import getpass
import ipaddress
import logging
import os
import re
import socket
import ssl
from dataclasses import dataclass
from pathlib import Path

import uvicorn
from cryptography import x509
from starlette.types import ASGIApp

from fabric_fl.errors import FabricFLError
from fabric_fl.web.auth.middleware import LOOPBACK, AccessRules, host_name
from hlf.osutil import webserver
from hlf.osutil.portability import raise_open_file_limit

logger = logging.getLogger(__name__)

_MAX_CONNECTIONS = 2000
_NICE = 5
_TICKS = 10  # uvicorn ticks ten times a second
_PORT_REMEDIES: dict[int | None, str] = {
    errno.EADDRINUSE: "Another program uses this port, perhaps another web interface. Choose a free one with --port.",
    errno.EACCES: "Only root may use ports below 1024. Choose a higher one with --port, or use a proxy.",
}
_PUBLIC_HOST = re.compile(r"([A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?")


class ListeningError(FabricFLError):
    """The web server cannot listen with the given address, host name or TLS certificate."""

    code = "FL-COORDINATOR-LISTEN"
    remedy = "Pass an address of this computer with --host, or omit --host to serve this computer only."


@dataclass(frozen=True)
class Listener:
    """A listening socket, with its URL, access rules and TLS settings."""

    socket: socket.socket
    url: str
    rules: AccessRules
    certificate: Path | None
    key: Path | None
    tls: ssl.SSLContext | None = None


def listen(
    host: str,
    port: int,
    certificate: Path | None = None,
    key: Path | None = None,
    public_host: str = "",
    folder: Path | None = None,
) -> Listener:
    """Open the web server's listening socket, and return it with the rules on which host names and users may access it.

    Args:
        host: The address to listen on.
        port: The port; 0 takes any free one.
        certificate: The server's TLS certificate, in PEM.
        key: The certificate's private key.
        public_host: The public host name of a reverse proxy that terminates TLS and forwards to this server.
        folder: The organisation's folder. Its owner may read locally without a log-in.

    Raises:
        ListeningError: The address is not loopback and there is no TLS certificate, or it cannot be bound.
    """
    public = _normalise_public_host(public_host)
    if (certificate is None) != (key is None):
        raise ListeningError("a TLS certificate needs its key", remedy="Give --certificate and --key together.")
    local = _is_loopback(host)
    if not local and certificate is None:
        message = f"{host} can be reached by others, who could read everything and take over sessions"
        raise ListeningError(message, remedy="Give --certificate and --key, or leave --host out.")
    hosts = (LOOPBACK if local else frozenset({_host_for_url(host)})) | _certificate_names(certificate)
    if public:
        hosts |= {host_name(public)}
    tls = None if certificate is None or key is None else load_tls(certificate, key)
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, port))
        listener.listen()  # early connections queue until the server has started
    except OSError as error:
        listener.close()
        message = f"cannot listen on {host}:{port}: {error.strerror or error}"
        raise ListeningError(message, remedy=_PORT_REMEDIES.get(error.errno)) from error
    scheme = "http" if certificate is None else "https"
    url = f"{scheme}://{_host_for_url(host)}:{listener.getsockname()[1]}/"
    rules = AccessRules(
        hosts,
        secure=bool(certificate or public),
        allows_local_reading=local and not public,
        public=f"https://{public}" if public else "",
        owner=None if folder is None else folder.stat().st_uid,
    )
    return Listener(listener, url, rules, certificate, key, tls)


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
                f"the user {getpass.getuser()} cannot read {file}: {error.strerror}",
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


def serve(app: ASGIApp, listening: Listener) -> None:
    """Run the web server until SIGINT or SIGTERM, at a lower CPU priority than training jobs on the same machine."""
    if hasattr(os, "nice"):  # not on Windows
        os.nice(_NICE)
    raise_open_file_limit()  # each open page holds a file descriptor
    server(app, listening).run([listening.socket])


def server(app: ASGIApp, listening: Listener) -> uvicorn.Server:
    """Return the uvicorn server. On shutdown, open responses get one second, because event streams never end."""
    configuration = webserver.configuration(app, limit_concurrency=_MAX_CONNECTIONS)
    configuration.load()
    configuration.ssl = listening.tls
    return _TLSReloadingServer(configuration, listening)


class _TLSReloadingServer(uvicorn.Server):
    """A server that uses a renewed TLS certificate without a restart."""

    def __init__(self, configuration: uvicorn.Config, listening: Listener) -> None:
        super().__init__(configuration)
        self._listening = listening
        self._stamps = self._read_stamps()

    async def on_tick(self, counter: int) -> bool:
        """Check once a second whether the TLS certificate was renewed, then run uvicorn's own periodic work."""
        if counter % _TICKS == 0:
            self._reload_certificate_if_changed()
        return await super().on_tick(counter)

    def _reload_certificate_if_changed(self) -> None:
        tls, certificate, key = self._listening.tls, self._listening.certificate, self._listening.key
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
            statuses = [file.stat() for file in (self._listening.certificate, self._listening.key) if file]
        except OSError:
            return []
        return [(status.st_ino, status.st_ctime_ns) for status in statuses]


def _normalise_public_host(host: str) -> str:
    if host and not _PUBLIC_HOST.fullmatch(host):
        message = f"--public-host {host!r} is not a host name"
        raise ListeningError(message, remedy="Write it as fl.hospital.example, or fl.hospital.example:8443.")
    return host.lower().removesuffix(":443")


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _host_for_url(host: str) -> str:
    return f"[{host}]" if ":" in host else host.lower()


def _certificate_names(certificate: Path | None) -> frozenset[str]:
    """Return the host names and IP addresses that a TLS certificate is valid for."""
    if certificate is None:
        return frozenset()
    try:
        parsed = x509.load_pem_x509_certificate(certificate.read_bytes())
        names = parsed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return frozenset()
    except (OSError, ValueError) as error:
        raise ListeningError(f"{certificate} is not a certificate: {error}", remedy="Give a file in PEM.") from error
    addresses = (_host_for_url(str(address)) for address in names.get_values_for_type(x509.IPAddress))
    return frozenset({*(name.lower() for name in names.get_values_for_type(x509.DNSName)), *addresses})
