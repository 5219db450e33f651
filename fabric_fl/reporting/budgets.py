"""Describe a task's differential privacy, and how much of each privacy budget is spent."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal

from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.budgets import spent_of
from fl_chaincode.records import Budget, Charge, Task


def privacy_sentences(ledger: FLLedger, task: Task) -> str:
    """Describe a task's differential privacy and its trainers' spent privacy budgets; "" if it adds no noise."""
    if task.privacy is None:
        return ""
    budgets = [budget for trainer in task.trainers for budget in ledger.budgets(trainer)]
    running = _running(ledger, task)
    by_balance: dict[str, list[str]] = {}
    for budget in budgets:
        if budget.purpose == task.purpose:
            by_balance.setdefault(_balance(task, budget, running), []).append(budget.participant)
    if len(by_balance) == 1:
        return f"Noise hides single records. Each organisation has spent {next(iter(by_balance))}"
    listed = (
        f"{', '.join(who)} {'has' if len(who) == 1 else 'have'} spent {balance}" for balance, who in by_balance.items()
    )
    return " ".join(("Noise hides single records.", *listed))


def _balance(task: Task, budget: Budget, running: Sequence[tuple[Task, Mapping[str, int]]]) -> str:
    """Return a sentence that says how much epsilon of a privacy budget is spent now, and after all running tasks."""
    begins = f"{spent_of(budget)} of {budget.epsilon} for {budget.purpose}"
    after, others = budget, []
    for other, paid in running:
        left = other.rounds - paid.get(budget.participant, 0)
        if budget.participant in other.trainers and left:
            after = after.after(other.cost, left)
            others += [other.id] if other.id != task.id else []
    if after.spent == budget.spent:
        return f"{begins}."
    together = f", together with {' and '.join(others)}, which uses the same privacy budget" if others else ""
    if len(others) > 1:
        together = together.replace("which uses", "which use")
    lacks = "" if after.fits else ": more than the budget, so tasks end before their last round"
    return f"{begins}. After all rounds of {task.id} it will be {spent_of(after)}{together}{lacks}."


def _running(ledger: FLLedger, task: Task) -> list[tuple[Task, dict[str, int]]]:
    """Return `(task, charges)` for each running task that spends the same differential privacy budgets as `task`.

    A privacy budget belongs to one purpose of data use, so these are the tasks with noise and the same purpose.
    `charges` maps each trainer's MSP ID to the number of the last model for which it has spent epsilon.
    """
    return [
        (other, {charge.participant: charge.j for charge in ledger.records(Charge, {"task": other.id})})
        for other in ledger.running_tasks()
        if other.privacy is not None and other.purpose == task.purpose
    ]


@dataclass(frozen=True)
class StatementLine:
    """A line of a budget's statement.

    Attributes:
        task: ID of the task that was charged; "" if the ledger does not record it.
        models: Number of the task's models that were charged.
        first: Time of the task's first charge, in ms since 1970; None if it is unknown.
        spent: Total epsilon spent after this task, as text.
        left: Remaining epsilon, as text.
    """

    task: str
    models: int
    first: int | None
    spent: str
    left: str


def statement(ledger: FLLedger, budget: Budget, first: Mapping[str, int]) -> tuple[StatementLine, ...]:
    """Return how a differential privacy budget was used up: the epsilon spent and left after each task, oldest first.

    If the ledger's total differs from the sum over the tasks, an extra last line, with no task ID, gives that total.

    Args:
        ledger: The ledger, or a local copy of it.
        budget: The privacy budget.
        first: For each task ID, the time at which the task first spent some of this privacy budget, in ms since 1970.
    """
    ledger = ledger.tolerant()
    charges = [
        (task, charge.j)
        for charge in ledger.records(Charge, {"participant": budget.participant})
        if (task := ledger.task(charge.task)).purpose == budget.purpose
    ]
    # Replay the charges on an unspent copy of the budget. `spent` has one Rényi divergence for each order.
    paid, lines = replace(budget, spent=(0,) * len(budget.spent)), []
    for task, models in sorted(charges, key=lambda each: first.get(each[0].id, 0)):
        paid = paid.after(task.cost, models)
        lines.append(_statement_line(paid, task.id, models, first.get(task.id)))
    if paid.spent != budget.spent:  # A lost update was charged twice, or spending was re-entered after a restore.
        lines.append(_statement_line(budget, "", 0, None))
    return tuple(lines)


def _statement_line(budget: Budget, task: str, models: int, first: int | None) -> StatementLine:
    left = max(Decimal(0), Decimal(budget.epsilon) - Decimal(spent_of(budget)))
    return StatementLine(task, models, first, spent_of(budget), f"{left:.2f}")


def likelihood_factor(epsilon: str) -> str:
    """Return exp(epsilon) as text: the factor by which one person's record can make any conclusion more likely."""
    times = Decimal(epsilon).exp()
    return f"{times:.1f}" if times < 100 else f"{times:.0f}"


def meaning(budget: Budget) -> str:
    """Return a sentence that explains the guarantee that a differential privacy budget gives one patient.

    If more was spent before the budget was lowered, the guarantee follows from the spent amount.
    """
    spent = Decimal(budget.used) / 10**6
    lowered = spent > Decimal(budget.epsilon)
    shown = likelihood_factor(str(spent) if lowered else budget.epsilon)
    about = f"Any conclusion from all models for {budget.purpose} that were trained with noise"
    chance = f"except with a probability of {budget.delta}"
    promise = f"{about} is at most {shown} times as likely with a person's record as without it, {chance}"
    if lowered:
        return f"{promise}. That much was spent before the budget was lowered to {budget.epsilon}; nothing more will be"
    return promise
