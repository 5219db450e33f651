"""Tell from the ledger why trainers whose jobs run may not send the update for which a round waits."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from fabric_fl._util.waivers import NOISY_MODEL, how_to_waive
from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.display_names import called, joined
from fabric_fl.ledger.status import TaskStatus
from fl_chaincode.records import Budget, Charge

TRIAL_MODELS = 2
"""The number of models no better than a baseline after which the creator of a task with noise must confirm it."""


def may_await_creator(status: TaskStatus) -> bool:
    """Return whether this is the round of a task with noise in which trainers can wait for the creator's decision."""
    task, round_ = status.task, status.round
    is_undecided = task.sponsor in round_.selected and task.sponsor not in status.submitted
    return task.privacy is not None and round_.j == TRIAL_MODELS + 1 and is_undecided


def without_creator(task: str) -> str:
    """Return the ways on for trainers that wait for a creator's decision in vain."""
    return (
        f"If the creator is away, the others can take part with {how_to_waive(NOISY_MODEL)}, or a quorum of the "
        f"validators can run `fabric-fl task cancel {task}`."
    )


def why_withheld(ledger: FLLedger, status: TaskStatus, trainers: Sequence[str]) -> str:
    """Return sentences on why awaited trainers, or those that could replace them, send no update; "" if unknown."""
    return joined(" ", _reasons(ledger, status, trainers))


def _reasons(ledger: FLLedger, status: TaskStatus, trainers: Sequence[str]) -> Iterator[str]:
    task, round_ = status.task, status.round
    for trainer in (*trainers, *(each for each in task.trainers if each not in round_.selected)):
        number = round_.declarations.get(trainer)
        if number is not None and ledger.declaration(trainer, task.purpose or "", number).revoked:
            yield called(trainer) + " has revoked its data."
        elif task.privacy is not None and not _can_pay(ledger, status, trainer):
            yield "The privacy budget of " + called(trainer) + f" cannot pay for model {round_.j}."
    if may_await_creator(status) and set(trainers) - {task.sponsor}:
        yield (
            "Trainers on whose records the first two models are no better than the simplest guess wait until the "
            "creator, " + called(task.sponsor) + f", has sent its update. {without_creator(task.id)}"
        )


def _can_pay(ledger: FLLedger, status: TaskStatus, trainer: str) -> bool:
    task = status.task
    if any(charge.j >= status.round.j for charge in ledger.records(Charge, {"task": task.id, "participant": trainer})):
        return True
    budgets = ledger.records(Budget, {"participant": trainer, "purpose": task.purpose or ""})
    return any(budget.after(task.cost).fits for budget in budgets)
