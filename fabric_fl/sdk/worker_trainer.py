"""Let a local network's organisations train and evaluate in its worker processes."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from pickle import PicklingError
from statistics import fmean
from typing import Any, cast

from fabric_fl.learning.import_allowlist import allowed_factories, allowing
from fabric_fl.learning.keras.autotuning import turn_off_autotuning
from fabric_fl.learning.trainer import Trainer, TrainingTask, abilities
from fabric_fl.notices import warn
from fabric_fl.sdk.callback import Callback
from fabric_fl.sdk.worker_settings import Settings
from fabric_fl.sdk.workers import Remote, Worker

logger = logging.getLogger(__name__)

_LIBRARIES = {
    "tensorflow": ("fabric_fl.learning.tff.runtime:tensorflow", "tensorflow"),  # The first is quicker, if it works.
    "keras": ("keras",),
    "torch": ("torch",),
}
_STAYING = ("alone", "leave_last_model", "module", "module_without_data", "together")
"""Methods whose results are of use only in this process. `module` must also work after the workers have ended."""


def start_workers(count: int, threads: int) -> list[Worker]:
    """Start workers and let them import the training libraries that this process has already imported."""
    loaded = [library for library in _LIBRARIES if library in sys.modules]
    workers = [Worker(threads) for _ in range(count)]
    for worker in workers:
        worker.preload(*(name for library in loaded for name in _LIBRARIES[library]))
    return workers


def balanced(sizes: Mapping[str, int | None], workers: Sequence[Worker]) -> dict[str, Worker]:
    """Give each organisation a worker, so that all workers have about the same number of examples.

    An unknown size counts as the mean of the others.
    """
    usual = fmean([size for size in sizes.values() if size] or [1])
    estimates = {name: size or usual for name, size in sizes.items()}
    loads, chosen = dict.fromkeys(workers, 0.0), {}
    for name in sorted(estimates, key=estimates.__getitem__, reverse=True):
        chosen[name] = worker = min(loads, key=loads.__getitem__)
        loads[worker] += estimates[name]
    return chosen


def in_worker(worker: Worker, organisation: str, trainer: Trainer) -> Trainer:
    """Return a trainer whose copy in a worker process does the work."""
    # Messages name the class, and its module shows whether the trainer is built in, and so whether seeds are secret.
    namesake = type(type(trainer).__name__, (_WorkerTrainer,), {"__module__": type(trainer).__module__})
    return cast("Trainer", namesake(worker, organisation, trainer))


class _WorkerTrainer:
    """Forwards the calls of a trainer's methods, whichever it has, to its copy. Other attributes are the original's.

    The copy is made at the first call, and again after `close`, which is to it what a restart is to a job. If the
    trainer cannot be copied, the original does the work.
    """

    def __init__(self, worker: Worker, organisation: str, trainer: Trainer) -> None:
        self._worker, self._organisation, self._trainer = worker, organisation, trainer
        self._copy: Remote | None = None
        self._is_movable = True

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self._trainer, name)
        is_forwarded = callable(attribute) and name not in _STAYING and not name.startswith("_")
        return partial(self._call, name) if is_forwarded else attribute

    def close(self) -> None:
        """Close the trainer and its copy."""
        copy, self._copy = self._copy, None
        if copy is not None:
            copy.release()
        self._trainer.close()

    def _call(self, method: str, /, *arguments: Any, **keywords: Any) -> Any:
        if self._copy is None and self._is_movable:
            self._move(*arguments[:1])
        if self._copy is None:
            return getattr(self._trainer, method)(*arguments, **keywords)
        if method == "select":  # Its argument reads and changes the organisation's history of tasks.
            return self._copy.call("select", Callback(*arguments))
        return self._copy.call("run", allowed_factories(), method, arguments, keywords)

    def _move(self, task: object = None) -> None:
        table = abilities(self._trainer).table
        if table is not None and isinstance(task, TrainingTask) and task.data is not None:
            table.examples(task.data)  # The file is read once, so that both processes know the same records.
        try:
            self._copy = self._worker.place(_Copy(self._trainer))
        except PicklingError as error:
            self._is_movable = False
            warn(
                logger,
                "FL-WARN-NOT-COPIED",
                "%s trains in this process, because its data, model or functions cannot be copied to another: %s. "
                "Pass arrays or a file, and a function that builds the model",
                self._organisation,
                str(error).partition("\n")[0][:200],
            )


class _Copy:
    """A trainer in a worker process."""

    def __init__(self, trainer: Trainer) -> None:
        self._settings = Settings()  # This comes first, so that the trainer's model is rebuilt with them.
        self._trainer = trainer

    def run(self, factories: Collection[str], method: str, arguments: Sequence[Any], keywords: dict[str, Any]) -> Any:
        turn_off_autotuning()  # Before each call, because the user's code can import Keras at any time.
        try:
            with allowing(*factories):
                return getattr(self._trainer, method)(*arguments, **keywords)
        except PicklingError as error:
            error.add_note(
                "With `processes`, your code runs in a worker, which has only copies of your script's functions. Move "
                "what you pickle into a module that the script imports, or leave out `processes`."
            )
            raise

    def select(self, choose: Callable[[Any], Any]) -> bool:
        select = abilities(self._trainer).select
        assert select is not None  # The original has it.
        return select(lambda parts: choose(list(parts)))

    def close(self) -> None:
        self._trainer.close()
