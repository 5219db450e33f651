"""How much nearer one model is than another, by sums over people of whom neither has learnt.

For each held-out record d = (y - own)² - (y - common)², where y is the truth: of yes or no as 1 or 0. A few sums give
the mean of d with its interval, also of several organisations together.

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

from fabric_fl.analyses.stats.distributions import quantile, t_p
from fabric_fl.analyses.stats.power import SEEN

Float64 = npt.NDArray[np.float64]
Verdict = Literal["common", "own", "none", "few"]

LEAST = 10
"""How many people there must be, and how many of either answer, before a difference is told."""
_MANY = 100_000  # people: whoever would need more need not know how many


@dataclass(frozen=True)
class Differences:
    """Sums over held-out people. Those of several organisations add up.

    Attributes:
        people: How many there are.
        records: How many records they have.
        nearer: Σ d, where d of somebody with several records is the sum of theirs.
        squares: Σ d².
        own: Σ (y - own)².
        common: Σ (y - common)².
        guess: Σ (y - guess)², where the guess is the mean of the records that were trained on.
        right_own: Of classes, in how many records the own model is right.
        right_common: In how many the common one is.
        right_guess: In how many the commonest answer is.
        others: How many people have another answer than the commonest one; of numbers how many there are.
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
        """Add up squared errors, one a record.

        Args:
            own: Of the own model, `[records]`.
            common: Of the common model.
            guess: Of the simplest guess.
            people: Whose record each is, as numbers from 0; None where everybody has one.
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
        """Return the standard error of Σ d."""
        if self.people < 2:
            return math.inf
        spread = max(0.0, self.squares - self.nearer**2 / self.people)
        return math.sqrt(spread * self.people / (self.people - 1))

    @property
    def p(self) -> float:
        """Return how often models that are equally good would differ so much or more."""
        if not self.error:
            return float(not self.nearer)
        return 1.0 if self.people < 2 else t_p(self.nearer / self.error, self.people - 1)

    @property
    def interval(self) -> tuple[float, float]:
        """Return between what Σ d lies, with 95 %."""
        if self.people < 2:
            return -math.inf, math.inf
        reach = quantile(self.people - 1) * self.error
        return self.nearer - reach, self.nearer + reach

    @property
    def verdict(self) -> Verdict:
        """Return which model is better; none where no difference can be told, and few where too few are held out."""
        if min(self.people, self.others) < LEAST:
            return "few"
        low, high = self.interval
        return "common" if low > 0 else "own" if high < 0 else "none"

    @property
    def needed(self) -> int | None:
        """Return how many people would show such a difference in 4 of 5 cases; None if they are too many to name."""
        if not self.nearer or self.people < 2:
            return None
        number = self.people * (SEEN * self.error / self.nearer) ** 2
        return None if number > _MANY else max(math.ceil(number), LEAST)

    def sentence(self, whose: str, who: str) -> str:
        """Return it in words.

        Args:
            whose: "your own model's", or "those of their own models".
            who: What people are called: records, patients.
        """
        told = f"the common model's errors are {self._compared(whose)}"
        if self.verdict == "few":
            return f"{told}. Too few are held out to detect a difference."
        if self.verdict != "none":
            return f"{told}."
        if self.needed is None:
            return f"{told}. The data do not show a difference."
        needed = f"about {_rounded(self.needed):,} {who} would show one of this size in 4 of 5 cases"
        return f"{told}. The data do not show a difference; {needed}."

    def _compared(self, whose: str) -> str:
        if not self.own:
            return f"as small as {whose}: there are none" if not self.common else f"larger than {whose}, which are none"
        share, (low, high) = self.nearer / self.own, (end / self.own for end in self.interval)
        size = _percent(share)
        middle = f"as large as {whose}" if size == "0 %" else f"{size} {_word(share)} than {whose}"
        ends = _percent(low), _percent(high)
        if not math.isfinite(low) or ends[0] == ends[1] == size:
            return middle
        if (low < 0) == (high < 0):
            smaller, larger = sorted((abs(low), abs(high)))
            return f"{middle} (between {_percent(smaller).removesuffix(' %')} and {_percent(larger)})"
        return f"{middle} (between {ends[0]} {_word(low)} and {ends[1]} {_word(high)})"


def _word(share: float) -> str:
    return "smaller" if share > 0 else "larger"


def _percent(share: float) -> str:
    return f"{100 * abs(share):,.0f} %" if math.isfinite(share) else "any"


def _rounded(number: int) -> int:
    """Return a number with two digits that count."""
    power = 10 ** max(0, len(str(number)) - 2)
    return int(round(number / power) * power)
