"""Model validations: an organisation's signed report of a committed model's performance on its own records.

Values are rounded to limit what they reveal about one record: counts to two significant digits, concordance to steps of
2%, and predicted and observed rates to steps of 5%. A validation cannot be removed, not even a bad one.
A *case* is a record with the outcome. Concordance is the share of (case, non-case) pairs that are ranked correctly.
"""

from dataclasses import dataclass

from fl_chaincode import args, lookup
from fl_chaincode.args import Fields, invalid, nullable
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import Validation
from fl_chaincode.state import Reader, Writer

MIN_CASES = 10
"""A report needs this many cases (records with the outcome), and twice as many records. Non-cases are not checked."""
CONCORDANCE_STEP, RATE_STEP = 2, 5
"""The rounding steps, in percent, of the concordance and of the predicted and observed rates."""


@dataclass(frozen=True)
class ValidationClaim:
    """The second argument of validations:Submit: a model's performance on the caller's own records.

    ``{"number","j","model":hash,"records","cases","pairs","said":int|null,"seen":int|null}``

    `number` counts the caller's validations in the task, and `model` is the digest of model `j`. `pairs` is the
    concordance, `said` the predicted and `seen` the observed rate of the outcome, all in percent. A rate may be null.
    """

    number: int
    j: int
    model: str
    records: int
    cases: int
    pairs: int
    said: int | None
    seen: int | None


def validation_claim(what: str, text: str) -> ValidationClaim:
    """Decode the JSON argument in which an organisation reports a model's performance on its own records."""
    with Fields.of(what, text) as fields:
        return ValidationClaim(
            number=fields.integer("number", 1, args.MAX_NUMBER),
            j=fields.integer("j", 1, args.MAX_NUMBER),
            model=fields.take("model", args.digest),
            records=fields.take("records", args.rounded_count(2 * MIN_CASES)),
            cases=fields.take("cases", args.rounded_count(MIN_CASES)),
            pairs=fields.take("pairs", args.percentage(CONCORDANCE_STEP)),
            said=fields.take("said", nullable(args.percentage(RATE_STEP))),
            seen=fields.take("seen", nullable(args.percentage(RATE_STEP))),
        )


def submit(state: Writer, caller: Caller, task_id: str, claim: ValidationClaim) -> Validation:
    """Publish a committed model's performance on the caller's own records.

    The caller numbers its validations in a task, so that a repeated call writes nothing.
    """
    validation = Validation(task_id, caller.msp_id, **vars(claim))
    stored = state.get(Validation, task_id, caller.msp_id, claim.number)
    if stored is not None:
        if stored != validation:
            raise FLError("FL-CONFLICT", f"validation {claim.number} of {caller.msp_id} says something else")
        return stored
    if claim.cases > claim.records:
        raise invalid("validation.cases", "no more than its records")
    if lookup.model(state, task_id, claim.j).digest != claim.model:
        raise FLError("FL-MODEL-UNKNOWN", f"model {claim.j} of task {task_id} has another digest")
    if claim.number > 1 and state.get(Validation, task_id, caller.msp_id, claim.number - 1) is None:
        raise FLError("FL-VALIDATION-NUMBER", f"{caller.msp_id} has no validation {claim.number - 1} in {task_id}")
    state.put(validation)
    return validation


def list_task(state: Reader, task_id: str) -> list[Validation]:
    """Return all validations of a task's models, by organisation and number."""
    lookup.task(state, task_id)
    return list(state.scan(Validation, task_id))
