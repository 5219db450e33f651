"""External validation of a model: discrimination (AUC, Harrell's C) and predicted against observed risk.

References:
    Hanley and McNeil 1982: the area under the ROC curve is the proportion of correctly ranked pairs.
    Harrell et al. 1982: the concordance index, for censored times.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TypedDict

import numpy as np

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.data.values import Mask
from fl_chaincode.args import two_digits
from fl_chaincode.training.model_validations import CONCORDANCE_STEP, MIN_CASES, RATE_STEP


class PublishedValidation(TypedDict):
    """A model's external validation result, rounded for publishing on the ledger as the chaincode's `Validation`.

    `cases` counts the records with the outcome. `pairs` is the concordance, `said` the mean predicted risk, and `seen`
    the observed risk, all as percentages.
    """

    records: int
    cases: int
    pairs: int
    said: int | None
    seen: int | None


@dataclass(frozen=True)
class ValidationResult:
    """The discrimination and mean predicted risk of a model in an external validation on one organisation's records.

    Attributes:
        records: Number of records with an outcome and all values that the model needs.
        cases: Number of these records with the outcome yes.
        pairs: Concordance (AUC or Harrell's C), as a percentage.
        said: Mean predicted risk, as a percentage; None for a model that only ranks.
    """

    records: int
    cases: int
    pairs: float
    said: float | None

    @property
    def observed(self) -> float | None:
        """Return the observed risk as a percentage; None for a model that only ranks."""
        return None if self.said is None else 100 * self.cases / self.records

    @property
    def sentence(self) -> str:
        """Return in words how well the model ranked the patients, and its predicted and observed risk."""
        text = f"Of 100 pairs of your records the model ranks {self.pairs:.0f} correctly."
        if self.said is None:
            return text
        return f"{text} It said {self.said:.0f} of 100, and {self.observed:.0f} had it."

    @property
    def signed(self) -> PublishedValidation:
        """Return the validation result for publishing on the ledger, rounded to limit what it reveals of a record."""
        return {
            "records": two_digits(self.records),
            "cases": two_digits(self.cases),
            "pairs": _round_to_multiple(self.pairs, CONCORDANCE_STEP),
            "said": None if self.said is None else _round_to_multiple(self.said, RATE_STEP),
            "seen": None if self.observed is None else _round_to_multiple(self.observed, RATE_STEP),
        }


def _round_to_multiple(value: float, step: int) -> int:
    return step * math.floor(value / step + 0.5)


def validate_scores(scores: Float64, yes: Mask, time: Float64 | None = None) -> ValidationResult:
    """Return the concordance and mean predicted risk of scores, given the observed outcomes.

    Args:
        scores: Probabilities of yes; with `time`, any risk score that is higher for an earlier event.
        yes: Whether each record had the outcome.
        time: Time until the event or censoring; None for outcomes without a time.

    Raises:
        StudyError: Too few records have one of the outcomes (FL-CHECK-FEW), or no pair is comparable.
    """
    cases, records = int(np.count_nonzero(yes)), len(yes)
    for count, word in ((cases, "yes"), (records - cases, "no")):
        if count < MIN_CASES:
            raise StudyError(
                f"{count} of {records:,} records with all values say {word}, "
                f"and a check takes {MIN_CASES} of each answer",
                code="FL-CHECK-FEW",
                remedy="Take a longer time or more records. Were only the cases exported?",
            )
    if time is None:
        return ValidationResult(records, cases, 100 * roc_auc(scores, yes), 100 * float(np.mean(scores)))
    return ValidationResult(records, cases, 100 * harrell_c(scores, yes, time), None)


def roc_auc(scores: Float64, yes: Mask) -> float:
    """Return the AUC: the proportion of yes-no pairs in which the yes has the higher score. Ties count half."""
    order = np.sort(scores[~yes])
    below = np.searchsorted(order, scores[yes], "left") + np.searchsorted(order, scores[yes], "right")
    return float(below.sum()) / 2 / (len(order) * int(np.count_nonzero(yes)))


def harrell_c(scores: Float64, yes: Mask, time: Float64) -> float:
    """Return Harrell's C: the proportion of comparable pairs in which the earlier event has the higher score.

    A pair is comparable if one person had the event while the other was still at risk.

    Raises:
        StudyError: No pair of people is comparable.
    """
    ranks = np.unique(scores, return_inverse=True)[1] + 1
    tree = _FenwickTree(int(ranks.max(initial=0)))
    concordant = pairs = 0.0
    order = np.lexsort((yes, -time)).tolist()  # latest first; at equal times, censored records first
    waiting: list[int] = []
    for position, record in enumerate(order):
        rank = int(ranks[record])
        if yes[record]:
            below, upto = tree.below(rank), tree.below(rank + 1)
            concordant += (below + upto) / 2
            pairs += tree.total
            waiting.append(rank)
        else:
            tree.add(rank)
        if position + 1 == len(order) or time[order[position + 1]] != time[record]:
            for rank in waiting:
                tree.add(rank)
            waiting.clear()
    if not pairs:
        raise StudyError("nobody was observed for longer than the people who had the outcome", code="FL-CHECK-FEW")
    return concordant / pairs


class _FenwickTree:
    """A Fenwick tree that counts the added ranks below a given rank.

    References:
        Fenwick 1994, A New Data Structure for Cumulative Frequency Tables.
    """

    def __init__(self, places: int) -> None:
        self._sums = [0] * (places + 1)
        self.total = 0

    def add(self, place: int) -> None:
        """Count one more occurrence of the rank `place`, which starts at 1."""
        self.total += 1
        while place < len(self._sums):
            self._sums[place] += 1
            place += place & -place

    def below(self, place: int) -> int:
        """Return the number of added ranks that are lower than `place`."""
        place, count = place - 1, 0
        while place > 0:
            count += self._sums[place]
            place -= place & -place
        return count
