"""Look up how each organisation's update was scored in one round, for display.

Each has a score (`mark`) and, if the scoring rule accumulates scores over rounds, a contribution so far (`grade`).
"""

from __future__ import annotations

from dataclasses import dataclass

from fabric_fl.reporting.masking_notice import scored_groups
from fl_chaincode.incentives.settlement import eligible_scorers
from fl_chaincode.incentives.standing_rule import MIN_SCORERS
from fl_chaincode.records import Settlement, Task


@dataclass(frozen=True)
class RoundScore:
    """How the validators rated one organisation in one round. If groups are scored, the values are its group's.

    Attributes:
        mark: The score of its update, in millionths; None if too few other validators scored the update.
        grade: Its contribution over all rounds so far, where 1,000,000 is average; None if the scoring rule does not
            accumulate scores.
    """

    mark: int | None = None
    grade: int | None = None


def scores_of_round(task: Task, settlement: Settlement) -> dict[str, RoundScore]:
    """Return the score of each organisation's update in one round, with its contribution so far, by MSP ID.

    `settlement` is the ledger's record of the round's scores and payments. Only scoring rules that accumulate scores
    over rounds record a contribution. If groups are scored, each member gets the values of its group.
    """
    if settlement.grades is None:  # The scoring rule does not accumulate scores.
        return {msp_id: RoundScore(score) for msp_id, score in settlement.scores.items()}
    scores: dict[str, RoundScore] = {}
    scorers = set(eligible_scorers(task, settlement, settlement.scores))
    for group in scored_groups(task):
        first = group[0]  # The ledger stores a group's values under its first member's MSP ID.
        if first in settlement.scores:
            heard = len(scorers - set(group)) >= MIN_SCORERS
            earned = RoundScore(settlement.scores[first] if heard else None, settlement.grades.get(first))
            scores |= dict.fromkeys(group, earned)
    return scores


def is_compared_with_itself(task: Task, settlement: Settlement) -> bool:
    """Return whether a round had several updates, or masked groups, of which only one had enough scorers.

    That one is then the round's typical update, and counts as average whatever it did.
    """
    scored = scores_of_round(task, settlement)
    return len(settlement.scores) > 1 and sum(scored[unit].mark is not None for unit in settlement.scores) == 1
