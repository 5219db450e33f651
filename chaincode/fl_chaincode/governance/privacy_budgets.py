"""Differential privacy budgets: each organisation's limit for a purpose (a named use of data), and tasks' charges.

An organisation sets its own budget. A task with noise (DP-SGD) charges it once for each model number `j`, with the
trainer's first update for that model. A trainer whose budget cannot cover the charge is not selected. A repeated round
for the same model is free, because the trainer is trusted to send the same noisy update again. A trainer that needs new
noise must call `pay_again`. Its `Charge` record holds the last `j` paid for, and in `again` the round of that call.
One that cannot pay again calls `give_up`, so that the task does not wait for it.

A ledger that is restored from a backup loses the spending since that backup. So each organisation also records its
spending outside the ledger, and reports it with privacy:Recall.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from fl_chaincode import args, lookup
from fl_chaincode.args import Fields
from fl_chaincode.caller import Caller
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.errors import FLError
from fl_chaincode.governance import privacy_accountant
from fl_chaincode.records import Budget, Charge, Task
from fl_chaincode.responses import SpentBudget
from fl_chaincode.schema_probe import Probe
from fl_chaincode.state import KeyReader, Reader, Writer

SPENT = "privacy"  # the value of `head.stopped` if a task ends for lack of privacy budget

_NOTHING_SPENT = (0,) * len(privacy_accountant.ORDERS)


@dataclass(frozen=True)
class BudgetClaim:
    """The argument of privacy:Declare: ``{"purpose","epsilon","delta"}``, the last two as decimal text."""

    purpose: str
    epsilon: str
    delta: str


def budget_claim(what: str, text: str) -> BudgetClaim:
    """Decode the JSON argument that sets a privacy budget: purpose, epsilon and delta."""
    with Fields.of(what, text) as fields:
        return BudgetClaim(
            purpose=fields.take("purpose", args.identifier),
            epsilon=fields.take("epsilon", args.decimal),
            delta=fields.take("delta", args.decimal),
        )


def declare(state: Writer, caller: Caller, claim: BudgetClaim) -> Budget:
    """Set or change the caller's privacy budget for a purpose; the amount already spent is kept."""
    if not privacy_accountant.is_valid_budget(claim.epsilon, claim.delta):
        raise FLError("FL-PRIVACY-SPEC", f"epsilon {claim.epsilon} with delta {claim.delta} is not a budget")
    stored = state.get(Budget, caller.msp_id, claim.purpose)
    budget = Budget(
        caller.msp_id,
        **vars(claim),
        spent=stored.spent if stored else _NOTHING_SPENT,
        recalled=stored.recalled if stored else None,
    )
    if budget != stored:
        state.put(budget)
    return budget


@dataclass(frozen=True)
class SpentClaim:
    """The argument of privacy:Recall, an organisation's total privacy spending: ``{"purpose","spent":[int]}``.

    `spent` has one Rényi divergence, in billionths, for each order in `privacy_accountant.ORDERS`.
    """

    purpose: str
    spent: tuple[int, ...]


def spent_claim(what: str, text: str) -> SpentClaim:
    """Decode the JSON argument that reports how much of a purpose's privacy budget is already spent."""
    with Fields.of(what, text) as fields:
        return SpentClaim(
            purpose=fields.take("purpose", args.identifier), spent=fields.take("spent", _decode_divergences)
        )


def _decode_divergences(what: str, value: Any) -> tuple[int, ...]:
    spent = tuple(args.elements(what, value, args.between(0, MAX_INTEGER)))
    # A `Probe` is the stand-in with which fl:Describe derives the schema. It yields only one example item.
    if not isinstance(value, Probe) and len(spent) != len(privacy_accountant.ORDERS):
        raise args.invalid(what, f"a list of {len(privacy_accountant.ORDERS)} numbers")
    return spent


def recall(state: Writer, caller: Caller, claim: SpentClaim) -> Budget:
    """Add to the caller's privacy budget the spending that the ledger lost in a restore from a backup.

    The caller states its total spending for a purpose. The recorded spending rises to that total, and is never lowered.
    """
    stored = state.get(Budget, caller.msp_id, claim.purpose)
    if stored is None:
        raise _missing_budget_error(caller.msp_id, claim.purpose)
    missing = tuple(max(0, reported - known) for reported, known in zip(claim.spent, stored.spent, strict=True))
    if not any(missing):
        return stored
    recalled = privacy_accountant.compose(stored.recalled or _NOTHING_SPENT, missing)
    budget = replace(stored, spent=privacy_accountant.compose(stored.spent, missing), recalled=recalled)
    state.put(budget)
    return budget


def pay_again(state: Writer, caller: Caller, task_id: str, number: int) -> Charge:
    """Charge the caller's privacy budget a second time for a round's model, so that it may train with new noise.

    A trainer needs this if it has lost the noisy update that it sent before. The first update for a model is charged
    automatically. Repeated calls for one round charge only once.
    """
    round_, task = lookup.started_round(state, task_id, number), lookup.task(state, task_id)
    if task.privacy is None:
        raise FLError("FL-TASK-PRIVACY", f"task {task_id} adds no noise, and costs no budget")
    paid = state.get(Charge, task_id, caller.msp_id)
    if paid is None or paid.j != round_.j:
        raise FLError("FL-PRIVACY-UNPAID", f"{caller.msp_id} has sent no update for model {round_.j} yet")
    if paid.again is not None and paid.again >= number:
        return paid
    again = replace(paid, again=number)
    state.put(_after_charge(task, _read_privacy_budget(state, task, caller.msp_id)))
    state.put(again)
    return again


def give_up(state: Writer, caller: Caller, task_id: str, number: int) -> Charge:
    """Give up the caller's lost update for a round's model, which then counts as unpaid. Nothing is refunded.

    The caller is selected for that model again only if its privacy budget can pay for a new update. If too few trainers
    can, the task ends when the round is aborted.
    """
    round_ = lookup.started_round(state, task_id, number)
    paid = state.get(Charge, task_id, caller.msp_id)
    if paid is None:
        raise FLError("FL-PRIVACY-UNPAID", f"{caller.msp_id} has sent no update with noise in task {task_id} yet")
    if not state.has_level(4):
        raise FLError("FL-FUNCTION-UNKNOWN", "privacy:GiveUp needs level 4 of the contract's rules")
    if paid.j != round_.j:
        return paid
    unpaid = Charge(task_id, caller.msp_id, round_.j - 1)
    state.put(unpaid)
    return unpaid


def read(state: Reader, participant: str, purpose: str) -> SpentBudget:
    """Return a participant's privacy budget for a purpose, and the epsilon spent so far, in millionths."""
    stored = state.get(Budget, participant, purpose)
    if stored is None:
        raise _missing_budget_error(participant, purpose)
    return {"budget": stored, "used": stored.used}


def list_participant(state: Reader, participant: str) -> list[SpentBudget]:
    """Return a participant's privacy budgets, by purpose, each with the epsilon spent so far, in millionths."""
    return [{"budget": budget, "used": budget.used} for budget in state.scan(Budget, participant)]


def check_task(state: KeyReader, task: Task) -> None:
    """Reject a task if a trainer's privacy budget does not cover all its rounds."""
    if task.privacy is None:
        return
    state.prefetch(Budget.key_of(trainer, task.purpose or "") for trainer in task.trainers)
    for trainer in task.trainers:
        budget = _read_privacy_budget(state, task, trainer)
        after = budget.after(task.cost, task.rounds)
        if not after.fits:
            spent = f"{trainer} would have spent {_format_epsilon(after.used)} of {budget.epsilon} for {budget.purpose}"
            raise FLError("FL-PRIVACY-BUDGET", f"after {task.rounds} rounds {spent}")


def payers(state: KeyReader, task: Task, trainers: Sequence[str], j: int) -> tuple[str, ...]:
    """Return the trainers whose privacy budget has been charged for model `j`, or can still cover it."""
    if task.privacy is None:
        return tuple(trainers)
    budgets = state.get_many(Budget, [(trainer, task.purpose or "") for trainer in trainers])
    charges = state.get_many(Charge, [(task.id, trainer) for trainer in trainers])
    return tuple(
        trainer
        for trainer, budget, charge in zip(trainers, budgets, charges, strict=True)
        if (charge is not None and charge.j >= j) or (budget is not None and budget.after(task.cost).fits)
    )


def charge(state: Writer, task: Task, participant: str, j: int) -> None:
    """Charge the cost of one update to a trainer's privacy budget, unless it has already paid for the j-th model.

    A task without DP-SGD costs nothing. Raise `FLError` if the privacy budget cannot cover the cost.
    """
    if task.privacy is None:
        return
    paid = state.get(Charge, task.id, participant)
    if paid is None or paid.j < j:
        state.put(_after_charge(task, _read_privacy_budget(state, task, participant)))
        state.put(Charge(task.id, participant, j))


def _after_charge(task: Task, budget: Budget) -> Budget:
    """Return a privacy budget with the cost of one update charged; reject a budget that cannot cover it."""
    after = budget.after(task.cost)
    if not after.fits:
        left = (
            f"{_format_epsilon(budget.used)} of {budget.epsilon} for {budget.purpose}, and one more round does not fit"
        )
        raise FLError("FL-PRIVACY-BUDGET", f"{budget.participant} has spent {left}")
    return after


def _read_privacy_budget(state: KeyReader, task: Task, participant: str) -> Budget:
    stored = state.get(Budget, participant, task.purpose or "")
    if stored is None:
        raise _missing_budget_error(participant, task.purpose or "")
    return stored


def _missing_budget_error(participant: str, purpose: str) -> FLError:
    return FLError("FL-PRIVACY-UNKNOWN", f"{participant} has no privacy budget for {purpose}")


def _format_epsilon(millionths: int) -> str:
    """Format an epsilon, given in millionths, with two decimals, rounded up."""
    hundredths = -(-millionths // 10_000)
    return f"{hundredths // 100}.{hundredths % 100:02}"
