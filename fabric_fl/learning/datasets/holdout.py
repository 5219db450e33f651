"""The share of an organisation's examples that is held out: scored on, and never trained on."""

from __future__ import annotations

import hashlib
import logging
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError

logger = logging.getLogger(__name__)

Hashes = npt.NDArray[np.uint64]


@dataclass(frozen=True)
class Share:
    """A share such as 0.2.

    A hash of each example decides its side. So equal examples are on one side, and an example stays on its side when
    others are added or the order changes. Only if few examples differ are equal ones divided, as `by_hashes` explains.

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
        features, whole = [], []
        for x, y in parts:
            for row, label in zip(x, y, strict=True):
                hashed = hashlib.sha256(row.tobytes())
                features.append(_number(hashed.digest()))
                hashed.update(label.tobytes())
                whole.append(_number(hashed.digest()))
        return self.by_hashes(np.array(whole, np.uint64), np.array(features, np.uint64))

    def by_hashes(self, whole: Hashes, features: Hashes) -> npt.NDArray[np.bool_]:
        """Return for each example whether it is held out, given 64 bits of a hash of all of it and of its features.

        Among data of categories or counts, different people have equal examples. Holding all of them out would remove
        one outcome of one kind of person from training. So there, each repetition is hashed with its running number.
        More examples then never lower the number of each kind that is held out.
        """
        if _few_differ(whole, features):
            logger.warning(
                "Few of the records differ, so equal ones are divided between training and the holdout. If they are "
                "copies of each other, split the data yourself, and pass the held-out part as `holdout`."
            )
            seen: Counter[int] = Counter()
            whole = whole.copy()
            for place, hash_ in enumerate(whole.tolist()):
                if seen[hash_]:
                    whole[place] = _number(hashlib.sha256(f"{hash_}/{seen[hash_]}".encode()).digest())
                seen[hash_] += 1
        return np.asarray(whole < np.uint64(int(self.value * 2**64)))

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
            yield _number(hashlib.sha256(features.tobytes() + label.tobytes()).digest())


def _number(digest: bytes) -> int:
    return int.from_bytes(digest[:8], "big")


def _few_differ(whole: Hashes, features: Hashes) -> bool:
    """Return whether equal examples are so common that keeping them together would distort the share or the model."""
    _, first, counts = np.unique(whole, return_index=True, return_counts=True)
    pairs = float(np.square(counts, dtype=np.float64).sum())
    # Large groups leave so few independent draws that the share is off by more than 5 points in 100.
    if pairs >= 10 * len(whole) and len(whole) ** 2 < 50 * pairs:
        return True
    # Copies have the same label. Equal features with different labels are different people.
    _, kind, labels = np.unique(features[first], return_inverse=True, return_counts=True)
    return 2 * len(counts) <= len(whole) and 10 * int(counts[labels[kind] > 1].sum()) > len(whole)
