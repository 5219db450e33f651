"""The guard: leave out an update that is far longer than the task's usual ones.

A wrong learning rate, unit or initialisation makes an update many times as long as the others, and one such update can
ruin the model. An honest update can be long, too: once the majority has converged, a member with a rare class still has
much to add. Two conditions let it in. The usual length is the largest median of any round so far, so it never shrinks.
And an update must also exceed a floor, below which it is reported, but counts.

All arithmetic is in integers, so every validator leaves out the same updates. The numbers belong to version 1 of the
rule (`guard.v`), and `python -m bench.guard` measures them.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

import numpy as np

from fabric_fl.aggregation.block_reader import UpdatePass
from fabric_fl.aggregation.inner_products import sums_of_squares
from fabric_fl.aggregation.tensors import Tensors
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.records import Lengths
from fl_chaincode.specification import GuardSpec

LONG = 3
"""An update is overlong beyond this many usual lengths. It is left out if it also exceeds half the first model."""

CONVERGED = 20
"""If the first model is over this many usual lengths long, the floor is its whole length instead of half.

The majority has then probably converged before the task, so the usual length says little about a member with new data.
"""

VERY_LONG, VERY_LONG_FLOOR = 6, 10
"""Beyond this many usual lengths, an update is left out if it exceeds this length in unquantised weights.

This protects pretrained models, beside which even a ruinous update is short.
"""

_MAJORITY = 3
"""Of fewer updates, any could be the wrong one."""


class Length(NamedTuple):
    """The Euclidean norm of an update or a model, in steps of the quantisation and rounded down.

    Each of the two shows mistakes that the other hides: running statistics can be far larger than trained weights.
    """

    whole: int
    trained: int


def judge(
    lengths: Mapping[str, Length],
    examples: Mapping[str, int],
    guard: GuardSpec,
    before: Lengths | None,
    f: int,
    *,
    is_advisory: bool = False,
) -> Lengths:
    """Return what the guard finds in a round. The update of each trainer in its `suspects` is left out.

    Args:
        lengths: The length of each valid update, by its sender.
        examples: The number of examples of each of these updates.
        guard: The task's guard.
        before: What this function returned for the previous model; None for the first.
        f: Fraction bits of the quantisation.
        is_advisory: Whether overlong updates are only listed, and none is left out.
    """
    usual = list(before.usual if before else guard.usual or (0, 0))
    suspects = set(before.suspects if before else ())
    overlong: dict[str, int] = {}
    left_out: set[str] = set()
    for part, first in enumerate(guard.first):
        moving = {sender: length[part] for sender, length in lengths.items() if length[part]}  # `skip` sends zeros.
        if not moving:
            continue
        has_majority = len(moving) >= _MAJORITY
        median = sorted(moving.values())[len(moving) // 2 if has_majority else 0] if len(moving) > 1 else usual[part]
        usual[part] = max(usual[part], median)
        floor = first if first > CONVERGED * usual[part] else first // 2
        size = sorted(examples[sender] for sender in moving)[(len(moving) - 1) // 2]
        for sender, length in moving.items():
            # A mistake's updates shrink as the others' do, so a suspect is compared with the present round only.
            reference = median if sender in suspects else usual[part]
            # More examples mean more steps, so a larger member may go further in proportion.
            own, allowed = length * size, reference * max(size, examples[sender])
            if not reference or own <= LONG * allowed:
                continue
            overlong[sender] = min(MAX_INTEGER, max(overlong.get(sender, 0), 100 * length // reference))
            is_over_floor = length > floor or (own > VERY_LONG * allowed and length > VERY_LONG_FLOOR << f)
            if sender in suspects or (has_majority and is_over_floor):
                left_out.add(sender)
    if is_advisory or left_out == lengths.keys():
        left_out = set()
    still = left_out | (suspects - lengths.keys())
    return Lengths(tuple(usual), tuple(sorted(still)), dict(sorted(overlong.items())))


class LengthMeter:
    """Measure the updates of a pass exactly, block by block and on any number of threads.

    Args:
        reading: The pass over unmasked updates.
        statistics: The positions of the tensors that are running statistics.
    """

    def __init__(self, reading: UpdatePass, statistics: Iterable[int]) -> None:
        self._reading = reading
        offsets = reading.layout.offsets
        places = sorted(place for place in statistics if place + 1 < len(offsets))
        self._starts, self._stops = [offsets[place] for place in places], [offsets[place + 1] for place in places]
        self._whole, self._running = (np.zeros((reading.threads, len(reading.rows)), object) for _ in range(2))

    def add(self, number: int) -> None:
        """Add the squares of the updates' values in the block with this number."""
        reading = self._reading
        q, buffer, (start, length) = reading.block_values(number), reading.buffer_index(number), reading.blocks[number]
        self._whole[buffer] += np.array(sums_of_squares(q), object)
        within = slice(bisect_right(self._stops, start), bisect_left(self._starts, start + length))
        spans = zip(self._starts[within], self._stops[within], strict=True)
        if parts := [q[:, max(first - start, 0) : stop - start] for first, stop in spans]:
            self._running[buffer] += np.array(sums_of_squares(np.concatenate(parts, axis=1)), object)

    def lengths(self) -> dict[str, Length]:
        """Return the length of each update by its sender, once all blocks have been added."""
        squares = zip(self._reading.rows, self._whole.sum(axis=0), self._running.sum(axis=0), strict=True)
        return {row[0]: Length(math.isqrt(whole), math.isqrt(whole - running)) for row, whole, running in squares}


def length_of_model(weights: Tensors, statistics: Collection[int], f: int) -> Length:
    """Return the length of a task's first model. Its creator writes it into the task, so it need not be exact."""
    flat = (np.asarray(array, np.float32).ravel() for array in weights.arrays())
    squares = [float(np.einsum("i,i", values, values, dtype=np.float64)) for values in flat]
    trained = (square for place, square in enumerate(squares) if place not in statistics)
    return Length(*(int(min(math.sqrt(math.fsum(part)) * 2**f, MAX_INTEGER)) for part in (squares, trained)))
