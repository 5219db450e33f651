"""Metrics as the ledger has them, in whole millionths, and as ordinary numbers."""

from __future__ import annotations

import math
from collections.abc import Mapping

from fl_chaincode.training import metric_digits

CAP = metric_digits.CAP
"""In millionths, a value beyond a million, or NaN, counts as a million; differences stay far below 2^53."""

NUM_EXAMPLES = "num_examples"
"""How many examples a validator has measured on. It stands beside the metrics, in millionths like them."""

ERRORS = ("loss", "mae", "rmse")
"""Metrics that say how far off a model is. The others are shares, between 0 and 1."""

_LONGEST_NAME = 63


def millionths(value: float) -> int:
    """Round to integer millionths, halves to even, within ±CAP; what is not a number is the worst: CAP."""
    if math.isnan(value):
        return CAP
    return round(min(max(value * 1e6, -CAP), CAP))


def opened_metrics(values: Mapping[str, float]) -> dict[str, int]:
    """Return metrics as a validator opens them: in millionths, with their digits where those are not enough.

    Digits are added from a tenth of the cap, so that all validators have them if the median is capped.
    """
    opened = {name: millionths(value) for name, value in values.items()}
    for name, value in values.items():
        is_writable = 10.0**-metric_digits.EXPONENT <= abs(value) < 10.0**metric_digits.EXPONENT
        key = name + metric_digits.SUFFIX
        if is_writable and not metric_digits.FINE <= abs(opened[name]) < CAP // 10 and len(key) <= _LONGEST_NAME:
            digits, _, exponent = f"{value:.{metric_digits.DIGITS - 1}e}".partition("e")
            opened[key] = metric_digits.packed(int(digits.replace(".", "")), int(exponent))
    return dict(sorted(opened.items()))


def with_examples(metrics: Mapping[str, int]) -> dict[str, float]:
    """Return `metric_values`, and the number of examples if it is among the metrics."""
    return {
        name: (metric_digits.value_of(metrics, name) or 0) / metric_digits.ONE
        for name in sorted(metrics)
        if not name.endswith(metric_digits.SUFFIX) or name.removesuffix(metric_digits.SUFFIX) not in metrics
    }


def metric_values(metrics: Mapping[str, int]) -> dict[str, float]:
    """Return the metrics of an opening or a settlement as ordinary numbers, without the number of examples.

    A metric that was not finite is 1e6 or -1e6, as `is_capped` detects.
    """
    return {name: value for name, value in with_examples(metrics).items() if name != NUM_EXAMPLES}


def is_capped(value: float) -> bool:
    """Return whether one of `metric_values` stands for a value that was too large to record, or not a number."""
    return abs(value) == CAP / 1e6


def examples_in(metrics: Mapping[str, int]) -> int | None:
    """Return on how many held-out records metrics were measured; None if the task does not reveal it."""
    return metrics[NUM_EXAMPLES] // 10**6 if NUM_EXAMPLES in metrics else None
