"""Reveal and list the validators' scores of updates.

A validator's attestation of a round holds only a hash of its scores. It reveals (*opens*) them after the round is
committed, so that none that attested in time can copy another's. A round's *settlement* turns the scores into payments.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from fl_chaincode import args, lookup
from fl_chaincode.args import Fields, between
from fl_chaincode.caller import Caller
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.errors import FLError
from fl_chaincode.hashes import score_commitment
from fl_chaincode.records import COMMITTED, Attestation, Model, Opening, Round, Settlement
from fl_chaincode.responses import Participation, ScoreBoard, ScoredRound
from fl_chaincode.state import Reader, Writer

_INTEGER = between(-MAX_INTEGER, MAX_INTEGER)


@dataclass(frozen=True)
class OpeningClaim:
    """The third argument of scores:Open, a validator's scores: ``{"nonce","scores":{msp:int},"metrics":{name:int}}``.

    Under the scoring rule ``merit`` it also has each update's novelty score, ``"new":{msp:int}``. If that field is
    missing there, the validator's scores are ignored and only its metrics count.
    """

    nonce: str
    scores: Mapping[str, int]
    metrics: Mapping[str, int]
    new: Mapping[str, int] | None = None


def opening_claim(what: str, text: str) -> OpeningClaim:
    """Decode the JSON argument with which a validator reveals its committed scores and metrics."""
    with Fields.of(what, text) as fields:
        return _decode_score_opening(fields)


def numbered_opening(what: str, value: Any) -> tuple[int, OpeningClaim]:
    """Decode one item of an attestation's `openings`: an earlier round's number, and the scores revealed for it."""
    with Fields(what, value) as fields:
        return fields.integer("round", 1, args.MAX_NUMBER), _decode_score_opening(fields)


def _decode_score_opening(fields: Fields) -> OpeningClaim:
    return OpeningClaim(
        nonce=fields.take("nonce", args.digest),
        scores=fields.mapping("scores", args.msp_id, _INTEGER),
        metrics=fields.mapping("metrics", args.name, _INTEGER),
        new=fields.mapping("new", args.msp_id, _INTEGER) if "new" in fields else None,
    )


def open_scores(state: Writer, caller: Caller, task_id: str, number: int, claim: OpeningClaim) -> Opening:
    """Reveal the scores whose hash the calling validator attested in a round, once that round is committed.

    Scores that are revealed after the round was paid are stored as evidence, and change no payment.
    """
    organisation = caller.msp_id
    opening = Opening(task_id, number, organisation, claim.nonce, claim.scores, claim.metrics, claim.new)
    if state.get(Opening, task_id, number, organisation) == opening:
        return opening
    round_ = lookup.round_record(state, task_id, number)
    if organisation not in round_.validators:
        raise FLError("FL-VALIDATOR-OUTSIDE", f"{organisation} is not a validator of round {number}")
    if round_.status != COMMITTED:
        raise FLError("FL-ROUND-UNCOMMITTED", f"round {number} is not committed")
    attestation = state.get(Attestation, task_id, number, organisation)
    if attestation is None or attestation.score_commitment is None:
        raise FLError("FL-SCORE-UNCOMMITTED", f"{organisation} has committed to no scores in round {number}")
    expected = score_commitment(task_id, number, organisation, claim.nonce, claim.scores, claim.metrics, claim.new)
    if attestation.score_commitment != expected:
        raise FLError("FL-SCORE-OPENING", f"this does not open what {organisation} committed to in round {number}")
    if any(participant not in (round_.included or ()) for participant in (*claim.scores, *(claim.new or ()))):
        raise FLError("FL-SCORE-OPENING", f"a scored update is not included in round {number}")
    if claim.new is not None and not lookup.task(state, task_id).scoring.by_merit:
        raise FLError("FL-SCORE-OPENING", f"the field new belongs to the rule merit, which {task_id} does not use")
    state.put(opening)
    return opening


def list_task(state: Reader, task_id: str) -> ScoreBoard:
    """Return what each committed round scored and paid, and how often each trainer's updates were accepted."""
    task = lookup.task(state, task_id)
    settlements = {settlement.round: settlement for settlement in state.scan(Settlement, task_id)}
    rounds = list(state.scan(Round, task_id))
    models = {model.round: model for model in state.scan(Model, task_id)}
    selected = Counter(trainer for round_ in rounds for trainer in round_.selected)
    missed = Counter(trainer for round_ in rounds for trainer in round_.missed)
    accepted = Counter(trainer for model in models.values() for trainer in model.included)
    refused = Counter(trainer for round_ in rounds for trainer in round_.refused)
    refused.update(trainer for model in models.values() for trainer in model.refused)
    return ScoreBoard(
        task.id,
        tuple(
            ScoredRound(round_.number, round_.j, round_.included, settlements.get(round_.number))
            for round_ in rounds
            if round_.status == COMMITTED
        ),
        {
            trainer: Participation(
                selected=selected[trainer],
                accepted=accepted[trainer],
                refused=refused[trainer],
                missed=missed[trainer],
                paid=sum(settlement.payments.get(trainer, 0) for settlement in settlements.values()),
            )
            for trainer in task.trainers
        },
    )
