"""Run a command in a new network namespace, which has only loopback, so that no other program can reach its ports."""

from __future__ import annotations

import fcntl
import os
import socket
import struct
import subprocess
import sys
from pathlib import Path

_SIOCSIFFLAGS, _SIOCSIFADDR = 0x8914, 0x8916  # see netdevice(7)
_IFF_UP = 1


def only_loopback(*, is_required: bool = False) -> tuple[str, ...]:
    """Return the prefix that runs a command in a network namespace with only loopback.

    If this user cannot create one, the prefix is empty. With `is_required`, it is never empty, so the command fails.
    """
    as_root = () if os.geteuid() == 0 else ("--map-root-user",)
    prefix = ("unshare", "--net", *as_root, sys.executable, "-I", "-S", __file__)
    if is_required:
        return prefix
    try:
        subprocess.run([*prefix, "true"], capture_output=True, check=True)
    except (FileNotFoundError, subprocess.CalledProcessError):
        return ()
    return prefix


def add_second_address() -> None:
    """Give this namespace's loopback interface an address outside 127.0.0.0/8, without which no Fabric peer starts."""
    if Path("/proc/net/route").read_text().count("\n") > 1:
        raise RuntimeError("this process can reach other computers, so it is not in a new network namespace")
    request = struct.pack("16sH2x4s16x", b"lo:0", socket.AF_INET, socket.inet_aton("192.0.2.1"))
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, _SIOCSIFADDR, request)


if __name__ == "__main__":
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    os.execvp(sys.argv[1], sys.argv[1:])
