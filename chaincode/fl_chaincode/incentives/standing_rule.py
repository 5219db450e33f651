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
SCORERS = 2  # the fewest scorers of an update besides its sender, so that no single one decides

Kept = TypeVar("Kept", Standing, Merit)

Units = Mapping[str, tuple[str, ...]]
"""What is scored, each with the organisations whose work it is."""

Marks = Mapping[str, Mapping[str, int]]
"""The scores that each scorer gave, by what it scored."""


@dataclass(frozen=True)
class Assessment:
    """The result of a round's scores under the rule ``standing``.

    Attributes:
        gain: what the round gained, as the scorers see it.
        scores: the score that counted, for each scored update or group.
        standings: the standings after the round.
    """

    gain: int
    scores: dict[str, int]
    standings: dict[str, Standing]


class Standings:
    """A cache of a task's `Standing` or `Merit` records, because a transaction cannot read its own writes.

    Args:
        task: the task's id.
        state: where they are read; without it all begin at 0.
    """

    def __init__(self, task: str, state: KeyReader | None = None) -> None:
        self._task = task
        self._state = state
        self._held: dict[str, Standing | Merit] = {}
        self.changed: dict[str, Standing | Merit] = {}

    def of(self, kind: type[Kept], names: Sequence[str]) -> dict[str, Kept]:
        """Return the present records of these organisations, in their order. A task has only one kind."""
        unknown = [name for name in names if name not in self._held]
        stored = self._state.get_many(kind, [(self._task, name) for name in unknown]) if self._state else ()
        self._held |= {name: kind.empty(self._task, name) for name in unknown}
        self._held |= {record.participant: record for record in stored if record is not None}
        return {name: cast("Kept", self._held[name]) for name in names}

    def keep(self, records: Mapping[str, Standing | Merit]) -> None:
        """Record the values that a settlement has computed, and note which of them have changed."""
        changed = {name: record for name, record in records.items() if record != self._held[name]}
        self._held |= changed
        self.changed |= changed


def assess(units: Units, marks: Marks, standings: Mapping[str, Standing]) -> Assessment:
    """Add a round's scores to the standings.

    Args:
        units: the scored updates or masked groups, with their members.
        marks: the scores by scorer; only of those that scored every unit.
        standings: every unit's standing before this round.
    """
    bounded = {scorer: {unit: limited(given[unit], MAX_SCORE) for unit in units} for scorer, given in marks.items()}
    gain = lower_median([sum(given.values()) for given in bounded.values()])
    scores: dict[str, int] = {}
    after = dict(standings)
    for unit, members in units.items():
        others = sorted(given[unit] for scorer, given in bounded.items() if scorer not in members)
        scores[unit], after[unit] = _add(standings[unit], others, gain, gain // len(units))
    return Assessment(gain, scores, after)


def _add(before: Standing, marks: Sequence[int], gain: int, average: int) -> tuple[int, Standing]:
    """Return the score that counts, and the record with that score added."""
    half = len(marks) // 2
    if len(marks) < SCORERS:
        return 0, before
    mark = marks[half]
    apart = marks[len(marks) - half] - marks[half - 1]  # how far the middle marks differ
    credit, mean = before.credit, before.mean
    if gain > 0:
        mark = limited(mark, gain)
        credit, mean = credit + mark, mean + average
    else:  # there was nothing to earn: only doubt grows
        apart += abs(mark)
        mark = 0
    return mark, Standing(
        task=before.task,
        participant=before.participant,
        credit=limited(credit, MAX_INTEGER),
        mean=limited(mean, MAX_INTEGER),
        doubt=limited(isqrt(before.doubt * before.doubt + apart * apart), MAX_INTEGER),
    )


def grade(standing: Standing) -> int:
    """Return an organisation's contribution, from 0 to twice the average; the average if it was never scored."""
    neutral = 2 * standing.doubt  # as many points for everybody, so that marks in doubt move little
    if neutral + standing.mean == 0:
        return AVERAGE
    earned = AVERAGE * (neutral + standing.credit) // (neutral + standing.mean)
    return max(0, min(2 * AVERAGE, earned))


def complete(units: Iterable[str], scores: Mapping[str, int]) -> bool:
    """Whether a scorer scored every update: leaving one out would be a way to choose who is compared."""
    return all(unit in scores for unit in units)


def limited(value: int, limit: int) -> int:
    """Return the value, kept between -limit and limit."""
    return max(-limit, min(limit, value))
