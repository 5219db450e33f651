"""Compare the squared errors of a locally trained and the global model on held-out records, by a paired t-test.

For each held-out record, d = (y - own)² - (y - common)², where y is the outcome, with yes and no as 1 and 0. A few sums
give the mean of d with its confidence interval, also for several organisations together.

References:
    Brier 1950, for the error of a probability.
    Diebold and Mariano 1995, Comparing Predictive Accuracy: the mean of the paired differences is tested.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, fields
from typing import Literal, Self

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.tabular.distributions import DETECTABLE_Z, quantile, t_p

Float64 = npt.NDArray[np.float64]
Verdict = Literal["common", "own", "none", "few"]

MIN_PEOPLE = 10
"""The minimum number of people, in all and without the commonest outcome, for a difference to be reported."""
LUCK = "This allows for chance in the held-out records, but not for chance in training."
"""What an interval of two models' difference covers: each was trained once, and other seeds would give other models."""
ROUNDING = 1e-5
"""Errors that differ by less than this share count as equal, because rounding to float32 can cause that."""
_MAX_SAMPLE_SIZE = 100_000  # A larger required sample size is not reported.


@dataclass(frozen=True)
class Differences:
    """Sums of squared errors over held-out people. Those of several organisations can be added.

    Attributes:
        people: Number of held-out people.
        records: Number of held-out records.
        nearer: Σ d over people, where d is the local model's squared error minus the global model's, summed over the
            person's records.
        squares: Σ d².
        own: The sum of the local model's squared errors.
        common: The sum of the global model's squared errors.
        guess: The sum of the squared errors of a constant guess, the mean outcome of the training records.
        right_own: Number of records that the local model classifies correctly.
        right_common: Number of records that the global model classifies correctly.
        right_guess: Number of records that have the commonest outcome.
        others: Number of records without the commonest outcome; for a numeric outcome, the number of people.
    """

    people: float
    records: float
    nearer: float
    squares: float
    own: float
    common: float
    guess: float
    right_own: float = 0.0
    right_common: float = 0.0
    right_guess: float = 0.0
    others: float = 0.0

    @classmethod
    def of(
        cls,
        own: Float64,
        common: Float64,
        guess: Float64,
        people: npt.NDArray[np.int64] | None = None,
    ) -> Self:
        """Return the sums for a paired t-test of a locally trained model against the global one.

        Args:
            own: Squared error of the locally trained model for each held-out record, `[records]`.
            common: Squared errors of the global model.
            guess: Squared errors of always predicting the mean outcome of the training records.
            people: Index of each record's person, from 0; None if each person has one record.
        """
        nearer: Float64 = own - common
        if people is not None:
            nearer = np.asarray(np.bincount(people, weights=nearer), np.float64)
        totals = (nearer, nearer * nearer, own, common, guess)
        sums = [math.fsum(part.tolist()) for part in totals]
        return cls(len(nearer), len(own), sums[0], sums[1], sums[2], sums[3], sums[4], others=len(nearer))

    def __add__(self, other: Differences) -> Differences:
        return Differences(*(getattr(self, field.name) + getattr(other, field.name) for field in fields(self)))

    @property
    def error(self) -> float:
        """Return the standard error of Σ d, where d is a person's squared error: local model minus global model."""
        if self.people < 2:
            return math.inf
        spread = max(0.0, self.squares - self.nearer**2 / self.people)
        return math.sqrt(spread * self.people / (self.people - 1))

    @property
    def p(self) -> float:
        """Return the two-sided p-value for equal mean squared errors of the locally trained and the global model."""
        if self._is_equal or not self.error:
            return float(self._is_equal)
        return 1.0 if self.people < 2 else t_p(self.nearer / self.error, self.people - 1)

    @property
    def interval(self) -> tuple[float, float]:
        """Return the 95% confidence interval of the summed differences between the two models' squared errors."""
        if self.people < 2:
            return -math.inf, math.inf
        margin = quantile(self.people - 1) * self.error
        return self.nearer - margin, self.nearer + margin

    @property
    def verdict(self) -> Verdict:
        """Return which model has significantly smaller errors: "common" (federated), "own" (local) or "none".

        The result is "few" if too few people were held out to compare the models.
        """
        if min(self.people, self.others) < MIN_PEOPLE:
            return "few"
        low, high = self.interval
        return "none" if self._is_equal else "common" if low > 0 else "own" if high < 0 else "none"

    @property
    def _is_equal(self) -> bool:
        return abs(self.nearer) <= ROUNDING * self.own

    @property
    def needed(self) -> int | None:
        """Return how many held-out people would detect, with 80% power, the observed gap in squared error.

        The gap is between the locally trained and the global model. The result is None if the gap is 0, if there are
        fewer than two people, or if the number is too large to report.
        """
        if self._is_equal or self.people < 2:
            return None
        number = self.people * (DETECTABLE_Z * self.error / self.nearer) ** 2
        return None if number > _MAX_SAMPLE_SIZE else max(math.ceil(number), MIN_PEOPLE)

    def sentence(self, baseline: str, who: str) -> str:
        """Return in words how the global model's errors compare with those of a locally trained model.

        Args:
            baseline: Phrase for the local model's errors: "your own model's", or "those of their own models".
            who: Plural noun for the counted units, such as "records" or "patients".
        """
        comparison = f"the global model's errors are {self._relative_size_phrase(baseline)}"
        if self.verdict == "few":
            return f"{comparison}. Too few are held out to detect a difference."
        if self.verdict != "none":
            return f"{comparison}. {LUCK}"
        if self.needed is None:
            return f"{comparison}. The data do not show a difference." + (
                f" {LUCK}" if self.squares > ROUNDING * self.own else ""
            )
        needed = f"about {_two_significant_digits(self.needed):,} {who} would show one of this size in 4 of 5 cases"
        return f"{comparison}. The data do not show a difference; {needed}. {LUCK}"

    def _relative_size_phrase(self, baseline: str) -> str:
        """Return a phrase such as "12 % smaller than your own model's", with its confidence interval."""
        if not self.own:
            return (
                f"as small as {baseline}: there are none"
                if not self.common
                else f"larger than {baseline}, which are none"
            )
        share, (low, high) = self.nearer / self.own, (end / self.own for end in self.interval)
        size = _relative_size(share)
        middle = f"as large as {baseline}" if size == "0 %" else f"{size} {_smaller_or_larger(share)} than {baseline}"
        ends = _relative_size(low), _relative_size(high)
        if not math.isfinite(low) or ends[0] == ends[1] == size:
            return middle
        if (low < 0) == (high < 0):
            smaller, larger = sorted((abs(low), abs(high)))
            return f"{middle} (between {_relative_size(smaller).removesuffix(' %')} and {_relative_size(larger)})"
        return f"{middle} (between {ends[0]} {_smaller_or_larger(low)} and {ends[1]} {_smaller_or_larger(high)})"


def _smaller_or_larger(share: float) -> str:
    return "smaller" if share > 0 else "larger"


def _relative_size(share: float) -> str:
    """Format a proportion's absolute value as a whole percentage; "any" if it is not finite."""
    return f"{100 * abs(share):,.0f} %" if math.isfinite(share) else "any"


def _two_significant_digits(number: int) -> int:
    power = 10 ** max(0, len(str(number)) - 2)
    return int(round(number / power) * power)
