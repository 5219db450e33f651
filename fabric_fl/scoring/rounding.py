"""Round the evaluation metrics published under secure aggregation, to limit what they reveal of held-out records.

An exact proportion of a known number of people is a count: of 40 people, an accuracy of 0.925 and a recall of 0.8
reveal how many are ill. A proportion has a standard error of up to 1/(2√n) anyway, so it is published no finer.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from fabric_fl.aggregation.millionths import (
    ERROR_METRICS,
    PROPORTION_STEPS,
    ROUNDED_DIGITS,
    encode_metrics,
    metric_values,
)
from fl_chaincode.training.metric_digits import SUFFIX

MIN_EXAMPLES = 10
"""The fewest held-out examples for which a proportion is published."""

_ONE = 10**6  # in millionths


def rounded_metrics(metrics: Mapping[str, int], examples: int | None, exact: str | None = None) -> dict[str, int]:
    """Return a validator's metrics rounded for publication, so that they reveal less about its held-out records.

    Proportions become multiples of 0.2, 0.1, 0.05, 0.02, 0.01 and so on: the smallest of these that is no finer than
    1/(2√n), for n held-out examples. Multiples of 1/(2√n) itself would reveal n. Every value from -1 to 1 but an error
    counts as a proportion, because a rank statistic would reveal counts, too. Other metrics keep three significant
    digits. With fewer than `MIN_EXAMPLES` examples, proportions are omitted.

    Args:
        metrics: The metrics by name, in millionths.
        examples: The number of held-out examples; None if unknown, which counts as `MIN_EXAMPLES`.
        exact: The metric that the task's stop rule compares, which stays as it is.
    """
    published = exact_metric(metrics, exact)
    for name, number in metric_values(metrics).items():
        value = metrics[name]
        if name == exact:
            continue
        if name in ERROR_METRICS or abs(value) > _ONE:
            if name + SUFFIX in metrics:
                published |= encode_metrics({name: float(f"{number:.{ROUNDED_DIGITS}g}")})
            else:
                published[name] = (
                    round(value, ROUNDED_DIGITS - len(str(abs(value)))) if abs(value) >= 10**ROUNDED_DIGITS else value
                )
        elif examples is None or examples >= MIN_EXAMPLES:
            step = _step(examples or MIN_EXAMPLES)
            published[name] = max(-_ONE, min(_ONE, round(value / step) * step))
    return {name: published[name] for name in sorted(published)}


def exact_metric(metrics: Mapping[str, int], exact: str | None) -> dict[str, int]:
    """Return the entries of the metric that a task's stop rule compares; none if `exact` is None."""
    return {name: value for name, value in metrics.items() if name.removesuffix(SUFFIX) == exact}


def _step(examples: int) -> int:
    """Return the rounding step for proportions, in millionths: the smallest that is no finer than 1/(2√examples)."""
    least = _ONE / (2 * math.sqrt(examples))
    return min(step for step in PROPORTION_STEPS if step >= least)
