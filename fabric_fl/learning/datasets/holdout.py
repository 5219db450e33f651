"""The share of an organisation's examples that is held out: scored on, and never trained on."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError


@dataclass(frozen=True)
class Share:
    """A share such as 0.2.

    A hash of each example decides its side. So equal examples are on one side, and an example stays on its side when
    others are added or the order changes.

    Raises:
        DataError: It is not between 0 and 1.
    """

    value: float

    def __post_init__(self) -> None:
        if not 0 < self.value < 1:
            raise DataError(
                f"the holdout must be a share between 0 and 1, not {self.value:g}",
                code="FL-DATA-HOLDOUT",
                remedy="Give a share such as 0.2, or the held-out data themselves.",
            )

    def chosen(self, parts: Iterable[tuple[Array, Array]]) -> npt.NDArray[np.bool_]:
        """Return for each example whether it is held out, given features and labels, some at a time."""
        limit = int(self.value * 2**64)
        return np.fromiter((hash_ < limit for hash_ in hashes_of(parts)), np.bool_)

    def leaves_nothing(self, *, is_held_out: bool) -> DataError:
        """Return the error for a side of the share that has no examples."""
        return DataError(
            f"a share of {self.value:g} holds out {'none' if is_held_out else 'all'} of the examples",
            code="FL-DATA-HOLDOUT" if is_held_out else "FL-DATA-EMPTY",
            remedy="There are too few different examples for a share. Give the held-out data themselves.",
        )


def hashes_of(parts: Iterable[tuple[Array, Array]]) -> Iterator[int]:
    """Yield 64 bits of a hash of each example's features and labels."""
    for x, y in parts:
        for features, label in zip(x, y, strict=True):
            yield int.from_bytes(hashlib.sha256(features.tobytes() + label.tobytes()).digest()[:8], "big")
