"""TLS contexts for reading stores. Loading the system's roots is slow, so stores with equal settings share one."""

from __future__ import annotations

import os
import ssl
import threading
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from itertools import chain
from pathlib import Path

_CA_FILE_VARIABLES = ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")  # OpenSSL itself reads SSL_CERT_FILE.
_creating = threading.Lock()  # All stores are opened at once, and should wait for the first context.


def client_context(
    roots: Iterable[str], identities: Iterable[tuple[Path, Path]], *, has_usual_roots: bool
) -> ssl.SSLContext:
    """Return a context that must not be changed. It is created again if one of its files has changed.

    Args:
        roots: Certificates to trust, in PEM.
        identities: Files of certificate and key. The context shows the first pair that fits together.
        has_usual_roots: Whether it also trusts the system's roots, and those that the environment names.
    """
    pairs, system = tuple(identities), ssl.get_default_verify_paths()
    bundles = frozenset(filter(None, map(os.environ.get, _CA_FILE_VARIABLES))) - {system.cafile}
    system_files = [path for path in (system.cafile, system.capath) if path]
    files: list[str | Path] = [*chain.from_iterable(pairs), *sorted(bundles), *system_files]
    with _creating:
        return _context(frozenset(roots), pairs, bundles if has_usual_roots else None, tuple(map(_version, files)))


def _version(file: str | Path) -> tuple[object, ...]:
    with suppress(OSError):
        status = Path(file).stat()
        return file, status.st_ino, status.st_size, status.st_ctime_ns
    return (file,)


@lru_cache(maxsize=32)
def _context(
    roots: frozenset[str], identities: tuple[tuple[Path, Path], ...], bundles: frozenset[str] | None, _versions: object
) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if bundles is None else ssl.create_default_context()
    for file in bundles or ():
        with suppress(OSError):  # It may be meant for another program.
            context.load_verify_locations(file)
    for root in roots:
        context.load_verify_locations(cadata=root)
    for certificate, key in identities:
        with suppress(OSError):  # The key belongs to another certificate.
            context.load_cert_chain(certificate, key, password=b"")
            break
    return context
