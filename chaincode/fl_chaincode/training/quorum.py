"""The quorum decision on a round's attestations: commit, fix, dispute or wait. Auditors use the same function."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from fl_chaincode.hashes import proof
from fl_chaincode.records import Attestation, Round

COMMIT, FIX, DISPUTE, WAIT = "commit", "fix", "dispute", "wait"


@dataclass(frozen=True)
class Decision:
    """The action that rounds:Commit takes.

    commit: `winners`, at least q, agree on one result and have proven that they summed.
    fix: no result can reach q, because validators fetched different updates. The included updates are fixed once every
    validator has listed what it could fetch or is declared silent.
    dispute: nothing can reach q.
    wait: undecided.
    """

    kind: Literal["commit", "fix", "dispute", "wait"]
    winners: tuple[Attestation, ...] = ()


def decide(
    round_: Round, attestations: Mapping[str, Attestation], silence_counts: bool, aggregate: str | None
) -> Decision:
    """Decide from a sealed round's attestations whether to commit, retry with fetchable updates, dispute or wait.

    Args:
        round_: the round, as `Round.effective` returns it.
        attestations: the attestations of the round's validators, by organisation.
        silence_counts: whether q votes to close mean that validators without an attestation are no longer awaited.
        aggregate: the aggregate digest A that the caller names. Attestations whose proof does not open with it are not
            counted for a commit; but they still count as possible, so that nobody can force a dispute by a false A.
    """
    current = current_attestations(round_, attestations)
    candidates = [attestation for attestation in current if _is_consistent(round_, attestation)]
    for leader in candidates:
        winners = [
            candidate
            for candidate in candidates
            if candidate.result == leader.result and is_proven(candidate, aggregate)
        ]
        if len(winners) >= round_.q:
            return Decision("commit", tuple(winners))
    silent = 0 if silence_counts else len(round_.validators) - len(current)
    best = max(
        (sum(1 for candidate in candidates if candidate.result == leader.result) for leader in candidates), default=0
    )
    if best + silent >= round_.q:
        return Decision("wait")
    if round_.included is None and any(attestation.fetched != current[0].fetched for attestation in current):
        # a list that is still to come can lift an update over the quorum: nothing is left out for being early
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
    """Return the participants whose revealed digest is in at least q of the attestations' fetched lists."""
    return tuple(
        participant
        for participant in round_.set or ()
        if participant in digests
        and sum(1 for attestation in attestations if digests[participant] in attestation.fetched) >= round_.q
    )


def _is_consistent(round_: Round, attestation: Attestation) -> bool:
    """Return whether an attestation covers exactly the updates to which its round was restricted, if it was."""
    covered = tuple(sorted((*attestation.included, *attestation.refused)))
    return round_.included is None or covered == round_.included
