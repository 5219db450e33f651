"""A member's part of its group's sum, before it is masked: its update times its weight, so scaled that the sum fits."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from fractions import Fraction
from math import isqrt

import numpy as np

from fabric_fl.aggregation import pipeline, quantisation
from fabric_fl.aggregation.codec import MaskedBlob, UpdateHeader
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.sums import scale_shift
from fabric_fl.aggregation.quantisation import Finish
from fabric_fl.aggregation.robust import NormBound, robust_rule, shorten
from fabric_fl.aggregation.tensors import Tensors


@dataclass(frozen=True)
class Weighing:
    """What every member of a group multiplies and rounds with, in all rounds of a task.

    Attributes:
        num_examples: The member's own weight.
        group: The weights of the whole group, added up.
        f: Fraction bits of the task's quantisation.
        bound: Its largest magnitude.
        rule: How the task combines what the groups give.
    """

    num_examples: int
    group: int
    f: int
    bound: int
    rule: Mapping[str, str | int]

    @property
    def shift(self) -> int:
        return scale_shift(self.group, self.bound)

    def weigh(self, delta: Tensors) -> Tensors:
        """Return x = rint(clip(delta) * num_examples * 2^(f - shift)), int32.

        Raises:
            NotFiniteError: A value is NaN or infinite.
        """
        x = self._fixed_point(delta)
        selection = robust_rule(self.rule).selection
        return self._shortened(x, selection) if isinstance(selection, NormBound) else x

    def mask(self, delta: Tensors, mask: PairMask) -> Tensors:
        """Return x + mask modulo 2^32, int32. See `weigh`.

        Raises:
            NotFiniteError: A value is NaN or infinite.
        """
        if isinstance(robust_rule(self.rule).selection, NormBound):  # which needs all of x before it masks any
            return _masked(self.weigh(delta), mask)
        return self._fixed_point(delta, mask.put_on_blocks)

    def _fixed_point(self, delta: Tensors, finish: Finish | None = None) -> Tensors:
        scale = self.num_examples * 2.0 ** (self.f - self.shift)
        return quantisation.fixed_point(delta, self.bound * 2.0**-self.f, scale, pipeline.cores(), finish)

    def _shortened(self, x: Tensors, bound: NormBound) -> Tensors:
        """Keep the own part within the norm bound, so that the group's mean is: also after it was rounded."""
        rounding = isqrt(x.size) // 2 + 1  # of the mean, whose every element is off by half a unit at most
        longest = max(Fraction(0), bound.norm * 2**self.f - rounding) * self.num_examples / 2**self.shift
        return shorten(x, longest**2)


def _masked(x: Tensors, mask: PairMask) -> Tensors:
    values = x.flat().astype(np.int32, copy=False)
    mask.put_on(values)
    return x.layout.split(values)


def masked_blob(header: UpdateHeader, weighing: Weighing, delta: Tensors, mask: PairMask) -> MaskedBlob:
    """Put the mask on a member's part of its group's sum.

    Raises:
        NotFiniteError: A value is NaN or infinite.
    """
    return MaskedBlob(header, weighing.shift, weighing.mask(delta, mask))


def exchange_mask(blob: MaskedBlob, header: UpdateHeader, old: PairMask, new: PairMask) -> MaskedBlob:
    """Take the mask of one round off the own update and put on that of another."""
    return MaskedBlob(header, blob.shift, _masked(blob.tensors, new.instead_of(old)))
