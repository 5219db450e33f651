"""`Rounds`: the body of a user's `for` loop takes the place of the function `fit`.

The job runs in a greenlet, a second call stack in the user's own thread, which pauses inside `fit` while the body runs.
So the body has the seeds, the lock and the checks of any `fit`, and `evaluate` sees what the script has set for its
thread, such as the current GPU or a distribution strategy. A job in a second thread would have neither.
"""

from __future__ import annotations

import logging
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from contextvars import copy_context
from typing import Any

import numpy as np
from greenlet import getcurrent, greenlet

from fabric_fl.learning.errors import OptionError, TrainerError
from fabric_fl.learning.library_lookup import library_of
from fabric_fl.learning.nested_arrays.convert import keyed_children
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.own_code.loads import used_by_loop
from fabric_fl.learning.own_code.signatures import Fit
from fabric_fl.learning.registry import kind_of
from fabric_fl.notices import warn
from fl_chaincode.records import Task

logger = logging.getLogger(__name__)


class _LoopLeftError(Exception):
    """Ends a paused job as any exception in `fit` would."""


class Rounds:
    """What `Participant.rounds` returns. Each `for` loop over it takes part in the task, or continues it.

    It is not an iterator itself. So only the `for` statement holds the running job, and ends it at once when the loop
    is left, also if a variable or a traceback still refers to this object.

    Args:
        task: ID of the task.
        model: The user's model.
        train: Takes part with the given `fit` until the task has ended, and returns a model with the last weights.

    Raises:
        OptionError: The model is not an object into which weights can be loaded.
    """

    def __init__(self, task: str, model: Any, train: Callable[[Fit], Any]) -> None:
        if library_of(model) is None and not isinstance(model, list | dict | np.ndarray):
            raise _not_loadable_error(model)
        self._task, self._model, self._train = task, model, train
        self._paused: greenlet | None = None  # the job, while the loop's body runs
        self._thread: threading.Thread | None = None
        self._is_left = False

    def __iter__(self) -> Iterator[Job]:
        run = greenlet(lambda: self._load(self._train(self._fit)))
        run.gr_context = copy_context()
        try:
            with used_by_loop(self._model):
                job = _resume(run)
                while not run.dead:
                    yield job
                    job = _resume(run)
        except TrainerError as error:
            error.add_note("In a loop over `rounds`, `fit` is the loop's body, and trains the model that you passed.")
            raise
        finally:
            if self._paused is run:
                self.close()

    def require_not_paused(self) -> None:
        """Raise OptionError if the body of a loop is running, so that its organisation cannot begin another job."""
        if self._is_left:  # The garbage collector ran in another thread, which could not end the job.
            self.close()
        if self._paused is not None:
            raise OptionError(
                f"this object is still in a loop over the rounds of {self._task}",
                remedy="Finish or leave that loop first. For a second task at the same time, `connect` again.",
            )

    def close(self) -> None:
        """End a job whose loop was left, without sending that round's update."""
        run, self._is_left = self._paused, True
        # Only its own thread can resume a greenlet. At Python's exit, the job's threads could no longer be joined.
        if run is not None and self._thread is threading.current_thread() and not sys.is_finalizing():
            run.parent = getcurrent()
            with suppress(_LoopLeftError):
                run.throw(_LoopLeftError)
            warn(
                logger,
                "FL-NOTE-INTERRUPTED",
                "You have left the loop of %s, so this round is not sent. A new loop repeats it",
                self._task,
            )

    def _fit(self, given: Any, job: Job) -> Any:
        """Pause the job until the loop's body has trained the user's model, and return that model."""
        self._load(given)
        self._paused, self._thread, self._is_left = getcurrent(), threading.current_thread(), False
        try:
            self._paused.parent.switch(job)
        except _LoopLeftError:
            with suppress(Exception):  # The body may have broken the model.
                self._load(given)  # The user's own arrays get the round's global weights back.
            raise
        finally:
            self._paused = None
        return self._model

    def _load(self, given: Any) -> None:
        if _with_values(self._model, given) is not self._model:
            raise _not_loadable_error(self._model)


def require_loop_form(task: Task, options: Mapping[str, Any]) -> None:
    """Raise OptionError if the task or an option of `Participant.rounds` leaves no training for the loop's body."""
    if not kind_of(task.model.kind).own_code:
        raise OptionError(
            f"{task.id} describes its own training, so it has no rounds for your loop",
            remedy="Call `train`, or create a task from `fl.weights_of(model)`.",
        )
    if others := sorted(options.keys() & {"fit", "client"}):
        raise OptionError(
            f"the loop's body trains the model, so `{others[0]}` would have no effect",
            remedy=f"Leave it out, or call `train` with `{others[0]}`.",
        )


def _resume(run: greenlet) -> Any:
    """Run a job until it pauses or ends."""
    run.parent = getcurrent()
    return run.switch()


def _with_values(own: Any, given: Any) -> Any:
    """Write a model's values into the user's lists, dicts and numpy arrays; return `given` if `own` cannot change."""
    if own is given:
        return own
    if isinstance(own, np.ndarray) and own.flags.writeable:
        own[...] = given
        return own
    if not isinstance(own, Mapping | list | tuple):
        return given
    values = dict(keyed_children(given))
    replaced = {key: new for key, old in keyed_children(own) if (new := _with_values(old, values[key])) is not old}
    if not isinstance(own, list | dict):
        return given if replaced else own
    for key, new in replaced.items():
        own[key] = new
    return own


def _not_loadable_error(model: Any) -> OptionError:
    return OptionError(
        f"`rounds` loads each round's weights into your own model, and cannot change a {type(model).__name__}",
        remedy="Pass the model itself, or a list or dict of arrays or JAX objects. Or call `train` with `fit`.",
    )
