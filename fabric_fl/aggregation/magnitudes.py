"""The guard under masks, where nobody can measure another's update: the sender of an overlong one shortens it.

Each trainer publishes its update's *magnitudes*, the bit lengths of its two sums of squares. It compares them with the
others' from committed rounds, or from joining. Nothing from the present round counts, so the verdict is the same if the
round is repeated: two sums that differed in one member's factor would show that member's update.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import median_high
from typing import NamedTuple

import numpy as np

from fabric_fl.aggregation.errors import NotFiniteError
from fabric_fl.aggregation.guard import Length, judge
from fabric_fl.aggregation.tensors import Tensors
from fabric_fl.aggregation.wide import WideTensors
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.records import Lengths
from fl_chaincode.specification import GuardSpec, QuantisationSpec

Magnitudes = tuple[int, ...]
"""The bit lengths for all tensors, and without running statistics. With `guard.only`, a 1 follows for a wide update."""


class Shortening(NamedTuple):
    """The verdict on an update that must be shortened: the longest that it may be, and its per cent of the usual."""

    limit: Length
    percent: int


@dataclass(frozen=True)
class MaskedGuard:
    """The guard of a masked task, as it is for one model.

    Attributes:
        spec: The task's guard.
        f: Fraction bits of the quantisation.
        examples: The weight with which each trainer has joined.
        before: The previous model's `lengths`, with each trainer's latest magnitudes; see `first_lengths`.
    """

    spec: GuardSpec
    f: int
    examples: Mapping[str, int]
    before: Lengths

    def verdict(self, sender: str, magnitudes: Sequence[int]) -> Shortening | None:
        """Return how a trainer must shorten an update with these magnitudes; None if it sends it whole."""
        compared = {**(self.before.magnitudes or {}), sender: magnitudes}
        found = self._judge(compared)
        if sender not in found.suspects:
            return None
        parts = zip(*map(_lengths_at, compared.values()), strict=True)
        limit = Length(*(median_high([length for length in part if length] or [0]) for part in parts))
        return Shortening(limit, found.overlong[sender])

    def after(self, published: Mapping[str, Sequence[int]]) -> Lengths:
        """Return the `lengths` of a model, given the magnitudes of the updates that it includes."""
        latest = {**(self.before.magnitudes or {}), **published}
        verdicts = {sender: self.verdict(sender, published[sender]) for sender in sorted(published)}
        return replace(
            self._judge(published),
            magnitudes={sender: tuple(latest[sender]) for sender in sorted(latest)},
            shortened={sender: verdict.percent for sender, verdict in verdicts.items() if verdict} or None,
        )

    def _judge(self, published: Mapping[str, Sequence[int]]) -> Lengths:
        lengths = {sender: _lengths_at(magnitudes) for sender, magnitudes in published.items()}
        wide = [sender for sender, magnitudes in published.items() if any(magnitudes[len(Length._fields) :])]
        return judge(lengths, self.examples, self.spec, self.before, self.f, wide)


def first_lengths(guard: GuardSpec, joined: Mapping[str, Magnitudes]) -> Lengths:
    """Return what a masked task's guard knows before the first model, given the magnitudes with which all joined."""
    return Lengths(guard.usual or (0, 0), {}, {}, joined)


def _lengths_at(magnitudes: Sequence[int]) -> Length:
    """Return the shortest lengths that have these magnitudes. The true ones are less than 1.42 times as long."""
    return Length(*(min(MAX_INTEGER, math.isqrt((1 << bits) >> 1)) for bits in magnitudes[: len(Length._fields)]))


class MeasuredUpdate:
    """A trainer's own update, measured as it would go into the sum: within the task's bounds, but not weighted.

    Args:
        delta: The update, in which running statistics with their own scale are reduced.
        guard: The task's guard.
        quantisation: The task's quantisation.
        norm: The task's norm bound, if it has one.

    Attributes:
        magnitudes: What the trainer publishes.
    """

    def __init__(self, delta: Tensors, guard: GuardSpec, quantisation: QuantisationSpec, norm: str | None) -> None:
        unit, factors = 2.0**quantisation.f, WideTensors(quantisation.wide, delta.layout).factors()
        limit, is_wide, clipped = quantisation.bound / unit, False, {}
        for place, (name, array) in enumerate(delta.items()):
            largest, most = max(array.max(initial=0), -array.min(initial=0)), limit * factors.get(place, 1)
            if not math.isfinite(largest):
                raise NotFiniteError(f"the update of {name} holds NaN or infinity")
            clipped[name] = np.clip(array, -most, most, dtype=delta.dtype) if largest > most else array
            is_wide |= bool(min(largest, most) > limit)
        self._delta = Tensors(clipped)
        whole, trained = _squares(self._delta, guard.statistics or ())
        self._bounded = min(1.0, float(norm) / math.sqrt(whole)) if norm and whole else 1.0
        squares = [square * (self._bounded * unit) ** 2 for square in (whole, trained)]
        self._lengths = [math.sqrt(square) for square in squares]
        flag = (1,) if guard.only and is_wide else ()
        self.magnitudes: Magnitudes = (*(int(square).bit_length() for square in squares), *flag)

    def shortened(self, limit: Length) -> Tensors:
        """Return the update times the largest factor, up to 1, at which neither of its lengths exceeds the limit."""
        factors = (most / own for most, own in zip(limit, self._lengths, strict=True) if most and own)
        factor = self._bounded * min([1.0, *factors])
        return Tensors({name: np.multiply(array, factor, dtype=array.dtype) for name, array in self._delta.items()})


def _squares(delta: Tensors, statistics: Collection[int]) -> tuple[float, float]:
    flat = (array.reshape(-1) for array in delta.arrays())
    squares = [float(np.einsum("i,i", values, values, dtype=np.float64)) for values in flat]
    return math.fsum(squares), math.fsum(square for place, square in enumerate(squares) if place not in statistics)
