"""Audit privacy budgets: each must have been charged exactly for the organisation's differentially private updates."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from fabric_fl.audit.finding import Finding
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.newer_tasks import require_understood
from fl_chaincode.governance import privacy_accountant
from fl_chaincode.records import Budget, Charge, Task, Update
from hlf.gateway.errors import EvaluateError

_NOTHING_SPENT = (0,) * len(privacy_accountant.ORDERS)


def check_budgets(ledger: FLLedger, task: Task) -> Iterator[Finding]:
    """Yield a finding for each trainer whose privacy budget differs from the cost of its updates.

    Costs are added over all tasks that have the same purpose as `task`.
    """
    if task.privacy is None:
        return
    before = _trainer_privacy_budgets(ledger, task)
    costs: dict[str, tuple[int, ...]] = {}
    for noisy in ledger.tasks(hint=f'"purpose":"{task.purpose}"'):
        if noisy.purpose == task.purpose and noisy.privacy is not None:
            require_understood(noisy, f"the privacy budgets for {task.purpose} cannot be checked")
            for trainer, times in _charge_counts(ledger, noisy).items():
                costs[trainer] = privacy_accountant.compose(costs.get(trainer, _NOTHING_SPENT), noisy.cost, times)
    for trainer, budget in _trainer_privacy_budgets(ledger, task).items():
        recalled = budget.recalled or _NOTHING_SPENT  # what a ledger that was restored from a backup had forgotten
        expected = privacy_accountant.compose(costs.get(trainer, _NOTHING_SPENT), recalled)
        if budget.spent != expected and budget == before.get(trainer):  # another task may have charged it meanwhile
            differs = f"holds {budget.spent[0]} at the first order, and its updates have cost {expected[0]}"
            yield Finding("budget", trainer, f"its privacy budget for {task.purpose} {differs}")


def _trainer_privacy_budgets(ledger: FLLedger, task: Task) -> dict[str, Budget]:
    budgets = {budget.participant: budget for budget in ledger.records(Budget) if budget.purpose == task.purpose}
    return {trainer: budgets[trainer] for trainer in task.trainers if trainer in budgets}


def _charge_counts(ledger: FLLedger, task: Task) -> dict[str, int]:
    """Return how often a task should have charged each trainer's privacy budget, by MSP ID.

    A trainer is charged once for each global model for which it sent an update, and again for each lost update that it
    replaced with a newly trained one.
    """
    made = {round_.number: round_.j for round_ in ledger.rounds(task.id)}
    models: dict[str, set[int]] = {}
    for update in ledger.records(Update, {"task": task.id}):
        models.setdefault(update.participant, set()).add(made[update.round])
    return {trainer: len(paid) + _repeated_charges(ledger, task, trainer) for trainer, paid in models.items()}


def _repeated_charges(ledger: FLLedger, task: Task, trainer: str) -> int:
    """Return how often a trainer's privacy budget was charged again because it had to replace a lost noisy update.

    If the peer keeps no key history, only the newest charge is visible, so the result is at most 1.
    """
    try:
        versions = [version.record or {} for version in ledger.history(Charge.key_of(task.id, trainer))]
    except (LedgerRefused, EvaluateError):
        versions = [ledger.record(Charge.key_of(task.id, trainer))]
    repeats = {(charge.get("j"), charge["again"]) for charge in versions if charge.get("again") is not None}
    models = [charge["j"] for charge in versions if "j" in charge]
    rises = [later for later, earlier in pairwise([*models, 0]) if later > earlier]  # The newest version comes first.
    return len(repeats) + len(rises) - len(set(rises))  # A model that was given up is charged again if it is sent.
