"""A member's side of secure aggregation: weight, quantise and mask its update, scaled so that the sum fits int32."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from fractions import Fraction
from math import isqrt

import numpy as np

from fabric_fl.aggregation import pipeline, quantisation
from fabric_fl.aggregation.codec import MaskedBlob, UpdateHeader
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.sums import scale_shift
from fabric_fl.aggregation.quantisation import Finish, Int64, Quantised
from fabric_fl.aggregation.robust import NormBound, clip_norm
from fabric_fl.aggregation.rule_table import robust_rule
from fabric_fl.aggregation.tensors import Tensors
from fabric_fl.aggregation.wide import Wide, WideTensors


@dataclass(frozen=True)
class UpdateWeighting:
    """The parameters with which a member weights and quantises its updates, fixed for all rounds of a task.

    Attributes:
        num_examples: The member's own weight.
        group: Total weight of the member's group.
        f: Fraction bits of the task's quantisation.
        bound: The largest magnitude of a quantised value.
        rule: The task's aggregation rule, which combines the groups' mean updates.
        wide: Which tensors are wide.
    """

    num_examples: int
    group: int
    f: int
    bound: int
    rule: Mapping[str, str | int]
    wide: Wide = None

    @property
    def shift(self) -> int:
        """The bits by which the update is scaled down, so that its masking group's weighted sum fits int32."""
        return scale_shift(self.group, self.bound)

    @property
    def unit(self) -> float:
        """The factor that converts the integers of `weigh` back to changes of weights."""
        return 2.0 ** (self.shift - self.f) / self.num_examples

    def weigh(self, delta: Tensors) -> Tensors:
        """Return the update clipped, weighted by its number of examples and quantised, but not masked.

        The result is x = rint(clip(delta) * num_examples * 2^(f - shift)).

        Raises:
            NotFiniteError: A value is NaN or infinite.
        """
        wide = WideTensors(self.wide, delta.layout)
        x = wide.others.split(self._weight_and_quantise(wide.without(delta)))
        return wide.merged(self.within_norm(x), self.weigh_wide(delta))

    def within_norm(self, x: Tensors) -> Tensors:
        """Return a weighted, quantised update, shortened in place if the task has a norm bound that it exceeds."""
        selection = robust_rule(self.rule).selection
        return self._clip_norm(x, selection) if isinstance(selection, NormBound) else x

    def weigh_wide(self, delta: Tensors) -> Int64 | None:
        """Return the wide values of what `weigh` returns, in flat order; None if there are none."""
        return WideTensors(self.wide, delta.layout).quantised(delta, self.bound * 2.0**-self.f, self._scale)

    @property
    def _scale(self) -> float:
        return self.num_examples * 2.0 ** (self.f - self.shift)

    def mask(self, delta: Tensors, mask: PairMask) -> Tensors:
        """Return the weighted, quantised update plus the secure aggregation mask, modulo 2^32, as int32.

        Its wide tensors are empty.

        Raises:
            NotFiniteError: A value is NaN or infinite.
        """
        delta = WideTensors(self.wide, delta.layout).without(delta)
        selection = robust_rule(self.rule).selection
        if not isinstance(selection, NormBound):
            return delta.layout.split(self._weight_and_quantise(delta, mask.apply_to_blocks))
        # Norm clipping needs all of x before masking. Both change x's one flat array in place, which saves a copy.
        flat = self._weight_and_quantise(delta)
        x = self._clip_norm(delta.layout.split(flat), selection)
        mask.apply(flat)
        return x

    def _weight_and_quantise(self, delta: Tensors, finish: Finish | None = None) -> Quantised:
        """Return an update clipped, multiplied by this member's number of examples, and quantised, as a flat array."""
        return quantisation.fixed_point(delta, self.bound * 2.0**-self.f, self._scale, pipeline.cores(), finish)

    def _clip_norm(self, x: Tensors, bound: NormBound) -> Tensors:
        """Clip the L2 norm of a weighted, quantised update before it is masked for secure aggregation.

        The limit leaves room for rounding, so that the mean update of the masking group stays within `bound`.
        """
        rounding_error = isqrt(x.size) // 2 + 1  # each element of the mean is off by at most half a unit
        max_norm = max(Fraction(0), bound.norm * 2**self.f - rounding_error) * self.num_examples / 2**self.shift
        return clip_norm(x, max_norm**2, in_place=True)


def _apply_mask(x: Tensors, mask: PairMask) -> Tensors:
    """Return a copy of the quantised tensors with the secure aggregation mask added, modulo 2^32."""
    values = x.flat().astype(np.int32, copy=False)
    mask.apply(values)
    return x.layout.split(values)


def masked_blob(header: UpdateHeader, weighting: UpdateWeighting, delta: Tensors, mask: PairMask) -> MaskedBlob:
    """Return a member's weighted, quantised and masked update as a blob.

    Raises:
        NotFiniteError: A value is NaN or infinite.
    """
    return MaskedBlob(header, weighting.shift, weighting.mask(delta, mask), mask.added_to(weighting.weigh_wide(delta)))


def replace_mask(blob: MaskedBlob, header: UpdateHeader, old: PairMask, new: PairMask) -> MaskedBlob:
    """Return a masked update with its secure aggregation mask `old` replaced by `new`, to send in another round."""
    change, header = new.replacing(old), replace(header, bits=blob.header.bits)
    wide = change.added_to(blob.wide)
    if header.bits == 32:
        return MaskedBlob(header, blob.shift, _apply_mask(blob.tensors, change), wide)
    name = blob.tensors.names[-1]  # The shifts before the values have no mask.
    values = blob.tensors[name].astype(np.int16)
    change.apply(values)
    return MaskedBlob(header, blob.shift, Tensors({**blob.tensors, name: values}), wide)
