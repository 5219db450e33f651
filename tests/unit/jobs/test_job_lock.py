"""One running job for a task in a private folder."""

import subprocess
import sys
import threading

import pytest

from fabric_fl.jobs import lock
from fabric_fl.jobs.lock import JobRunningError, job_lock, running_job

HOLDS = (
    "import sys; from pathlib import Path; from fabric_fl.jobs.lock import job_lock\n"
    "with job_lock(Path(sys.argv[1]), 'heart'): print('runs', flush=True); sys.stdin.read()"
)


@pytest.fixture
def other(tmp_path, monkeypatch):
    """Another process that takes part in the task `heart`."""
    monkeypatch.setattr(lock, "_ENDING_S", 0.3)
    command = [sys.executable, "-c", HOLDS, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline() == "runs\n"
        yield process
        process.kill()


def test_second_job_fails_and_names_the_process_that_holds_the_lock(other, tmp_path):
    with (
        pytest.raises(JobRunningError, match=rf"heart for this organisation: process {other.pid}, since 20\d\d-"),
        job_lock(tmp_path, "heart"),
    ):
        pass
    assert running_job(tmp_path, "heart").process == other.pid


def test_job_lock_does_not_block_other_tasks(other, tmp_path):
    with job_lock(tmp_path, "lungs"):
        assert running_job(tmp_path, "kidneys") is None


def test_waiting_job_gets_the_lock_when_its_holder_is_killed(other, tmp_path):
    told = []
    threading.Timer(0.6, other.kill).start()

    with job_lock(tmp_path, "heart", told.append):
        assert other.wait(60) != 0
    assert [f"process {other.pid}," in text for text in told] == [True]
    assert running_job(tmp_path, "heart") is None


def test_job_waits_silently_for_a_lock_that_is_released_soon(other, tmp_path, monkeypatch):
    monkeypatch.setattr(lock, "_ENDING_S", 20)
    threading.Timer(0.3, other.stdin.close).start()

    with job_lock(tmp_path, "heart"):
        assert other.wait(60) == 0


def test_job_lock_is_reentrant(tmp_path):
    with job_lock(tmp_path, "heart"):
        with job_lock(tmp_path, "heart"):
            pass
        assert running_job(tmp_path, "heart") is not None
