"""Parse a signed proposal for the parts that chaincode may see: creator, timestamp and transient data."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any

from fabric_protos.common import common_pb2
from fabric_protos.peer import proposal_pb2


@dataclass(frozen=True)
class Proposal:
    """The parts of a transaction proposal that a chaincode may read. The peer has already verified the proposal.

    Attributes:
        creator: The proposer's serialized identity.
        timestamp: The time of the proposal according to the client, in nanoseconds since 1970.
        transient: Data that the client passed besides the arguments, which never reaches the ledger.
    """

    creator: bytes = field(repr=False)
    timestamp: int
    transient: Mapping[str, bytes] = field(repr=False)

    @classmethod
    def parse(cls, signed_proposal: Any) -> "Proposal":
        """Extract the creator, timestamp and transient data from a `SignedProposal` protobuf message."""
        proposal = proposal_pb2.Proposal.FromString(signed_proposal.proposal_bytes)
        header = common_pb2.Header.FromString(proposal.header)
        channel_header = common_pb2.ChannelHeader.FromString(header.channel_header)
        signature_header = common_pb2.SignatureHeader.FromString(header.signature_header)
        payload = proposal_pb2.ChaincodeProposalPayload.FromString(proposal.payload)
        return cls(
            creator=signature_header.creator,
            timestamp=nanoseconds(channel_header.timestamp),
            transient=MappingProxyType(dict(payload.TransientMap)),
        )


def nanoseconds(timestamp: Any) -> int:
    """Convert a protobuf `Timestamp` to nanoseconds since 1970. A client's value may not fit a `datetime`."""
    return int(timestamp.seconds * 1_000_000_000 + timestamp.nanos)
