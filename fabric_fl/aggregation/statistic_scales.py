"""Give large running statistics coarser fixed-point steps than the trained weights, so that both fit 32 bits.

A trainer divides the changes of such a tensor by a power of two before it quantises them, and validators multiply their
mean by it. Both are exact, and everything in between, such as masks and robust rules, sees ordinary integers.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

import numpy as np

from fabric_fl.aggregation.tensors import Array, Layout, Tensors

if TYPE_CHECKING:
    from fl_chaincode.specification import QuantisationSpec


class StatisticScales:
    """The factors by which some tensors' steps are larger than the task's.

    Args:
        f: The task's fraction bits.
        statistics: The position and the fraction bits of each tensor with its own scale.
        layout: Names and shapes of the model's tensors. A position that it lacks is ignored.

    Attributes:
        factors: The factor of each such tensor, by its position.
    """

    def __init__(self, f: int, statistics: Iterable[Sequence[int]], layout: Layout) -> None:
        self._layout = layout
        self.factors = {place: 2.0 ** (f - own) for place, own in statistics if place < len(layout.names)}

    @classmethod
    def of(cls, quantisation: QuantisationSpec, layout: Layout) -> StatisticScales:
        """Return the scales of a task's `quantisation`."""
        return cls(quantisation.f, quantisation.statistics or (), layout)

    def reduced(self, delta: Tensors) -> Tensors:
        """Return an update in which these tensors are divided by their factors, to be quantised with the task's `f`."""
        if not self.factors:
            return delta
        factors = {delta.names[place]: factor for place, factor in self.factors.items()}
        return Tensors(
            {**delta, **{name: np.divide(delta[name], factors[name], dtype=delta.dtype) for name in factors}}
        )

    def restore(self, values: Array, start: int = 0) -> None:
        """Undo `reduced` in place. The last axis of the floats `values` is in flat order, from the element `start`."""
        for place, factor in self.factors.items():
            first, stop = self._layout.offsets[place : place + 2]
            if start < stop and first < start + values.shape[-1]:
                part = values[..., max(first - start, 0) : stop - start]
                np.multiply(part, factor, out=part)
