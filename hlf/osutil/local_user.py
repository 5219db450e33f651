"""Identify the operating-system user behind a local TCP connection, from Linux's /proc/net/tcp."""

from __future__ import annotations

import ipaddress
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

Address = tuple[str, int]
"""A host's IP address, and a port."""
LOOPBACK = frozenset({"localhost", "127.0.0.1", "[::1]"})
"""Host names that refer to this machine."""
_TABLES = {4: Path("/proc/net/tcp"), 6: Path("/proc/net/tcp6")}
_USER_ID = 4
"""Index of the UID column, counted from after the two addresses."""
_FORWARDING = frozenset({"forwarded", "via", "true-client-ip", "x-client-ip", "x-cluster-client-ip", "x-real-ip"})


def is_own_request(scope: Mapping[str, Any], headers: Mapping[str, str], owner: int | None) -> bool:
    """Return whether this process's user, or `owner`, sent an ASGI request to a loopback name, without a proxy."""
    if is_forwarded(headers) or host_name(headers.get("host", "")) not in LOOPBACK:
        return False
    return is_own_connection(scope.get("client"), scope.get("server"), owner)


def host_name(host: str) -> str:
    """Return a Host header's name without its port, in lower case."""
    name, colon, port = host.rpartition(":")
    return (name if colon and port.isdigit() else host).lower().rstrip(".")


def is_own_connection(client: Address | None, server: Address | None, owner: int | None = None) -> bool:
    """Return whether a connection was opened by this process's user, or by `owner`.

    Only Linux reveals a connection's user, so on other systems the answer is False.

    Args:
        client: The client's address and port.
        server: The server's address and port.
        owner: UID of a second user who is accepted.
    """
    if client is None or server is None:
        return False
    user = user_of(client, server)
    return user is not None and user in (os.geteuid(), owner)


def is_forwarded(headers: Mapping[str, str]) -> bool:
    """Return whether the headers show that a proxy forwarded the request."""
    return any(name.lower() in _FORWARDING or name.lower().startswith("x-forwarded-") for name in headers)


def user_of(client: Address, server: Address) -> int | None:
    """Return the UID of the process that opened a local connection, or None if it is unknown."""
    for version, table in _TABLES.items():
        try:
            # An IPv4 connection made through an IPv6 socket is listed in the IPv6 table.
            ends = f" {_kernel_format(client, version)} {_kernel_format(server, version)} "
            _, connection, rest = table.read_text().partition(ends)
        except (OSError, ValueError):  # IPv6 is disabled, or an IPv6 address cannot be in the IPv4 table
            continue
        if connection:
            return int(rest.split(maxsplit=_USER_ID + 1)[_USER_ID])
    return None


def _kernel_format(address: Address, version: int) -> str:
    """Format an address as in /proc/net/tcp: hexadecimal 32-bit words in native byte order, and the port."""
    host = ipaddress.ip_address(address[0])
    if version == 6 and host.version == 4:
        host = ipaddress.ip_address(f"::ffff:{host}")
    if host.version != version:
        raise ValueError(f"{host} is not in the table of IPv{version}")
    words = (host.packed[start : start + 4] for start in range(0, len(host.packed), 4))
    return f"{''.join(f'{int.from_bytes(word, sys.byteorder):08X}' for word in words)}:{address[1]:04X}"
