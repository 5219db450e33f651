"""Detect a user's `fit` that does not start from the committed weights, as when it resumes from its own checkpoint.

A sample of the committed weights is compared with the weights that an optimizer is about to train. They are paired by
shape, so the check also works if `fit` trains a copy of the model, or a client's own model.
"""

from __future__ import annotations

import logging
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import filterfalse
from typing import Any
from weakref import WeakValueDictionary

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.nested_arrays.convert import is_complex, values_at
from fabric_fl.learning.own_code.local_metrics import LocalMetrics
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

ADVICE = (
    "The usual cause is a checkpoint from which `fit` resumes. The organisation then trains alone, and the global "
    "model suffers. Restore only the optimizer and the schedule: see `fabric-fl docs recipes`. If your method swaps "
    "the weights on purpose, ignore this."
)
_REMEDY = "If it resumes from a checkpoint, restore only the optimizer and the schedule: see `fabric-fl docs recipes`."
_SAMPLED = 64  # the most values of each array that are compared


def finding(organisation: str, rounds: Sequence[int]) -> str:
    """Return the sentence that says in which rounds an organisation's `fit` has not started from the global model."""
    later = f" and {len(rounds) - 1} more" if rounds[1:] else ""
    return f"`fit` of {organisation} has not started from the committed weights in round {rounds[0]}{later}."


class StartCheck:
    """Warns once if `fit` trains weights of the task's shapes, and none of its optimizers begins at the committed ones.

    So a personal model beside the global one causes no warning.
    """

    def __init__(self) -> None:
        self._committed: dict[tuple[int, ...], list[Array]] = {}  # samples, by their array's shape
        self._ignored: dict[tuple[int, ...], list[Array]] = {}  # the same of local and frozen arrays
        self._seen: WeakValueDictionary[int, Any] = WeakValueDictionary()  # optimizers and Keras models, by `id`
        self._starts: set[bool] = set()  # whether each of them has begun at the committed weights
        self._has_warned = False

    def __reduce__(self) -> tuple[type[StartCheck], tuple[()]]:
        return StartCheck, ()  # A trainer may be sent to a worker process, and weak references cannot be pickled.

    @contextmanager
    def around_fit(
        self, committed: Iterable[Any], number: int, organisation: str, log: LocalMetrics | None
    ) -> Iterator[None]:
        """Wrap one call of `fit`. The caller passes the steps of PyTorch's optimizers to `note_step`.

        Args:
            committed: The committed weights, without running statistics, as arrays or tensors.
            number: Number of the model that is being trained.
            organisation: How the warning names the owner of `fit`.
            log: Where to record the outcome, for the task's `Result`.
        """
        self._committed, self._ignored, self._starts = _samples_by_shape(committed), {}, set()
        self._seen.clear()
        with _before_keras_epochs(self._note_epoch):
            yield
        is_replaced = self._starts == {False}
        if log is not None:
            log.note_start(number, is_replaced=is_replaced)
        if is_replaced and not self._has_warned:
            self._has_warned = True
            warn(logger, "FL-WARN-REPLACED-WEIGHTS", "%s %s", finding(organisation, [number]), _REMEDY)

    def ignore(self, unsent: Iterable[Any]) -> None:
        """Take a weight with these values for one of these arrays, which are not sent, until `fit` has ended."""
        self._ignored = _samples_by_shape(array for array in unsent if tuple(np.shape(array)) in self._committed)

    def excuse(self) -> None:
        """Accept any start in this call of `fit`, because it builds on the single updates and not on their mean."""
        self._starts.add(True)

    def note_step(self, optimizer: Any) -> None:
        """Compare the weights of a PyTorch optimizer with the committed ones, if this is its first step in `fit`."""
        if self._is_new(optimizer):
            weights = (weight for group in optimizer.param_groups for weight in group["params"])
            self._compare(filter(_is_plain_tensor, weights))

    def _note_epoch(self, model: Any) -> None:
        if model is not None and self._is_new(model):
            with suppress(ValueError):  # Keras 2 does not list the weights of a model that is not built yet.
                self._compare(model.trainable_weights)

    def _is_new(self, trained: Any) -> bool:
        """Return whether an optimizer or a Keras model must still be compared, and remember it."""
        if True in self._starts or id(trained) in self._seen:
            return False
        self._seen[id(trained)] = trained
        return True

    def _compare(self, weights: Iterable[Any]) -> None:
        """Note whether most sampled values are committed ones, unless no weight has one of the task's shapes."""
        equal = compared = 0
        for shape, sampled in _samples_by_shape(w for w in weights if tuple(w.shape) in self._committed).items():
            committed, ignored = np.stack(self._committed[shape]), self._ignored.get(shape, [])
            samples = [each for each in sampled if _is_among(each, committed) or not _is_among(each, ignored)]
            casts = _as_each_float_type(committed)
            matches = sorted((int((casts == sample).any(0).sum(1).max()) for sample in samples), reverse=True)
            matches = matches[: len(committed)]  # The others are frozen or local.
            equal, compared = equal + sum(matches), compared + len(matches) * committed.shape[1]
        if compared:
            self._starts.add(2 * equal >= compared)


def _samples_by_shape(weights: Iterable[Any]) -> dict[tuple[int, ...], list[Array]]:
    """Return some values of each array as float32, from the same positions in all arrays of a shape."""
    samples = defaultdict(list)
    for weight in filterfalse(is_complex, weights):
        size = int(np.prod(np.shape(weight)))
        positions = np.random.default_rng(0).choice(size, min(size, _SAMPLED), replace=False)
        samples[tuple(np.shape(weight))].append(values_at(weight, positions).astype(np.float32))
    return dict(samples)


def _is_among(sample: Array, others: Iterable[Array]) -> bool:
    return any(np.array_equal(sample, other) for other in others)


def _as_each_float_type(values: Array) -> Array:
    """Return float32 values as they are, and rounded to float16 and bfloat16, along a new first axis."""
    bits = values.view(np.uint32)
    bfloat16 = ((bits + 0x7FFF + (bits >> 16 & 1)) >> 16 << 16).view(np.float32)  # to nearest, ties to even
    with np.errstate(over="ignore"):
        return np.stack([values, values.astype(np.float16), bfloat16])


def _is_plain_tensor(weight: Any) -> bool:
    """Return whether a tensor can be sampled. A sharded one, for example, would wait for the other ranks."""
    is_dense = type(weight) in (torch.Tensor, torch.nn.Parameter) and weight.layout is torch.strided
    return is_dense and bool(weight.is_floating_point())


@contextmanager
def _before_keras_epochs(call: Callable[[Any], None]) -> Iterator[None]:
    """Call a function with each Keras model that begins an epoch in the block, when its callbacks have restored it."""

    def announcing(begin: Callable[..., None]) -> Callable[..., None]:
        def on_epoch_begin(callbacks: Any, *arguments: Any, **keywords: Any) -> None:
            call(callbacks.model)
            begin(callbacks, *arguments, **keywords)

        return on_epoch_begin

    with ExitStack() as restore:
        for package in ("keras", "tf_keras"):
            # Keras has no global hooks, so this method is replaced until the block ends.
            if kind := getattr(getattr(sys.modules.get(package), "callbacks", None), "CallbackList", None):
                restore.callback(setattr, kind, "on_epoch_begin", kind.on_epoch_begin)
                kind.on_epoch_begin = announcing(kind.on_epoch_begin)
        yield
