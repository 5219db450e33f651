"""The gateway's endorsement plan: choose endorsers for a proposal, and collect endorsements until policies are met.

Fabric's gateway first asks a peer of its own organisation, because only the response shows which chaincodes' policies
the transaction must meet. It then asks, in parallel, as many other peers as those policies need.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import random
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from typing import TypeAlias

import grpc
from fabric_protos.gateway import gateway_pb2
from fabric_protos.peer import proposal_pb2, proposal_response_pb2

from hlf.devnet.endorser import Endorser, ProposalRefused, Simulation
from hlf.devnet.rpcerror import RpcError, error_detail

_log = logging.getLogger(__name__)

Response: TypeAlias = proposal_response_pb2.ProposalResponse

_NEEDED_IN_A_ROW = 10
"""The search for unnecessary endorsers ends after so many necessary ones. It is quadratic, and a majority has none."""


class EndorserFailed(Exception):  # noqa: N818
    """A peer did not endorse a proposal, because it refused or failed, or because the chaincode returned an error.

    Attributes:
        code: The gRPC status with which Fabric's gateway classifies the failure.
        retry: Whether another peer might succeed. If so, the gateway retries a query on the next peer.
    """

    def __init__(self, code: grpc.StatusCode, message: str, *, retry: bool) -> None:
        super().__init__(message)
        self.code = code
        self.retry = retry


async def call_endorser(
    endorser: Endorser,
    signed: proposal_pb2.SignedProposal,
    *,
    local: bool,
    simulation: Simulation | None = None,
    evaluate: bool = False,
) -> tuple[Response, Simulation | None]:
    """Ask one peer to endorse a proposal, and return its successful response and the result of running the chaincode.

    Args:
        endorser: The peer's endorser.
        signed: The signed proposal.
        local: Whether the endorser is the gateway's own peer. This only selects how a refusal is reported: devnet
            copies Fabric, whose gateway calls all other peers over gRPC and so gets different errors from them.
        simulation: The result of another endorser's run of the chaincode, to be signed instead of running it again.
        evaluate: Whether only the chaincode's response is needed, without an endorsement.

    Raises:
        EndorserFailed: The peer refused the proposal or failed, or the chaincode returned an error.
    """
    try:
        response, simulation = await endorser.process_proposal(signed, simulation, evaluate=evaluate)
    except ProposalRefused as refused:
        if local and not refused.filtered:
            raise EndorserFailed(grpc.StatusCode.FAILED_PRECONDITION, str(refused), retry=False) from refused
        text = str(refused) if local else f"rpc error: code = Unknown desc = {refused}"
        raise EndorserFailed(grpc.StatusCode.UNAVAILABLE, text, retry=True) from refused
    status, message = response.response.status, response.response.message
    if 200 <= status < 400:
        return response, simulation
    if status == 500 and not response.payload:  # The peer failed; a chaincode's error has a payload.
        raise EndorserFailed(grpc.StatusCode.ABORTED, message, retry=True)
    raise EndorserFailed(grpc.StatusCode.UNKNOWN, f"chaincode response {status}, {message}", retry=False)


class Endorsement:
    """The gateway's collection of endorsements for one proposal: which peers it has asked, and what they answered.

    Args:
        endorsers: The endorsers that have the chaincode, by MSP id.
        signed: The proposal.
        local_msp_id: The gateway's organisation.
        policy: Function that takes chaincode names and returns a test of whether a tuple of MSP ids satisfies their
            policies.
        once: Whether only the first endorser runs the chaincode, and the others sign its result.
    """

    def __init__(
        self,
        endorsers: Mapping[str, Endorser],
        signed: proposal_pb2.SignedProposal,
        local_msp_id: str,
        policy: Callable[[tuple[str, ...]], Callable[[tuple[str, ...]], bool]],
        *,
        once: bool,
    ) -> None:
        self._endorsers = endorsers
        self._signed = signed
        self._local = local_msp_id
        self._policy = functools.cache(policy)
        self._once = once
        self._simulation: Simulation | None = None
        self._calls: dict[str, asyncio.Task[Response]] = {}
        self._failed: set[str] = set()
        self._errors: list[gateway_pb2.ErrorDetail] = []
        self.responses: dict[str, Response] = {}

    async def collect_from(self, organisations: Sequence[str]) -> None:
        """Collect an endorsement of the proposal from every organisation that the client has named.

        Raises:
            RpcError: A named organisation has no peer with this chaincode, or did not endorse.
        """
        missing = [each for each in organisations if each not in self._endorsers]
        if missing:
            raise RpcError(
                grpc.StatusCode.UNAVAILABLE,
                f"failed to find any endorsing peers for org(s): {', '.join(missing)}",
            )
        wanted = list(dict.fromkeys(organisations))
        try:
            if self._once:
                await self._request_endorsements(wanted[:1])
            await self._request_endorsements(wanted)
        finally:
            self._cancel_pending_requests()
        if self._failed:
            raise self._insufficient_endorsements_error()

    async def collect(self, chaincode: str, *, speculate: bool) -> None:
        """Collect endorsements of the proposal from enough organisations to satisfy the endorsement policies.

        Args:
            chaincode: The name of the chaincode that the proposal calls.
            speculate: Whether to ask all endorsers that this chaincode's policy needs at once, to save time. Otherwise,
                one endorser is asked first, and its response lists the chaincodes whose policies must be satisfied.
                The flag is ignored with devnet's `once` setting, in which all endorsers sign the first one's result.

        Raises:
            RpcError: Too few peers are available, or too few of them endorsed the same result.
        """
        guess = self._minimal_endorser_set((chaincode,))
        first = self._local if self._local in self._endorsers else guess[0] if guess else None
        if first is None:
            raise _no_combination_error()
        try:
            for msp_id in (first, *guess) if speculate and not self._once else (first,):
                self._start_endorsement_request(msp_id)
            try:
                response = await self._calls[first]
            except EndorserFailed as failed:
                detail = error_detail(self._endorsers[first].address, first, str(failed))
                raise RpcError(
                    grpc.StatusCode.ABORTED,
                    "failed to endorse transaction, see attached details for more info",
                    [detail],
                ) from failed
            self.responses[first] = response
            namespaces = tuple(call.name for call in response.interest.chaincodes) or (chaincode,)
            await self._collect_until_policies_met(namespaces)
        finally:
            self._cancel_pending_requests()

    async def _collect_until_policies_met(self, namespaces: tuple[str, ...]) -> None:
        """Ask a set of endorsers (`layout`) that meets these chaincodes' policies, and another set if one fails."""
        layout = self._minimal_endorser_set(namespaces)
        if not layout:
            raise _no_combination_error()
        while layout:
            missing = [each for each in layout if each not in self.responses]
            if not missing:
                self.responses = {each: self.responses[each] for each in layout}
                return
            await self._request_endorsements(missing)
            layout = self._minimal_endorser_set(namespaces)
        raise self._insufficient_endorsements_error()

    async def _request_endorsements(self, organisations: Sequence[str]) -> None:
        """Request endorsements from organisations in parallel, recording failures and mismatching results."""
        for msp_id in organisations:
            self._start_endorsement_request(msp_id)
        await asyncio.wait([self._calls[each] for each in organisations])
        for msp_id in organisations:
            try:
                response = self._calls[msp_id].result()
            except EndorserFailed as failed:
                self._record_endorser_failure(msp_id, str(failed))
                continue
            expected = next(iter(self.responses.values()), response)
            if response.payload != expected.payload:
                _log.warning(
                    "ProposalResponsePayloads of %s and %s do not match: is the chaincode deterministic?",
                    next(iter(self.responses)),
                    msp_id,
                )
                self._record_endorser_failure(msp_id, "ProposalResponsePayloads do not match")
                continue
            self.responses[msp_id] = response

    def _minimal_endorser_set(self, namespaces: tuple[str, ...]) -> tuple[str, ...]:
        """Return a minimal set of organisations that satisfies the endorsement policies, or () if there is none.

        The organisations that have not failed are taken in random order, as in Fabric, except that those that were
        already asked to endorse come first, and then the gateway's own. An extra endorsement never breaks a policy, so
        a binary search finds how many are needed. Those among them that the policy does not need are then dropped.
        """
        satisfied = self._policy(namespaces)
        available = [each for each in self._endorsers if each not in self._failed]
        random.shuffle(available)
        available.sort(key=lambda each: (each not in self._calls, each != self._local))
        count = bisect_left(range(len(available) + 1), True, key=lambda count: satisfied(tuple(available[:count])))
        if count > len(available):
            return ()
        chosen, needed = tuple(available[:count]), 0
        for index in reversed(range(count)):
            without = chosen[:index] + chosen[index + 1 :]
            chosen, needed = (without, 0) if satisfied(without) else (chosen, needed + 1)
            if needed == _NEEDED_IN_A_ROW:
                break
        return tuple(sorted(chosen, key=lambda each: each != self._local))

    def _start_endorsement_request(self, msp_id: str) -> None:
        if msp_id not in self._calls:
            self._calls[msp_id] = asyncio.create_task(self._endorse(msp_id))

    async def _endorse(self, msp_id: str) -> Response:
        """Ask one organisation's peer to endorse the proposal, and return its response."""
        response, simulation = await call_endorser(
            self._endorsers[msp_id], self._signed, local=msp_id == self._local, simulation=self._simulation
        )
        if self._once:
            self._simulation = simulation  # Later peers sign this result instead of running the chaincode.
        return response

    def _record_endorser_failure(self, msp_id: str, message: str) -> None:
        self._failed.add(msp_id)
        self._errors.append(error_detail(self._endorsers[msp_id].address, msp_id, message))

    def _cancel_pending_requests(self) -> None:
        for call in self._calls.values():
            if not call.cancel() and not call.cancelled():
                call.exception()  # retrieve the exception, so that asyncio does not log it
        self._calls.clear()  # a failed call refers to this object, and so would keep the proposal alive

    def _insufficient_endorsements_error(self) -> RpcError:
        return RpcError(
            grpc.StatusCode.ABORTED,
            "failed to collect enough transaction endorsements, see attached details for more info",
            self._errors,
        )


def _no_combination_error() -> RpcError:
    return RpcError(
        grpc.StatusCode.FAILED_PRECONDITION,
        "no combination of peers can be derived which satisfy the endorsement policy: "
        "required chaincodes are not installed on sufficient peers",
    )
