"""One job of the standing participant: a child process that is restarted with pauses, and ends with its parent."""

from __future__ import annotations

import logging
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.jobs.exit_status import clear_exit_status, read_exit_status
from fabric_fl.jobs.preconditions import AGREED_VARIABLE
from fabric_fl.jobs.standing.agreement import Agreement
from fabric_fl.jobs.supervisor import RUN_COMMAND, Backoff
from fabric_fl.ledger.older_contracts import ContractTooOldError
from hlf.osutil import child_process

logger = logging.getLogger(__name__)

TASK_VARIABLE = "FABRIC_FL_TASK"
MOST_FAILURES = 10
"""After this many exits in a row, which take about half an hour, a job needs a person, unless it awaits an upgrade."""
_RECOVERED_S = 60.0
"""A job that has failed counts as a problem until it has run again for this many seconds."""
_GRACE_S = 5.0  # between SIGTERM and SIGKILL
_USAGE_ERROR = 2  # the exit code of `participant run` for a wrong option
_RETRY = "It is started again when its entry, data or approval changes, or when `participant serve` restarts."


@dataclass(frozen=True)
class Launch:
    """How a job is started. A running job is restarted if this changes.

    Attributes:
        command: The command, which runs without a shell. Of the ledger's text, it contains at most the task's ID.
        folder: The working directory.
        profile: The organisation's folder.
        certificate: The certificate with which the job signs.
    """

    command: tuple[str, ...]
    folder: Path
    profile: Path
    certificate: bytes


def command_of(task: str, agreement: Agreement) -> tuple[str, ...]:
    """Return the command that takes part in a task: the assigned program, or `participant run`."""
    entry = agreement.assignment
    approved = () if agreement.is_by_rule else ("--approved-only",)
    return entry.program or (*RUN_COMMAND, task, *approved, *(entry.options or ("--without-data",)))


class AssignedJob:
    """The job for one task.

    Args:
        task: The task's ID.
        private: The organisation's private folder, in which the job leaves its exit status.
        clock: A monotonic clock, in seconds.

    Attributes:
        has_succeeded: Whether its last process ended without an error.
    """

    def __init__(self, task: str, private: Path, clock: Callable[[], float] = time.monotonic) -> None:
        self._task, self._private, self._clock = task, private, clock
        self._backoff = Backoff()
        self._launch: Launch | None = None
        self._inputs: object = None
        self._failure: tuple[str, str] | None = None
        self._needs_person = False
        self.has_succeeded = False

    @property
    def is_running(self) -> bool:
        """Whether its process runs, or has exited since the last call of `reap`."""
        return self._backoff.process is not None

    @property
    def exits(self) -> int:
        """How often in a row its process has exited soon after starting."""
        return MOST_FAILURES if self._needs_person else self._backoff.count

    @property
    def problem(self) -> tuple[str, str] | None:
        """Its last failure and the remedy; None if there was none, or the job has recovered."""
        has_recovered = self.is_running and self._clock() - self._backoff.began > _RECOVERED_S
        return None if has_recovered else self._failure

    def reap(self) -> None:
        """Note how the process has ended, if it has, and report a failure."""
        process = self._backoff.reap(self._clock())
        if process is None:
            return
        _end_group(process, 0.0)
        code, said = process.returncode, read_exit_status(self._private, self._task)
        self.has_succeeded = code == 0
        if self.has_succeeded:
            logger.info("The job for %s has ended.", self._task)
            self._failure = None
        elif said is not None and said.code:
            what, awaits_upgrade = f"has failed with {said.code}: {said.message}", said.code == ContractTooOldError.code
            self._fail(what, said.remedy, needs_person=said.needs_person, is_counted=not awaits_upgrade)
        else:
            how = f"was ended by signal {-code}" if code < 0 else f"has failed with exit code {code}"
            is_own = self._launch is not None and self._launch.command[: len(RUN_COMMAND)] == RUN_COMMAND
            remedy = "The log of `participant serve` has its output."
            self._fail(how, remedy, needs_person=is_own and code == _USAGE_ERROR)

    def keep_running(self, launch: Launch, inputs: object) -> None:
        """Start the job unless it runs, pauses or needs a person.

        Args:
            launch: How to start it.
            inputs: Any value that changes with its data or approval. A change gives a failed job a new chance.
        """
        if self.has_succeeded:
            self.has_succeeded = False
            self._fail("has ended before its task", f"A program must take part in {TASK_VARIABLE} until that ends.")
        if launch != self._launch and self._launch is not None and self.is_running:
            cause = "its assignment" if launch.certificate == self._launch.certificate else "the certificate"
            logger.info("The job for %s restarts, because %s has changed.", self._task, cause)
            stop_jobs([self])
        if (launch, inputs) != (self._launch, self._inputs):
            self._launch, self._inputs, self._needs_person = launch, inputs, False
            self._backoff.count, self._backoff.next = 0, 0.0
        if not (self.is_running or self._needs_person) and self._clock() >= self._backoff.next:
            self._start(launch)

    def _start(self, launch: Launch) -> None:
        clear_exit_status(self._private, self._task)  # It belongs to an earlier job.
        # A program's `python` and `fabric-fl` are this installation's, even in a service that has only systemd's PATH.
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)])
        environment = {**os.environ, "PATH": path, "FABRIC_FL_PROFILE": str(launch.profile), TASK_VARIABLE: self._task}
        environment[AGREED_VARIABLE] = self._task
        process = child_process.start(launch.command, cwd=launch.folder, env=environment, as_group=True)
        self._backoff.began, self._backoff.process = self._clock(), process
        logger.info("The job for %s has started as process %d.", self._task, process.pid)

    def _fail(self, what: str, remedy: str, *, needs_person: bool = False, is_counted: bool = True) -> None:
        self._needs_person = needs_person or (is_counted and self._backoff.count >= MOST_FAILURES)
        then = _RETRY if self._needs_person else "It is started again automatically, after a pause."
        self._failure = (f"the job for {self._task} {what}", f"{remedy} {then}")
        logger.warning("The job for %s %s. %s", self._task, what, self._failure[1])

    def release(self) -> subprocess.Popen[bytes] | None:
        """Return its process, if it has one, for the caller to end. That end does not count as a failure."""
        process, self._backoff.process = self._backoff.process, None
        return process


def stop_jobs(jobs: Iterable[AssignedJob]) -> None:
    """End jobs and the processes that they have started. They can continue later."""
    processes = [process for job in jobs if (process := job.release()) is not None]
    for process in processes:
        _signal_group(process, signal.SIGTERM)
    deadline = time.monotonic() + _GRACE_S
    for process in processes:
        _end_group(process, max(0.0, deadline - time.monotonic()))


def _end_group(process: subprocess.Popen[bytes], grace_s: float) -> None:
    with suppress(subprocess.TimeoutExpired):
        process.wait(grace_s)
    _signal_group(process, signal.SIGKILL)  # The watchdog is still in the group, so its ID has not been reused.
    child_process.end(process)


def _signal_group(process: subprocess.Popen[bytes], number: signal.Signals) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, number)
