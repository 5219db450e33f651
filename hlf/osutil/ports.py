"""Find free TCP ports, and reserve them in a shared file so that this user's other processes do not take them."""

from __future__ import annotations

import errno
import json
import os
import secrets
import socket
import stat
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from hlf.errors import FabricError
from hlf.osutil import portability

# Below Linux's ephemeral port range, so that no outgoing connection takes a port while its network restarts.
_RANGE = range(15_000, 32_000)

# Minimum lifetime of a reservation, long enough for the servers of a command that has exited to start listening.
_RESERVED_S = 60.0

RESERVATIONS = "ports.json"
"""The name of the file in `private_directory` that lists the reserved ports."""


def is_free(host: str, port: int) -> bool:
    """Return whether a server could listen on this host and port. Another machine's address counts as free."""
    try:
        addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError:
        return True
    return all(_can_listen(family, address) for family, *_, address in addresses)


def accepts_connections(host: str, port: int) -> bool:
    """Return whether a server accepts a TCP connection on this address within a second."""
    try:
        socket.create_connection((host, port), 1).close()
    except OSError:
        return False
    return True


def _can_listen(family: socket.AddressFamily, address: tuple[object, ...]) -> bool:
    """Bind a test socket to an address, and return False only if the address is in use or access is denied."""
    with closing(socket.socket(family, socket.SOCK_STREAM)) as probe:
        # Connections that a stopped server left in TIME_WAIT do not prevent listening.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(address)
            probe.listen(1)
        except OSError as error:
            return error.errno not in (errno.EADDRINUSE, errno.EACCES)
    return True


def claim(host: str, port: int) -> bool:
    """Reserve a TCP port for this process, and return True. Return False if it is in use or another process has it.

    Reservations are recorded in a file that all of the user's processes share. This keeps two networks that start at
    the same moment from choosing the same port before either listens on it. The reservation ends with this process.

    Raises:
        FabricError: The reservation cannot be recorded; see `private_directory`.
    """
    with _reservations() as reservations:
        holder, _ = reservations.get(port, (os.getpid(), 0.0))
        if holder != os.getpid() or not is_free(host, port):
            return False
        reservations.setdefault(port, (holder, 0.0))  # With time 0, it expires as soon as this process ends.
    return True


def free_ports(count: int) -> list[int]:
    """Return `count` different free TCP ports of the loopback interface, and reserve them for this process.

    The reservation keeps this user's other processes from choosing the ports before the caller's servers listen on
    them. It lasts as long as this process runs, and at least a minute.

    Raises:
        OSError: Too few ports are free.
        FabricError: The reservations cannot be recorded; see `private_directory`.
    """
    if not count:
        return []
    ports: list[int] = []
    with _reservations() as reservations, ExitStack() as held:
        others = {port for port, (pid, _) in reservations.items() if pid != os.getpid()}
        for port in _shuffled_ports():
            if len(ports) == count:
                break
            if port in others:
                continue
            probe = held.enter_context(closing(socket.socket()))
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            ports.append(port)
        if len(ports) < count:
            raise OSError(f"{count} free ports were asked for and {len(ports)} found")
        reservations.update(dict.fromkeys(ports, (os.getpid(), time.time())))
    return ports


def _shuffled_ports() -> Iterator[int]:
    """Draw each port only when it is needed, because each draw is a system call."""
    left = list(_RANGE)
    while left:
        yield left.pop(secrets.randbelow(len(left)))


def private_directory(parent: str | None = None) -> Path:
    """Return this user's private directory under `parent` or the temporary directory, creating it if necessary.

    Raises:
        FabricError: The path is not a directory, belongs to another user, or is accessible to others.
    """
    path = Path(parent or tempfile.gettempdir()) / f"fabric-fl-{os.getuid()}"
    path.mkdir(mode=0o700, exist_ok=True)
    status = path.lstat()
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.getuid() or status.st_mode & 0o077:
        raise FabricError(
            f"{path} is not a directory of your own that nobody else may enter",
            code="FL-NETWORK",
            remedy="Remove it, or set TMPDIR to a directory of your own with a short path.",
        )
    return path


@contextmanager
def _reservations() -> Iterator[dict[int, tuple[int, float]]]:
    """Lock the file of reserved TCP ports, and yield a dict from port to (holder's PID, time of reservation).

    Expired reservations are dropped. Changes to the dict are written to the file when the context exits.
    """
    with (private_directory() / RESERVATIONS).open("a+") as file:
        portability.lock(file, wait=True)
        file.seek(0)
        written = file.read()
        try:
            records = json.loads(written)
        except ValueError:  # the file is new, or its writer was killed
            records = []
        reservations = {
            port: (pid, at) for port, pid, at in records if time.time() - at < _RESERVED_S or _process_is_alive(pid)
        }
        yield reservations
        file.truncate(0)
        json.dump([(port, pid, at) for port, (pid, at) in reservations.items()], file)


def _process_is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except (ProcessLookupError, PermissionError):  # PermissionError: another user's process has reused the id
        return False
    return True
