"""Run a command in a new network namespace, which has only loopback, so that no other program can reach its ports."""

from __future__ import annotations

import fcntl
import os
import socket
import struct
import subprocess
import sys

_SIOCSIFFLAGS = 0x8914  # see netdevice(7)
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


if __name__ == "__main__":
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    os.execvp(sys.argv[1], sys.argv[1:])
