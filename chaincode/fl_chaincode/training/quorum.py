"""Decide from a round's attestations whether to commit, retry, dispute or wait. Auditors use the same code.

An attestation is a validator's result of recomputing a round; `Round.q` equal ones are a quorum. Its *proof* hashes the
validator's ID with the digest of the *aggregate*, the sum of the updates. That digest is not on the ledger before the
commit, so a validator that copies an attestation cannot compute its own proof, unless another gives it the digest.
A *sealed* round takes no more updates. Only attestations of its current *attempt* count; a retry starts the next one.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from fl_chaincode.hashes import proof
from fl_chaincode.records import Attestation, Round

COMMIT, FIX, DISPUTE, WAIT = "commit", "fix", "dispute", "wait"


@dataclass(frozen=True)
class Decision:
    """What rounds:Commit is to do with a sealed round, given its attestations.

    Attributes:
        kind: one of four outcomes.
            ``commit``: a quorum of validators agrees on one result, and each has proven that it knew the aggregate.
            ``fix``: no result can reach the quorum, and validators fetched different updates. The round is retried
            with the updates that a quorum could fetch, once all have attested or a quorum has voted not to wait.
            ``dispute``: no result can reach the quorum, and such a retry is of no use or has been made.
            ``wait``: the outcome is still open.
        winners: for ``commit``, the attestations that agree.
    """

    kind: Literal["commit", "fix", "dispute", "wait"]
    winners: tuple[Attestation, ...] = ()


def decide(
    round_: Round, attestations: Mapping[str, Attestation], silence_counts: bool, aggregate: str | None
) -> Decision:
    """Decide from a sealed round's attestations whether to commit it, retry it, mark it as disputed or wait.

    Args:
        round_: the round, as `Round.effective` returns it.
        attestations: the attestations of the round's validators, by organisation.
        silence_counts: whether a quorum has voted to stop waiting for the validators that have not attested.
        aggregate: the digest of the summed updates, as the caller states it. Only attestations whose proof matches it
            count towards a commit. The others still count as possible support for their result, so that nobody can
            force a dispute by stating a false digest.
    """
    current = current_attestations(round_, attestations)
    candidates = [attestation for attestation in current if _is_consistent(round_, attestation)]
    for leader in candidates:  # Try each attested result in turn.
        winners = [
            candidate
            for candidate in candidates
            if candidate.result == leader.result and is_proven(candidate, aggregate)
        ]
        if len(winners) >= round_.q:
            return Decision("commit", tuple(winners))
    # `silent` counts the validators that may still attest, and `best` the supporters of the most frequent result.
    silent = 0 if silence_counts else len(round_.validators) - len(current)
    best = max(
        (sum(1 for candidate in candidates if candidate.result == leader.result) for leader in candidates), default=0
    )
    if best + silent >= round_.q:
        return Decision("wait")
    if round_.included is None and any(attestation.fetched != current[0].fetched for attestation in current):
        # Wait for silent validators first: their lists of fetched updates could give another update its quorum.
        return Decision("wait" if silent else "fix")
    return Decision("dispute")


def current_attestations(round_: Round, attestations: Mapping[str, Attestation]) -> list[Attestation]:
    """Return the attestations that a round's validators made in its current attempt, sorted by organisation."""
    latest = [attestations[organisation] for organisation in round_.validators if organisation in attestations]
    return [attestation for attestation in latest if attestation.attempt == round_.attempt]


def is_proven(attestation: Attestation, aggregate: str | None) -> bool:
    """Return whether an attestation's proof shows that its validator knew the digest of the round's aggregate."""
    if aggregate is None:
        return False
    return attestation.proof == proof(
        attestation.task, attestation.round, attestation.attempt, attestation.organisation, aggregate
    )


def fetched_by_quorum(
    round_: Round, digests: Mapping[str, str], attestations: Sequence[Attestation]
) -> tuple[str, ...]:
    """Return the trainers whose updates a quorum of validators could download, according to their attestations.

    `digests` has the digest of each trainer's revealed update.
    """
    return tuple(
        participant
        for participant in round_.set or ()
        if participant in digests
        and sum(1 for attestation in attestations if digests[participant] in attestation.fetched) >= round_.q
    )


def _is_consistent(round_: Round, attestation: Attestation) -> bool:
    """Return whether an attestation includes or rejects exactly the updates in `round_.included`; True if that is None.

    That list is set when validators could not all fetch the same updates, so that the next attempt uses the same ones.
    """
    covered = tuple(sorted((*attestation.included, *attestation.refused)))
    return round_.included is None or covered == round_.included
