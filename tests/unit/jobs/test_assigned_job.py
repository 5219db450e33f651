"""A job of the standing participant: its restarts, what it reports, and its end."""

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from waiting import wait_for

from fabric_fl.jobs.standing.assigned_job import MOST_FAILURES, AssignedJob, Launch, stop_jobs

WITH_CHILD = "sleep 600 & echo $! $FABRIC_FL_TASK >> started; wait"


class Driven:
    """A job whose clock the test turns."""

    def __init__(self, folder):
        self.folder, self.now = folder, 0.0
        self.job = AssignedJob("t1", folder, lambda: self.now)

    def launch(self, script):
        return Launch(("sh", "-c", script), self.folder, self.folder, b"first")

    def run_to_its_end(self, script, inputs=None):
        self.job.keep_running(self.launch(script), inputs)
        has_started = self.job.is_running
        wait_for(lambda: self.job.reap() or not self.job.is_running)
        return has_started

    def children(self):
        file = self.folder / "started"
        return [int(line.removesuffix(" t1")) for line in file.read_text().splitlines()] if file.exists() else []


@pytest.fixture
def driven(tmp_path):
    made = Driven(tmp_path)
    yield made
    stop_jobs([made.job])


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


def test_a_failing_job_is_restarted_after_pauses_and_then_waits_for_a_change(driven, caplog):
    for pause in (5, 10, 20, 40, 80, 160, 300, 300, 300):
        assert driven.run_to_its_end("exit 3")
        driven.now += pause - 1
        assert not driven.run_to_its_end("exit 3")
        driven.now += 1
    assert driven.run_to_its_end("exit 3")
    driven.now += 100_000

    assert not driven.run_to_its_end("exit 3")
    assert driven.job.problem[0] == "the job for t1 has failed with exit code 3"
    assert "when its entry, data or approval changes" in driven.job.problem[1]
    assert caplog.text.count("has failed") == MOST_FAILURES
    assert driven.run_to_its_end("exit 3", inputs="new data")


def test_an_error_that_needs_a_person_is_reported_and_not_repeated(driven):
    said = '{"code": "FL-DATA-X", "message": "no column age", "remedy": "Add it.", "at": ""}'
    script = f"mkdir -p t1; echo '{said}' > t1/said.json; exit 1"
    driven.run_to_its_end(script)
    driven.now += 100_000

    assert not driven.run_to_its_end(script)
    assert driven.job.problem[0] == "the job for t1 has failed with FL-DATA-X: no column age"


def test_a_job_that_needs_a_newer_contract_is_started_until_the_others_have_upgraded(driven):
    said = '{"code": "FL-CONTRACT-OLD", "message": "it is older", "remedy": "Upgrade.", "at": ""}'
    script = f"mkdir -p t1; echo '{said}' > t1/said.json; exit 1"

    for _ in range(MOST_FAILURES + 2):
        assert driven.run_to_its_end(script)
        driven.now += 300

    assert "started again automatically" in driven.job.problem[1]


def test_a_program_that_ends_before_its_task_is_reported(driven):
    driven.run_to_its_end("true")
    assert (driven.job.has_succeeded, driven.job.problem) == (True, None)
    assert not driven.run_to_its_end("true")
    assert driven.job.problem[0] == "the job for t1 has ended before its task"


def test_a_renewed_certificate_restarts_a_job_with_all_its_processes_and_new_data_do_not(driven):
    launch = driven.launch(WITH_CHILD)
    driven.job.keep_running(launch, "data")
    (first,) = wait_for(driven.children)
    driven.job.keep_running(launch, "new data")
    assert is_alive(first)

    driven.job.keep_running(replace(launch, certificate=b"second"), "new data")

    wait_for(lambda: len(driven.children()) == 2 and not is_alive(first))
    assert driven.job.problem is None


def test_a_job_and_its_processes_end_if_their_parent_is_killed(driven):
    program = (
        "import os, pathlib, sys; from fabric_fl.jobs.standing.assigned_job import *; here = pathlib.Path(); "
        "job = AssignedJob('t1', here); job.keep_running(Launch(('sh', '-c', sys.argv[1]), here, here, b''), 0); "
        "sys.stdin.read()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", program, WITH_CHILD], cwd=driven.folder, stdin=subprocess.PIPE
    ) as parent:
        (child,) = wait_for(driven.children)
        assert os.getpgid(child) != os.getpgid(parent.pid)
        parent.kill()

    wait_for(lambda: not is_alive(child))
