"""Run a chaincode query directly on one chosen peer, without Fabric's Gateway service, which would choose the peer."""

from __future__ import annotations

from contextlib import suppress

import grpc
from fabric_protos.common import configtx_pb2
from fabric_protos.peer import peer_pb2_grpc

from hlf import protoutil
from hlf.channel.channelconfig import ChannelConfig
from hlf.gateway.client import from_rpc
from hlf.gateway.connection import open_channel
from hlf.gateway.errors import EvaluateError
from hlf.identity import SigningIdentity
from hlf.profile import ConnectionProfile, Endpoint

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


def query_own_peers(profile: ConnectionProfile, chaincode: str, *args: str | bytes) -> bytes:
    """Return the answer of the first of an organisation's own peers that has one, on participant.json's channel.

    Raises:
        EvaluateError: None of them answered.
        ProfileError: The profile lacks a peer, an identity or participant.json.
    """
    *others, last = profile.peers or (profile.peer,)
    for peer in others:
        with suppress(EvaluateError):
            return query_peer(peer, profile.identity, profile.participant.channel, chaincode, *args)
    return query_peer(last, profile.identity, profile.participant.channel, chaincode, *args)


def channel_config(profile: ConnectionProfile) -> ChannelConfig:
    """Return the channel's configuration, as an organisation's own peers have it. It raises as `query_own_peers`."""
    channel = profile.participant.channel
    answer = query_own_peers(profile, "cscc", "GetChannelConfig", channel)
    return ChannelConfig.from_config(channel, protoutil.unmarshal(configtx_pb2.Config, answer))
