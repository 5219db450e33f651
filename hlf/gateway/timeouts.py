"""Timeouts for each step of a transaction."""

from __future__ import annotations

from dataclasses import dataclass

ENDORSER_TIMEOUT_S = 15.0
"""Seconds after which a gateway should try another endorser: its `peer.gateway.endorsementTimeout`."""
ORDERER_TIMEOUT_S = 5.0
"""Seconds after which a gateway should try another orderer: its `peer.gateway.broadcastTimeout`."""
_ANSWER_S = 5.0  # for the nodes that work


@dataclass(frozen=True)
class Timeouts:
    """The gateway client's timeouts in seconds.

    A gateway passes over a silent node only while its client still waits. The defaults leave time for two such nodes.

    Attributes:
        evaluate: Timeout for a query at one peer.
        endorse: Timeout for execution at all endorsing organisations.
        submit: Timeout for the orderer to accept a transaction.
        commit_status: Timeout for ordering, validation and commit at the gateway's peer.
        resume: Time for which a broken event stream tries to reconnect.
    """

    evaluate: float = 5.0
    endorse: float = 2 * ENDORSER_TIMEOUT_S + _ANSWER_S
    submit: float = 2 * ORDERER_TIMEOUT_S + _ANSWER_S
    commit_status: float = 60.0
    resume: float = 300.0
