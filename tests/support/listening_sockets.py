"""List the sockets on which processes listen, from /proc. Nothing is sent to them."""

from __future__ import annotations

import ipaddress
import os
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

_LISTENING = {"tcp": "0A", "udp": "07"}  # A UDP socket without a partner receives from anyone.
_ACCEPTS = 0x10000
_DATAGRAM = "0002"


@dataclass(frozen=True)
class Socket:
    """A listening socket. The `host` of a Unix socket is its path, or @ and its abstract name."""

    protocol: str
    host: str
    port: int
    inode: int
    pid: int
    command: str

    @property
    def is_loopback(self) -> bool:
        return self.protocol != "unix" and ipaddress.ip_address(self.host).is_loopback

    def __str__(self) -> str:
        return f"{self.protocol} [{self.host}]:{self.port} of `{self.command}`"


def marked_and_descendants(pids: Iterable[int], mark: str) -> list[int]:
    """Return those processes whose environment has `mark`, as NAME=value, and their descendants, the oldest first."""
    parents, started, found = {}, {}, set()
    for pid in pids:
        with suppress(OSError, IndexError):  # It has ended, or belongs to another user.
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()
            started[pid] = int(fields[19])
            parents[pid] = int(fields[1])
            if mark.encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0"):
                found.add(pid)
    while children := {pid for pid, parent in parents.items() if parent in found} - found:
        found |= children
    return sorted(found, key=started.__getitem__)


def listening(pids: Iterable[int]) -> list[Socket]:
    """Return the processes' listening sockets, each with the first process that holds it."""
    found: dict[int, Socket] = {}
    namespaces = {}
    for pid in pids:
        process = Path(f"/proc/{pid}")
        with suppress(OSError):  # It has ended.
            command = (process / "cmdline").read_text().replace("\0", " ").strip()
            if not command:  # During exit and exec, a process loses its command line before its sockets close.
                continue
            namespace = (process / "ns/net").readlink()
            if namespace not in namespaces:
                namespaces[namespace] = dict(_addresses(process / "net"))
            for inode in namespaces[namespace].keys() & _socket_inodes(process):
                found.setdefault(inode, Socket(*namespaces[namespace][inode], inode, pid, command))
    return list(found.values())


def _socket_inodes(process: Path) -> Iterator[int]:
    for descriptor in list(os.scandir(process / "fd")):
        with suppress(OSError):  # It was closed.
            if (target := os.readlink(descriptor)).startswith("socket:["):  # noqa: PTH115 -- several times as fast
                yield int(target.removeprefix("socket:[").removesuffix("]"))


def _addresses(net: Path) -> Iterator[tuple[int, tuple[str, str, int]]]:
    for protocol, state in _LISTENING.items():
        for table in (net / protocol, *net.glob(f"{protocol}6")):
            for fields in map(str.split, table.read_text().splitlines()[1:]):
                if fields[3] == state:
                    host, port = fields[1].split(":")
                    yield int(fields[9]), (protocol, _host(host), int(port, 16))
    for line in (net / "unix").read_text(errors="replace").splitlines()[1:]:
        match line.split(maxsplit=7):
            case [_, _, _, flags, kind, _, inode, path] if int(flags, 16) & _ACCEPTS or kind == _DATAGRAM:
                yield int(inode), ("unix", path, 0)


def _host(digits: str) -> str:
    words = (struct.pack("=I", int(digits[start : start + 8], 16)) for start in range(0, len(digits), 8))
    address = ipaddress.ip_address(b"".join(words))
    return str(getattr(address, "ipv4_mapped", None) or address)
