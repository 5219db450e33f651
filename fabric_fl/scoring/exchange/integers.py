"""Read the integers that masked files stand for, so that a group's members add up to its sum exactly."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from math import prod

import numpy as np

from fabric_fl.aggregation import UpdateInput
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.sums import scale_shift
from fabric_fl.aggregation.values import open_values
from fabric_fl.aggregation.wide import WideTensors
from fabric_fl.scoring.exchange.sketch import Slice

_SLICE = 1 << 16
_WIDE_FACTOR = 32
"""Beside values with 16 bits, wide ones have another step. Two whole factors make the steps equal to within 3%."""


class GroupIntegers:
    """The integers of one masking group in one round.

    Args:
        weight: The sum of the members' weights.
        bound: The task's largest magnitude of a quantised value.
        bits: The width of the round's values.
        wide: The model's wide tensors.

    Attributes:
        step: A member's integers, times this and divided by its weight, are its quantised update.
    """

    def __init__(self, weight: int, bound: int, bits: int, wide: WideTensors) -> None:
        self._wide = wide
        self._narrow_factor = self._wide_factor = 1
        self.step: float = 1 << scale_shift(weight, bound)
        if bits == 16 and wide.others.size:
            if wide.size:
                self._narrow_factor, self._wide_factor = round(_WIDE_FACTOR * weight / self.step), _WIDE_FACTOR
            self.step = weight / self._narrow_factor

    def read(self, updates: Sequence[UpdateInput], mask: PairMask | None = None) -> Iterator[Slice]:
        """Yield the sum of all members' verified files, or one member's file without its `mask`, in constant memory.

        Raises:
            BlobError: A file is missing, or ends too early.
        """
        unmask = (mask or PairMask((), ())).remover()
        with ExitStack() as stack:
            readers = [stack.enter_context(open_values(update, self._wide)) for update in updates]
            shifts = readers[0].shifts
            for place, size in enumerate(map(prod, self._wide.layout.shapes)):
                is_wide = place in self._wide.places
                for offset in range(0, size, _SLICE):
                    rows = np.empty((len(readers), min(_SLICE, size - offset)), np.int64 if is_wide else np.int32)
                    for reader, row in zip(readers, rows, strict=True):
                        reader.read(row)
                    total = np.add.reduce(rows, dtype=rows.dtype)  # It wraps around, so that the masks cancel.
                    factor = self._wide_factor if is_wide else self._narrow_factor
                    if shifts is not None and not is_wide:
                        total, factor = total.astype(np.int16), factor << int(shifts[place])
                    unmask(total)
                    yield place, offset, np.multiply(total, factor, dtype=np.int64)
