"""Participations that an organisation's page looks after: what shall run, and what does.

A wish is a file in `desk/parts`; the truth is the lock that a job holds on its task (`jobs/lock.py`). A keeper compares
them and starts what is missing, as a process that outlives the page. Whoever has the lock is left alone: so two pages
of one house do not disturb each other, nor somebody who takes part at the command line.
"""

from __future__ import annotations

import datetime
import json
import logging
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from fabric_fl.data import ReadingOptions
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.exit_status import ExitStatus, forget, read_exit_status
from fabric_fl.jobs.lock import LockOwner, running_job, runs
from fabric_fl.workspace.approvals import Approvals
from fabric_fl.workspace.folder import Desk
from fabric_fl.workspace.table_store import Files
from hlf.osutil.atomic_write import PRIVATE, write_whole

logger = logging.getLogger(__name__)

_TASK = re.compile(r"[a-z0-9][a-z0-9-]{0,62}")
_LOOK_S = 10.0
_FIRST_S, _LONGEST_S = 5.0, 300.0
"""How long after its end a participation begins again: later and later."""
_STEADY_S = 600.0
"""Whoever ran so long is not counted among those that fail at once."""
_LOG_BYTES = 1 << 20
_REMEMBERED = 7  # processes: two pages may start one each, of which the second ends at once

_outliving: list[subprocess.Popen[bytes]] = []
"""What this process has started and may leave behind: Python warns of those that it forgets."""

RUNS, WAITS, NEEDS, DONE = "runs", "waits", "needs", "done"


class PartError(FabricFLError):
    """A participation cannot be begun or ended like this."""

    code = "FL-PART"
    remedy = "`fabric-fl task list` shows the tasks."


@dataclass(frozen=True)
class DesiredJob:
    """What shall run.

    Attributes:
        task: The task's id, as people know it.
        words: Options of `participant run`.
        person: Who has begun it.
        since: When, in UTC.
        file: The table at the desk that is deleted when the task has ended; "" where there is none.
        processes: Those that pages have started last.
    """

    task: str
    words: Sequence[str] = ()
    person: str = ""
    since: str = ""
    file: str = ""
    processes: Sequence[int] = ()


@dataclass(frozen=True)
class State:
    """How a participation is.

    Attributes:
        name: runs, waits (to be started again), needs (a person), or done.
        wish: What shall run; None where somebody takes part at the command line alone.
        job: The process that takes part; None where none does.
        last: What the last one said at its end; None where it was killed.
    """

    name: str
    wish: DesiredJob | None
    job: LockOwner | None = None
    last: ExitStatus | None = None


class Parts:
    """The participations of one organisation.

    Args:
        desk: Its desk.
        private: Its private folder, where jobs have their locks.
    """

    def __init__(self, desk: Desk, private: Path) -> None:
        self._desk = desk
        self._private = private

    def begin(
        self,
        task: str,
        words: Sequence[str],
        *,
        person: str = "",
        file: str = "",
        reading: ReadingOptions | None = None,
    ) -> DesiredJob:
        """Wish that a participation runs until its task has ended; a keeper starts it.

        Args:
            task: The task's id.
            words: Options of `participant run`, such as `--data`.
            person: Who wishes it.
            file: The table at the desk that is to be deleted at the end.
            reading: How it is read. This quotes cells, so it is passed in a file: all users can read arguments.

        Raises:
            PartError: It runs already.
        """
        if runs(self._private, task):
            raise PartError(f"this organisation takes part in {task} already", remedy="Stop that job first.")
        forget(self._private, task)  # it was about what ran before
        if reading is not None:
            options = self._file(task).with_suffix(".reading").absolute()
            write_whole(options, json.dumps(asdict(reading), ensure_ascii=False), mode=PRIVATE, durable=True)
            words = [*words, "--reading", str(options)]
        now = datetime.datetime.now(datetime.UTC)
        wish = DesiredJob(task, tuple(words), person, f"{now:%Y-%m-%d %H:%M}", file)
        self._write(wish)
        return wish

    def end(self, task: str) -> None:
        """Wish it no longer, and end its process. Nothing is lost: it can begin again where it was.

        Raises:
            PartError: Somebody else's process takes part, which is left alone.
        """
        wish = self.wish(task)
        self._file(task).unlink(missing_ok=True)
        job = running_job(self._private, task)
        if job is None:
            return
        if wish is None or job.process not in wish.processes or job.machine != socket.gethostname():
            raise PartError(
                f"{job} is taking part in {task}, and this web interface did not start it",
                remedy="Stop that job where it was started.",
            )
        with suppress(ProcessLookupError):
            os.kill(job.process, signal.SIGTERM)

    def wish(self, task: str) -> DesiredJob | None:
        """Return what shall run for a task; None where nothing shall."""
        with suppress(OSError, ValueError, TypeError):
            return DesiredJob(**json.loads(self._file(task).read_text(encoding="utf-8")))
        return None

    def wishes(self) -> list[DesiredJob]:
        """Return what shall run."""
        names = sorted(file.stem for file in self._desk.parts.glob("*.json") if _TASK.fullmatch(file.stem))
        return [wish for name in names if (wish := self.wish(name)) is not None]

    def need(self, file: str) -> bool:
        """Return whether a participation that has not ended yet reads this table of the desk."""
        tasks = [wish.task for wish in self.wishes() if wish.file == file]
        return any((state := self.state(task)) is not None and state.name != DONE for task in tasks)

    def state(self, task: str) -> State | None:
        """Return how a participation is; None where there is none."""
        wish, job = self.wish(task), running_job(self._private, task)
        if job is not None:
            return State(RUNS, wish, job)
        if wish is None:
            return None
        last = read_exit_status(self._private, task)
        if last is None:
            return State(WAITS, wish)
        if not last.code:
            return State(DONE, wish, last=last)
        is_open = last.is_for_people and not self._was_approved(task, last)
        return State(NEEDS if is_open else WAITS, wish, last=last)

    def _was_approved(self, task: str, last: ExitStatus) -> bool:
        """Return whether somebody has approved since what a participation lacked an approval for."""
        if not last.code.startswith("FL-APPROVAL-"):
            return False
        standing = Approvals(self._desk).stands(task)
        return standing is not None and standing.at >= last.at

    def log(self, task: str) -> Path:
        """Return the file with what a participation has said."""
        return self._file(task).with_suffix(".log")

    def started(self, wish: DesiredJob, process: int) -> None:
        """Write down which process was started for a wish that still stands."""
        if (now := self.wish(wish.task)) is not None:
            self._write(replace(now, processes=(*now.processes[-_REMEMBERED:], process)))

    def _write(self, wish: DesiredJob) -> None:
        text = json.dumps(asdict(wish), ensure_ascii=False)
        write_whole(self._file(wish.task), text, mode=PRIVATE, durable=True)

    def _file(self, task: str) -> Path:
        if not _TASK.fullmatch(task):
            raise PartError(f"{task!r} is not a task")
        return self._desk.parts / f"{task}.json"


@dataclass
class _Tries:
    """How often a participation has ended soon after its start."""

    count: int = 0
    next: float = 0.0
    began: float = 0.0
    process: subprocess.Popen[bytes] | None = field(default=None, repr=False)


class JobSupervisor:
    """Start what shall run and does not, at once and whenever it has ended, later and later.

    Args:
        parts: The organisation's participations.
        files: Its tables, of which those are deleted whose task has ended.
        command: What takes part, without the task and its options.
        clock: Tells seconds that never go back.
    """

    def __init__(
        self,
        parts: Parts,
        files: Files,
        command: Sequence[str] = (sys.executable, "-m", "fabric_fl.cli", "participant", "run"),
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._parts = parts
        self._files = files
        self._command = command
        self._clock = clock
        self._tries: dict[str, _Tries] = {}
        self._looking = threading.Lock()
        self._woken = threading.Event()
        self._closed = False
        self._tidy: Callable[[], None] = lambda: None
        self._thread = threading.Thread(target=self._keep, name="participations", daemon=True)

    def start(self, tidy: Callable[[], None] = lambda: None) -> None:
        """Look from now on, and call `tidy` after each look."""
        self._tidy = tidy
        self._thread.start()

    def close(self) -> None:
        """Look no longer. What runs goes on."""
        self._closed = True
        self._woken.set()
        if self._thread.is_alive():
            self._thread.join()

    def wake(self) -> None:
        """Look now: somebody has just wished something."""
        self._woken.set()

    def look(self) -> float:
        """Compare once what shall run with what does. Return in how many seconds to look again."""
        with self._looking:
            wishes = {wish.task: wish for wish in self._parts.wishes()}
            for gone in self._tries.keys() - wishes.keys():
                del self._tries[gone]
            return min([_LOOK_S, *map(self._look_at, wishes.values())])

    def _look_at(self, wish: DesiredJob) -> float:
        tries = self._tries.setdefault(wish.task, _Tries())
        if tries.process is not None and tries.process.poll() is not None:  # or it would stay as a zombie
            tries.process = None
            has_lasted = self._clock() - tries.began > _STEADY_S
            tries.count = 1 if has_lasted else tries.count + 1
            tries.next = self._clock() + min(_LONGEST_S, _FIRST_S * 2 ** (tries.count - 1))
        state = self._parts.state(wish.task)
        if state is not None and state.name == DONE and wish.file and not self._parts.need(wish.file):
            self._files.delete(wish.file)
        if state is None or state.name != WAITS or tries.process is not None:
            return _LOOK_S
        wait = tries.next - self._clock()
        if wait > 0 and wish.processes:  # else somebody has just begun it, perhaps anew
            return wait
        tries.began, tries.process = self._clock(), self._run(wish)
        self._parts.started(wish, tries.process.pid)
        return _LOOK_S

    def _run(self, wish: DesiredJob) -> subprocess.Popen[bytes]:
        """Start a process that goes on when this one has ended."""
        log = self._parts.log(wish.task)
        if log.exists() and log.stat().st_size > _LOG_BYTES:
            log.replace(log.with_suffix(".log.1"))
        with os.fdopen(os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, PRIVATE), "ab") as out:
            process = subprocess.Popen(
                [*self._command, wish.task, *wish.words],
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                start_new_session=True,
                umask=0o077,
            )
        _outliving[:] = [*(other for other in _outliving if other.poll() is None), process]
        return process

    def _keep(self) -> None:
        while not self._closed:
            self._woken.clear()
            try:
                wait = self.look()
                self._tidy()
            except Exception:  # the next look may see more
                logger.exception("running jobs cannot be monitored")
                wait = _LOOK_S
            self._woken.wait(wait)
