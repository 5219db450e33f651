"""A run of tests that is killed leaves no process behind."""

import os
import signal
import subprocess
import sys
from pathlib import Path

from guard import VARIABLE
from waiting import wait_for

from fabric_fl.network.orphans import find_marked

SUPPORT = Path(__file__).parents[1] / "support"
RUN = """
import subprocess, sys, time
from guard import guarded
with guarded() as run:
    subprocess.Popen(["sleep", "300"], start_new_session=True)
    print(run, flush=True)
    time.sleep(300)
"""


def test_guard_ends_the_processes_of_a_killed_test_run():
    run = subprocess.Popen(
        [sys.executable, "-c", RUN], stdout=subprocess.PIPE, text=True, env={**os.environ, "PYTHONPATH": str(SUPPORT)}
    )
    mark = run.stdout.readline().strip()
    try:  # a process that has just begun has no environment yet
        wait_for(lambda: len(find_marked(VARIABLE, mark)) == 1, 30)
    finally:
        run.send_signal(signal.SIGKILL)
        run.communicate()

    wait_for(lambda: find_marked(VARIABLE, mark) == [], 30)
