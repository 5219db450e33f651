"""Start child processes that exit with their parent, even if the parent is killed and cannot clean up."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO

# The shell execs the program, after starting a watchdog that reads the parent's pipe. A line means that the program has
# exited. End of file means that the parent has died, so the watchdog kills the program.
_WATCHDOG_SCRIPT = """exec 3<&0
(trap '' HUP INT TERM; read -r _ <&3 || kill -9 $$) >/dev/null 2>&1 &
exec "$@" 3<&- </dev/null"""


def start(
    command: Sequence[str],
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    output: IO[bytes] | None = None,
    as_group: bool = False,
) -> subprocess.Popen[bytes]:
    """Start a child process that is killed if this process dies. Its standard input is empty. Stop it with `end`.

    Args:
        command: The program and its arguments.
        cwd: The working directory. By default, that of this process.
        env: The environment. By default, that of this process.
        output: The file for standard output and standard error. By default, those of this process.
        as_group: Whether the child leads a new process group, all of which is killed if this process dies.
    """
    script = _WATCHDOG_SCRIPT.replace("$$", "-$$") if as_group else _WATCHDOG_SCRIPT
    shell = ["/bin/sh", "-c", script, "sh", *command]
    return subprocess.Popen(
        shell, cwd=cwd, env=env, stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=as_group
    )


def end(process: subprocess.Popen[bytes], grace_s: float = 0.0) -> None:
    """Wait up to `grace_s` seconds for a child process from `start` to exit, and kill it if it has not.

    This also stops the child's watchdog, the shell process that would kill the child if this process died.
    """
    try:
        process.wait(grace_s)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
    assert process.stdin is not None
    with suppress(OSError):  # the watchdog has already been killed
        process.stdin.write(b"\n")
        process.stdin.close()
