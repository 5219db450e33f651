"""What a role's `act` returns to the job's loop."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field

from fabric_fl.blobs import BlobUnavailableError, StoreWaitError
from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.refusals import Refusal
from hlf.gateway import GatewayError

STEP_ERRORS = (LedgerRefused, GatewayError, BlobUnavailableError, StoreWaitError)
"""The errors of a step after which a later step may succeed."""


@dataclass
class StepOutcome:
    """Whether a role has taken a step, and what it waits for.

    Attributes:
        has_acted: Whether there was a step to take.
        turn_in_s: Seconds until the job should call `act` again even without a chaincode event: to commit or settle a
            round, or to look for missing files.
        defer_s: Seconds for which a validator leaves the commit to another one, once a quorum has attested. During that
            time the job need not read the ledger.
        awaited: How many transactions, by contract function, a `CustomRole` needs before its next step.
        refusals: The updates that a validator has rejected in a round with too few valid ones to produce a model.
        lacking: Trainers whose blob store is not configured here, and whose update no other store has.
        unpublished: Trainers whose update's digest is on the ledger, but whose file is in no store yet.
        error: What has interrupted a validator's step, for the loop to raise. The other attributes still hold.
    """

    has_acted: bool = False
    turn_in_s: float = math.inf
    defer_s: float = 0.0
    awaited: Mapping[str, int] = field(default_factory=dict)
    refusals: tuple[Refusal, ...] = ()
    lacking: tuple[str, ...] = ()
    unpublished: tuple[str, ...] = ()
    error: Exception | None = None
