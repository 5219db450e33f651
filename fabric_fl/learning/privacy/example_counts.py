"""Count an organisation's equal examples. DP-SGD clips each one separately, so a record's copies add up."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.digests import digests_of

_LABELS = ("y", "label", "labels")


@dataclass(frozen=True)
class ExampleCounts:
    """How many examples a trainer has, including a held-out share, and how many of them differ.

    Attributes:
        examples: The number of examples.
        distinct: The number of different ones.
        distinct_features: The number of different features, whatever their labels.
        multiple: The greatest common divisor of how often each example occurs: 5 for a table that is tiled five times.
        has_repeat: Whether a pipeline may repeat its records. It may also alter them, so that none are equal.
    """

    examples: int
    distinct: int
    distinct_features: int
    multiple: int
    has_repeat: bool = False

    @classmethod
    def of(cls, parts: Iterable[tuple[Array, Array]], *, has_repeat: bool = False) -> ExampleCounts:
        """Count examples that come as chunks of (features, labels)."""
        features, whole = np.fromiter(_hashes(parts), np.dtype("S16, S16")).view("S16").reshape(-1, 2).T
        counts = np.unique(whole, return_counts=True)[1]
        return cls(len(whole), len(counts), len(np.unique(features)), int(np.gcd.reduce(counts)), has_repeat)

    @classmethod
    def of_any(cls, examples: Iterable[Any]) -> ExampleCounts | None:
        """Count examples of any structure, such as those of a PyTorch data set; None if their values are unknown."""
        parts = []
        for example in examples:
            if (digests := digests_of(_features_and_rest(example))) is None:
                return None
            parts.append(digests)
        features, rest = np.array(parts, "S32").reshape(-1, 2, 1).swapaxes(0, 1)
        return cls.of([(features, rest)])

    @property
    def may_be_equal_by_chance(self) -> bool:
        """Whether different people may account for the equal examples, as in a table of a few categories.

        Copies have the same label, so equal features with different labels show such a table. But chance does not
        repeat all examples the same number of times.
        """
        return self.distinct_features < self.distinct and self.multiple == 1


def _hashes(parts: Iterable[tuple[Array, Array]]) -> Iterator[tuple[bytes, bytes]]:
    """Yield a hash of each example's features, and one of its features and labels."""
    for x, y in parts:
        for row, label in zip(x, y, strict=True):
            features = hashlib.sha256(row.tobytes()).digest()
            yield features, hashlib.sha256(features + label.tobytes()).digest()


def _features_and_rest(example: Any) -> tuple[Any, Any]:
    if isinstance(example, Mapping):
        features = {name: part for name, part in example.items() if name not in _LABELS}
        return features, [example[name] for name in _LABELS if name in example]
    return (example[:1], example[1:]) if isinstance(example, tuple | list) else (example, ())
