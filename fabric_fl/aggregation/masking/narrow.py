"""Scale, round and mask a member's update for secure aggregation with 16 bits per value instead of 32.

Masks cancel only if all members of a group divide a tensor's quantised values by the same power of two, whose exponent
is the "shift". Each member derives it from how far the last committed round moved that tensor, so no messages are
needed. A member uses only its share of the 16-bit range, in proportion to its examples, so the sum never wraps around.
`f` is the task's number of fraction bits, and `bound` its largest magnitude of a quantised value.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import pairwise
from math import ceil, prod, sqrt
from statistics import median_low
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.codec import DTYPES, MaskedBlob, UpdateHeader, stored_layout
from fabric_fl.aggregation.errors import SIZE, BlobError
from fabric_fl.aggregation.files import BlobFile, open_blob, read_into
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.sums import NARROW_RANGE
from fabric_fl.aggregation.masking.weighting import UpdateWeighting
from fabric_fl.aggregation.narrowing import random_rounding, within_norm
from fabric_fl.aggregation.quantisation import BLOCK, Float64, Int32, Int64, quantise
from fabric_fl.aggregation.robust import NormBound
from fabric_fl.aggregation.rounding_error import ErrorSum, RoundingErrors
from fabric_fl.aggregation.rule_table import robust_rule
from fabric_fl.aggregation.server_optimizers import server_step
from fabric_fl.aggregation.tensors import Layout, Tensors
from fabric_fl.aggregation.wide import WideTensors
from fl_chaincode.specification import FULL_BITS

HEADROOM = 16
"""The range of a tensor's values is chosen to hold this multiple of its largest change in the last committed round."""

_NEGLIGIBLE = 2.0**-100
"""Smaller changes count as none, so a member whose process flushes subnormal numbers to zero gets the same shifts."""


def needs_state(server: Mapping[str, Any]) -> bool:
    """Return whether members need the committed state to find their scale, because the server step is adaptive."""
    return "v" in server_step(server).slots


def last_changes(
    before: BlobFile, after: BlobFile, state: BlobFile | None, layout: Layout, server: Mapping[str, Any]
) -> list[float]:
    """Return about how large each tensor's largest mean update was in a committed round.

    Args:
        before: The verified model from which the round started.
        after: The verified model that it committed.
        state: The verified state that it committed, if the server step is adaptive; otherwise None. Such a step moves
            all weights about equally far, so only its slot `v`, the last before `w`, shows the size of the updates.
        layout: Names and shapes of the model's tensors.
        server: The task's server step.
    """
    pairs = zip(_slices(before, layout, "F32"), _slices(after, layout, "F32"), strict=True)
    moved = _largest(((index, old - new) for (index, old), (_, new) in pairs), layout)
    if state is None:
        changes = [distance / float(server["learning_rate"]) for distance in moved]
    else:
        # v averages squared updates, the newest with weight 1 - beta_2. The factor makes room for twice that update.
        factor = max(1.0, 2 / HEADROOM / sqrt(1 - float(server.get("beta_2", 0))))
        changes = [factor * sqrt(square) for square in _largest(_slices(state, layout, "F64", from_end=2), layout)]
    averaged = set(server.get("statistics", ()))  # Running statistics move by the plain mean under every step.
    return [moved[index] if index in averaged else change for index, change in enumerate(changes)]


def largest_weights(model: BlobFile, layout: Layout) -> list[float]:
    """Return the largest magnitude in each tensor of a verified model."""
    return _largest(_slices(model, layout, "F32"), layout)


def shared_shifts(changes: Sequence[float], f: int, bound: int) -> tuple[int, ...]:
    """Return each tensor's smallest shift at which `HEADROOM` times its change, but at most `bound`, fits 16 bits.

    A change below the median is raised to the median, because the tensor may have barely moved by chance. If no tensor
    has moved, the range covers `bound`.
    """
    least = median_low([change for change in changes if change] or [bound * 2.0**-f])
    ranges = (ceil(min(max(change, least) * HEADROOM * 2.0**f, bound)) for change in changes)
    return tuple(((needed - 1) // NARROW_RANGE).bit_length() for needed in ranges)


@dataclass(frozen=True)
class NarrowUpdate:
    """A member's weighted update with 16 bits, before it is masked.

    Attributes:
        header: The update's metadata, with `bits` 16.
        shifts: Each tensor's step is 2^shift units of the task's quantisation.
        steps: The member's part of its group's mean update in such steps, int16; wide tensors are empty.
        clipped: How many values of a tensor exceeded the member's share of the range, by name, if any did.
        errors: Each tensor's rounding error, without what was clipped.
        wide: The model's wide tensors.
        wide_values: Their weighted values, as in an update with 32 bits; None if there are none.
        weighting: The member's weight, and that of its group.
    """

    header: UpdateHeader
    shifts: tuple[int, ...]
    steps: Tensors
    clipped: Mapping[str, int]
    errors: RoundingErrors
    wide: WideTensors
    wide_values: Int64 | None
    weighting: UpdateWeighting

    @classmethod
    def of(
        cls,
        header: UpdateHeader,
        weighting: UpdateWeighting,
        delta: Tensors,
        shifts: tuple[int, ...],
        statistics: Collection[int] = (),
    ) -> NarrowUpdate:
        """Weight an update, round it at random, and limit it to the member's share of the range and of a norm bound.

        The tensors at the positions in `statistics` are running statistics, and are rounded towards zero.

        Raises:
            NotFiniteError: A value is NaN or infinite.
        """
        wide, wide_values = WideTensors(weighting.wide, delta.layout), weighting.weigh_wide(delta)
        q = quantise(wide.without(delta), weighting.f, weighting.bound)
        share = Fraction(weighting.num_examples, weighting.group)
        selection, limit = robust_rule(weighting.rule).selection, None
        if isinstance(selection, NormBound):
            q, limit = selection.shorten(q, weighting.f, in_place=True), selection.limit(weighting.f) * share**2

        def rounded(factor: float) -> NarrowUpdate:
            steps, round_at_random = np.empty(q.size, np.int16), random_rounding(header)
            start, clipped, errors = 0, dict[str, int](), {name: ErrorSum() for name in q}
            for place, ((name, array), shift) in enumerate(zip(q.items(), shifts, strict=True)):
                most = int(min(NARROW_RANGE, weighting.bound >> shift) * share)
                for part in _pieces(array):
                    x = np.multiply(part, factor * float(share) * 0.5**shift, dtype=np.float64)
                    # If the task's bound is the limit, `quantise` has already reported the clipping.
                    if weighting.bound >> shift > NARROW_RANGE and (count := np.count_nonzero(np.abs(x) > most)):
                        clipped[name] = clipped.get(name, 0) + int(count)
                    exact = np.clip(x, -most, most)
                    sent = np.clip(round_at_random(np.trunc(x) if place in statistics else x), -most, most)
                    steps[start : start + x.size] = sent
                    errors[name].add(exact, sent, 2**shift / float(share))
                    start += x.size
            return cls(header, shifts, q.layout.split(steps), clipped, errors, wide, wide_values, weighting)

        return within_norm(rounded, cls._weighted_slices, limit)

    def weighted(self) -> Tensors:
        """Return the member's part of its group's mean update in units of the task's quantisation."""
        others = self.steps.layout.split(np.concatenate([np.empty(0, np.int32), *self._weighted_slices()]))
        if self.wide_values is None:
            return others
        values = np.rint(self.wide_values * (2.0**self.weighting.shift / self.weighting.group))
        return self.wide.merged(others, values.astype(np.int64))

    def _weighted_slices(self) -> Iterator[Int32]:
        for array, shift in zip(self.steps.arrays(), self.shifts, strict=True):
            yield from (np.left_shift(part, shift, dtype=np.int32) for part in _pieces(array))

    def masked(self, mask: PairMask) -> MaskedBlob:
        """Return the update as a blob, with the mask added modulo 2^16."""
        values = np.asarray(self.steps.flat(), np.int16)
        mask.apply(values)
        names = stored_layout(self.steps.layout, self.header.bits).names
        tensors = Tensors({names[0]: np.array(self.shifts, np.int16), names[1]: values})
        return MaskedBlob(self.header, 0, tensors, mask.added_to(self.wide_values))


def widened(blob: MaskedBlob, layout: Layout, weighting: UpdateWeighting, mask: PairMask) -> MaskedBlob:
    """Return a member's own masked update with 32 bits instead of 16. It has the same values, within a rounding.

    This is only for an update whose own 32 bits are lost: its values are multiples of the group's step, so they do not
    hide the remainders of another member's values.

    Args:
        blob: The update with 16 bits. One with 32 is returned as it is.
        layout: Names and shapes of the model's tensors.
        weighting: The member's weight, and that of its group.
        mask: The update's mask.
    """
    if blob.header.bits == FULL_BITS:
        return blob
    others = WideTensors(weighting.wide, layout).others
    shifts, masked = blob.tensors.arrays()
    values, unmask = np.empty(others.size, np.int32), mask.remover()
    for shift, (first, stop) in zip(shifts.tolist(), pairwise(others.offsets), strict=True):
        factor = weighting.group * 2.0 ** (shift - weighting.shift)
        for start in range(first, stop, BLOCK):
            steps = masked[start : min(stop, start + BLOCK)].astype(np.int16)
            unmask(steps)
            values[start : start + steps.size] = np.rint(steps * factor)
    tensors = weighting.within_norm(others.split(values))
    mask.apply(values)
    return MaskedBlob(replace(blob.header, bits=FULL_BITS), weighting.shift, tensors, blob.wide)


def _pieces(array: npt.NDArray[Any]) -> Iterator[npt.NDArray[Any]]:
    """Yield a tensor's values in flat slices that fit a core's cache."""
    return (array.reshape(-1)[start : start + BLOCK] for start in range(0, array.size, BLOCK))


def _slices(file: BlobFile, layout: Layout, dtype: str, from_end: int = 1) -> Iterator[tuple[int, Float64]]:
    """Yield a model's weights or a slot of a state in slices, each with its tensor's position, in constant memory."""
    with open_blob(file.path, file.size) as opened:
        opened.seek(file.size - from_end * layout.size * DTYPES[dtype].itemsize)
        for index, size in enumerate(map(prod, layout.shapes)):
            for start in range(0, size, BLOCK):
                part = np.empty(min(BLOCK, size - start), DTYPES[dtype])
                if not read_into(opened, part.view(np.uint8).data):
                    raise BlobError(f"{file.path} ends too early", code=SIZE)
                yield index, part.astype(np.float64, copy=False)


def _largest(slices: Iterator[tuple[int, Float64]], layout: Layout) -> list[float]:
    """Return each tensor's largest magnitude, or 0 if that is below `_NEGLIGIBLE`."""
    largest = [0.0] * len(layout.names)
    for index, values in slices:
        largest[index] = max(largest[index], float(np.abs(values).max()))
    return [value if value >= _NEGLIGIBLE else 0.0 for value in largest]
