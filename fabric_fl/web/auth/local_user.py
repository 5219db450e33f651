"""Which user's process asks, where it runs on this machine. Linux says so of each TCP connection."""

from __future__ import annotations

import ipaddress
import os
import sys
from collections.abc import Mapping
from pathlib import Path

Address = tuple[str, int]
"""A host's IP address, and a port."""
_TABLES = {4: Path("/proc/net/tcp"), 6: Path("/proc/net/tcp6")}
_USER_ID = 4
"""Which column after the two addresses has the user's number."""
_FORWARDING = frozenset({"forwarded", "via", "true-client-ip", "x-client-ip", "x-cluster-client-ip", "x-real-ip"})


def is_own(client: Address | None, server: Address | None, owner: int | None = None) -> bool:
    """Return whether a process of this process's own user, or of another user who owns what it shows, asks.

    Other systems than Linux do not say whose it is; there every process of the machine counts.

    Args:
        client: The end that opened the connection.
        server: The end that was called.
        owner: The other user's number.
    """
    if sys.platform != "linux":
        return True
    if client is None or server is None:
        return False
    user = user_of(client, server)
    return user is not None and user in (os.geteuid(), owner)


def is_forwarded(headers: Mapping[str, str]) -> bool:
    """Return whether a proxy says in the headers that it hands a request on."""
    return any(name.lower() in _FORWARDING or name.lower().startswith("x-forwarded-") for name in headers)


def user_of(client: Address, server: Address) -> int | None:
    """Return the number of the user whose process opened a connection on this machine, or None if it is not known.

    Args:
        client: The end that opened it.
        server: The end that was called.
    """
    for version, table in _TABLES.items():
        try:
            # A program that calls IPv4 through a socket of IPv6 stands in the other table.
            ends = f" {_written(client, version)} {_written(server, version)} "
            _, connection, rest = table.read_text().partition(ends)
        except (OSError, ValueError):  # no IPv6 here, or its address in the table of IPv4
            continue
        if connection:
            return int(rest.split(maxsplit=_USER_ID + 1)[_USER_ID])
    return None


def _written(address: Address, version: int) -> str:
    """Return an address as the kernel's table writes it: numbers of 32 bits as they lie in memory."""
    host = ipaddress.ip_address(address[0])
    if version == 6 and host.version == 4:
        host = ipaddress.ip_address(f"::ffff:{host}")
    if host.version != version:
        raise ValueError(f"{host} is not in the table of IPv{version}")
    words = (host.packed[start : start + 4] for start in range(0, len(host.packed), 4))
    return f"{''.join(f'{int.from_bytes(word, sys.byteorder):08X}' for word in words)}:{address[1]:04X}"
