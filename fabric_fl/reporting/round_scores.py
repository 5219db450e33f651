"""Look up how each organisation's update was scored in one round, for display.

Each has a score and, under rules whose scores add up, a grade.
"""

from __future__ import annotations

from dataclasses import dataclass

from fabric_fl.reporting.masking_notice import scored_groups
from fl_chaincode.incentives.standing_rule import MIN_SCORERS
from fl_chaincode.records import Settlement, Task


@dataclass(frozen=True)
class RoundScore:
    """An update's score (`mark`) and grade in millionths, or None. Members of a masked group have the group's."""

    mark: int | None = None
    grade: int | None = None


def scores_of_round(task: Task, settlement: Settlement) -> dict[str, RoundScore]:
    """Return a `RoundScore` for each organisation whose update was scored in a round, by MSP ID.

    It has the update's score and, under a cumulative scoring rule, the organisation's rating over all rounds so far
    (`grade`). With secure aggregation, each member gets the values of its group.
    """
    if settlement.grades is None:  # only rules whose scores add up have grades
        return {msp_id: RoundScore(score) for msp_id, score in settlement.scores.items()}
    scores: dict[str, RoundScore] = {}
    for group in scored_groups(task):
        first = group[0]  # the ledger names a group's mark and grade after it
        if first in settlement.scores:
            heard = len(set(settlement.scorers) - set(group)) >= MIN_SCORERS
            earned = RoundScore(settlement.scores[first] if heard else None, settlement.grades.get(first))
            scores |= dict.fromkeys(group, earned)
    return scores


Worth = RoundScore
"""The earlier name, which released programs use."""
