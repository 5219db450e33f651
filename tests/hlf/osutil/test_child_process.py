"""A child process ends when its parent does, and not before."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from waiting import wait_for

from hlf.osutil import child_process

SLEEPER = "import time; print('here', flush=True); time.sleep(60)"
STARTS_ONE = f"""
import sys, time
from hlf.osutil import child_process
process = child_process.start([sys.executable, "-c", {SLEEPER!r}], output=open("said", "wb"))
print(process.pid, flush=True)
time.sleep(60)
"""


def is_gone(pid: int) -> bool:
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    except FileNotFoundError:
        return True
    return state in "ZX"


def test_a_child_ends_when_its_parent_is_killed(tmp_path: Path) -> None:
    with subprocess.Popen([sys.executable, "-c", STARTS_ONE], cwd=tmp_path, stdout=subprocess.PIPE) as starter:
        assert starter.stdout is not None
        pid = int(starter.stdout.readline())
        wait_for((tmp_path / "said").read_text)
        assert not is_gone(pid)
        starter.kill()

    wait_for(lambda: is_gone(pid))


def test_a_child_has_empty_stdin_and_the_pid_that_the_caller_sees(tmp_path: Path) -> None:
    with (tmp_path / "said").open("wb") as output:
        program = "import os, sys; print(os.getpid(), repr(sys.stdin.read()))"
        process = child_process.start([sys.executable, "-c", program], output=output)
        child_process.end(process, grace_s=60)

    assert (tmp_path / "said").read_text() == f"{process.pid} ''\n"
    assert process.returncode == 0


def test_end_kills_a_child_that_does_not_exit_in_time() -> None:
    process = child_process.start([sys.executable, "-c", "import time; time.sleep(60)"])

    child_process.end(process)

    assert process.returncode == -9


@pytest.mark.parametrize("ended_well", [True, False])
def test_the_watchdog_does_not_kill_a_reused_pid_after_the_child_has_ended(tmp_path: Path, ended_well: bool) -> None:
    """A number is given again: here the shell's own id stands for somebody else's process."""
    victim = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"])
    script = child_process._WATCHDOG_SCRIPT.replace("$$", str(victim.pid))
    process = subprocess.Popen(["/bin/sh", "-c", script, "sh", "true"], stdin=subprocess.PIPE)
    try:
        if ended_well:
            child_process.end(process, grace_s=60)
            with pytest.raises(subprocess.TimeoutExpired):
                victim.wait(0.5)
        else:
            assert process.stdin is not None
            process.stdin.close()
            assert victim.wait(60) == -9
    finally:
        process.wait()
        victim.kill()
        victim.wait()
