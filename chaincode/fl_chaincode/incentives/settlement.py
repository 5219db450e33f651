"""Settle committed rounds: turn the validators' revealed scores into payments from the task's escrow.

An *attestation* is a validator's result of recomputing a round, and an *opening* holds its revealed scores and metrics.
A round's *share* is its part of the reward budget. The rule ``leave-one-out`` pays it in proportion to median scores.
``merit`` and ``standing`` pay the validators a fee, and the trainers in proportion to their contributions (`grade`).
Contributions build on the scores of earlier rounds, so these two rules settle rounds in order. `Head.unsettled` lists
the unpaid rounds. Tokens not earned return to the creator (`sponsor`).
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from fl_chaincode import lookup
from fl_chaincode.caller import Caller
from fl_chaincode.economy import tokens
from fl_chaincode.errors import FLError
from fl_chaincode.incentives import merit_rule, rewards
from fl_chaincode.incentives.standing_rule import AVERAGE, CumulativeScores, Units, assess, grade, scored_all
from fl_chaincode.records import (
    COMMITTED,
    RUNNING,
    SETTLE,
    Attestation,
    Escrow,
    Head,
    Merit,
    Model,
    Opening,
    Round,
    Settlement,
    Standing,
    Task,
)
from fl_chaincode.state import KeyReader, Writer
from fl_chaincode.training import early_stopping
from fl_chaincode.training.quorum import current_attestations, is_proven


@dataclass(frozen=True)
class Evidence:
    """The attestations and revealed scores from which a committed round is settled."""

    model: Model
    openings: Mapping[str, Opening]  # by validator; only of those that attested the committed result
    unopened: tuple[str, ...]  # agreeing validators whose committed scores are not revealed yet
    all_attested: bool  # whether all validators have attested
    unattested: tuple[str, ...] = ()  # validators without an attestation of the committed result


def settle(state: Writer, _caller: Caller, task_id: str, number: int) -> Settlement:
    """Pay a committed round's rewards, once its scores are revealed or a quorum has voted not to wait for them.

    Only the scores of validators that attested the committed result count. If scores add up over the task, earlier
    rounds must be settled first.
    """
    stored = state.get(Settlement, task_id, number)
    if stored is not None:
        return stored
    round_ = lookup.round_record(state, task_id, number)
    if round_.status != COMMITTED:
        raise FLError("FL-ROUND-UNCOMMITTED", f"round {number} is not committed")
    evidence = gather_evidence(state, round_)
    task = lookup.task(state, task_id)
    head = lookup.head(state, task_id)
    if task.scoring.is_cumulative and number != head.unsettled[0]:
        raise FLError("FL-SETTLE-ORDER", f"round {head.unsettled[0]} is settled before round {number}")
    if evidence.unopened and len(lookup.voters(state, round_, SETTLE, round_.attempt)) < round_.q:
        raise FLError("FL-SCORE-UNOPENED", f"the scores of {', '.join(evidence.unopened)} are not open")
    totals = CumulativeScores(task_id, state)
    settlement = compute_settlement(task, round_, evidence, totals)
    head = without_unsettled(head, number)
    head = early_stopping.advance(state, task, head, [settlement])
    state.put(head)
    pay(state, task, head, [settlement], totals)
    return settlement


def settlement_if_ready(state: KeyReader, task: Task, round_: Round, totals: CumulativeScores) -> Settlement | None:
    """Compute, but do not store, a committed round's payments if no more scores can arrive; otherwise None."""
    evidence = gather_evidence(state, round_)
    return (
        compute_settlement(task, round_, evidence, totals) if evidence.all_attested and not evidence.unopened else None
    )


def gather_evidence(state: KeyReader, round_: Round) -> Evidence:
    """Collect the inputs of a round's settlement: its model, and the agreeing validators' revealed scores."""
    model = lookup.model(state, round_.task, round_.j)
    attestations = current_attestations(round_, lookup.attestations(state, round_))
    agreeing = [attestation for attestation in attestations if agrees(attestation, model)]
    openings = lookup.openings(state, round_)
    attested = frozenset(attestation.organisation for attestation in agreeing)
    return Evidence(
        model=model,
        openings={
            attestation.organisation: openings[attestation.organisation]
            for attestation in agreeing
            if attestation.organisation in openings
        },
        unopened=tuple(
            attestation.organisation
            for attestation in agreeing
            if attestation.score_commitment is not None and attestation.organisation not in openings
        ),
        all_attested=len(attestations) == len(round_.validators),
        unattested=tuple(validator for validator in round_.validators if validator not in attested),
    )


def agrees(attestation: Attestation, model: Model) -> bool:
    """Return whether a validator attested the committed result, and proved that it knew the summed updates' digest."""
    return attestation.result == model.result and is_proven(attestation, model.aggregate)


def compute_settlement(
    task: Task, round_: Round, evidence: Evidence, totals: CumulativeScores | None = None
) -> Settlement:
    """Compute a committed round's scores and token payments. An organisation's score of itself does not count.

    Args:
        task: the task.
        round_: the committed round.
        evidence: the scores that its validators have revealed.
        totals: the task's cumulative scores, which this call updates. Without them, all start at 0.
    """
    votes = evidence.openings  # These are revealed scores and metrics, not `Vote` records.
    names = sorted(frozenset(name for vote in votes.values() for name in vote.metrics))
    share = rewards.round_share(task.budget, round_.j, task.rounds)
    settlement = Settlement(
        task=task.id,
        round=round_.number,
        j=round_.j,
        share=share,
        scores={},
        payments={},
        scorers=tuple(sorted(votes)),
        metrics={
            name: rewards.lower_median([vote.metrics[name] for vote in votes.values() if name in vote.metrics])
            for name in names
        },
    )
    if task.scoring.is_cumulative:
        return _by_contribution(task, round_, evidence, totals or CumulativeScores(task.id), settlement)
    scores = _median_scores(evidence)
    return replace(settlement, scores=scores, payments=training_payments(task, round_.j, scores))


def _median_scores(evidence: Evidence) -> dict[str, int]:
    """Return, for each included participant, the lower median of the scores that other validators gave it."""
    return {
        participant: rewards.lower_median(
            [
                opening.scores[participant]
                for opening in evidence.openings.values()
                if opening.organisation != participant and participant in opening.scores
            ]
        )
        for participant in evidence.model.included
    }


def _by_contribution(
    task: Task, round_: Round, evidence: Evidence, totals: CumulativeScores, settlement: Settlement
) -> Settlement:
    """Return `settlement` with its scores and payments filled in by the scoring rule ``merit`` or ``standing``.

    Trainers are paid in proportion to their contributions to the task so far. Each of the `checkers` gets a fixed
    fee. The round's scores are also added to `totals`.
    """
    units = scored_units(task, evidence.model.included)
    if task.scoring.exchange:
        settlement = replace(settlement, lacking=_lacking_scores(task, units, evidence) or None)
    openings = counted_openings(task, settlement, units, evidence.openings)
    if task.scoring.by_merit:
        settlement = _by_merit_rule(task, units, openings, totals, settlement)
    else:
        settlement = _by_standing_rule(units, openings, totals, settlement)
    checking = checking_share(task, settlement.share)
    earned = member_grades(units, settlement.grades or {}, evidence.model.included)
    payments = training_payments(task, settlement.j, earned)
    for checker in checkers(task, evidence.model, evidence.openings):
        payments[checker] = payments.get(checker, 0) + checking // len(round_.validators)
    return replace(settlement, payments={payee: payments[payee] for payee in sorted(payments) if payments[payee]})


def _by_merit_rule(
    task: Task, units: Units, openings: Mapping[str, Opening], totals: CumulativeScores, settlement: Settlement
) -> Settlement:
    before = totals.of(Merit, tuple(units))
    assessment = merit_rule.assess(units, openings, before, has_label_test=bool(task.scoring.label_test))
    totals.update(assessment.merits)
    return replace(settlement, scores=assessment.scores, grades=assessment.grades)


def _by_standing_rule(
    units: Units, openings: Mapping[str, Opening], totals: CumulativeScores, settlement: Settlement
) -> Settlement:
    scores = {scorer: opening.scores for scorer, opening in openings.items()}
    assessment = assess(units, scores, totals.of(Standing, tuple(units)))
    totals.update(assessment.standings)
    grades = {unit: grade(standing) for unit, standing in assessment.standings.items()}
    return replace(settlement, scores=assessment.scores, gain=assessment.gain, grades=grades)


def _lacking_scores(task: Task, units: Units, evidence: Evidence) -> tuple[str, ...]:
    """Return the included validators that have not attested, or have not opened the complete scores they owe."""
    complete = _complete_openings(task, units, evidence.openings)
    incomplete = (validator for validator in evidence.openings if validator not in complete)
    return tuple(sorted(each for each in (*evidence.unattested, *evidence.unopened, *incomplete) if each in units))


def eligible_scorers(task: Task, settlement: Settlement, units: Collection[str]) -> tuple[str, ...]:
    """Return the validators whose scores of a round's `units` count, if they are complete.

    With a score exchange, those of all included validators count, or none. Otherwise some members could choose their
    scorers, by answering only each other.
    """
    if not task.scoring.exchange:
        return settlement.scorers
    return () if settlement.lacking else tuple(scorer for scorer in settlement.scorers if scorer in units)


def counted_openings(
    task: Task, settlement: Settlement, units: Units, openings: Mapping[str, Opening]
) -> dict[str, Opening]:
    """Return those of a round's `openings` whose scores count in its settlement, by validator."""
    eligible = eligible_scorers(task, settlement, units)
    return _complete_openings(task, units, {each: openings[each] for each in eligible if each in openings})


def checkers(task: Task, model: Model, openings: Mapping[str, Opening]) -> tuple[str, ...]:
    """Return the validators that earn the fee for checking a model, given the `openings` that came in time.

    An attestation after the commit could be a copy, so it earns nothing. With a score exchange, the fee needs no
    scores, because one trainer can withhold them from all.
    """
    paid = openings if task.scoring.exchange else _complete_openings(task, scored_units(task, model.included), openings)
    return tuple(validator for validator in model.attested_by if validator in paid)


def _complete_openings(task: Task, units: Units, openings: Mapping[str, Opening]) -> dict[str, Opening]:
    """Return the revealed scores, by validator, of only those validators that scored every update or group in `units`.

    Under the scoring rule ``merit`` a validator must have given both scores, for helpfulness and for novelty.
    """
    return {
        scorer: opening
        for scorer, opening in openings.items()
        if scored_all(units, opening.scores) and (not task.scoring.by_merit or scored_all(units, opening.new or {}))
    }


def checking_share(task: Task, share: int) -> int:
    """Return the part of a round's reward tokens that pays validators for checking and scoring."""
    return share * (task.scoring.checking_percent or 0) // 100


def training_payments(task: Task, j: int, scores: Mapping[str, int]) -> dict[str, int]:
    """Return the payments above 0 for training a task's j-th model, by the trainers' scores or contributions.

    With `in_turn`, a tie begins where the tokens of all earlier models would have ended, had they been dealt out one by
    one. So equal trainers never differ by more than one token.
    """

    def for_training(share: int) -> int:
        return share - checking_share(task, share)

    smaller, earlier = task.budget // task.rounds, j - 1
    larger = task.budget * earlier // task.rounds - smaller * earlier  # how many earlier shares had one token more
    dealt = larger * for_training(smaller + 1) + (earlier - larger) * for_training(smaller)
    share = for_training(rewards.round_share(task.budget, j, task.rounds))
    return rewards.payments(share, scores, task.scoring.cap_percent, dealt if task.scoring.in_turn else 0)


def member_grades(units: Units, grades: Mapping[str, int], included: Sequence[str]) -> dict[str, int]:
    """Return the contribution by which each trainer with an update in a round's model is paid.

    `grades` has the contribution of each scored update or masking group in `units`; every member of a group gets the
    group's. If nothing was scored, every trainer in `included` gets `AVERAGE`.
    """
    earned = {member: grades[unit] for unit, members in units.items() for member in members}
    return earned or dict.fromkeys(included, AVERAGE)


def cumulative_record_type(task: Task) -> type[Merit] | type[Standing]:
    """Return the record class for a task's cumulative scores: `Merit` if it pays by ``merit``, else `Standing`."""
    return Merit if task.scoring.by_merit else Standing


def cumulative_keys(task: Task, round_: Round) -> list[str]:
    """Return the keys of the cumulative scores that a committed round's settlement changes."""
    if not task.scoring.is_cumulative:
        return []
    return [cumulative_record_type(task).key_of(task.id, unit) for unit in scored_units(task, round_.included or ())]


def scored_units(task: Task, included: Sequence[str]) -> Units:
    """Return the units that get a score if a model includes these trainers: single updates, or masking groups.

    Without a score exchange, masking hides all but each group's sum. A group is named after its first member; a sole
    group is not scored.
    """
    if task.masking is None or task.scoring.exchange:
        return {participant: (participant,) for participant in included}
    present = [group for group in task.groups if all(participant in included for participant in group)]
    return {group[0]: group for group in present} if len(present) > 1 else {}


def without_unsettled(head: Head, number: int) -> Head:
    """Return a task's head record with one round removed from its list of unsettled rounds."""
    return replace(head, unsettled=tuple(other for other in head.unsettled if other != number))


def pay(
    state: Writer,
    task: Task,
    head: Head,
    settlements: Sequence[Settlement] = (),
    totals: CumulativeScores | None = None,
) -> None:
    """Write rounds' settlements and pay them; once the task has ended and is settled, refund the remaining escrow.

    Args:
        state: the ledger.
        task: the task.
        head: the head after this transaction, whose unsettled rounds exclude these settlements'.
        settlements: the settlements of this transaction, none of which is written yet.
        totals: the cumulative scores after these settlements.
    """
    for record in totals.changed.values() if totals else ():
        state.put(record)
    escrow = state.get(Escrow, task.id)
    rest = escrow.amount if escrow else 0
    for settlement in settlements:
        state.put(settlement)
        for participant, amount in sorted(settlement.payments.items()):
            state.put(tokens.entry(participant, amount, settlement.key, "payment"))
            rest -= amount
    if head.status != RUNNING and not head.unsettled and rest:
        state.put(tokens.entry(task.sponsor, rest, task.key, "return"))
        rest = 0
    if escrow is not None and rest != escrow.amount:
        state.put(replace(escrow, amount=rest))
