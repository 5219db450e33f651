"""Call the user's `on_round` callback for each new model that is committed during `train`."""

from __future__ import annotations

import logging
import queue
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any

from fabric_fl.blobs.errors import BlobMissingError, BlobUnavailableError
from fabric_fl.learning.errors import OptionError
from fabric_fl.learning.own_code.loaded_model import LoadedModel
from fabric_fl.learning.seeding import GLOBAL_RNG_LOCK
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.notices import warn
from fl_chaincode.records import RUNNING

logger = logging.getLogger(__name__)

_NO_METRICS = ("model", "round")
_POLL_S = 0.1


@dataclass(frozen=True)
class CommittedRound:
    """The argument of `on_round`: a committed model and its metrics.

    Attributes:
        number: Number of the committed model, from 1.
        metrics: The numbers in its row of the history, by name.
    """

    number: int
    metrics: Mapping[str, float]
    _load: Callable[[], Any] = field(repr=False, compare=False)

    @property
    def model(self) -> Any:
        """The model in its own library, like `Result.model`. It is fetched when it is first used."""
        return self._loaded.get()

    @cached_property
    def _loaded(self) -> LoadedModel:
        return LoadedModel(self._load)


OnRound = Callable[[CommittedRound], object]


class RoundCaller:
    """Call `on_round` once for each model of a task, in order, as soon as its metrics are known.

    Args:
        task: ID of the task.
        on_round: The caller's function.
        row: Returns a model's row of the history, by its number.
        load: Returns a model by its number.
    """

    def __init__(
        self,
        task: str,
        on_round: OnRound,
        row: Callable[[int], Mapping[str, Any]],
        load: Callable[[int], Any],
    ) -> None:
        self._task, self._on_round, self._row, self._load = task, require_function(on_round), row, load
        self._called: int | None = None  # the last model reported; None until `report_settled` has seen the task
        self._oldest = 0  # the oldest model that blob stores must still keep
        self._last = 0  # the last model, once the task has ended and can have been freed

    def report_settled(self, status: TaskStatus) -> None:
        """Call the user's `on_round` for each new model whose round's payments and metrics are final on the ledger."""
        if status.task.id == self._task:
            self._called = self._called or 0
            self._oldest = status.head.j - status.task.horizon_rounds
            self._last = 0 if status.head.status == RUNNING else status.head.j
            settled = min((unsettled.round.j - 1 for unsettled in status.unsettled), default=status.head.j)
            while self._called < settled:
                self.report([self._row(self._called + 1)])

    def report(self, history: Sequence[Mapping[str, Any]]) -> None:
        """Call `on_round` for each row of a task's history whose model has not been reported yet."""
        for row in history:
            if self._called is not None and row["model"] > self._called:
                self._called = number = row["model"]
                numbers = {name: value for name, value in row.items() if isinstance(value, int | float)}
                metrics = {name: value for name, value in numbers.items() if name not in _NO_METRICS}
                _call_on_round(self._on_round, CommittedRound(number, metrics, partial(self._load_model, number)))

    def _load_model(self, number: int) -> Any:
        """Load the task's committed model with this number, for the user's `on_round` callback.

        Blob stores delete models that are older than the task's `horizon_rounds`, and the intermediate ones of a task
        that is freed. If this model is one of them, raise BlobMissingError and skip the callbacks for all such models,
        because each attempt to load a deleted model first waits for it to appear.
        """
        try:
            return self._load(number)
        except BlobUnavailableError as error:
            if error.away or number >= max(self._oldest, self._last):  # `away`: a silent store may still have it.
                raise
            if number >= self._oldest:
                self._called = max(self._called or 0, self._last - 1)
                raise BlobMissingError(
                    f"no store has that model of {self._task} any more, as after freeing. The next call is for the "
                    f"last model, number {self._last}",
                    remedy="Export the models that you need before you free a task.",
                ) from error
            self._called = max(self._called or 0, self._oldest - 1)
            raise BlobMissingError(
                f"the models of {self._task} before model {self._oldest} are past its horizon",
                remedy="To keep all models, create a task whose `horizon_rounds` are its rounds.",
            ) from error


class CallerThread:
    """Run `on_round` callbacks in the user's thread, on behalf of the threads in which the organisations train.

    A training thread waits until its callback has run. This is needed because TensorBoard's writers, MLflow's runs and
    matplotlib belong to the thread that has opened them.
    """

    def __init__(self) -> None:
        self._calls: queue.SimpleQueue[tuple[OnRound, CommittedRound, threading.Event]] = queue.SimpleQueue()
        self._is_closed = False

    def relayed(self, on_round: OnRound) -> OnRound:
        """Wrap the callback `on_round` so that it runs in the user's thread, although a training thread calls it.

        The wrapper queues the call, and blocks until `serve` has run it or this object is closed.
        """
        require_function(on_round)

        def relay(round_: CommittedRound) -> None:
            done = threading.Event()
            self._calls.put((on_round, round_, done))
            while not self._is_closed and not done.wait(_POLL_S):
                pass

        return relay

    def serve(self, seconds: float) -> None:
        """Wait up to `seconds` for a queued `on_round` call, and run it. Its exceptions propagate."""
        try:
            on_round, round_, done = self._calls.get(timeout=seconds)
        except queue.Empty:
            return
        with GLOBAL_RNG_LOCK:  # It may use the random numbers on which another organisation's `fit` depends.
            _call_on_round(on_round, round_)
        done.set()

    def close(self) -> None:
        """Stop passing `on_round` calls to the user's thread, and release the training threads that wait for them."""
        self._is_closed = True


def _call_on_round(on_round: OnRound, round_: CommittedRound) -> None:
    """Call the user's `on_round`. Only warn if its model was deleted; add a note to any other exception."""
    try:
        on_round(round_)
    except BlobMissingError as error:  # Old models are deleted, so raising would make every retry fail.
        warn(
            logger, "FL-WARN-ON-ROUND", "`on_round` is left out from model %d, because %s", round_.number, error.message
        )
    except Exception as error:
        error.add_note(f"This happened in `on_round`, for model {round_.number}. The same call continues the task.")
        raise


def require_function(on_round: Any) -> OnRound:
    """Return `on_round` unchanged; raise `OptionError` if it is not callable."""
    if not callable(on_round):
        raise OptionError(
            f"`on_round` is a {type(on_round).__name__}, not a function",
            remedy="Pass one such as `lambda round: print(round.number, round.metrics)`.",
        )
    function: OnRound = on_round
    return function
