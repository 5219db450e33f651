"""Metrics as the validators of a masked task open them, so that they tell little of the people in a holdout.

An exact share of a known number of people is a number of people: of 40, an accuracy of 0.925 and a recall of 0.8 say
how many are sick. What a share can mean is uncertain by about 1/(2√n) in any case, and finer it is not opened.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from fabric_fl.aggregation.millionths import ERRORS, metric_values, opened_metrics
from fl_chaincode.training.metric_digits import SUFFIX

LEAST = 10
"""Examples below which no share of them is opened."""

_ONE = 10**6  # in millionths
_STEPS: tuple[int, ...] = tuple(factor * 10**power for power in range(6) for factor in (1, 2, 5))
_DIGITS = 3


def rounded(metrics: Mapping[str, int], examples: int | None, exact: str | None = None) -> dict[str, int]:
    """Round metrics before anybody commits to them.

    Shares are multiples of 0.2, 0.1, 0.05, 0.02, 0.01 and so on: the smallest of these that is no finer than 1/(2√n).
    Multiples of 1/(2√n) itself would tell what n is.

    Args:
        metrics: In millionths, by name.
        examples: How many the holdout has; None where the trainer does not tell, which counts as `LEAST`.
        exact: The metric that the task's stop rule compares, which stays as it is.
    """
    told = {name: value for name, value in metrics.items() if name.removesuffix(SUFFIX) == exact}
    for name, number in metric_values(metrics).items():
        value = metrics[name]
        if name == exact:
            continue
        if name in ERRORS or not 0 <= value <= _ONE:
            if name + SUFFIX in metrics:
                told |= opened_metrics({name: float(f"{number:.{_DIGITS}g}")})
            else:
                told[name] = round(value, _DIGITS - len(str(abs(value)))) if abs(value) >= 10**_DIGITS else value
        elif examples is None or examples >= LEAST:
            step = _step(examples or LEAST)
            told[name] = min(_ONE, round(value / step) * step)
    return {name: told[name] for name in sorted(told)}


def _step(examples: int) -> int:
    """Return the step of shares, in millionths."""
    least = _ONE / (2 * math.sqrt(examples))
    return min(step for step in _STEPS if step >= least)
