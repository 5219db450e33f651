"""Query a task's rounds: a summary line for each, or the full report of one.

In a round, trainers commit to their updates and then reveal them. Validators recompute the model and attest their
result, in a new `attempt` if they must do so again. Once the model is committed, a settlement records the payments.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.ledger.mirror.records import typed
from fabric_fl.ledger.refusals import refusals
from fabric_fl.reporting.payments import Payment, split_round
from fabric_fl.reporting.round_scores import RoundScore, scores_of_round
from fabric_fl.reporting.target_scale import scale_fields
from fabric_fl.web.queries.records import find_json, find_record, json_under, records_under, require_json
from fl_chaincode.records import (
    COMMITTED,
    OPEN,
    Attestation,
    Model,
    Reveal,
    Round,
    Settlement,
    Task,
    Update,
    Vote,
)
from fl_chaincode.state import key_range

PAGE = 25
"""Rounds on a page."""
_CALLS = 500
"""The most transactions that a round's report lists."""


@dataclass(frozen=True)
class RoundLine:
    """The summary of a round, for lists.

    Attributes:
        model: Number of the model that the round produces.
        included: Organisations whose updates were aggregated; empty until the round is committed.
        metrics: Medians of the validators' metrics, in millionths; empty until the round is settled.
        ended_ms: When it was committed or aborted, by the client's clock, in milliseconds since 1970; None until then.
        seconds: Time from its first transaction to its commit or abort.
        checks: For each validator, and any other organisation that recomputed the round: whether it got the
            committed result; None if it gave none. Empty unless the round made a model.
    """

    number: int
    model: int
    status: str
    selected: tuple[str, ...]
    included: tuple[str, ...]
    missed: tuple[str, ...]
    digest: str | None
    metrics: dict[str, int]
    ended_ms: int | None
    seconds: float | None
    checks: dict[str, bool | None] = field(default_factory=dict)


@dataclass(frozen=True)
class Part:
    """What one organisation did in a round.

    Attributes:
        update: Its update's commitment; None where it sent none.
        digest: Digest of the update's blob, once it was revealed.
        examples: Number of examples that it reports having trained on.
        outcome: included, refused with a code, missed, or "" before that is decided.
        result: Digest of the result that it attested; None if it attested none.
        agrees: Whether that is the committed result; None before the commit.
        score: Score of its update, in millionths; None if it has none.
        paid: Its payment, in tokens; None until the round is settled.
        training: The part of `paid` that is for training.
        checking: The part of `paid` that is for checking.
    """

    msp_id: str
    update: str | None
    digest: str | None
    examples: int | None
    outcome: str
    result: str | None
    agrees: bool | None
    score: int | None
    paid: int | None
    training: int = 0
    checking: int = 0


@dataclass(frozen=True)
class Transaction:
    """One call of the contract in a round."""

    id: str
    block: int
    function: str
    msp_id: str
    name: str
    endorsers: tuple[str, ...]
    time_ms: int


@dataclass(frozen=True)
class RoundReport:
    """The full report of a round.

    Attributes:
        record: The ledger's record of the round.
        model: The ledger's record of the model that it committed.
        settlement: The ledger's record of its payments.
        votes: Votes to continue without waiting, or to abort.
        results: Which organisations got which result.
        refusals: Whose updates were refused, and why, in sentences.
        target_scale: The factor that converts `rmse` and `mae` to the target's unit; None if they are not scaled.
        target_unit: That unit, or else the target's name.
    """

    task: str
    number: int
    status: str
    parts: tuple[Part, ...]
    results: dict[str, tuple[str, ...]]
    votes: tuple[dict[str, Any], ...]
    transactions: tuple[Transaction, ...]
    more_transactions: bool
    record: dict[str, Any]
    model: dict[str, Any] | None
    settlement: dict[str, Any] | None
    last: int
    refusals: tuple[str, ...] = ()
    target_scale: float | None = None
    target_unit: str | None = None


def round_lines(reading: Snapshot, task: str, before: int | None = None, limit: int = PAGE) -> tuple[RoundLine, ...]:
    """Return summaries of a task's newest rounds, or of the newest before the round `before`."""
    start, end = key_range(Round, task)
    lines = reading.newest(start, Round.key_of(task, before) if before else end, limit)
    return tuple(_round_summary(reading, task, _current_round(reading, line)) for line in lines)


def _current_round(reading: Snapshot, record: dict[str, Any]) -> Round:
    """Decode a round's ledger record, and bring its status up to date if the record says that the round is open.

    A round that has received all its updates counts as sealed (closed to updates), even if its record still says open.
    """
    round_ = typed(Round, record)
    return mirrored_ledger(reading).status(round_.task).round if round_.status == OPEN else round_


def round_report(reading: Snapshot, task: str, number: int) -> RoundReport:
    """Return the details of one round: each organisation's update, result and payment, and the transactions.

    Raises:
        LedgerRefused: There is no such task or round.
    """
    specification = typed(Task, require_json(reading, Task, task))
    record = require_json(reading, Round, task, number)
    round_ = _current_round(reading, record)
    model = find_json(reading, Model, task, round_.j) if round_.status == COMMITTED else None
    committed = typed(Model, model) if model else None
    settlement = find_json(reading, Settlement, task, number)
    settled = typed(Settlement, settlement) if settlement else None
    attestations = {
        attestation.organisation: attestation for attestation in records_under(reading, Attestation, task, number)
    }
    results: dict[str, tuple[str, ...]] = {}
    for msp_id, attestation in attestations.items():
        if attestation.attempt == round_.attempt:
            results[attestation.result] = (*results.get(attestation.result, ()), msp_id)
    calls = reading.rows(
        "SELECT id, block, function, msp_id, name, endorsers, time_ms FROM call WHERE task = ? AND round = ?"
        " ORDER BY block, position LIMIT ?",
        *(task, number, _CALLS + 1),
    )
    last = reading.newest(*key_range(Round, task), 1)
    return RoundReport(
        task=task,
        number=number,
        status=round_.status,
        parts=_organisation_parts(reading, specification, round_, committed, settled, attestations),
        results=results,
        votes=tuple(json_under(reading, Vote, task, number)),
        transactions=tuple(
            Transaction(id_, block, function, msp_id, name, tuple(endorsers.split(",")), time_ms)
            for id_, block, function, msp_id, name, endorsers, time_ms in calls[:_CALLS]
        ),
        more_transactions=len(calls) > _CALLS,
        record=record,
        model=model,
        settlement=settlement,
        last=last[0]["number"],
        refusals=tuple(refusal.reason for refusal in refusals(number, _refusal_codes(round_, committed))),
        **scale_fields(specification),
    )


def _organisation_parts(
    reading: Snapshot,
    specification: Task,
    round_: Round,
    model: Model | None,
    settlement: Settlement | None,
    attestations: dict[str, Attestation],
) -> tuple[Part, ...]:
    """Return a row for each trainer and validator of a round, with its update, attested result, score and payment."""
    task, number = round_.task, round_.number
    updates = {update.participant: update for update in records_under(reading, Update, task, number)}
    reveals = {reveal.participant: reveal for reveal in records_under(reading, Reveal, task, number)}
    round_scores = scores_of_round(specification, settlement) if settlement else {}
    payments = split_round(specification, settlement, model.included) if settlement and model else {}

    def part(participant: str) -> Part:
        update, reveal = updates.get(participant), reveals.get(participant)
        attestation, payment = attestations.get(participant), payments.get(participant, Payment(0, 0))
        return Part(
            msp_id=participant,
            update=update.commitment if update else None,
            digest=reveal.digest if reveal else None,
            examples=reveal.num_examples if reveal else None,
            outcome=_update_outcome(participant, round_, model),
            result=attestation.result if attestation else None,
            agrees=attestation.result == model.result if model and attestation else None,
            score=round_scores.get(participant, RoundScore()).mark,
            paid=settlement.payments.get(participant, 0) if settlement else None,
            training=payment.training,
            checking=payment.checking,
        )

    return tuple(map(part, dict.fromkeys((*round_.selected, *round_.validators, *attestations))))


def _refusal_codes(round_: Round, model: Model | None) -> dict[str, str]:
    """Return, by MSP ID, the error code of each update that was rejected in a round."""
    return {**round_.refused, **(model.refused if model else {})}


def _update_outcome(msp_id: str, round_: Round, model: Model | None) -> str:
    """Return what became of an organisation's update in a round: "included", "refused: CODE", "missed" or ""."""
    refused = _refusal_codes(round_, model)
    if msp_id in refused:
        return f"refused: {refused[msp_id]}"
    if model and msp_id in model.included:
        return "included"
    return "missed" if msp_id in round_.missed else ""


def _round_summary(reading: Snapshot, task: str, round_: Round) -> RoundLine:
    """Return one round's row for a list: its status, trainers, metrics, duration and validators' results."""
    number = round_.number
    model = find_record(reading, Model, task, round_.j) if round_.status == COMMITTED else None
    settlement = find_record(reading, Settlement, task, number)
    ((first, last),) = reading.rows(
        "SELECT min(time_ms), max(CASE WHEN function IN ('rounds:Commit', 'rounds:Abort') THEN time_ms END)"
        " FROM call WHERE task = ? AND round = ?",
        *(task, number),
    )
    return RoundLine(
        number=number,
        model=round_.j,
        status=round_.status,
        selected=round_.selected,
        included=model.included if model else (),
        missed=round_.missed,
        digest=model.digest if model else None,
        metrics=dict(settlement.metrics) if settlement else {},
        ended_ms=last,
        seconds=(last - first) / 1000 if last and first else None,
        checks={} if model is None else _validator_agreement(reading, round_, model),
    )


def _validator_agreement(reading: Snapshot, round_: Round, model: Model) -> dict[str, bool | None]:
    results = {
        attestation["organisation"]: attestation["result"] == model.result
        for attestation in json_under(reading, Attestation, round_.task, round_.number)
        if attestation["attempt"] == model.attempt
    }
    return {**dict.fromkeys(round_.validators), **results}
