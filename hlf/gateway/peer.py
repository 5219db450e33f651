"""Run a chaincode query directly on one chosen peer, without Fabric's Gateway service, which would choose the peer."""

from __future__ import annotations

import grpc
from fabric_protos.peer import peer_pb2_grpc

from hlf import protoutil
from hlf.gateway.client import from_rpc
from hlf.gateway.connection import open_channel
from hlf.gateway.errors import EvaluateError
from hlf.identity import SigningIdentity
from hlf.profile import Endpoint

_SUCCEEDED = range(200, 400)


def query_peer(
    peer: Endpoint, identity: SigningIdentity, channel: str, chaincode: str, *args: str | bytes, timeout: float = 5.0
) -> bytes:
    """Have one peer execute a chaincode function, as `peer chaincode query` does, and return its answer.

    Raises:
        EvaluateError: The peer did not answer within `timeout` seconds, or refused.
    """
    proposal, transaction_id = protoutil.create_chaincode_proposal(channel, chaincode, args, identity.serialize())
    signed = protoutil.sign_proposal(proposal, identity)
    with open_channel(peer) as connection:
        try:
            answer = peer_pb2_grpc.EndorserStub(connection).ProcessProposal(signed, timeout=timeout)
        except grpc.RpcError as error:
            raise from_rpc(error, EvaluateError, transaction_id) from error
    if answer.response.status not in _SUCCEEDED:
        raise EvaluateError(f"{peer.name}: {answer.response.message}", transaction_id=transaction_id)
    return bytes(answer.response.payload)
