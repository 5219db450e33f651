"""Publish an external validation on the ledger, and summarise a model's validations in a sentence."""

from __future__ import annotations

from collections.abc import Iterable

from fabric_fl.analyses.stats.discrimination import ValidationResult
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import in_words
from fl_chaincode.records import Model, Task, Validation

SIGNING_NOTICE = (
    "All members can read a signed check: the numbers of records and of outcomes, in two digits; how many of 100 "
    "pairs the model ranked correctly, in steps of 2; and the predicted and observed shares, in steps of 5%. It "
    "cannot be removed, even if the result is bad."
)
"""Shown to an approver before a validation result is published on the ledger."""
UNCHECKED = "No other organisation has tested this model on its own records yet."


def checked_by_others(task: Task, model: str, validations: Iterable[Validation]) -> str:
    """Return a sentence with the number of outside organisations that validated a model, and their range of results.

    Args:
        task: The model's task.
        model: The model's digest.
        validations: All validations of the task.
    """
    others = [each for each in validations if each.model == model and each.participant not in task.trainers]
    if not others:
        return UNCHECKED
    count, pairs = len({each.participant for each in others}), sorted({each.pairs for each in others})
    who = f"{in_words(count)} organisation{'' if count == 1 else 's'}"
    between = str(pairs[0]) if len(pairs) == 1 else f"{pairs[0]} to {pairs[-1]}"
    return f"Checked in {who} that did not train it: {between} of 100 pairs ranked correctly."


def sign_check(ledger: FLLedger, msp_id: str, model: Model, result: ValidationResult) -> Validation:
    """Publish a validation result on the ledger, unless the organisation's newest one is the same; return it.

    Args:
        ledger: The ledger, with the signing organisation's identity.
        msp_id: MSP id of the organisation.
        model: The model that was validated.
        result: The validation result.

    Raises:
        LedgerRefused: The certificate lacks the role, or there is no such model.
    """
    own = [each for each in ledger.validations(model.task) if each.participant == msp_id]
    if own and own[-1].model == model.digest:
        newest = own[-1]
        if {name: getattr(newest, name) for name in result.signed} == result.signed:
            return newest
    return ledger.submit_validation(model.task, len(own) + 1, model=model, **result.signed)
