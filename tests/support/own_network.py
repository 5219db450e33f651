"""Run a command in a new network namespace, which has only loopback, so that no other program can reach its ports."""

from __future__ import annotations

import fcntl
import os
import shutil
import socket
import struct
import subprocess
import sys
from functools import cache

_SIOCSIFFLAGS = 0x8914  # see netdevice(7)
_IFF_UP = 1


@cache
def own_network() -> tuple[str, ...]:
    """Return the words to put before a command; none if the system lets this user create no namespace."""
    as_root = () if os.geteuid() == 0 else ("--map-root-user",)
    prefix = ("unshare", "--net", *as_root, sys.executable, "-I", "-S", __file__)
    if shutil.which("unshare") and subprocess.run([*prefix, "true"], capture_output=True, check=False).returncode == 0:
        return prefix
    return ()


if __name__ == "__main__":
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    os.execvp(sys.argv[1], sys.argv[1:])
