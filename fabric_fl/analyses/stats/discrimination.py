"""How well a model does on records that somebody else has: whom it ranks rightly, and how many it expects.

References:
    Hanley and McNeil 1982: the area under the ROC curve is the share of pairs that are ranked rightly.
    Harrell et al. 1982: the same where some are no longer watched before the answer is known.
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
from fl_chaincode.training.model_validations import FEWEST, PAIRS, SHARES


class Signed(TypedDict):
    """What of a check goes on the ledger; see `Validation` of the contract."""

    records: int
    cases: int
    pairs: int
    said: int | None
    seen: int | None


@dataclass(frozen=True)
class Checked:
    """What came out of a check.

    Attributes:
        records: How many had all that the model needs, and an answer.
        cases: How many of them had the answer yes.
        pairs: Of 100 pairs of a patient with it and one without, or with it later, how many the model ranks rightly.
        said: Of 100 patients, how many it expected to have it; None of a model that only ranks.
    """

    records: int
    cases: int
    pairs: float
    said: float | None

    @property
    def seen(self) -> float | None:
        """Return how many of 100 had it; None of a model that only ranks."""
        return None if self.said is None else 100 * self.cases / self.records

    @property
    def sentence(self) -> str:
        """Return it for people."""
        text = f"Of 100 pairs of your patients the model ranks {self.pairs:.0f} correctly."
        if self.said is None:
            return text
        return f"{text} It said {self.said:.0f} of 100, and {self.seen:.0f} had it."

    @property
    def signed(self) -> Signed:
        """Return what goes on the ledger: told so roughly that nobody is found in it."""
        return {
            "records": two_digits(self.records),
            "cases": two_digits(self.cases),
            "pairs": _stepped(self.pairs, PAIRS),
            "said": None if self.said is None else _stepped(self.said, SHARES),
            "seen": None if self.seen is None else _stepped(self.seen, SHARES),
        }


def _stepped(value: float, step: int) -> int:
    return step * math.floor(value / step + 0.5)


def checked(scores: Float64, yes: Mask, time: Float64 | None = None) -> Checked:
    """Return how well scores go with what was seen.

    Args:
        scores: Probabilities of yes; with `time` anything that is larger the sooner it is expected.
        yes: Whether each record had the answer.
        time: Until then, or until the record was no longer watched; None for answers without a time.

    Raises:
        StudyError: There are too few of one answer to tell anything (FL-CHECK-FEW), or no pair to rank.
    """
    cases, records = int(np.count_nonzero(yes)), len(yes)
    for count, word in ((cases, "yes"), (records - cases, "no")):
        if count < FEWEST:
            raise StudyError(
                f"{count} of {records:,} records with all values say {word}, and a check takes {FEWEST} of each answer",
                code="FL-CHECK-FEW",
                remedy="Take a longer time or more patients. Were only the cases exported?",
            )
    if time is None:
        return Checked(records, cases, 100 * ranked(scores, yes), 100 * float(np.mean(scores)))
    return Checked(records, cases, 100 * ranked_in_time(scores, yes, time), None)


def ranked(scores: Float64, yes: Mask) -> float:
    """Return the share of pairs of a yes and a no in which the yes has the higher score; equal ones count half."""
    order = np.sort(scores[~yes])
    below = np.searchsorted(order, scores[yes], "left") + np.searchsorted(order, scores[yes], "right")
    return float(below.sum()) / 2 / (len(order) * int(np.count_nonzero(yes)))


def ranked_in_time(scores: Float64, yes: Mask, time: Float64) -> float:
    """Return the share of comparable pairs in which who had the answer first has the higher score.

    A pair is comparable where one had the answer while the other was still watched and had not.

    Raises:
        StudyError: There is no such pair.
    """
    places = np.unique(scores, return_inverse=True)[1] + 1
    tree = _Tally(int(places.max(initial=0)))
    right = pairs = 0.0
    order = np.lexsort((yes, -time)).tolist()  # the latest first; at one time those first who had no answer
    waiting: list[int] = []
    for position, record in enumerate(order):
        place = int(places[record])
        if yes[record]:
            below, upto = tree.below(place), tree.below(place + 1)
            right += (below + upto) / 2
            pairs += tree.total
            waiting.append(place)
        else:
            tree.add(place)
        if position + 1 == len(order) or time[order[position + 1]] != time[record]:
            for place in waiting:
                tree.add(place)
            waiting.clear()
    if not pairs:
        raise StudyError("nobody was observed for longer than the people who had the outcome", code="FL-CHECK-FEW")
    return right / pairs


class _Tally:
    """Count how many scores are below one, while more are added.

    References:
        Fenwick 1994, A New Data Structure for Cumulative Frequency Tables.
    """

    def __init__(self, places: int) -> None:
        self._sums = [0] * (places + 1)
        self.total = 0

    def add(self, place: int) -> None:
        self.total += 1
        while place < len(self._sums):
            self._sums[place] += 1
            place += place & -place

    def below(self, place: int) -> int:
        """Return how many were added at places before this one."""
        place, count = place - 1, 0
        while place > 0:
            count += self._sums[place]
            place -= place & -place
        return count
