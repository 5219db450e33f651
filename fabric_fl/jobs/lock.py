"""The file lock that allows an organisation only one running job per task.

Two jobs with one private folder would repeat each other's steps, and both would eventually fail with an error that does
not mention the other. The operating system releases the lock however the job ends.

A second lock, the guard, is held briefly while a job takes the job lock and records itself, and while a process checks
whether a job runs. Without it, a check could read the previous job's record. Two checks could also mistake each other
for a job, because each takes the job lock for a moment.
"""

from __future__ import annotations

import datetime
import logging
import os
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import IO

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.exit_status import recording_exit_status
from fabric_fl.jobs.journal import make_folder, writing
from fabric_fl.notices import warn
from hlf.osutil import portability
from hlf.osutil.json_files import read_cache, write_json
from hlf.osutil.polling import poll_until

logger = logging.getLogger(__name__)

_LOCK, _GUARD, _RECORD = "job.lock", "job.guard", "job.json"
_ENDING_S = 2.0
"""Seconds to wait for the previous job to release the lock, as when a service is restarted."""
_LOOK_S = 0.2
_GUARD_S = 10.0
"""Seconds to wait for the guard. A process that was suspended while it held the guard must not block the others."""
_GUARD_LOOK_S = 0.005

_thread_state = threading.local()


class JobRunningError(FabricFLError):
    """Another process is already running this organisation's job for the task, using the same private folder."""

    code = "FL-JOB-RUNNING"
    remedy = "Leave that job running, or stop it before you start another."


@dataclass(frozen=True)
class LockOwner:
    """The process that holds a task's job lock.

    Attributes:
        process: The process ID on its machine.
        machine: The name of the machine, or of the container.
        since: The time at which it took the lock, in UTC.
    """

    process: int
    machine: str
    since: str

    def __str__(self) -> str:
        where = "" if self.machine == socket.gethostname() else f" on {self.machine}"
        return f"process {self.process}{where}, since {self.since} UTC"


@contextmanager
def job_lock(
    private: Path, task: str, waits: Callable[[str], None] | None = None, *, advice: str = ""
) -> Iterator[None]:
    """Hold the task's job lock in this private folder for the duration of the `with` block.

    The lock is re-entrant within a thread. The block's exit status is recorded; see `read_exit_status`.

    Args:
        private: The organisation's private folder.
        task: The task's id.
        waits: Callback that is notified once if another job holds the lock, which is then waited for. Without it, a
            held lock is an error.
        advice: A further sentence for the remedy of that error.

    Raises:
        JobRunningError: Another process holds the lock, and `waits` is not given.
        JournalError: The folder cannot be made.
    """
    folder = private / task
    held: set[Path] = vars(_thread_state).setdefault("folders", set())
    if folder in held:
        yield
        return
    make_folder(folder)
    with writing(folder / _LOCK):
        (folder / _GUARD).touch()
    with ExitStack() as owned:
        _acquire_job_lock(owned, folder, task, waits, advice)
        held.add(folder)
        try:
            with recording_exit_status(private, task):
                yield
        finally:
            held.remove(folder)


def running_job(private: Path, task: str) -> LockOwner | None:
    """Return the process that holds the task's job lock in this private folder; None if the lock is free."""
    folder = private / task
    with _guarded(folder):
        return _read_lock_owner(folder) if _is_locked(folder) else None


def is_job_running(private: Path, task: str) -> bool | None:
    """Return whether a job is running for the task in this private folder; None if that is unknown.

    It is unknown if there is no lock file, for example because the job runs on another machine.
    """
    folder = private / task
    if not os.path.exists(folder / _LOCK):  # noqa: PTH110 - Path.exists raises an error in an unreadable folder.
        return None  # There may be no guard yet either, so a first job could start during the check.
    with _guarded(folder):
        return _is_locked(folder)


def _is_locked(folder: Path) -> bool | None:
    try:
        file = (folder / _LOCK).open("r+")
    except OSError:
        return None
    with file:
        try:
            if not portability.lock_if_possible(file, wait=False):
                return None
        except OSError:
            return True
        portability.unlock(file)
    return False


@contextmanager
def _guarded(folder: Path) -> Iterator[None]:
    """Hold the guard during the `with` block, if it can be locked within `_GUARD_S`."""
    with ExitStack() as stack:
        with suppress(OSError):  # The folder has no guard, or its file system has no locks.
            guard = stack.enter_context((folder / _GUARD).open("r+"))
            stack.callback(portability.unlock, guard)
            poll_until(partial(_try_to_lock, guard), _GUARD_LOOK_S, _GUARD_S)
        yield


def _try_to_lock(file: IO[str]) -> bool:
    try:
        portability.lock(file, wait=False)
    except (BlockingIOError, PermissionError):
        return False
    return True


def _acquire_job_lock(
    owned: ExitStack, folder: Path, task: str, waits: Callable[[str], None] | None, advice: str
) -> None:
    """Lock the job's lock file. If another job holds it, raise JobRunningError, or call `waits` and wait for it."""
    attempt = partial(_try_to_become_owner, owned, folder, task)
    if poll_until(attempt, _LOOK_S, _ENDING_S):
        return
    other = f"another job takes part in {task} for this organisation: {_read_lock_owner(folder)}"
    if waits is None:
        raise JobRunningError(other, remedy=f"{JobRunningError.remedy} {advice}".strip())
    waits(other)
    poll_until(attempt, _LOOK_S)


def _try_to_become_owner(owned: ExitStack, folder: Path, task: str) -> bool:
    """Take the lock until `owned` closes, and record this process; return False if another process holds the lock.

    The lock file is created under the guard, because a lock file that is not locked means that a job has ended.
    If the file system has no locks, log a warning and continue without one.
    """
    with _guarded(folder), ExitStack() as opened:
        with writing(folder / _LOCK):
            file = opened.enter_context((folder / _LOCK).open("w"))
        try:
            if not _try_to_lock(file):
                return False
        except OSError as error:
            warn(
                logger,
                "FL-WARN-PRIVATE-FOLDER",
                "cannot prevent a second job for %s from starting here: %s",
                task,
                error.strerror,
            )
        now = datetime.datetime.now(datetime.UTC)
        job = LockOwner(os.getpid(), socket.gethostname(), f"{now:%Y-%m-%d %H:%M}")
        with writing(folder / _RECORD):
            write_json(folder / _RECORD, asdict(job))
        owned.push(opened.pop_all())
    return True


def _read_lock_owner(folder: Path) -> LockOwner:
    unknown = LockOwner(0, "an unknown machine", "an unknown time")
    return read_cache(folder / _RECORD, lambda fields: LockOwner(**fields), unknown)
