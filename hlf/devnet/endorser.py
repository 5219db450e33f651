"""The endorser, which checks a transaction proposal, runs the chaincode on a snapshot, and signs the result.

Order and texts of the checks are those of Fabric's ``core/endorser``, because clients show them to people.
"""

from __future__ import annotations

import datetime
import logging
from collections.abc import Callable
from dataclasses import dataclass

import grpc
import grpc.aio
from fabric_protos.common import common_pb2
from fabric_protos.peer import chaincode_pb2, peer_pb2_grpc, proposal_pb2, proposal_response_pb2

from hlf.chaincode.features import QUERY_ONLY_DECORATION
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.policies import SignedData
from hlf.channel.signaturecache import SignatureCache
from hlf.devnet.acl import ACL, AccessDenied
from hlf.devnet.chaincode import ChaincodeSupport, EndorsementInfo, TransactionParams
from hlf.devnet.faults import Faults
from hlf.devnet.handler import ChaincodeError
from hlf.identity import Identity, InvalidIdentity, SigningIdentity
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.rwset import TxRWSet
from hlf.ledger.simulator import SimulationError, TxSimulator
from hlf.protoutil import (
    MalformedMessage,
    UnpackedProposal,
    compute_tx_id,
    endorse,
    proposal_response_payload,
    unpack_proposal,
)

_log = logging.getLogger(__name__)

_WITHOUT_SIMULATOR = ("qscc", "cscc")


class ProposalRefused(Exception):  # noqa: N818
    """An endorser rejected a proposal before running its chaincode, for example because its signature is invalid.

    Attributes:
        filtered: Whether the peer's authentication filter rejected the client before the endorser saw the proposal.
    """

    def __init__(self, message: str, *, filtered: bool = False) -> None:
        super().__init__(message)
        self.filtered = filtered


@dataclass(frozen=True)
class Simulation:
    """The unsigned result of running a proposal's chaincode.

    Attributes:
        response: The chaincode's response.
        payload: The serialised `ProposalResponsePayload` for endorsers to sign. Empty if only the response is needed.
        namespaces: The chaincodes whose state the transaction read or wrote.
    """

    response: proposal_response_pb2.Response
    payload: bytes
    namespaces: tuple[str, ...]


class Endorser:
    """The endorsing component of one organisation's peer.

    Args:
        msp_id: The organisation.
        address: ``host:port`` of the peer, for error details.
        signer: The peer's identity.
        ledger: The channel's ledger.
        config: The channel's configuration.
        signatures: The signature cache, shared because every organisation verifies the same proposals.
        acl: The peer's access control.
        support: The runtime that executes chaincodes.
        endorsement_info: Function that looks up a chaincode's definition.
        faults: The injected faults.
    """

    def __init__(
        self,
        *,
        msp_id: str,
        address: str,
        signer: SigningIdentity,
        ledger: KVLedger,
        config: ChannelConfig,
        signatures: SignatureCache,
        acl: ACL,
        support: ChaincodeSupport,
        endorsement_info: Callable[[str, str, TxSimulator | None], EndorsementInfo],
        faults: Faults,
    ) -> None:
        self.msp_id = msp_id
        self.address = address
        self.identity = signer.identity
        self._signer = signer
        self._ledger = ledger
        self._config = config
        self._signatures = signatures
        self._acl = acl
        self._support = support
        self._is_system = support.is_system_chaincode
        self._endorsement_info = endorsement_info
        self._faults = faults

    async def process_proposal(
        self, signed: proposal_pb2.SignedProposal, simulation: Simulation | None = None, *, evaluate: bool = False
    ) -> tuple[proposal_response_pb2.ProposalResponse, Simulation | None]:
        """Check a transaction proposal, run its chaincode, and return the signed response and the `Simulation`.

        The `Simulation` is the unsigned result of running the chaincode. If the chaincode cannot be run, it is None,
        and the response has status 500 and no payload.

        Args:
            signed: The signed proposal.
            simulation: The result of another endorser's run of the chaincode, to be signed instead of running it again.
                That endorser has also checked the proposal, against the same ledger and configuration.
            evaluate: Whether only the chaincode's response is needed. No read/write set is built, and nothing is
                signed.

        Raises:
            ProposalRefused: The proposal is malformed or a duplicate, or its signer is invalid or not authorised.
        """
        if simulation is not None and not self._faults.active:
            return self._build_proposal_response(self._ledger.channel_id, simulation), simulation
        proposal = self._unpack_or_refuse(signed)
        channel_id = proposal.channel_id
        if channel_id not in ("", self._ledger.channel_id):
            return _failed_proposal_response(f"channel '{channel_id}' not found"), None
        self._validate_proposal(proposal, signed)
        if channel_id:
            self._check_duplicate_and_access(proposal, signed)
        try:
            if self._faults.active:
                self._faults.before_endorsement(self.msp_id)
            if simulation is None:
                # With faults active, a query is endorsed too, so that a fault can falsify its payload.
                simulation = await self._simulate(proposal, signed, evaluate and not self._faults.active)
        except (ChaincodeError, SimulationError) as error:
            _log.warning("%s: failed to invoke chaincode %s: %s", self.msp_id, proposal.chaincode, error)
            return _failed_proposal_response(str(error)), None
        return self._build_proposal_response(channel_id, simulation), simulation

    def _build_proposal_response(
        self, channel_id: str, simulation: Simulation
    ) -> proposal_response_pb2.ProposalResponse:
        """Build the `ProposalResponse` from the result of running a proposal's chaincode.

        It carries this peer's endorsement unless the chaincode returned an error, the call was only a query, or the
        proposal names no channel.
        """
        response = simulation.response
        if response.status >= 500:
            return proposal_response_pb2.ProposalResponse(response=response, payload=simulation.payload)
        if channel_id == "" or response.status >= 400:
            return proposal_response_pb2.ProposalResponse(response=response)
        payload = simulation.payload
        if not payload:  # a query, which needs no endorsement
            return proposal_response_pb2.ProposalResponse(response=response)
        if self._faults.active:
            payload = self._faults.alter_endorsement(self.msp_id, payload)
        endorsement = endorse(payload, self._signer)
        self._signatures.add_own(self.identity, payload + endorsement.endorser, endorsement.signature)
        return proposal_response_pb2.ProposalResponse(
            version=1,
            endorsement=endorsement,
            payload=payload,
            response=response,
            interest=self._chaincode_interest(simulation.namespaces),
        )

    def _chaincode_interest(self, namespaces: tuple[str, ...]) -> proposal_response_pb2.ChaincodeInterest:
        """Return a `ChaincodeInterest` listing the chaincodes whose endorsement policies a transaction must meet."""
        calls = [proposal_response_pb2.ChaincodeCall(name=each) for each in namespaces if not self._is_system(each)]
        return proposal_response_pb2.ChaincodeInterest(chaincodes=calls)

    def _unpack_or_refuse(self, signed: proposal_pb2.SignedProposal) -> UnpackedProposal:
        try:
            proposal = unpack_proposal(signed.proposal_bytes)
        except MalformedMessage as error:
            raise ProposalRefused(str(error)) from error
        if _creator_certificate_has_expired(proposal.creator):
            raise ProposalRefused("proposal client identity expired", filtered=True)
        if not proposal.chaincode:
            raise ProposalRefused("ChaincodeHeaderExtension.ChaincodeId.Name is empty")
        return proposal

    def _validate_proposal(self, proposal: UnpackedProposal, signed: proposal_pb2.SignedProposal) -> None:
        """Raise `ProposalRefused` unless a proposal's header, transaction ID and creator's signature are valid."""
        header = proposal.channel_header
        expected = compute_tx_id(proposal.signature_header.nonce, proposal.creator)
        if header.type not in (common_pb2.ENDORSER_TRANSACTION, common_pb2.CONFIG):
            reason = f"invalid header type {_header_type_name(header.type)}"
        elif header.epoch != 0:
            reason = "epoch is non-zero"
        elif not proposal.signature_header.nonce:
            reason = "nonce is empty"
        elif not proposal.creator:
            reason = "creator is empty"
        elif proposal.tx_id != expected:
            reason = f"incorrectly computed txid '{proposal.tx_id}' -- expected '{expected}'"
        elif not signed.signature:
            reason = "empty signature bytes"
        else:
            reason = self._authentication_problem(proposal, signed)
        if reason:
            raise ProposalRefused(f"error validating proposal: {reason}")

    def _authentication_problem(self, proposal: UnpackedProposal, signed: proposal_pb2.SignedProposal) -> str:
        """Return why a proposal's creator or signature is not accepted, or "" if both are valid."""
        channel_id = proposal.channel_id
        try:
            claimed = Identity.deserialize(proposal.creator)
        except InvalidIdentity:
            return f"access denied: channel [{channel_id}] creator org unknown, creator is malformed"
        if claimed.msp_id not in (self._config.msps.msps if channel_id else (self.msp_id,)):
            return f"access denied: channel [{channel_id}] creator org unknown, creator is malformed"
        try:
            creator = self._signatures.deserialize(proposal.creator)
        except InvalidIdentity as error:
            _log.warning("%s: identity is not valid: %s", self.msp_id, error)
            return f"access denied: channel [{channel_id}] creator org [{claimed.msp_id}]"
        if not self._signatures.verify(creator, signed.proposal_bytes, signed.signature):
            return f"access denied: channel [{channel_id}] creator org [{claimed.msp_id}]"
        return ""

    def _check_duplicate_and_access(self, proposal: UnpackedProposal, signed: proposal_pb2.SignedProposal) -> None:
        if self._ledger.tx_exists(proposal.tx_id):
            raise ProposalRefused(f"duplicate transaction found [{proposal.tx_id}]. Creator [{proposal.creator.hex()}]")
        if not self._is_system(proposal.chaincode):  # System chaincodes check access themselves.
            try:
                self._acl.check("peer/Propose", SignedData(signed.proposal_bytes, proposal.creator, signed.signature))
            except AccessDenied as error:
                raise ProposalRefused(str(error)) from error

    async def _simulate(
        self, proposal: UnpackedProposal, signed: proposal_pb2.SignedProposal, evaluate: bool
    ) -> Simulation:
        """Run the chaincode that a proposal calls, and return its response and the payload to endorse, not yet signed.

        The chaincode reads a ledger snapshot, unless the proposal names no channel or calls a system chaincode that
        needs no snapshot. Its writes are recorded, but not applied.

        Raises:
            ChaincodeError: There is no such chaincode, or it did not answer.
            SimulationError: The chaincode attempted an operation that is not allowed during endorsement.
        """
        if proposal.channel_id == "" or proposal.chaincode in _WITHOUT_SIMULATOR:
            return await self._execute_chaincode(proposal, signed, None, evaluate)
        with self._new_simulator(proposal.tx_id) as simulator:
            return await self._execute_chaincode(proposal, signed, simulator, evaluate)

    def _new_simulator(self, tx_id: str) -> TxSimulator:
        """Return a transaction simulator on the current ledger, or on an older snapshot if this peer is made to lag."""
        if self._faults.active and (snapshot := self._faults.lagging_snapshot(self.msp_id)) is not None:
            return TxSimulator(snapshot, tx_id)
        return self._ledger.new_simulator(tx_id)

    async def _execute_chaincode(
        self,
        proposal: UnpackedProposal,
        signed: proposal_pb2.SignedProposal,
        simulator: TxSimulator | None,
        evaluate: bool,
    ) -> Simulation:
        """Run a proposal's chaincode, and return a `Simulation` with its response and the payload to be signed.

        `simulator` records the chaincode's reads and writes. If `evaluate` is set and the chaincode succeeds, no
        payload is built, because only the response is needed.
        """
        name = proposal.chaincode
        try:
            info = self._endorsement_info(proposal.channel_id, name, simulator)
        except ChaincodeError as error:
            raise ChaincodeError(
                f"make sure the chaincode {name} has been successfully defined on channel {proposal.channel_id} "
                f"and try again: {error}"
            ) from error
        params = TransactionParams(proposal.channel_id, proposal.tx_id, signed, simulator, info)
        proposal.input.decorations.clear()  # As in Fabric, a client may not set decorations.
        if evaluate:
            proposal.input.decorations[QUERY_ONLY_DECORATION] = b""  # shows the chaincode that its writes are discarded
        try:
            response, event = await self._support.execute(params, name, proposal.input)
            if evaluate and response.status < 400:
                return Simulation(response, b"", ())
            results = simulator.results() if simulator is not None else b""
        except (ChaincodeError, SimulationError) as error:
            raise ChaincodeError(f"error in simulation: {error}") from error
        if simulator is not None and (private := simulator.private_results()) is not None:
            self._ledger.put_transient(proposal.tx_id, private)
        payload = proposal_response_payload(
            proposal.hash,
            response,
            results,
            event.SerializeToString() if event is not None and response.status < 400 else b"",
            chaincode_pb2.ChaincodeID(name=name, version=info.version),
        )
        namespaces = tuple(each.namespace for each in TxRWSet.parse(results).namespaces) if results else ()
        return Simulation(response, payload, namespaces)


class EndorserService(peer_pb2_grpc.EndorserServicer):  # type: ignore[misc]
    """The gRPC service through which clients send proposals directly to one organisation's peer: Fabric's Endorser."""

    def __init__(self, endorser: Endorser) -> None:
        self._endorser = endorser

    async def ProcessProposal(  # noqa: N802 -- gRPC's name
        self, request: proposal_pb2.SignedProposal, context: grpc.aio.ServicerContext
    ) -> proposal_response_pb2.ProposalResponse:
        """Handle the `ProcessProposal` RPC, which simulates and endorses a signed transaction proposal."""
        try:
            response, _ = await self._endorser.process_proposal(request)
        except ProposalRefused as error:
            await context.abort(grpc.StatusCode.UNKNOWN, str(error))
        return response


def _creator_certificate_has_expired(creator: bytes) -> bool:
    try:
        end = Identity.deserialize(creator).certificate.not_valid_after_utc
    except ValueError:
        return False  # validation reports the malformed identity later
    return end < datetime.datetime.now(datetime.UTC)


def _failed_proposal_response(message: str) -> proposal_response_pb2.ProposalResponse:
    return proposal_response_pb2.ProposalResponse(response=proposal_response_pb2.Response(status=500, message=message))


def _header_type_name(number: int) -> str:
    types = common_pb2.HeaderType
    return types.Name(number) if number in types.values() else str(number)
