"""Programs that end when this process does, also when it is killed and can end nothing itself."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO

# The shell becomes the program. What it leaves beside it waits at our pipe: a line says that the program has ended, and
# the pipe's end, that we have.
_WITH_US = """exec 3<&0
(trap '' HUP INT TERM; read -r _ <&3 || kill -9 $$) >/dev/null 2>&1 &
exec "$@" 3<&- </dev/null"""


def start(
    command: Sequence[str],
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    output: IO[bytes] | None = None,
) -> subprocess.Popen[bytes]:
    """Start a program that reads nothing; `end` ends it.

    Args:
        command: The program and its arguments.
        cwd: Where it runs, if not here.
        env: Its environment, if not ours.
        output: Takes what it writes, if not where we write.
    """
    shell = ["/bin/sh", "-c", _WITH_US, "sh", *command]
    return subprocess.Popen(shell, cwd=cwd, env=env, stdin=subprocess.PIPE, stdout=output, stderr=output)


def end(process: subprocess.Popen[bytes], grace_s: float = 0.0) -> None:
    """Return when a program has ended: by itself within so many seconds, or killed."""
    try:
        process.wait(grace_s)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
    assert process.stdin is not None
    with suppress(OSError):  # who waited there has been killed, too
        process.stdin.write(b"\n")
        process.stdin.close()
