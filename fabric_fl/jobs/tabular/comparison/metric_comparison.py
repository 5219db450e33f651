"""Compare the global model with a local one by the metrics of a user's own `evaluate`, with confidence intervals.

`evaluate` returns figures for a whole holdout, and none for single records. So both models are measured again without
each of some groups of records, and the spread of their differences gives its standard error. Unlike measuring the
groups themselves, this also suits a metric that is no mean, such as the AUC.

References:
    Kott 2001, The Delete-a-Group Jackknife.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self

import numpy as np

from fabric_fl.jobs.tabular.comparison.paired_test import LUCK, MIN_PEOPLE, ROUNDING, Verdict
from fabric_fl.learning.tabular.distributions import quantile

GROUPS = 20
"""The number of groups. `evaluate` is called once more than that for each model."""

Metrics = Mapping[str, float]


@dataclass(frozen=True)
class MetricComparison:
    """How the global model compares with one that your `fit` has trained on your data only, on your held-out records.

    Attributes:
        task: The task's ID.
        model: The number of the global model.
        records: The number of held-out records; None if they cannot be counted.
        common: What `evaluate` returns for the global model.
        own: What `evaluate` returns for the local model.
        intervals: By metric, the 95% confidence interval of `common` minus `own`. There is none for fewer than ten
            records or events, for a holdout that cannot be divided, for a metric that some of the records cannot give,
            or for a difference that no record changes.
        events: The number of held-out records without the commonest outcome; None if the outcome was not found.
    """

    task: str
    model: int
    records: int | None
    common: Metrics
    own: Metrics
    intervals: Mapping[str, tuple[float, float]]
    events: int | None = None

    @classmethod
    def of(
        cls,
        task: str,
        model: int,
        records: int | None,
        common: Sequence[Metrics],
        own: Sequence[Metrics],
        events: int | None = None,
    ) -> Self:
        """Compare two models, given each one's metrics on all held-out records, and then without each group of them."""
        intervals, groups = {}, len(common) - 1 if len(common) == len(own) else 0
        # Without events, every record favours the lower risk, so the difference looks certain.
        for name in common[0] if groups >= MIN_PEOPLE and not _are_too_few(events) else ():
            pairs = zip(common, own, strict=True)
            whole, *parts = (one.get(name, math.nan) - other.get(name, math.nan) for one, other in pairs)
            # A difference that no record changes is not certain: `evaluate` may measure other data than it is given.
            if np.isfinite([whole, *parts]).all() and (np.ptp(parts) > 0 or not whole):
                margin = quantile(groups - 1) * math.sqrt((groups - 1) * float(np.var(parts)))
                intervals[name] = whole - margin, whole + margin
        return cls(task, model, records, common[0], own[0], intervals, events)

    @property
    def verdict(self) -> Verdict:
        """Which model has the lower loss: `common`, `own`, `none` if the data do not show it, or `few` if untested."""
        if "loss" not in self.intervals:
            return "few"
        if math.isclose(self.common["loss"], self.own["loss"], rel_tol=ROUNDING):
            return "none"
        low, high = self.intervals["loss"]
        return "common" if high < 0 else "own" if low > 0 else "none"

    @property
    def sentence(self) -> str:
        """The comparison of the losses in words."""
        records = "held-out records" if self.records is None else f"{self.records:,} held-out records"
        if self.verdict == "few":
            return f"It is not known how certain the difference on your {records} is: {self._obstacle()}."
        if self.verdict == "none":
            return f"Your {records} do not show a difference in the loss. {LUCK}"
        better = "the global model" if self.verdict == "common" else "your own model"
        return f"On your {records}, {better} has the lower loss. {LUCK}"

    def __str__(self) -> str:
        lines = [f"Model {self.model} of {self.task}, beside a model that was trained on your data only:"]
        for name in sorted(self.common.keys() & self.own.keys(), key=lambda name: (name != "loss", name)):
            line = f"{name}: {self.common[name]:.3g} beside {self.own[name]:.3g}"
            low, high = self.intervals.get(name, (0, 0))
            if low < high:  # If the records show no spread, that does not make the difference certain.
                line += f" (95% interval of the difference: {low:+.2g} to {high:+.2g})"
            lines.append(line)
        return "\n".join([*lines, self.sentence])

    def _obstacle(self) -> str:
        if not math.isfinite(self.common["loss"] - self.own["loss"]):
            return "a loss is not finite"
        if _are_too_few(self.records):
            return "they are too few"
        if _are_too_few(self.events):
            return f"it takes {MIN_PEOPLE} without the commonest outcome, and they have {self.events}"
        return "the loss cannot be measured on parts of them"


def _are_too_few(count: int | None) -> bool:
    return count is not None and count < MIN_PEOPLE
