"""Byzantine-robust aggregation rules: norm bound, coordinate-wise median, trimmed mean, Krum and Multi-Krum.

Each rule works on the quantised integers, so that every validator gets the same bits. A rule either excludes whole
updates, which takes an extra pass over all of them, or trims each coordinate separately and excludes no update. All
rules except the norm bound weight updates equally, because an attacker could exaggerate its number of examples.

References:
    Sun et al. 2019, Can You Really Backdoor Federated Learning? (norm bound).
    Yin et al. 2018, Byzantine-Robust Distributed Learning (median, trimmed mean).
    Blanchard et al. 2017, Machine Learning with Adversaries: Byzantine Tolerant Gradient Descent (Krum, Multi-Krum).
    Farhadkhani et al. 2022, Byzantine Machine Learning Made Easy by Resilient Averaging of Momentums: with the n - f
    nearest (itself among them) as an update's neighbours, f < n / 2 is enough; Blanchard et al. take one less.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import ClassVar, Protocol

import numpy as np

from fabric_fl.aggregation.inner_products import Products
from fabric_fl.aggregation.quantisation import Int64, Quantised
from fabric_fl.aggregation.tensors import Tensors
from fl_chaincode.specification import KRUM_EXCLUDED, NORM_EXCEEDED

_MAX_ROWS_TO_SWAP = 16  # up to this many rows, `_sort_columns` swaps whole rows


@dataclass(frozen=True)
class NamedRule(ABC):
    """A rule that a task can name in `aggregation`. Its fields are the rule's options; a decimal is a `Fraction`."""

    name: ClassVar[str]

    @abstractmethod
    def build(self) -> Rule:
        """Return how the rule selects and averages updates."""

    @classmethod
    def pay_notice(cls, *, is_cumulative: bool) -> str | None:
        """Return a warning for a task's creator if the rule leaves honest updates unpaid, given the kind of scores."""
        return None


class Selection(Protocol):
    """The interface of a robust aggregation rule that excludes whole updates, such as Krum or a bound on the norm.

    Updates are indexed in the order of their authors' MSP IDs.
    """

    def products(self, count: int) -> Products:
        """Return an empty accumulator for the inner products of `count` updates, which `left_out` takes as input."""

    def left_out(self, products: Products, f: int) -> dict[int, str]:
        """Return the rejection code of each update that this rule excludes, by the update's index.

        `products` has the inner products of the quantised updates, whose values have `f` fraction bits.
        """


@dataclass(frozen=True)
class NormBound(NamedRule):
    """Exclude each update whose L2 norm, in unquantised weights, exceeds `norm`."""

    name = "norm-bound"
    norm: Fraction

    def build(self) -> Rule:
        """Return the weighted mean of the updates within the bound."""
        return Rule(selection=self)

    def limit(self, f: int) -> Fraction:
        """Return the largest allowed sum of the squares of an update's values, if they have `f` fraction bits."""
        return Fraction(self.norm * 2**f) ** 2

    def products(self, count: int) -> Products:
        """Return an accumulator for the squared L2 norms of `count` updates."""
        return Products(count, pairs=False)

    def left_out(self, products: Products, f: int) -> dict[int, str]:
        """Return the rejection code of each update whose L2 norm exceeds the bound, by the update's index."""
        limit = self.limit(f)
        return {index: NORM_EXCEEDED for index, square in enumerate(products.squares()) if square > limit}

    def shorten(self, q: Tensors, f: int, *, in_place: bool = False) -> Tensors:
        """Clip an update's L2 norm to the bound. Its author does this before publishing it."""
        return clip_norm(q, self.limit(f), in_place=in_place)


def clip_norm(q: Tensors, limit: Fraction, *, in_place: bool = False) -> Tensors:
    """Clip the L2 norm: scale quantised values down so that their sum of squares is at most `limit`.

    `in_place` saves a copy of a large update. It changes `q`, so it is only for values that the caller has just made.
    """
    products = Products(1, pairs=False)
    for array in q.arrays():
        products.add(np.asarray(array, np.int32).reshape(1, -1))
    (square,) = products.squares()
    if square <= limit:
        return q
    # Scale by slightly less than the exact factor and round towards zero, so that the limit is never exceeded.
    scale = math.sqrt(limit / square) * (1 - 2**-50)
    shortened = {name: array.view() if in_place else array.astype(np.int32) for name, array in q.items()}
    for array in shortened.values():
        array.flags.writeable = True
        np.multiply(array, scale, out=array, dtype=np.float64, casting="unsafe")  # The cast rounds towards zero.
    return Tensors(shortened)


@dataclass(frozen=True)
class Krum(NamedRule):
    """Krum: keep the update nearest to its neighbours.

    An update's score is the sum of the squared distances to its n - byzantine - 1 nearest others. Among equal scores
    the lower participant id comes first.
    """

    name = "krum"
    byzantine: int

    def build(self) -> Rule:
        """Return the plain mean of the selected updates."""
        return Rule(selection=self, weighted=False, least=2 * self.byzantine + 1)

    @classmethod
    def pay_notice(cls, *, is_cumulative: bool) -> str | None:
        harm = ", in full even if it does harm" if is_cumulative else ""
        return f"The rule krum keeps one update in each round, and only that one is paid for training{harm}."

    def products(self, count: int) -> Products:
        """Return an accumulator for the pairwise inner products of `count` updates, which give their distances."""
        return Products(count, pairs=True)

    def left_out(self, products: Products, f: int) -> dict[int, str]:
        """Return the rejection code of each update that Krum or Multi-Krum does not select, by the update's index."""
        distances = products.distances()
        neighbours = len(distances) - self.byzantine - 1
        scores = []
        for index, row in enumerate(distances):
            others = sorted(row[:index] + row[index + 1 :])
            scores.append((sum(others[:neighbours]), index))
        return {index: KRUM_EXCLUDED for _, index in sorted(scores)[self._kept(len(scores)) :]}

    def _kept(self, count: int) -> int:
        return 1


class MultiKrum(Krum):
    """Multi-Krum: keep the n - byzantine updates nearest to their neighbours."""

    name = "multi-krum"

    @classmethod
    def pay_notice(cls, *, is_cumulative: bool) -> str | None:
        return (
            "The rule multi-krum excludes the most distant updates of each round, also honest ones, and these are not "
            "paid for training."
        )

    def _kept(self, count: int) -> int:
        return count - self.byzantine


@dataclass(frozen=True)
class Trim:
    """The coordinate-wise trimmed mean or median of updates.

    Attributes:
        byzantine: How many of the smallest values, and how many of the largest, to drop; None for the median.
    """

    byzantine: int | None

    def each_side(self, count: int) -> int:
        """Return how many of `count` values the trimmed mean or median drops at each end."""
        most = (count - 1) // 2
        return most if self.byzantine is None else min(self.byzantine, most)

    def total(self, q: Quantised) -> Int64:
        """Return, for each model parameter, the sum of the updates' values without the smallest and the largest ones.

        `q` holds the quantised values, shaped `[updates, elements]`. Its columns are sorted in place.
        """
        trimmed = self.each_side(len(q))
        _sort_columns(q)
        total: Int64 = np.add.reduce(q[trimmed : len(q) - trimmed], axis=0, dtype=np.int64)
        return total


def _sort_columns(q: Quantised) -> None:
    """Sort each column of a matrix in place.

    With few rows, swapping whole rows (odd-even transposition sort) is ten times as fast as numpy's sort.
    """
    if len(q) > _MAX_ROWS_TO_SWAP:
        q.sort(axis=0)
        return
    larger = np.empty_like(q[0])
    for phase in range(len(q)):
        for row in range(phase % 2, len(q) - 1, 2):
            np.maximum(q[row], q[row + 1], out=larger)
            np.minimum(q[row], q[row + 1], out=q[row])
            q[row + 1] = larger


@dataclass(frozen=True)
class Rule:
    """A task's aggregation rule: which updates are excluded, and how the others are averaged.

    Attributes:
        selection: The rule that excludes whole updates, such as Krum, if any.
        trim: The coordinate-wise trimmed mean or median that replaces the weighted mean, if any.
        weighted: Whether updates are weighted by their number of examples.
        least: The fewest updates that the rule needs.
        heaviest: Cap on an update's weight, as a multiple of the lower median of all weights. None means no cap.
    """

    selection: Selection | None = None
    trim: Trim | None = None
    weighted: bool = True
    least: int = 1
    heaviest: int | None = None

    def weights(self, num_examples: Sequence[int]) -> tuple[int, ...]:
        """Return each update's weight in the sum."""
        if not self.weighted:
            return (1,) * len(num_examples)
        if self.heaviest is None or not num_examples:
            return tuple(num_examples)
        cap = self.heaviest * sorted(num_examples)[(len(num_examples) - 1) // 2]
        return tuple(min(number, cap) for number in num_examples)

    def divisor(self, num_examples: Sequence[int]) -> int:
        """Return the number by which the sum of the updates is divided to give their mean.

        That is the updates' total weight or, for a trimmed mean or median, the number of values left after trimming.
        """
        if self.trim is not None:
            return len(num_examples) - 2 * self.trim.each_side(len(num_examples))
        return sum(self.weights(num_examples))


class Mean(NamedRule):
    """No protection against bad updates."""

    name = "none"

    def build(self) -> Rule:
        """Return the weighted mean of all updates."""
        return Rule()


class Median(NamedRule):
    """The coordinate-wise median."""

    name = "median"

    def build(self) -> Rule:
        """Return the mean of each coordinate's one or two middle values."""
        return Rule(trim=Trim(None), weighted=False)


@dataclass(frozen=True)
class TrimmedMean(NamedRule):
    """The coordinate-wise trimmed mean."""

    name = "trimmed-mean"
    byzantine: int

    def build(self) -> Rule:
        """Return the mean of each coordinate without its `byzantine` smallest and largest values."""
        return Rule(trim=Trim(self.byzantine), weighted=False, least=2 * self.byzantine + 1)
