"""One running job for a task in a private folder."""

import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from fabric_fl.jobs import lock
from fabric_fl.jobs.lock import JobRunningError, is_job_running, job_lock, running_job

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


def test_job_that_is_still_recording_itself_is_not_mistaken_for_the_previous_one(other, tmp_path, monkeypatch):
    other.kill()
    other.wait()
    write, seen = lock.write_json, []

    def slow_write(*arguments, **options):
        seen.append(pool.submit(running_job, tmp_path, "heart"))
        time.sleep(0.2)
        write(*arguments, **options)

    monkeypatch.setattr(lock, "write_json", slow_write)
    with ThreadPoolExecutor(1) as pool, job_lock(tmp_path, "heart"):
        assert seen[0].result().process == os.getpid()


def test_probes_do_not_mistake_each_other_for_a_job(tmp_path):
    with job_lock(tmp_path, "heart"):
        pass

    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(lambda _: is_job_running(tmp_path, "heart"), range(2000))) == {False}


def test_first_job_is_never_seen_as_ended_while_it_starts(tmp_path, monkeypatch):
    guarded, seen = lock._guarded, []

    def probe_first(folder):
        seen.append(lock._is_locked(folder))
        return guarded(folder)

    monkeypatch.setattr(lock, "_guarded", probe_first)
    with job_lock(tmp_path, "heart"):
        assert seen == [None]


def test_job_of_a_version_without_the_guard_is_seen(other, tmp_path):
    (tmp_path / "heart" / "job.guard").unlink()

    assert running_job(tmp_path, "heart").process == other.pid


def test_suspended_holder_of_the_guard_does_not_block_a_job(tmp_path, monkeypatch):
    monkeypatch.setattr(lock, "_GUARD_S", 0.1)
    (tmp_path / "heart").mkdir()
    with (tmp_path / "heart" / "job.guard").open("w") as guard:
        lock.portability.lock(guard, wait=False)
        with job_lock(tmp_path, "heart"):
            assert running_job(tmp_path, "heart").process == os.getpid()


def test_child_process_that_shares_a_probes_files_keeps_no_lock(tmp_path, monkeypatch):
    with job_lock(tmp_path, "heart"):
        pass
    take, shared = lock.portability.lock, []

    def take_and_share(file, **options):
        take(file, **options)
        shared.append(os.dup(file.fileno()))  # as a fork in another thread would

    with monkeypatch.context() as patch:
        patch.setattr(lock.portability, "lock", take_and_share)
        assert is_job_running(tmp_path, "heart") is False

    for name, descriptor in zip(("job.guard", "job.lock"), shared, strict=True):
        with os.fdopen(descriptor), (tmp_path / "heart" / name).open("r+") as file:
            take(file, wait=False)
