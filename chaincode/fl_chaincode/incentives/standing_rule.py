"""The rule ``standing``: each round's payments follow an organisation's cumulative scores over the whole task.

A single round's scores are mostly noise once the model has nearly converged. So an organisation's `Standing` record
accumulates its scores (`credit`), the average scores of the same rounds (`mean`), and the validators' disagreement
(`doubt`). Its contribution (`grade`) is credit / mean, pulled towards average by doubt; 1,000,000 is average.

Validators score each update by how much it improved the model. Its score is the upper median of what the other
organisations gave it. If there are only two, either can raise it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import isqrt
from typing import TypeVar, cast

from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.incentives.rewards import lower_median
from fl_chaincode.records import Merit, Standing
from fl_chaincode.state import KeyReader

AVERAGE = 10**6
MAX_SCORE = 10**12  # Scores are clamped to this, so that no validator can make a settlement overflow.
MIN_SCORERS = 2  # the fewest scorers of an update besides its sender, so that no single one decides

ScoreRecord = TypeVar("ScoreRecord", Standing, Merit)

Units = Mapping[str, tuple[str, ...]]
"""The scored units, each with its organisations: single updates, or masking groups (updates readable only as a sum)."""

ScoresByScorer = Mapping[str, Mapping[str, int]]
"""The scores that each validator gave, by validator and then by unit."""


@dataclass(frozen=True)
class Assessment:
    """The result of applying the scoring rule ``standing`` to one round.

    Attributes:
        gain: the round's total improvement: the lower median of the validators' sums of scores over all updates.
        scores: this round's score of each update or masking group.
        standings: the cumulative scores of each update's sender or masking group, including this round.
    """

    gain: int
    scores: dict[str, int]
    standings: dict[str, Standing]


class CumulativeScores:
    """Each organisation's cumulative scores in a task (`Standing` or `Merit` records), cached for one transaction.

    One transaction can settle several rounds, each of which builds on the last, but Fabric does not let it read its own
    writes. `changed` collects the records that must be written at the end.

    Args:
        task: the task's ID.
        state: the ledger from which the records are read; without it, all scores start at 0.
    """

    def __init__(self, task: str, state: KeyReader | None = None) -> None:
        self._task = task
        self._state = state
        self._cache: dict[str, Standing | Merit] = {}
        self.changed: dict[str, Standing | Merit] = {}

    def of(self, kind: type[ScoreRecord], names: Sequence[str]) -> dict[str, ScoreRecord]:
        """Return these organisations' current cumulative score records, in the order given."""
        unknown = [name for name in names if name not in self._cache]
        stored = self._state.get_many(kind, [(self._task, name) for name in unknown]) if self._state else ()
        self._cache |= {name: kind.empty(self._task, name) for name in unknown}
        self._cache |= {record.participant: record for record in stored if record is not None}
        return {name: cast("ScoreRecord", self._cache[name]) for name in names}

    def update(self, records: Mapping[str, Standing | Merit]) -> None:
        """Keep the cumulative score records that a settlement has computed, and note which have changed."""
        changed = {name: record for name, record in records.items() if record != self._cache[name]}
        self._cache |= changed
        self.changed |= changed


def assess(units: Units, scores_by_scorer: ScoresByScorer, standings: Mapping[str, Standing]) -> Assessment:
    """Apply the scoring rule ``standing`` to one round; return its scores and the new cumulative scores.

    Args:
        units: the scored updates or masking groups, each with the organisations whose work it is.
        scores_by_scorer: the revealed scores, by validator. Each validator must have scored all of `units`.
        standings: the cumulative scores before this round, with the same keys as `units`.
    """
    bounded = {
        scorer: {unit: clamp(given[unit], MAX_SCORE) for unit in units} for scorer, given in scores_by_scorer.items()
    }
    gain = lower_median([sum(given.values()) for given in bounded.values()])
    scores: dict[str, int] = {}
    after = dict(standings)
    for unit, members in units.items():
        others = sorted(given[unit] for scorer, given in bounded.items() if scorer not in members)
        scores[unit], after[unit] = _add_to_standing(standings[unit], others, gain, gain // len(units))
    return Assessment(gain, scores, after)


def _add_to_standing(before: Standing, scores: Sequence[int], gain: int, average: int) -> tuple[int, Standing]:
    """Return an update's score for one round, and its sender's `Standing` record with that score added.

    The score is the upper median of `scores`, limited to plus or minus `gain`. It is 0 if `gain` is not positive. With
    fewer than `MIN_SCORERS` scores it is 0 too, and the record is unchanged.

    Args:
        before: the sender's cumulative scores before this round.
        scores: the scores that other organisations gave the update, in ascending order.
        gain: the round's total improvement, which is the lower median of the validators' sums of scores.
        average: `gain` divided by the number of scored updates.
    """
    half = len(scores) // 2
    if len(scores) < MIN_SCORERS:
        return 0, before
    median = scores[half]
    disagreement = scores[len(scores) - half] - scores[half - 1]  # the middle two, or the median's two neighbours
    credit, mean = before.credit, before.mean
    if gain > 0:
        median = clamp(median, gain)
        credit, mean = credit + median, mean + average
    else:  # The model did not improve, so the score counts as noise: it adds only to the doubt.
        disagreement += abs(median)
        median = 0
    # Doubts add as independent errors do: as the root of the sum of their squares.
    return median, Standing(
        task=before.task,
        participant=before.participant,
        credit=clamp(credit, MAX_INTEGER),
        mean=clamp(mean, MAX_INTEGER),
        doubt=clamp(isqrt(before.doubt * before.doubt + disagreement * disagreement), MAX_INTEGER),
    )


def grade(standing: Standing) -> int:
    """Return an organisation's contribution: its cumulative score relative to the average, where `AVERAGE` means equal.

    The result is between 0 and twice `AVERAGE`. It is `AVERAGE` for an organisation that was never scored, and stays
    closer to that the more the validators disagree.
    """
    neutral = 2 * standing.doubt  # Added to both sides of the ratio, which it pulls towards 1.
    if neutral + standing.mean == 0:
        return AVERAGE
    earned = AVERAGE * (neutral + standing.credit) // (neutral + standing.mean)
    return max(0, min(2 * AVERAGE, earned))


def scored_all(units: Iterable[str], scores: Mapping[str, int]) -> bool:
    """Return whether a validator's `scores` cover every update or masking group in `units`.

    A validator that could skip an update could choose which organisations are compared.
    """
    return all(unit in scores for unit in units)


def clamp(value: int, limit: int) -> int:
    """Return the value, kept between -limit and limit."""
    return max(-limit, min(limit, value))
