"""Check that a round's ledger records agree: trainer selection, commitments, proofs, median scores and payments.

Scores cannot be recomputed, because held-out records are private. They are checked against their commitments. A
validator first attests a round's result, with a hash of its scores for the updates, and later reveals ("opens") these
scores. The round's settlement pays the trainers from the task's escrow, by the median scores. Below, `held` is what the
ledger holds, `q` the validators' quorum, and `j` a model's number, which does not count aborted rounds.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import astuple, dataclass

from fabric_fl.audit.finding import Finding
from fabric_fl.audit.round_context import RoundContext
from fabric_fl.ledger.status import Attested, ScoredRound, SubmittedUpdate
from fl_chaincode import hashes
from fl_chaincode.incentives import settlement
from fl_chaincode.incentives.standing_rule import CumulativeScores
from fl_chaincode.records import ABORTED, RUNNING, Head, Merit, Model, Opening, Round, Settlement, Standing, Task
from fl_chaincode.training import abort, selection
from fl_chaincode.training.quorum import current_attestations, fetched_by_quorum, is_proven


@dataclass(frozen=True)
class RoundRecords:
    """The ledger records that are needed to audit one committed round.

    Attributes:
        before: The previous round; None for the first.
        refused: The code of each update that the previous committed round rejected, by organisation.
        scored: The round's scores and payments, if there are any.
        cumulative_scores: The trainers' contribution scores, summed over the earlier rounds. Auditing this round adds
            its scores to them.
    """

    task: Task
    round: Round
    model: Model
    before: Round | None
    refused: Mapping[str, str]
    updates: tuple[SubmittedUpdate, ...]
    attested: tuple[Attested, ...]
    scored: ScoredRound | None
    cumulative_scores: CumulativeScores


def check(records: RoundRecords, context: RoundContext) -> Iterator[Finding]:
    """Cross-check a committed round's ledger records, and yield a finding for each inconsistency.

    This covers the base model, trainer selection, update commitments, aggregation proofs, scores and payments. A
    finding of the kind `undecided` means that the records are not sufficient to decide.
    """
    if records.model.base != records.round.base:
        yield Finding("base", None, f"round {records.round.number} and its model name different bases")
    yield from check_selection(records.task, records.round, records.before, records.refused, context)
    yield from _check_commitments(records)
    yield from _check_proofs(records)
    openings = {opening.organisation: opening for _, opening in records.attested if opening is not None}
    yield from _check_scores(records, openings)
    if records.scored is not None and records.scored.settlement is not None:
        yield from _check_scorers(records, records.scored.settlement, context)
        yield from _check_settlement(records, records.scored.settlement, openings)


def check_escrow(task: Task, head: Head, settlements: Sequence[Settlement], held: int) -> Iterator[Finding]:
    """Yield a finding unless a task's escrow holds its unpaid reward budget, or 0 once the task is fully settled.

    Args:
        task: The task.
        head: The task's current status.
        settlements: Settlements of all its rounds.
        held: Amount in the task's escrow on the ledger.
    """
    rest = task.budget - sum(sum(settlement.payments.values()) for settlement in settlements)
    expected = rest if head.status == RUNNING or head.unsettled else 0
    if held != expected:
        message = f"the task's escrow holds {held}; after all payments and returns it is {expected}"
        yield Finding("payments", task.sponsor, message)


def check_cumulative_scores(held: Iterable[Standing | Merit], computed: CumulativeScores) -> Iterator[Finding]:
    """Yield a finding for each organisation whose cumulative score on the ledger differs from the recomputed one.

    `held` has the ledger's records. `computed` has the scores that follow from the task's settled rounds.
    """
    recorded = {record.participant: record for record in held}
    for organisation in sorted({*recorded, *computed.changed}):
        was, expected = (_format_cumulative_scores(scores.get(organisation)) for scores in (recorded, computed.changed))
        if was != expected:
            yield Finding(
                "standings", organisation, f"its contribution is {was}; by the opened scores it is {expected}"
            )


def _format_cumulative_scores(record: Standing | Merit | None) -> str:
    """Format a trainer's cumulative scores. `Merit` and `Standing` are the records of two alternative scoring rules."""
    if isinstance(record, Merit):
        return f"helped {astuple(record.helped)}, new {astuple(record.new)}"
    return f"{record.credit}, {record.mean}, {record.doubt}" if record else "none"


def check_selection(
    task: Task, round_: Round, before: Round | None, refused: Mapping[str, str], context: RoundContext
) -> Iterator[Finding]:
    """Audit which trainers were selected for a round, and yield a finding for each departure from the selection rule.

    The rule takes as many eligible trainers as the task asks for, in a pseudo-random order that is derived from the
    round's starting model. Trainers that failed earlier come last. If the round counts earlier selections, those that
    were selected least often come first.

    Args:
        task: The task.
        round_: The round, committed or not.
        before: The previous round; None for the first.
        refused: The code of each update that the last committed round rejected, by organisation.
        context: Source of each trainer's eligibility at that time.
    """
    if before is None and task.joined and not round_.selected:
        return  # the task ended before its trainers had joined
    moved = _moved_to_end(before, refused)
    if round_.moved != moved:
        who = _first_difference(round_.moved, moved)
        yield Finding(
            "selection",
            who,
            f"the trainers that come last should be {_join_names(moved)}, not {_join_names(round_.moved)}",
        )
    for participant in round_.selected:
        if context.declared(participant, round_.number) is False:
            yield Finding("selection", participant, "was selected and has declared no data that covers this round")
    if task.scoring.is_cumulative:
        yield from _check_turns(round_.turns or {}, selection.turns_after(before))
    order = selection.order(task.lot, round_.j, round_.base, task.trainers, round_.moved, round_.turns)
    groups = task.groups
    selected = tuple(group for group in groups if group[0] in round_.selected)
    if round_.groups != (selected if groups else None):
        yield Finding("selection", None, f"the round's groups are {round_.groups}; by the task they are {selected}")
    if round_.selected == tuple(order[: task.k]):
        return
    eligible = {organisation: context.eligible(organisation, round_.number) for organisation in order}
    for group in groups:  # a group is eligible only if all its members are
        together = [eligible[member] for member in group]
        eligible |= dict.fromkeys(group, False if False in together else None if None in together else True)
    expected = tuple(
        [organisation for organisation in order if organisation in round_.selected or eligible[organisation]][: task.k]
    )
    if round_.selected != expected:
        who = _first_difference(round_.selected, expected)
        skipped = [organisation for organisation in expected if organisation not in round_.selected]
        skipped_note = f"; passed over: {_join_names(skipped)}" if skipped else ""
        yield Finding(
            "selection",
            who,
            f"{_join_names(round_.selected)} were selected; the rules give {_join_names(expected)}{skipped_note}",
        )
        return
    for participant in order[: order.index(expected[-1])] if len(expected) == task.k else order:
        if participant not in round_.selected and eligible[participant] is None and not context.is_executed:
            message = (
                "was skipped, and this ledger's records do not show whether it was active and had declared data "
                "then; `fabric-fl audit verify FILE`, with an export, executes the selection itself"
            )
            yield Finding("undecided", participant, message)


def _check_turns(held: Mapping[str, int], computed: Mapping[str, int]) -> Iterator[Finding]:
    """Yield a finding for each trainer for which the ledger miscounts the earlier rounds in which it was selected."""
    for participant, was, expected in _differing_entries(held, computed):
        yield Finding("selection", participant, f"was selected {expected or 0} times before, and not {was or 0}")


def _moved_to_end(before: Round | None, refused: Mapping[str, str]) -> tuple[str, ...]:
    """Return, in order, the trainers that get the lowest priority in a round's selection because they failed earlier.

    To fail is to send an update that is rejected through one's own fault or, in an aborted round, to send none in time.

    Args:
        before: The previous round. If it was aborted, the trainers that had the lowest priority in it keep that
            priority, and those that failed in it come after them.
        refused: The rejection codes of the last committed round, by trainer. They are used unless `before` was aborted.
    """
    if before is None:
        return ()
    if before.status != ABORTED:
        return selection.invalid_senders(refused)
    return selection.move_to_end(before.moved, (*before.missed, *selection.invalid_senders(before.refused)))


def _check_commitments(records: RoundRecords) -> Iterator[Finding]:
    """Yield a finding for each revealed update that does not match its trainer's commitment."""
    round_ = records.round
    for update, reveal in records.updates:
        if reveal is None:
            continue
        commitment = hashes.update_commitment(
            records.task.id,
            round_.number,
            update.participant,
            round_.base,
            reveal.num_examples,
            reveal.digest,
            reveal.nonce,
        )
        if commitment != update.commitment:
            yield Finding("opening", update.participant, "the reveal does not open the commitment")


def _check_proofs(records: RoundRecords) -> Iterator[Finding]:
    """Yield findings unless a quorum of the round's validators attested its model with valid aggregation proofs."""
    record, round_ = records.model, records.round
    by_organisation = {attestation.organisation: attestation for attestation, _ in records.attested}
    counted = [organisation for organisation in dict.fromkeys(record.attested_by) if organisation in round_.validators]
    for organisation in record.attested_by:
        attestation = by_organisation.get(organisation)
        if organisation not in counted:
            yield Finding("quorum", organisation, "is counted in the quorum and is not a validator of the round")
        elif attestation is None or attestation.result != record.result:
            yield Finding("quorum", organisation, "is counted in the quorum and has not attested this result")
        elif not is_proven(attestation, record.aggregate):
            yield Finding("proof", organisation, "is counted in the quorum and has not proven the sum")
    if len(counted) < round_.q:
        yield Finding("quorum", None, f"{len(counted)} organisations attested, and {round_.q} are a quorum")


def _check_scores(records: RoundRecords, openings: Mapping[str, Opening]) -> Iterator[Finding]:
    """Yield a finding for each validator whose revealed scores do not match its score commitment."""
    for attestation, _ in records.attested:
        opening = openings.get(attestation.organisation)
        if opening is None or not settlement.agrees(attestation, records.model):
            continue
        commitment = hashes.score_commitment(
            records.task.id,
            records.round.number,
            opening.organisation,
            opening.nonce,
            opening.scores,
            opening.metrics,
            opening.new,
        )
        if commitment != attestation.score_commitment:
            yield Finding("scores", opening.organisation, "the opened scores are not those that were committed to")


def _check_scorers(records: RoundRecords, held: Settlement, context: RoundContext) -> Iterator[Finding]:
    """Yield a finding for each validator whose scores were wrongly left out when a round's rewards were computed.

    A round may be settled (paid) without the scores to which a validator has committed only after a quorum has voted to
    settle it, or after the task was cancelled.
    """
    for attestation, _ in records.attested:
        organisation = attestation.organisation
        if (
            organisation in held.scorers
            or attestation.score_commitment is None
            or not settlement.agrees(attestation, records.model)
        ):
            continue
        if context.could_settle_early(records.round):
            return
        if organisation in records.model.attested_by:
            message = "attested with the quorum; its scores were left out of the settlement, without q votes to settle"
            yield Finding("scores", organisation, message)
        elif not context.is_executed:
            message = (
                "is not a scorer, and this ledger's records do not show whether it attested before the settlement; "
                "`fabric-fl audit verify FILE`, with an export, executes the settlement itself"
            )
            yield Finding("undecided", organisation, message)


def _check_settlement(records: RoundRecords, held: Settlement, openings: Mapping[str, Opening]) -> Iterator[Finding]:
    """Recompute a round's scores and payments, and yield a finding for each difference from the ledger's."""
    agreeing = {
        attestation.organisation for attestation, _ in records.attested if settlement.agrees(attestation, records.model)
    }
    for organisation in held.scorers:
        if organisation not in openings:
            yield Finding("scores", organisation, "is counted as a scorer and has opened no scores")
        elif organisation not in agreeing:
            yield Finding("scores", organisation, "is counted as a scorer and has not attested this result")
    # Scores that were published after the settlement did not count.
    counted = {organisation: openings[organisation] for organisation in held.scorers if organisation in openings}
    # An included validator that is no scorer must have attested without scores, and the records do not show when.
    unscoring = {each.organisation for each, _ in records.attested if each.score_commitment is None} & agreeing
    excused = {*counted, *unscoring.difference(held.lacking or ())}
    unattested = tuple(each for each in records.round.validators if each not in excused)
    evidence = settlement.Evidence(records.model, counted, unopened=(), all_attested=True, unattested=unattested)
    conclusion = settlement.compute_settlement(records.task, records.round, evidence, records.cumulative_scores)
    for organisation, was, expected in _differing_entries(held.scores, conclusion.scores):
        yield Finding("medians", organisation, f"its score is {was}; the median of the opened ones is {expected}")
    for organisation, was, expected in _differing_entries(held.grades or {}, conclusion.grades or {}):
        yield Finding("standings", organisation, f"its grade is {was}; by its scores so far it is {expected}")
    for organisation in sorted(set(held.lacking or ()).symmetric_difference(conclusion.lacking or ())):
        yield Finding("scores", organisation, "the settlement is wrong about whether its scores were missing")
    if held.gain != conclusion.gain:
        yield Finding("standings", None, f"the round gained {held.gain}; by the opened scores it is {conclusion.gain}")
    for name, was, expected in _differing_entries(held.metrics, conclusion.metrics):
        yield Finding("medians", None, f"{name} is {was}; the median of the opened ones is {expected}")
    for organisation, was, expected in _differing_entries(held.payments, conclusion.payments):
        yield Finding("payments", organisation, f"it was paid {was or 0}; it should have been paid {expected or 0}")
    if (held.share, held.j) != (conclusion.share, conclusion.j):
        yield Finding("payments", None, f"model {held.j} may pay {held.share}; model {conclusion.j} {conclusion.share}")


def _differing_entries(
    held: Mapping[str, int], computed: Mapping[str, int]
) -> Iterator[tuple[str, int | None, int | None]]:
    for name in sorted({*held, *computed}):
        if held.get(name) != computed.get(name):
            yield name, held.get(name), computed.get(name)


def _first_difference(held: Sequence[str], computed: Sequence[str]) -> str | None:
    """Return the first MSP ID at which two lists differ, from `held` unless it has ended; None if they are equal."""
    length = min(len(held), len(computed))
    at = next((index for index in range(length) if held[index] != computed[index]), length)
    return next(iter((*held[at : at + 1], *computed[at : at + 1])), None)


def _join_names(organisations: Sequence[str]) -> str:
    return ", ".join(organisations) or "nobody"


def check_missed(
    round_: Round,
    updates: Sequence[SubmittedUpdate],
    attested: Sequence[Attested],
    context: RoundContext,
    *,
    ends: bool,
) -> Iterator[Finding]:
    """Audit which trainers an aborted round blames for a missing or rejected update, and yield a finding per error.

    The blame matters because these trainers can get a lower priority when the next round's trainers are selected.

    Args:
        round_: An aborted round. A committed round does not penalise trainers for missing updates.
        updates: The round's updates.
        attested: The results that validators signed for the round.
        context: Source of the validators' votes to abort the round.
        ends: Whether this was the last round of a task that has ended. Such a round may blame no trainer at all,
            because the end of the task can be what aborted it.
    """
    expected = _missed_trainers(round_, updates, attested)
    if ends and not round_.missed:
        return
    for participant in round_.selected:
        if (participant in round_.missed) != (participant in expected):
            problem = (
                "is recorded as missed, but arrived"
                if participant in round_.missed
                else "failed, but is not recorded as missed"
            )
            yield Finding("missed", participant, f"its update {problem}")
    blamed = abort.blamed_by_quorum(round_, context.abort_votes(round_)) if round_.refused else {}
    for participant, code in round_.refused.items():
        if blamed.get(participant) != code:
            yield Finding("missed", participant, f"its update is recorded as {code}, but fewer than q votes say so")


def _missed_trainers(
    round_: Round, updates: Sequence[SubmittedUpdate], attested: Sequence[Attested]
) -> tuple[str, ...]:
    """Return the selected trainers that, by the contract's rules, failed to deliver an update in an aborted round.

    If the round was aborted while it still accepted updates, these are the trainers that submitted none. Otherwise a
    trainer also failed if it never published its update's digest, or if the update was excluded. If a quorum of
    validators signed a result, an update that fewer than a quorum could fetch counts as not delivered, too.
    """
    if round_.set is None:
        submitted = {update.participant for update, _ in updates}
        return tuple(participant for participant in round_.selected if participant not in submitted)
    digests = {
        update.participant: reveal.digest
        for update, reveal in updates
        if reveal is not None and update.participant in round_.set
    }
    arrived = tuple(digests) if round_.included is None else round_.included
    current = current_attestations(round_, {attestation.organisation: attestation for attestation, _ in attested})
    if len(current) >= round_.q:
        fetched = fetched_by_quorum(round_, digests, current)
        arrived = tuple(participant for participant in arrived if participant in fetched)
    return tuple(participant for participant in round_.selected if participant not in arrived)
