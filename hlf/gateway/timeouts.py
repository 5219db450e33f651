"""Timeouts for each step of a transaction."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Timeouts:
    """The gateway client's timeouts in seconds. The defaults follow the advice of Fabric's official clients.

    Attributes:
        evaluate: Timeout for a query at one peer.
        endorse: Timeout for execution at all endorsing organisations.
        submit: Timeout for the orderer to accept a transaction.
        commit_status: Timeout for ordering, validation and commit at the gateway's peer.
        resume: Time for which a broken event stream tries to reconnect.
    """

    evaluate: float = 5.0
    endorse: float = 15.0
    submit: float = 5.0
    commit_status: float = 60.0
    resume: float = 300.0
