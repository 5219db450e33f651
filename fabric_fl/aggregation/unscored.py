"""Why a score exchange has given a validator no scores, and how it says so among its metrics."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from fabric_fl.aggregation.millionths import UNRELATED

MISSING, UNREADABLE = "missing", "unreadable"
"""A holder's sketch or answer has not arrived in time, or cannot be decrypted."""
FALSE = "false"
"""The answers have failed a check. Nobody can tell whose message was false."""
REPEATED = "repeated"
"""The holders have answered in an earlier round for the same model."""
NO_PROBE = "no-probe"
"""The validator could not compute or send its probes."""

_PREFIX = f"{UNRELATED}unscored."


class UnscoredError(Exception):
    """The exchange gives a validator no scores. It never ends a job.

    Attributes:
        reason: One of this module's constants.
        member: The MSP ID of the trainer whose message is missing or unreadable, or of the validator without probes.
    """

    def __init__(self, reason: str, member: str | None = None) -> None:
        super().__init__(reason if member is None else f"{reason}: {member}")
        self.reason, self.member = reason, member

    def as_metric(self, trainers: Sequence[str]) -> dict[str, int]:
        """Return the entry among a validator's metrics. Its value is the member's place from 1, or else 0."""
        return {_PREFIX + self.reason: 0 if self.member is None else 10**6 * (1 + trainers.index(self.member))}


def unscored_in(metrics: Mapping[str, int]) -> dict[str, int]:
    """Return the entries among these metrics that give a reason for missing scores."""
    return {name: value for name, value in metrics.items() if name.startswith(_PREFIX)}


def reasons_in(metrics: Mapping[str, int], trainers: Sequence[str]) -> dict[str, str | None]:
    """Return the reasons that these metrics give for missing scores, each with the trainer that it names, if any."""
    places = {name.removeprefix(_PREFIX): value // 10**6 for name, value in unscored_in(metrics).items()}
    return {reason: trainers[place - 1] if 0 < place <= len(trainers) else None for reason, place in places.items()}
