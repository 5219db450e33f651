"""Acting once, whatever fails on the way.

A transaction that was perhaps sent is pursued under its own id until its fate is known: the same bytes are submitted
again, the same status is asked for again. Only what certainly changed nothing is done anew, from fresh reads.
"""

from __future__ import annotations

import logging
import random
import re
import time
from collections.abc import Callable

import grpc

from hlf.gateway.commit import Status, SubmittedTransaction
from hlf.gateway.contract import Contract
from hlf.gateway.errors import (
    CommitError,
    CommitStatusError,
    EndorseError,
    EvaluateError,
    GatewayError,
    SubmitError,
)
from hlf.gateway.transaction import Transaction

_log = logging.getLogger(__name__)

CONFLICTS = frozenset({"MVCC_READ_CONFLICT", "PHANTOM_READ_CONFLICT"})
# Those who endorsed were enough when they did. While a member is admitted or dismissed, or the contract gets another
# policy, the block is judged by the new rule. Only where this lasts is the network itself wrong.
_OUTDATED = "ENDORSEMENT_POLICY_FAILURE"
# A commit takes a second or two; after so many an orderer may have lost the transaction.
ASK_AGAIN = 5.0  # seconds
_UNREACHED = frozenset({grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED})
# gRPC's words where this program itself has closed the connection. Otherwise a peer that stops has cancelled the call.
_CLOSED_HERE = "Channel closed"
# What the gateway or a peer refuses with these would be refused again.
_LASTING = frozenset(
    {
        grpc.StatusCode.INVALID_ARGUMENT,
        grpc.StatusCode.NOT_FOUND,
        grpc.StatusCode.OUT_OF_RANGE,
        grpc.StatusCode.PERMISSION_DENIED,
        grpc.StatusCode.UNAUTHENTICATED,
        grpc.StatusCode.UNIMPLEMENTED,
    }
)
# A chaincode's answer, or a peer's own: the gateway passes both on as text, in this form.
_RESPONSE = re.compile(r"chaincode response (\d+), (.*)", re.DOTALL)
_NOBODY = "no peers available to evaluate"
_DENIED = ("access denied", "creator org unknown")
_PEERS_OWN = ("error in simulation", "make sure the chaincode", "endorsing with plugin failed")
_BUSY = frozenset({429, 503})  # HTTP's numbers, which chaincodes use; ours are busy or shutting down
# These pass by themselves: a chaincode process that restarts or is upgraded, a peer that lags behind, is being
# replaced or has too much to do, a network that is still finding its members.
_PASSING = (
    "ProposalResponsePayloads do not match",
    "could not launch chaincode",
    "could not find handler",
    "chaincode stream terminated",
    "chaincode registration failed",
    "timeout expired while executing transaction",
    "context deadline exceeded",
    "connection refused",
    "connection error",
    "no peer combination can satisfy the endorsement policy",
    "failed to select a set of endorsers",
    "failed to find any endorsing peers",
    "exceeding concurrency limit",
    "SERVICE_UNAVAILABLE",
    "but chaincode is not installed",
    "not yet been approved by this org",
    "changed during invoke",
)
DOUBT = 15.0
"""Seconds for which an error is tried again of which nobody knows whether it passes."""
# The gateway says this when its own peer endorsed and others did not: they see another state than it does.
DISAGREEMENT = "failed to collect enough transaction endorsements"


class Backoff:
    """Wait between attempts, longer each time and never in step with others, until patience ends.

    Args:
        patience: Seconds in all.
        first: Upper bound of the first wait, in seconds; doubled each time.
        longest: Upper bound of every wait, in seconds.
    """

    def __init__(
        self,
        patience: float,
        *,
        first: float = 0.05,
        longest: float = 2.0,
        clock: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._clock, self._sleep = clock, sleep
        self._deadline = clock() + patience
        self._bound, self._longest = first, longest

    def wait(self) -> bool:
        """Wait before the next attempt; return False without waiting when patience has ended."""
        delay = self._bound * random.uniform(0.5, 1.0)  # noqa: S311 -- spreads callers, guards nothing
        if self._clock() + delay > self._deadline:
            return False
        self._bound = min(2 * self._bound, self._longest)
        self._sleep(delay)
        return True


class PersistentContract:
    """A contract whose transactions are pursued until their fate is known.

    Args:
        contract: Where calls go.
        patience: Seconds for which a transaction is pursued after it was endorsed.

    Attributes:
        height: How many blocks the ledger had once the last valid transaction was in it; 0 before the first.
    """

    def __init__(self, contract: Contract, patience: float) -> None:
        self._contract = contract
        self._patience = patience
        self._runs_locally = self._has_warned = False
        self.height = 0

    def evaluate(self, name: str, /, *args: str) -> bytes:
        """Return the answer of a peer of the gateway's organisation, even if that means failing while it is down.

        An organisation that has not installed the chaincode has to rely on the others, and is warned once. That never
        happens after one of its own peers has answered.
        """
        try:
            answer = self._contract.evaluate_locally(name, *args)
        except EvaluateError as error:
            if self._runs_locally or not error.lacks_local_chaincode:
                raise
            return self._evaluate_elsewhere(error, name, *args)
        self._runs_locally = True
        return answer

    def _evaluate_elsewhere(self, local_error: EvaluateError, name: str, *args: str) -> bytes:
        try:
            answer = self._contract.evaluate(name, *args)
        except EvaluateError as error:
            if _NOBODY in error.message:
                raise local_error from None
            self._warn()  # A refusal is an answer too.
            raise
        self._warn()
        return answer

    def _warn(self) -> None:
        if not self._has_warned:
            self._has_warned = True
            _log.warning(
                "No peer of your organisation has the chaincode %s, so other organisations answer your reads, and "
                "you cannot verify them. To read your own ledger, install and approve the committed definition.",
                self._contract.chaincode_name,
            )

    def submit(self, name: str, /, *args: str) -> bytes:
        """Have the function executed once, ordered and committed, and return its result.

        Raises:
            EndorseError: Nothing was sent.
            SubmitError: The orderer refused it, or could not be reached within the patience.
            CommitStatusError: Its fate is still unknown when patience ends.
            CommitError: In the ledger, as invalid.
        """
        transaction = self._contract.new_proposal(name, *args).endorse()
        self.height = _committed(transaction, Backoff(self._patience)).block_number + 1
        return transaction.result


def pursue(transaction: Transaction, backoff: Backoff) -> bytes:
    """Submit a transaction until its fate is known; return its result if it was committed.

    Raises:
        SubmitError: The orderer refused it, or could not be reached within the patience.
        CommitStatusError: Its fate is still unknown when patience ends.
        CommitError: It is in the ledger as invalid.
    """
    _committed(transaction, backoff)
    return transaction.result


def _committed(transaction: Transaction, backoff: Backoff) -> Status:
    submitted: SubmittedTransaction | None = None
    while True:
        try:
            submitted = submitted or transaction.submit()
            status = submitted.status(timeout=ASK_AGAIN)
        except (SubmitError, CommitStatusError) as error:
            if error.misconfigured or not (_unreached(error) and backoff.wait()):
                raise
            if error.grpc_code is grpc.StatusCode.DEADLINE_EXCEEDED:
                # An orderer that died may have lost it. Of two copies with one id, only the first can be valid.
                submitted = None
            continue
        if not status.successful:
            raise CommitError(status)
        return status


def is_passing(error: GatewayError) -> bool:
    """Tell whether the call certainly changed nothing and may succeed when made again."""
    if isinstance(error, CommitError):
        return error.status.name in CONFLICTS
    if _decides(error):
        return False
    return _unreached(error) or DISAGREEMENT in error.message


def is_doubtful(error: GatewayError) -> bool:
    """Tell whether the call certainly changed nothing, and nobody knows whether it would succeed when made again.

    That is known where the chaincode itself refuses, and where the gateway's status says that the caller is wrong.
    Endorsements that are not enough in the block may be so because the channel's members have just changed.
    """
    if isinstance(error, CommitError):
        return error.status.name == _OUTDATED
    return not _decides(error) and not is_passing(error)


def is_outage(error: GatewayError) -> bool:
    """Return whether the network was unavailable, so that waiting helps.

    Unlike `is_passing`, this includes transactions whose outcome is unknown. Do not repeat such a call: read the
    ledger again, and decide from what it holds.
    """
    if error.refuses_caller or error.misconfigured or _CLOSED_HERE in error.message:
        return False
    if isinstance(error, CommitStatusError):
        return error.grpc_code not in _LASTING
    if error.lacks_local_chaincode:  # The organisation has yet to install an upgrade, for example.
        return True
    return _unreached(error) if isinstance(error, SubmitError) else is_passing(error)


def _decides(error: GatewayError) -> bool:
    """Tell whether an error is final: by its kind, by its status, or because the chaincode itself refused."""
    if not isinstance(error, EndorseError | EvaluateError) or error.refuses_caller or error.misconfigured:
        return True
    if DISAGREEMENT in error.message or any(text in error.message for text in _PASSING):
        return False
    answers = [_RESPONSE.search(text) for text in (error.message, *(detail.message for detail in error.details))]
    for answer in answers:
        if answer is not None and int(answer[1]) not in _BUSY and not answer[2].startswith(_PEERS_OWN):
            return True
    return error.grpc_code in _LASTING or any(text in error.message for text in _DENIED)


def _unreached(error: GatewayError) -> bool:
    """Tell whether nobody had the time or the place to look at the call."""
    if error.grpc_code in _UNREACHED or any(text in error.message for text in _PASSING):
        return True
    if error.grpc_code is grpc.StatusCode.CANCELLED:
        return _CLOSED_HERE not in error.message
    if error.grpc_code is grpc.StatusCode.RESOURCE_EXHAUSTED:
        return "larger than max" not in error.message
    return any(int(status) in _BUSY for status, _ in _RESPONSE.findall(error.message))
