"""Which endings of a job count as failed attempts, in real processes and with real signals."""

import signal
import subprocess
import sys
import threading
from contextlib import suppress
from types import SimpleNamespace

import pytest

from fabric_fl.jobs.failed_attempts import FailedAttempts
from hlf.osutil import scheduler

CLOCK = SimpleNamespace(now=0)
JOB = """
import os, signal, sys, time
from pathlib import Path
from fabric_fl.jobs.failed_attempts import FailedAttempts

{before}
attempts = FailedAttempts(Path(sys.argv[1]))
with attempts.job(lambda: False), attempts.attempt("training"):
    {training}
    time.sleep(60)
"""
TERMINATE = "os.kill(os.getpid(), signal.SIGTERM)"


def failing(folder):
    """Return what the next job would find, without counting it."""
    attempts = FailedAttempts(folder)
    with suppress(MemoryError), attempts.job(lambda: False):
        raise MemoryError
    return attempts.failing


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    monkeypatch.setattr(scheduler, "monotonic", lambda: CLOCK.now)


def fail(folder, work="training", error=MemoryError, *, is_stopped=False, after_s=100):
    attempts = FailedAttempts(folder)
    with suppress(error), attempts.job(lambda: is_stopped), attempts.attempt(work):
        CLOCK.now += after_s
        raise error


def run(folder, training, before=""):
    command = [sys.executable, "-c", JOB.format(training=training, before=before), folder]
    return subprocess.run(command, capture_output=True, timeout=120, check=False).returncode


def test_the_third_failure_in_a_row_counts_until_that_work_succeeds(tmp_path):
    for _ in range(3):
        assert failing(tmp_path) is None
        fail(tmp_path, "scoring")
    attempts = FailedAttempts(tmp_path)

    with attempts.job(lambda: False):
        with attempts.attempt("training"):
            pass
        assert attempts.failing == "scoring"
        with attempts.attempt("scoring"):
            pass
        assert attempts.failing is None
        assert not any(file.read_bytes() for file in tmp_path.iterdir())
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("lasted", "silent_s", "is_warned"),
    [((0, 0, 0), 1, False), ((5, 8, 20), 9, False), ((900, 900, 20), 31, False), ((99, 99, 99), 150, True)],
)
def test_a_job_that_outlasts_earlier_errors_by_half_is_not_failing(tmp_path, lasted, silent_s, is_warned):
    for seconds in lasted:
        fail(tmp_path, error=NameError, after_s=seconds)
    attempts = FailedAttempts(tmp_path)

    with attempts.job(lambda: False), attempts.attempt("training"):
        assert (attempts.failing == "training") == is_warned
        CLOCK.now += silent_s
        assert attempts.is_failing
        CLOCK.now += 1
        assert not attempts.is_failing


def test_failures_of_an_unknown_or_great_length_are_never_outlasted(tmp_path):
    (tmp_path / "unfinished-training").write_bytes(bytes(2))
    fail(tmp_path, after_s=300)
    attempts = FailedAttempts(tmp_path)

    with attempts.job(lambda: False):
        CLOCK.now += 10**6
        assert attempts.is_failing


def test_one_job_that_retries_counts_once(tmp_path):
    attempts = FailedAttempts(tmp_path)
    for _ in range(5):
        with suppress(OSError), attempts.attempt("training"):
            raise OSError

    assert failing(tmp_path) is None


@pytest.mark.parametrize(
    ("error", "is_stopped"), [(KeyboardInterrupt, False), (SystemExit, False), (RuntimeError, True)]
)
def test_an_orderly_stop_is_no_failure(tmp_path, error, is_stopped):
    for _ in range(3):
        fail(tmp_path, error=error, is_stopped=is_stopped)

    assert not list(tmp_path.iterdir())


def test_a_killed_job_is_a_failure(tmp_path):
    fail(tmp_path)
    fail(tmp_path)

    assert run(tmp_path, "os.kill(os.getpid(), signal.SIGKILL)") == -signal.SIGKILL
    assert failing(tmp_path) == "training"


@pytest.mark.parametrize(
    ("before", "status"), [("", -signal.SIGTERM), ("signal.signal(signal.SIGTERM, lambda *_: os._exit(7))", 7)]
)
def test_sigterm_is_no_failure_and_has_its_usual_effect(tmp_path, before, status):
    fail(tmp_path)
    fail(tmp_path)

    assert run(tmp_path, TERMINATE, before) == status
    assert not list(tmp_path.iterdir())


def test_sigterm_for_a_forked_worker_does_not_excuse_its_job(tmp_path):
    fail(tmp_path)
    fail(tmp_path)

    assert run(tmp_path, f"os.fork() or {TERMINATE}; os.wait(); raise MemoryError") == 1
    assert (tmp_path / "unfinished-training").stat().st_size == 3


def test_only_a_job_after_a_failure_gets_a_signal_handler_and_it_leaves_none(tmp_path):
    own = signal.getsignal(signal.SIGTERM)
    with FailedAttempts(tmp_path).job(lambda: False):
        assert signal.getsignal(signal.SIGTERM) is own
    fail(tmp_path)

    with FailedAttempts(tmp_path).job(lambda: False):
        pass

    assert signal.getsignal(signal.SIGTERM) is own


def test_a_job_in_another_thread_counts_too(tmp_path):
    for _ in range(3):
        thread = threading.Thread(target=fail, args=(tmp_path,))
        thread.start()
        thread.join()

    assert failing(tmp_path) == "training"
