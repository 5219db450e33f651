"""The rule ``standing``: each round's payments follow an organisation's cumulative scores over the whole task.

A single round's scores are mostly noise once the model has nearly converged. So they add up, and count in proportion to
how far the scorers agree. Everything is an integer; 1,000,000 is an average contribution (grade).

The upper median of the other organisations' scores is used, so no minority of scorers can push an outsider below the
lowest honest score, or lift an ally above the highest honest one.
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
MAX_SCORE = 10**12  # a larger one counts as this; else one liar could make a settlement that no record can hold
MIN_SCORERS = 2  # the fewest scorers of an update besides its sender, so that no single one decides

ScoreRecord = TypeVar("ScoreRecord", Standing, Merit)

Units = Mapping[str, tuple[str, ...]]
"""What is scored, each with the organisations whose work it is."""

ScoresByScorer = Mapping[str, Mapping[str, int]]
"""The scores that each scorer gave, by what it scored."""


@dataclass(frozen=True)
class Assessment:
    """The result of a round's scores under the rule ``standing``.

    Attributes:
        gain: what the round gained, as the scorers see it.
        scores: the score that counted, for each scored update or group.
        standings: every unit's `Standing` record after the round.
    """

    gain: int
    scores: dict[str, int]
    standings: dict[str, Standing]


class CumulativeScores:
    """A cache of a task's `Standing` or `Merit` records, because a transaction cannot read its own writes.

    Args:
        task: the task's id.
        state: where they are read; without it all begin at 0.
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
    """Add a round's scores to the cumulative scores.

    Args:
        units: the scored updates or masked groups, with their members.
        scores_by_scorer: the scores by scorer; only of those that scored every unit.
        standings: every unit's `Standing` record before this round.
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
    """Add a round's score to an organisation's cumulative record; return the counted score and the new record."""
    half = len(scores) // 2
    if len(scores) < MIN_SCORERS:
        return 0, before
    median = scores[half]
    disagreement = scores[len(scores) - half] - scores[half - 1]  # how far the middle scores differ
    credit, mean = before.credit, before.mean
    if gain > 0:
        median = clamp(median, gain)
        credit, mean = credit + median, mean + average
    else:  # there was nothing to earn: only doubt grows
        disagreement += abs(median)
        median = 0
    return median, Standing(
        task=before.task,
        participant=before.participant,
        credit=clamp(credit, MAX_INTEGER),
        mean=clamp(mean, MAX_INTEGER),
        doubt=clamp(isqrt(before.doubt * before.doubt + disagreement * disagreement), MAX_INTEGER),
    )


def grade(standing: Standing) -> int:
    """Return an organisation's contribution, from 0 to twice the average; the average if it was never scored."""
    neutral = 2 * standing.doubt  # as many points for everybody, so that doubtful scores move little
    if neutral + standing.mean == 0:
        return AVERAGE
    earned = AVERAGE * (neutral + standing.credit) // (neutral + standing.mean)
    return max(0, min(2 * AVERAGE, earned))


def scored_all(units: Iterable[str], scores: Mapping[str, int]) -> bool:
    """Whether a scorer scored every update: leaving one out would be a way to choose who is compared."""
    return all(unit in scores for unit in units)


def clamp(value: int, limit: int) -> int:
    """Return the value, kept between -limit and limit."""
    return max(-limit, min(limit, value))
