"""Metrics as the ledger has them: whole numbers, in millionths."""

from __future__ import annotations

import math

CAP = 10**12
"""A loss beyond a million, or none at all, counts as a million; differences stay far below 2^53."""

NUM_EXAMPLES = "num_examples"
"""How many examples a validator has measured on. It stands beside the metrics, in millionths like them."""

ERRORS = ("loss", "mae", "rmse")
"""Metrics that say how far off a model is. The others are shares, between 0 and 1."""


def millionths(value: float) -> int:
    """Round to integer millionths, halves to even, within ±CAP; what is not a number is the worst: CAP."""
    if math.isnan(value):
        return CAP
    return round(min(max(value * 1e6, -CAP), CAP))
