"""Warn if rounding a numeric column to the schema's decimals makes too many values equal."""

from __future__ import annotations

from dataclasses import dataclass, field
from decimal import Decimal
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from fabric_fl.data.formats.column_buffer import ColumnBuffer
from fabric_fl.data.schema import Number
from fabric_fl.data.values import missing_in

_SAMPLE_SIZE = 20_000
_MIN_CHANGED_SHARE = 0.05  # If a smaller share of the values changes, these are only a few odd cells.
_MIN_QUARTILE_STEPS = 3  # With fewer steps between adjacent quartiles, rounding makes many values equal.
# A unit conversion gives endless decimals, so this many steps across the interquartile range count as enough.
_ENOUGH_STEPS = 100


class Loss(NamedTuple):
    """A sentence with the remedy, and whether most values have changed and at most two different ones are left."""

    text: str
    is_total: bool


@dataclass
class RoundingLoss:
    """Tracks the values of a column that rounding to the schema's decimals changes, to warn if it loses too much.

    The values are kept as they were before rounding, multiplied by 10**decimals.
    """

    count: int = 0
    kept: list[npt.NDArray[np.float64]] = field(default_factory=list)

    def add(self, values: npt.NDArray[np.float64]) -> None:
        """Count `values`, which rounding has changed. Keep the first ones, to suggest how many decimals are needed."""
        if self.count < _SAMPLE_SIZE:
            self.kept.append(values)
        self.count += len(values)

    def loss(self, column: Number, parts: ColumnBuffer) -> Loss | None:
        """Return the loss if rounding makes too many of a column's values, `parts`, equal; otherwise None."""
        if not self.count:
            return None
        values = parts.whole()
        values = values[values != missing_in(values)]
        if not len(values):
            return None
        before = np.concatenate(self.kept)
        quartiles = np.quantile(before, (0.25, 0.5, 0.75))
        if self.count < _MIN_CHANGED_SHARE * len(values) or min(np.diff(quartiles)) >= _MIN_QUARTILE_STEPS:
            return None
        numbers, counts = np.unique(values, return_counts=True)
        most = int(counts.argmax())
        same = f"{Decimal(int(numbers[most])).scaleb(-column.decimals):f}"
        decimals = column.decimals + _extra_decimals_needed(before, float(quartiles[2] - quartiles[0]))
        text = (
            f"{column.name}: rounding makes {counts[most]:,} of {len(values):,} values {same}; "
            f"{'write' if column.decimals else 'add'} `decimals: {decimals}` in the schema"
        )
        has_merged = len(numbers) < len(np.unique(before.astype(np.float32)))
        return Loss(text, is_total=2 * self.count > len(values) and len(numbers) <= 2 and has_merged)


def _extra_decimals_needed(values: npt.NDArray[np.float64], spread: float) -> int:
    """Return how many more decimal places (1 to 9) a column needs so that rounding loses little information.

    They suffice if 99% of `values` are then exact, or if the interquartile range, `spread`, is then at least 100 units
    of the last decimal place.
    """
    for more in range(1, 9):
        finer = values * 10.0**more
        if np.mean(np.abs(finer - np.rint(finer)) < 1e-4) >= 0.99 or spread * 10.0**more >= _ENOUGH_STEPS:
            return more
    return 9
