"""Split the tokens that each organisation received in a task into payment for training and for validating.

This is the one source of these numbers for commands, pages and the SDK.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from fl_chaincode.incentives.settlement import checking_share, member_grades, scored_units, training_payments
from fl_chaincode.records import Settlement, Task
from fl_chaincode.responses import ScoredRound


@dataclass(frozen=True)
class Payment:
    """The tokens that one organisation received in a task."""

    training: int
    checking: int

    @property
    def total(self) -> int:
        """The tokens received as a trainer and as a validator together."""
        return self.training + self.checking


def equal_payment(task: Mapping[str, Any]) -> Payment:
    """Return the least that a round pays each selected trainer, if all contribute equally, and each validator.

    `task` is the ledger's record of the task, as JSON.
    """
    share = task["budget"] // task["rounds"]
    checking = share * (task["scoring"].get("checking_percent") or 0) // 100
    return Payment((share - checking) // task["k"], checking // len(task["validators"]))


def split_payments(task: Task, rounds: Iterable[ScoredRound]) -> dict[str, Payment]:
    """Return the tokens that each organisation received in a task, split into pay for training and for validating.

    The dict is keyed by MSP ID. It lists all trainers first, and then any other validators that were paid.

    Args:
        task: The task.
        rounds: Committed rounds, as in `ledger.scores(task.id).rounds`. Those that have not been paid yet are skipped.
    """
    total: Counter[str] = Counter(dict.fromkeys(task.trainers, 0))
    training: Counter[str] = Counter()
    for scored in rounds:
        if scored.settlement is not None:
            total.update(scored.settlement.payments)
            training.update(_for_training(task, scored.settlement, scored.included or ()))
    return {msp_id: Payment(training[msp_id], paid - training[msp_id]) for msp_id, paid in total.items()}


def split_round(task: Task, settlement: Settlement, included: tuple[str, ...]) -> dict[str, Payment]:
    """Split each organisation's payment for a round into tokens for training and for validating, by MSP ID.

    `included` names the trainers whose updates were aggregated in the round.
    """
    training = _for_training(task, settlement, included)
    return {
        msp_id: Payment(training.get(msp_id, 0), paid - training.get(msp_id, 0))
        for msp_id, paid in settlement.payments.items()
    }


def is_checking_uneven(payments: Mapping[str, Payment]) -> bool:
    """Return whether organisations were paid different amounts for validating, which tables then show separately."""
    return len({payment.checking for payment in payments.values()}) > 1


def _for_training(task: Task, settlement: Settlement, included: tuple[str, ...]) -> Mapping[str, int]:
    """Recompute each organisation's payment for training in a round, without what it was paid for validating.

    The ledger stores only the sum of the two.
    """
    checking = checking_share(task, settlement.share)
    if not checking or settlement.grades is None:
        return settlement.payments
    units = scored_units(task, included)
    grades = member_grades(units, settlement.grades, included)
    return training_payments(task, settlement.j, grades)
