"""Sum each organisation's scores and payments over a task's rounds, and cache the sums so only new rounds are read."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from fabric_fl.reporting.payments import split_payments
from fabric_fl.reporting.round_scores import scores_of_round
from fl_chaincode.records import Task
from fl_chaincode.responses import ScoredRound

_TASKS = 8
"""The number of tasks whose totals are cached."""


@dataclass(frozen=True)
class Totals:
    """Each organisation's scores and payments, by MSP ID, summed over rounds of a task that have been paid out.

    Attributes:
        task: The task.
        rounds: The rounds that are included in the sums.
        scores: The sums of the updates' scores, in millionths; only for organisations that have a score.
        training: The tokens paid for training.
        checking: The tokens paid for work as a validator.
    """

    task: Task
    rounds: Sequence[ScoredRound] = ()
    scores: Counter[str] = field(default_factory=Counter)
    training: Counter[str] = field(default_factory=Counter)
    checking: Counter[str] = field(default_factory=Counter)


_cache: dict[str, Totals] = {}


def totals(task: Task, rounds: Sequence[ScoredRound]) -> Totals:
    """Return each organisation's summed scores and payments over those rounds of a task that have been paid out."""
    settled = [scored for scored in rounds if scored.settlement is not None]
    known = _cache.pop(task.id, None)
    if known is None or known.task != task or known.rounds != settled[: len(known.rounds)]:
        known = Totals(task)
    result = Totals(task, settled, known.scores.copy(), known.training.copy(), known.checking.copy())
    new = settled[len(known.rounds) :]
    for settlement in filter(None, (scored.settlement for scored in new)):
        result.scores.update(
            {who: work.mark for who, work in scores_of_round(task, settlement).items() if work.mark is not None}
        )
    for msp_id, payment in split_payments(task, new).items():
        result.training[msp_id] += payment.training
        result.checking[msp_id] += payment.checking
    _cache[task.id] = result
    for oldest in list(_cache)[:-_TASKS]:
        _cache.pop(oldest, None)
    return result
