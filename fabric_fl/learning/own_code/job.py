"""The `Job` object that passes a round's training settings and data to a user's `fit(model, job)`."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NoReturn, Self

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.optimizers import settings_of
from fabric_fl.learning.own_code.updates import Updates, no_updates
from fabric_fl.learning.task_config import Scalar, config_of
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.notices import warn
from fl_device.network import each_batch

logger = logging.getLogger(__name__)


def _without_privacy(*_: Any, **__: Any) -> NoReturn:
    raise TrainerError(
        "`fit` calls `job.private`, but the task has no `privacy`, so no noise would be added or charged",
        remedy='The creator writes `create_task(id, fl.weights_of(module), purpose=…, privacy={"epsilon": 3})`. For '
        "this task, train without `job.private`. Nothing was sent.",
    )


def _without_skipping() -> NoReturn:
    raise TrainerError(
        "`fit` calls `job.skip`, which needs a task from `weights_of` without `privacy`",
        remedy="For this task, train in every round. Nothing was sent.",
    )


@dataclass(frozen=True)
class Job:
    """The `job` argument of a user's `fit(model, job)`: the settings and data for one round of local training.

    Attributes:
        learning_rate: The learning rate for this round, after any decay.
        optimizer: The optimizer's name in the task, such as sgd.
        seed: This round's random seed. It follows from the organisation's secret, and a restart repeats it.
        device: The device of a PyTorch module; None for other models.
        settings: The optimizer's other settings by their names in the task, such as `momentum`.
        round: Number of the model that is being trained, from 1. Compute a learning rate schedule from it, so that the
            schedule survives a restart.
        penalty: Returns the term that FedProx or SCAFFOLD adds to each step's loss; 0 if the task has neither.
        data: The organisation's training data, without any held-out examples.
        organisation: The organisation's registered name.
        log: Records training metrics, as in `job.log(train_loss=0.3)`. They stay in the organisation, unless the
            task's own rule names them as `reports`.
        private: In a task with `privacy`, `job.private(model, optimizer, data)` returns the optimizer and the batches
            with which a PyTorch loop is differentially private.
        examples: The number of training examples, in a task from `weights_of`; otherwise 0.
        config: The task's `config`, which its creator has chosen.
        skip: Call it in a round without examples, to send zeros, or with masks to sit out. A task with noise does not
            allow it, nor does a masked one that needs the organisation's group.
        steps: The task's fixed number of steps in a round, in place of `epochs`; None if it has none.
        batches: `job.batches()` yields the positions in `data` of each step's examples, as an array. They follow the
            task's `batch_size` and its `steps` or `epochs`, and are shuffled with `seed`.
        rounds: The task's number of rounds, which is the last `round` unless the task stops early.
        updates: `job.updates()` returns the single updates in the model from which this round starts, like
            `Participant.updates`.
    """

    epochs: int
    learning_rate: float
    batch_size: int
    optimizer: str
    seed: int
    device: Any
    settings: Mapping[str, float] = field(default_factory=dict)
    round: int = 1
    penalty: Callable[[], Any] = lambda: 0.0
    data: Any = field(default=None, repr=False)
    organisation: str = ""
    log: Callable[..., None] = lambda **_: None
    private: Callable[[Any, Any, Any], tuple[Any, Iterable[Any]]] = field(default=_without_privacy, repr=False)
    examples: int = 0
    config: Mapping[str, Scalar] = field(default_factory=dict)
    skip: Callable[[], None] = field(default=_without_skipping, repr=False)
    steps: int | None = None
    batches: Callable[[], Iterator[Array]] = field(default=lambda: iter(()), repr=False)
    rounds: int = 1
    updates: Callable[[], Updates] = field(default=no_updates, repr=False)

    @classmethod
    def of(cls, task: TrainingTask, seed: int, device: Any = None, count: int = 0, **own: Any) -> Self:
        """Build the `job` argument for the user's `fit`, with the task's training settings for the current round.

        `count` is the number of examples from which batches are drawn. Further keyword arguments set the fields of
        `Job` that differ between organisations, such as `data`.
        """
        settings = settings_of(task.optimizer, task.settings)
        fixed = (task.epochs, float(task.learning_rate), task.batch_size, task.optimizer)
        batches = partial(task.batches, partial(each_batch, count, task.batch_size, seed))
        own |= {"config": config_of(task.config), "steps": task.steps, "batches": batches, "rounds": task.rounds}
        return cls(*fixed, seed, device, settings, task.round, **own)


def track_reads(job: Job) -> tuple[Job, set[str]]:
    """Return a proxy for the `job` argument of a user's `fit`, and a set that collects the attribute names it reads."""
    read: set[str] = set()

    class Watched(Job):
        def __getattribute__(self, name: str) -> Any:
            read.add(name)
            return getattr(job, name)

    Watched.__name__ = Watched.__qualname__ = Job.__name__  # Python's errors name the class.
    return object.__new__(Watched), read


def warn_of_ignored_steps(job: Job, read: set[str]) -> None:
    """Warn, in a task's first round, if the task fixes the number of steps and the user's `fit` ignores it."""
    if read.isdisjoint({"steps", "batches"}) and job.steps is not None and job.round == 1:
        warn(
            logger,
            "FL-WARN-STEPS",
            "the task asks for %d steps in a round, but `fit` reads neither `job.batches()` nor `job.steps`",
            job.steps,
        )


def warn_of_unread_share() -> None:
    """Warn that the user's `fit` did not read its training data from `job.data`, so may train on held-out examples."""
    warn(
        logger,
        "FL-WARN-JOB-DATA",
        "`fit` does not read `job.data`, so it may train on the share that is held out, which would distort scores and "
        "metrics. Train on `job.data`, or split the data yourself and pass the held-out part as `holdout`",
    )
