"""Run the organisations' jobs in a thread, in step with the ServerApp in the user's thread."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager
from typing import TypeVar

from fabric_fl.blobs import BlobUnavailableError
from fabric_fl.learning.interruption import interruptible
from fabric_fl.learning.seeding import GLOBAL_RNG_LOCK
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.sdk.result import Result
from hlf.gateway import GatewayError

_T = TypeVar("_T")

_POLL_S = 0.2


class _StoppedError(Exception):
    """The job was stopped while it waited for the ServerApp."""


class BackgroundJob:
    """The call of `train` behind a ServerApp. It is the `Pacer` of every organisation in this process.

    Attributes:
        stop: Ends the job when it is set.
        newest: The number of the newest committed model that the job has seen.
        has_ended: Whether the ServerApp has ended before the task, so that the organisations train no more.
    """

    def __init__(self) -> None:
        self.stop, self.newest, self.has_ended = threading.Event(), 0, False
        self._allowed, self._turn = 0, ExitStack()
        self._changed = threading.Condition()
        self._result: Future[Result] = Future()
        self._thread: threading.Thread | None = None

    @property
    def is_running(self) -> bool:
        """Whether the job's thread has started, and not yet ended."""
        return self._thread is not None and self._thread.is_alive()

    def start(self, train: Callable[[], Result]) -> None:
        """Call `train` in a new thread."""

        def run() -> None:
            try:
                self._result.set_result(train())
            except BaseException as error:  # noqa: BLE001 - The user's thread raises it.
                self._result.set_exception(error)
            self._note(0)

        # After Ctrl-C, the process ends without waiting for a long training.
        self._thread = threading.Thread(target=interruptible(run, self.stop), name="flower-job", daemon=True)
        self._thread.start()

    @contextmanager
    def servers_turn(self) -> Iterator[None]:
        """Run a block of the ServerApp while no ClientApp of this process runs, as they share the libraries' state."""
        self._turn.enter_context(GLOBAL_RNG_LOCK)
        with self._turn:
            yield

    @contextmanager
    def jobs_turn(self) -> Iterator[None]:
        """Let the ClientApps run during a block. After an exception, the ServerApp does not wait for its turn again."""
        self._turn.close()
        yield
        self._turn.enter_context(GLOBAL_RNG_LOCK)

    def observe(self, status: TaskStatus) -> None:
        """Note the task's newest model."""
        self._note(status.head.j)

    def await_turn(self, j: int) -> None:
        """Wait until the ServerApp has sent its message for the training of model `j`, or has ended."""
        self._note(j - 1)
        with self._changed:
            while not self._changed.wait_for(lambda: self._allowed >= j or self.has_ended, _POLL_S):
                if self.stop.is_set():
                    raise _StoppedError

    def allow(self, j: int) -> None:
        """Let the organisations train model `j`."""
        with self._changed:
            self._allowed = j
            self._changed.notify_all()

    def end_training(self) -> None:
        """Stop the organisations' training. They continue to validate."""
        with self._changed:
            self.has_ended = True
            self._changed.notify_all()

    def await_model(self, j: int) -> bool:
        """Wait until model `j` is committed; return False if the task has ended without it. Raise the job's error."""
        with self._changed:
            self._changed.wait_for(lambda: self.newest >= j or self._result.done())
        if self._result.done():
            self._note(self._result.result().number)
        return self.newest >= j

    def with_retry(self, call: Callable[[], _T]) -> _T:
        """Repeat a call during an outage of the ledger or the stores, for as long as the job does."""
        while not self._result.done():
            try:
                return call()
            except (GatewayError, BlobUnavailableError):
                self.stop.wait(5 * _POLL_S)
        self._result.result()
        return call()

    def raise_if_failed(self) -> None:
        """Raise the job's error if it has ended with one."""
        if self._result.done():
            self._result.result()

    def result(self) -> Result:
        """Wait for the job's end; return its result, or raise its error."""
        return self._result.result()

    def end(self, wait_s: float | None = None) -> None:
        """Stop the job after its running call of a ClientApp, and wait for that, at most `wait_s` seconds if given."""
        self.stop.set()
        if self._thread is not None:
            self._thread.join(wait_s)

    def _note(self, newest: int) -> None:
        with self._changed:
            self.newest = max(self.newest, newest)
            self._changed.notify_all()
