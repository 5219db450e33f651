"""Wide tensors: those whose quantised values are int64, so that they can change 16,384 times as much as the others.

Their steps are those of the other tensors, so a small change gives the same bits either way. An update's file has all
wide values first. After them comes an ordinary update, in which the wide tensors are empty.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from functools import cached_property
from math import prod
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.quantisation import Int64, fixed_point
from fabric_fl.aggregation.tensors import Layout, Tensors
from fl_chaincode.specification import ALL_WIDE, WIDE_FACTOR

Wide = str | Sequence[int] | None
"""A task's `quantisation.wide`: `ALL_WIDE`, the positions of the wide tensors, or None."""


class WideTensors:
    """The wide tensors of a model.

    Args:
        wide: The task's `quantisation.wide`. A position that the model lacks is ignored.
        layout: Names and shapes of the model's tensors.

    Attributes:
        places: The positions of the wide tensors that have any values.
        size: The number of their values.
    """

    def __init__(self, wide: Wide, layout: Layout) -> None:
        self.layout = layout
        listed = set(wide or ()) if wide != ALL_WIDE else range(len(layout.names))
        self.places = frozenset(place for place, shape in enumerate(layout.shapes) if place in listed and all(shape))
        self.size = sum(prod(layout.shapes[place]) for place in self.places)

    @cached_property
    def others(self) -> Layout:
        """The model's layout, with the wide tensors empty."""
        shapes = tuple((0,) if place in self.places else shape for place, shape in enumerate(self.layout.shapes))
        return Layout(self.layout.names, shapes) if self.places else self.layout

    @cached_property
    def _edges(self) -> list[int]:
        """The offsets in flat order at which wide values begin and end, in turn."""
        edges: set[int] = set()
        for place in self.places:
            edges ^= set(self.layout.offsets[place : place + 2])  # Neighbours form one run.
        return sorted(edges)

    def dtype_at(self, offset: int) -> type[np.signedinteger[Any]]:
        """Return the type of the quantised value at this offset in flat order."""
        return np.int64 if bisect_right(self._edges, offset) % 2 else np.int32

    def factors(self) -> dict[int, int]:
        """Return, by position, how many times as much as the others each wide tensor can change."""
        return dict.fromkeys(self.places, WIDE_FACTOR)

    def runs(self, start: int, length: int) -> Iterator[tuple[int, int]]:
        """Cut a slice of the flat order into runs whose values have one type; yield their offsets and lengths."""
        stop = start + length
        for edge in self._edges[bisect_right(self._edges, start) :]:
            if edge >= stop:
                break
            yield start, edge - start
            start = edge
        yield start, stop - start

    def without(self, tensors: Tensors) -> Tensors:
        """Return tensors in the model's layout, with the wide ones empty."""
        return self._emptied(tensors, are_wide=True) if self.places else tensors

    def quantised(self, delta: Tensors, limit: float, scale: float) -> Int64 | None:
        """Return the wide values of an update in flat order, as `fixed_point` rounds them; None if there are none.

        `limit` is that of the other tensors.
        """
        if not self.places:
            return None
        values = fixed_point(self._emptied(delta, are_wide=False), limit * WIDE_FACTOR, scale, dtype=np.int64)
        return values.astype(np.int64, copy=False)

    def merged(self, others: Tensors, values: Int64 | None) -> Tensors:
        """Return an update's integers in the model's layout, given its two parts. With wide values, all are int64."""
        if values is None:
            return others
        arrays, start = {}, 0
        for place, (name, shape) in enumerate(zip(self.layout.names, self.layout.shapes, strict=True)):
            if place in self.places:
                arrays[name] = values[start : start + prod(shape)].reshape(shape)
                start += prod(shape)
            else:
                arrays[name] = others[name].astype(np.int64)
        return Tensors(arrays)

    def _emptied(self, tensors: Tensors, *, are_wide: bool) -> Tensors:
        empty = np.empty(0, tensors.dtype)
        named = enumerate(tensors.items())
        return Tensors({name: empty if (at in self.places) == are_wide else array for at, (name, array) in named})


def bound_of(values: npt.NDArray[Any], bound: int) -> int:
    """Return the largest magnitude that quantised values of this type may have in a task with this `bound`."""
    return bound * WIDE_FACTOR if values.dtype == np.int64 else bound


def as_int128(total: npt.NDArray[Any]) -> bytes:
    """Return sums, which are int64 or Python's integers, as little-endian integers of 16 bytes each."""
    if total.dtype == object:
        return b"".join(value.to_bytes(16, "little", signed=True) for value in total)
    return bytes(np.stack([total, total >> 63], axis=1).astype("<i8", copy=False).data)
