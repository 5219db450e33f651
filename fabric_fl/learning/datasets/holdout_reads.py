"""Notice a holdout that gives other examples each time it is read, as with random augmentation.

Scores are differences of losses, so they need the same examples. Reading a data set for a check would advance its
random generators. So a profile function only looks at what the first evaluations read anyway, and leaves no trace.
"""

from __future__ import annotations

import logging
import sys
from collections import UserDict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from numbers import Number
from types import FrameType
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.digests import digests_of
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

_EVALUATIONS = 3
"""The check before the first round is one evaluation, and scoring then makes at least two with one seed."""
_READS = 8
_MOST_EVENTS = 200_000
"""A profile function slows Python down, so it gives up after so many calls and returns."""
_DEEPEST = 4

Reads = dict[tuple[int, str], list[bytes]]
"""The digest of what a data set has returned, by the data set's `id` and the index that it was asked for."""


class HoldoutReads:
    """Compares the held-out examples that an organisation's first evaluations read, and warns once if they differ.

    Args:
        is_share: Whether the holdout is a share of the training data, and so has their augmentation. Any other holdout
            may draw from the generators that fabric-fl seeds, because all evaluations of a round then agree.

    Attributes:
        is_unrepeatable: Whether two evaluations with the same seed have read different examples.
    """

    def __init__(self, *, is_share: bool) -> None:
        self._is_share = is_share
        self._earlier: list[tuple[object, Reads]] = []
        self._seen: list[Any] = []  # These data sets are kept, so that no other object gets the `id` of one.
        self._has_warned = self.is_unrepeatable = False

    @contextmanager
    def around_evaluation(self, holdout: Any, seed: object, organisation: str) -> Iterator[None]:
        """Watch a block that evaluates a model on `holdout`. Blocks with an equal `seed` should read the same."""
        if len(self._earlier) >= _EVALUATIONS or sys.getprofile() or not (sources := _data_sets(holdout)):
            yield
            return
        self._seen += sources
        observer = _Observer(sources)
        sys.setprofile(observer)
        try:
            yield
        finally:
            observer.stop()
        reads = observer.reads
        seeds = [other for other, old in self._earlier if any(old.get(key, new) != new for key, new in reads.items())]
        self._earlier.append((seed, reads))
        self.is_unrepeatable = self.is_unrepeatable or seed in seeds
        if (self.is_unrepeatable or (self._is_share and seeds)) and not self._has_warned:
            self._has_warned = True
            self._warn(organisation)

    def _warn(self, organisation: str) -> None:
        remedy = "Split the records yourself, and pass the held-out part" if self._is_share else "Pass it"
        warn(
            logger,
            "FL-WARN-CHANGING-HOLDOUT",
            "The holdout of %s gives other examples each time that it is read, so its metrics and scores are "
            "unreliable. %s as `holdout` without random augmentation.",
            organisation,
            remedy,
        )


class _Observer:
    """A profile function that records the first results of these data sets, or the first batch of their loader."""

    def __init__(self, sources: list[Any]) -> None:
        self._sources = set(map(id, sources))
        self._open: tuple[FrameType, tuple[int, str]] | None = None
        self._events = 0
        self.reads: Reads = {}

    def __call__(self, frame: FrameType, event: str, returned: Any) -> None:
        self._events += 1
        with suppress(Exception):  # An example may be anything, and an error here would end the user's evaluation.
            if self._open is None and event == "call" and (key := self._key_of(frame)):
                self._open = frame, key
            elif self._open is not None and event == "return" and frame is self._open[0]:
                key, self._open = self._open[1], None
                if returned is not None and _is_loaded(returned) and (digests := digests_of([returned])):
                    self.reads.setdefault(key, digests)
                if frame.f_code.co_name == "__next__":
                    self.stop()
        if len(self.reads) >= _READS or self._events > _MOST_EVENTS:
            self.stop()

    def stop(self) -> None:
        if sys.getprofile() is self:
            sys.setprofile(None)

    def _key_of(self, frame: FrameType) -> tuple[int, str] | None:
        """Return which examples a call reads; None if it is no read of the holdout."""
        code = frame.f_code
        if code.co_name not in ("__getitem__", "__next__"):
            return None
        owner, *indices = (frame.f_locals[name] for name in code.co_varnames[: code.co_argcount])
        if indices:
            return (id(owner), repr(indices[0])) if id(owner) in self._sources else None
        if type(owner).__name__ == "_MultiProcessingDataLoaderIter" and id(owner._dataset) in self._sources:
            return (id(owner._dataset), f"batch {owner._num_yielded}") if _is_in_order(owner._index_sampler) else None
        return None


def _is_loaded(example: Any) -> bool:
    """Return whether all of an example's values are in memory, so that hashing them reads no file."""
    if isinstance(example, tuple | list | dict | UserDict):
        return all(map(_is_loaded, example if isinstance(example, tuple | list) else example.values()))
    is_tensor = hasattr(type(example), "detach")
    is_plain = isinstance(example, np.ndarray | np.generic | Number | str | bytes | None)
    return is_tensor or (is_plain and not isinstance(example, np.memmap))


def _is_in_order(sampler: Any) -> bool:
    """Return whether a PyTorch loader, whose workers read in other processes, always makes the same batches."""
    return isinstance(sampler, list) or type(getattr(sampler, "sampler", sampler)).__name__ == "SequentialSampler"


def _data_sets(holdout: Any) -> list[Any]:
    """Return a holdout and the data sets inside it, if it makes its examples when they are read; else nothing."""
    sources: list[Any] = []
    while len(sources) < _DEEPEST and holdout is not None:
        sources.append(holdout)
        holdout = getattr(holdout, "__dict__", {}).get("dataset")
    kind = type(sources[-1] if sources else ())
    is_stored = issubclass(kind, list | tuple | Mapping) or hasattr(kind, "__array__")
    has_batches = hasattr(kind, "on_epoch_end")  # A Keras Sequence may shuffle its records between its batches.
    return sources if hasattr(kind, "__getitem__") and not (is_stored or has_batches) else []
