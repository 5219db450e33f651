"""Apply the settings that a task's creator has named to a compiled Keras model and its data, or reject them."""

from __future__ import annotations

import math
import sys
from collections.abc import Iterator
from itertools import chain, islice
from operator import length_hint
from typing import Any, NamedTuple, Self

from fabric_fl.learning.errors import DataError, OptionError
from fabric_fl.learning.keras.batches import has_own_batches, is_tf_dataset
from fabric_fl.learning.library_lookup import CONTAINERS
from fabric_fl.learning.optimizers import settings_of
from fabric_fl.learning.seeding import seeded
from fabric_fl.learning.trainer import TrainingTask


class NamedRate(NamedTuple):
    """What a task says about a round's learning rate.

    Attributes:
        first: The rate of round 1; None if the creator has named only a decay.
        decay: The factor by which the rate has fallen since round 1.
    """

    first: float | None
    decay: float

    @classmethod
    def of(cls, task: TrainingTask, first: str) -> Self | None:
        """Return this for a round's settings and the task's rate in round 1; None if the creator has named neither."""
        if not _names_rate(task):
            return None
        return cls(float(first) if "learning_rate" in task.named else None, float(task.learning_rate) / float(first))

    def given(self, compiled: float) -> float:
        """Return the rate for a model that is compiled with the rate `compiled`."""
        return (self.first or compiled) * self.decay


def require_named_optimizer(optimizer: Any, task: TrainingTask) -> None:
    """Raise OptionError unless a compiled optimizer is the one that the task names, and can take a named rate."""
    optimizer = getattr(optimizer, "inner_optimizer", optimizer)
    rate = getattr(optimizer, "_learning_rate", None)
    if _names_rate(task) and callable(optimizer.learning_rate if rate is None else rate):
        raise OptionError(
            f"{task.id} names a learning rate or its decay, but your model is compiled with a schedule",
            remedy="Compile it with a constant rate, or ask the creator for a task without these settings.",
        )
    wanted = {name: value for name, value in settings_of(task.optimizer, task.settings).items() if name in task.named}
    kind = type(optimizer).__name__.lower()
    if "optimizer" in task.named:
        is_same = kind == task.optimizer or (kind, task.optimizer) == ("sgd", "sgdm")
        if task.optimizer in ("sgd", "sgdm"):  # Keras has one class for both.
            wanted["momentum"] = settings_of(task.optimizer, task.settings).get("momentum", 0.0)
    else:
        is_same = True
    own = optimizer.get_config()
    if not is_same or any(not math.isclose(own.get(name) or 0, value, rel_tol=1e-5) for name, value in wanted.items()):
        settings = "".join(f", {name}={value:g}" for name, value in wanted.items())
        raise OptionError(
            f"{task.id} names its optimizer ({task.optimizer}{settings}), but your model is compiled with "
            f"{type(optimizer).__name__}{' with other settings' * is_same}",
            remedy="Compile it with the task's optimizer, or ask the creator for a task that names none.",
        )


def with_batch_size(data: Any, task: TrainingTask) -> Any:
    """Return training data whose batches, if they have any, have the task's size.

    Raises:
        DataError: They come in other batches, which only their owner can change.
    """
    if not has_own_batches(data):
        return data
    with seeded(0):
        data, size, is_only = _first_batch(data)
    if size is None or size == task.batch_size or (is_only and size < task.batch_size):
        return data
    if is_tf_dataset(data):
        tf = sys.modules["tensorflow"]
        if all(spec.shape[1:].is_fully_defined() for spec in tf.nest.flatten(data.element_spec)):
            return data.unbatch().batch(task.batch_size)
    raise DataError(
        f"{task.id} names a `batch_size` of {task.batch_size}, but your data come in batches of {size}",
        code="FL-DATA-SHAPE",
        remedy=f"Make batches of {task.batch_size}, or ask the creator for a task without `batch_size`.",
    )


def _first_batch(data: Any) -> tuple[Any, int | None, bool]:
    """Return the data with all their batches, the size of the first, and whether that is the only one."""
    if is_tf_dataset(data):
        return data, CONTAINERS.count(data.take(1)), sum(1 for _ in data.take(2)) == 1
    if isinstance(data, Iterator):
        first = list(islice(data, 2))
        size = CONTAINERS.count(tuple(first[:1]))
        return (batch for batch in chain(first, data)), size, len(first) == 1  # Keras takes no other iterator.
    size = getattr(getattr(data, "batch_sampler", None), "batch_size", None)
    if size is None:
        size = CONTAINERS.count(data[0] if hasattr(data, "on_epoch_end") else next(iter(data), None))
    return data, size, length_hint(data) == 1


def _names_rate(task: TrainingTask) -> bool:
    return "learning_rate" in task.named or "decay" in task.named
