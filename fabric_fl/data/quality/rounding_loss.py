"""What rounding to the schema's decimals takes away from a column of numbers."""

from __future__ import annotations

from dataclasses import dataclass, field
from decimal import Decimal

import numpy as np
import numpy.typing as npt

from fabric_fl.data.formats.column_buffer import Parts
from fabric_fl.data.schema import Number
from fabric_fl.data.values import missing_in

_KEPT = 20_000  # values that are looked at
_SHARE = 0.05  # of the values must change, or it is a few cells that are odd
_STEPS = 3  # between the quartiles: where values are closer together, rounding makes many of them the same
_ENOUGH = 100  # steps between the quartiles, where a conversion of units gives any number of decimals


@dataclass
class Rounded:
    """Values that rounding changes, as they are before, in steps of the schema's last decimal."""

    count: int = 0
    kept: list[npt.NDArray[np.float64]] = field(default_factory=list)

    def add(self, values: npt.NDArray[np.float64]) -> None:
        if self.count < _KEPT:
            self.kept.append(values)
        self.count += len(values)

    def loss(self, column: Number, parts: Parts) -> str | None:
        """Return a sentence that says what rounding costs the column; None if it costs nothing.

        Args:
            column: What the schema says of it.
            parts: All of its values, after rounding.
        """
        if not self.count:
            return None
        values = parts.whole()
        values = values[values != missing_in(values)]
        before = np.concatenate(self.kept)
        quartiles = np.quantile(before, (0.25, 0.5, 0.75))
        if self.count < _SHARE * len(values) or min(np.diff(quartiles)) >= _STEPS:
            return None
        numbers, counts = np.unique(values, return_counts=True)
        most = int(counts.argmax())
        same = f"{Decimal(int(numbers[most])).scaleb(-column.decimals):f}"
        decimals = column.decimals + _decimals(before, float(quartiles[2] - quartiles[0]))
        return (
            f"{column.name}: rounding makes {counts[most]:,} of {len(values):,} values {same}; "
            f"{'write' if column.decimals else 'add'} `decimals: {decimals}` in the schema"
        )


def _decimals(values: npt.NDArray[np.float64], spread: float) -> int:
    """Return how many more decimals nearly all of the values have, or need to be told apart."""
    for more in range(1, 9):
        finer = values * 10.0**more
        if np.mean(np.abs(finer - np.rint(finer)) < 1e-4) >= 0.99 or spread * 10.0**more >= _ENOUGH:
            return more
    return 9
