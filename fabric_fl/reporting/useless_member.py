"""Recognise a member whose records teach nothing, as with shuffled labels, though its own scores create much doubt.

Such a member finds all honest updates harmful. Among few members, that hides its harm in every single round, so this
test compares each scorer's totals over the task, and never mixes the scores of different scorers.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from statistics import median

from fl_chaincode.incentives.standing_rule import MIN_SCORERS
from fl_chaincode.records import Opening

_Series = Mapping[str, Sequence[int]]
"""One scorer's scores in all rounds, by trainer or masking group."""


def is_singled_out(members: Sequence[str], openings: Iterable[Opening]) -> bool:
    """Return whether a trainer or a masking group and most other scorers reject each other's updates.

    Args:
        members: The trainer, or the members of the group.
        openings: All scores since the first round, in which an honest site with unusual records still helps.
    """
    by_scorer: dict[str, dict[str, list[int]]] = defaultdict(lambda: defaultdict(list))
    for opening in openings:
        for sender, score in opening.scores.items():
            by_scorer[opening.organisation][sender].append(score)
    unit = members[0]
    scorers = {scorer: series for scorer, series in by_scorer.items() if unit in series}
    own = [_rejects_the_others(series, unit) for scorer, series in scorers.items() if scorer in members]
    votes = [_rejects(series, unit, scorer) for scorer, series in scorers.items() if scorer not in members]
    return any(own) and sum(votes) >= max(MIN_SCORERS, len(votes) // 2 + 1)


def _rejects_the_others(series: _Series, unit: str) -> bool:
    """Return whether a scorer finds all other members' updates harmful in total, and worse than its own."""
    return all(sum(scores) < min(0, sum(series[unit])) for sender, scores in series.items() if sender != unit)


def _rejects(series: _Series, unit: str, scorer: str) -> bool:
    """Return whether a scorer finds a member's updates harmful in total, and never half as helpful as the others'."""
    others = [scores for sender, scores in series.items() if sender not in (unit, scorer)]
    if not others:
        return False
    has_helped = 2 * max(series[unit]) >= median(map(max, others))
    return not has_helped and sum(series[unit]) < 0 < median(map(sum, others))
