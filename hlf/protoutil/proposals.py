"""Build, sign, hash and parse Fabric's transaction proposals, and build the endorsers' signed responses."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache

from fabric_protos.common import common_pb2
from fabric_protos.peer import chaincode_pb2, proposal_pb2, proposal_response_pb2

from hlf.protoutil.headers import (
    Signer,
    chaincode_header_extension,
    channel_header,
    compute_tx_id,
    create_nonce,
    signature_header,
)
from hlf.protoutil.unmarshal import MalformedMessage, unmarshal

_CACHE_SIZE, _MAX_CACHED_BYTES = 16, 65_536


def create_chaincode_proposal(
    channel_id: str,
    chaincode: str,
    args: Sequence[bytes | str],
    creator: bytes,
    *,
    transient: Mapping[str, bytes] | None = None,
    nonce: bytes | None = None,
    is_init: bool = False,
) -> tuple[proposal_pb2.Proposal, str]:
    """Build an unsigned proposal to call ``chaincode`` with these arguments, and return (proposal, transaction ID)."""
    for place, arg in enumerate(args):
        if not isinstance(arg, str | bytes):
            raise TypeError(
                f"argument {place} of {args[0]!r} has the type {type(arg).__name__}, but Fabric takes only text or "
                "bytes: pass str(number), or json.dumps(value) for a dict or a list"
            )
    nonce = create_nonce() if nonce is None else nonce
    tx_id = compute_tx_id(nonce, creator)
    chaincode_input = chaincode_pb2.ChaincodeInput(
        args=[arg.encode() if isinstance(arg, str) else arg for arg in args], is_init=is_init
    )
    invocation = chaincode_pb2.ChaincodeInvocationSpec(
        chaincode_spec=chaincode_pb2.ChaincodeSpec(
            # The type says nothing about the chaincode's language: clients do not know it and send Go.
            type=chaincode_pb2.ChaincodeSpec.GOLANG,
            chaincode_id=chaincode_pb2.ChaincodeID(name=chaincode),
            input=chaincode_input,
        )
    )
    header = common_pb2.Header(
        channel_header=channel_header(
            common_pb2.ENDORSER_TRANSACTION,
            channel_id,
            tx_id=tx_id,
            extension=chaincode_header_extension(chaincode),
        ).SerializeToString(),
        signature_header=signature_header(creator, nonce).SerializeToString(),
    )
    payload = proposal_pb2.ChaincodeProposalPayload(
        input=invocation.SerializeToString(), TransientMap=dict(transient or {})
    )
    proposal = proposal_pb2.Proposal(header=header.SerializeToString(), payload=payload.SerializeToString())
    return proposal, tx_id


def sign_proposal(proposal: proposal_pb2.Proposal, signer: Signer) -> proposal_pb2.SignedProposal:
    """Serialise and sign a transaction proposal, and return a `SignedProposal` with those bytes and the signature."""
    data = proposal.SerializeToString()
    return proposal_pb2.SignedProposal(proposal_bytes=data, signature=signer.sign(data))


def strip_transient(payload: bytes) -> bytes:
    """Return a ``ChaincodeProposalPayload`` without the transient map: the form that goes into a transaction.

    Raises:
        MalformedMessage: The bytes are not a ``ChaincodeProposalPayload``.
    """
    parsed = unmarshal(proposal_pb2.ChaincodeProposalPayload, payload)
    stripped: bytes = proposal_pb2.ChaincodeProposalPayload(input=parsed.input).SerializeToString()
    return stripped


def proposal_hash(channel_header_bytes: bytes, signature_header_bytes: bytes, payload: bytes) -> bytes:
    """Return the hash that an endorser signs: both headers and the payload without its transient map.

    Raises:
        MalformedMessage: The payload is not a ``ChaincodeProposalPayload``.
    """
    return transaction_proposal_hash(channel_header_bytes, signature_header_bytes, strip_transient(payload))


def transaction_proposal_hash(channel_header_bytes: bytes, signature_header_bytes: bytes, payload: bytes) -> bytes:
    """Return the SHA-256 of a transaction's two headers and proposal payload, which must match the endorsed hash.

    Like a committing peer, and unlike `proposal_hash`, this hashes the payload without removing transient data.
    """
    return hashlib.sha256(channel_header_bytes + signature_header_bytes + payload).digest()


def proposal_response_payload(
    hash_: bytes,
    response: proposal_response_pb2.Response,
    results: bytes,
    events: bytes,
    chaincode_id: chaincode_pb2.ChaincodeID,
) -> bytes:
    """Return the serialised ``ProposalResponsePayload``, which must be identical for all endorsers."""
    action = proposal_pb2.ChaincodeAction(results=results, events=events, response=response, chaincode_id=chaincode_id)
    payload = proposal_response_pb2.ProposalResponsePayload(proposal_hash=hash_, extension=action.SerializeToString())
    serialized: bytes = payload.SerializeToString()
    return serialized


def endorse(payload: bytes, signer: Signer) -> proposal_response_pb2.Endorsement:
    """Return an `Endorsement`: the signer's identity and its signature of a proposal response payload.

    The signature covers the payload concatenated with the serialised identity.
    """
    endorser = signer.serialize()
    return proposal_response_pb2.Endorsement(endorser=endorser, signature=signer.sign(payload + endorser))


@dataclass(frozen=True)
class UnpackedProposal:
    """A transaction proposal with its nested protobuf messages parsed, and its original header bytes for hashing."""

    proposal_bytes: bytes
    proposal: proposal_pb2.Proposal
    header: common_pb2.Header
    channel_header: common_pb2.ChannelHeader
    signature_header: common_pb2.SignatureHeader
    chaincode: str
    spec: chaincode_pb2.ChaincodeSpec
    transient: dict[str, bytes]

    @property
    def channel_id(self) -> str:
        """The name of the channel that the proposal is for, or "" if it names none."""
        channel_id: str = self.channel_header.channel_id
        return channel_id

    @property
    def tx_id(self) -> str:
        """The ID of the transaction, as the proposal's channel header states it."""
        tx_id: str = self.channel_header.tx_id
        return tx_id

    @property
    def creator(self) -> bytes:
        """The serialised identity of the client that made the proposal."""
        creator: bytes = self.signature_header.creator
        return creator

    @property
    def input(self) -> chaincode_pb2.ChaincodeInput:
        """The `ChaincodeInput` message with the function name and arguments of the proposed call."""
        return self.spec.input

    @cached_property
    def hash(self) -> bytes:
        """The proposal hash that endorsers sign, which covers the headers and the payload without transient data."""
        return proposal_hash(self.header.channel_header, self.header.signature_header, self.proposal.payload)


def unpack_proposal(proposal_bytes: bytes) -> UnpackedProposal:
    """Parse all layers of a proposal. Only their presence is checked, not signatures or permissions.

    Raises:
        MalformedMessage: A layer cannot be parsed or is missing.
    """
    return (
        _unpack_cached(proposal_bytes)
        if len(proposal_bytes) <= _MAX_CACHED_BYTES
        else _unpack_proposal_uncached(proposal_bytes)
    )


def _unpack_proposal_uncached(proposal_bytes: bytes) -> UnpackedProposal:
    """Parse a serialised proposal's nested headers and chaincode call, or raise `MalformedMessage`."""
    proposal = unmarshal(proposal_pb2.Proposal, proposal_bytes)
    header = unmarshal(common_pb2.Header, proposal.header)
    channel = unmarshal(common_pb2.ChannelHeader, header.channel_header)
    signature = unmarshal(common_pb2.SignatureHeader, header.signature_header)
    extension = unmarshal(proposal_pb2.ChaincodeHeaderExtension, channel.extension)
    payload = unmarshal(proposal_pb2.ChaincodeProposalPayload, proposal.payload)
    invocation = unmarshal(chaincode_pb2.ChaincodeInvocationSpec, payload.input)
    if not extension.HasField("chaincode_id"):
        raise MalformedMessage("ChaincodeHeaderExtension.ChaincodeId is nil")
    if not invocation.HasField("chaincode_spec"):
        raise MalformedMessage("chaincode invocation spec did not contain chaincode spec")
    if not invocation.chaincode_spec.HasField("input"):
        raise MalformedMessage("chaincode input did not contain any input")
    return UnpackedProposal(
        proposal_bytes=proposal_bytes,
        proposal=proposal,
        header=header,
        channel_header=channel,
        signature_header=signature,
        chaincode=extension.chaincode_id.name,
        spec=invocation.chaincode_spec,
        transient=dict(payload.TransientMap),
    )


# Cached, because in devnet the gateway and every endorser unpack the same proposal.
_unpack_cached = lru_cache(_CACHE_SIZE)(_unpack_proposal_uncached)
