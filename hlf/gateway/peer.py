"""Run a chaincode query directly on one chosen peer, without Fabric's Gateway service, which would choose the peer."""

from __future__ import annotations

from collections.abc import Sequence

import grpc
from fabric_protos.common import configtx_pb2, ledger_pb2
from fabric_protos.peer import peer_pb2_grpc

from hlf import protoutil
from hlf.channel.channelconfig import ChannelConfig
from hlf.gateway.client import from_rpc
from hlf.gateway.connection import open_channel
from hlf.gateway.errors import EvaluateError
from hlf.identity import SigningIdentity
from hlf.profile import ConnectionProfile, Endpoint

_SUCCEEDED = range(200, 400)
_silent: set[str] = set()  # Addresses of peers that did not answer when they were last asked.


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


def query_first_peer(
    peers: Sequence[Endpoint], identity: SigningIdentity, channel: str, chaincode: str, *args: str | bytes
) -> bytes:
    """Return the answer of the first of one organisation's peers that has one. A peer that was silent is asked last.

    Raises:
        EvaluateError: None has an answer. The error is a peer's refusal, if there is one.
    """
    errors = []
    for peer in sorted(peers, key=lambda each: each.address in _silent):
        _silent.discard(peer.address)
        try:
            return query_peer(peer, identity, channel, chaincode, *args)
        except EvaluateError as error:
            errors.append(error)
            if _is_silence(error):
                _silent.add(peer.address)
    raise min(errors, key=_is_silence)


def _is_silence(error: EvaluateError) -> bool:
    return error.grpc_code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


def query_own_peers(profile: ConnectionProfile, chaincode: str, *args: str | bytes) -> bytes:
    """Return the answer of the first of an organisation's own peers that has one, on participant.json's channel.

    Raises:
        EvaluateError: None of them answered.
        ProfileError: The profile lacks a peer, an identity or participant.json.
    """
    peers = profile.peers or (profile.peer,)  # `peer` raises the fitting error if there is none.
    return query_first_peer(peers, profile.identity, profile.participant.channel, chaincode, *args)


def peer_height(profile: ConnectionProfile, peer: Endpoint) -> int:
    """Return how many blocks a peer has of participant.json's channel; raise `EvaluateError` if it does not say."""
    channel = profile.participant.channel
    answer = query_peer(peer, profile.identity, channel, "qscc", "GetChainInfo", channel)
    return int(ledger_pb2.BlockchainInfo.FromString(answer).height)


def own_peer_heights(profile: ConnectionProfile) -> dict[Endpoint, int]:
    """Return the height of each of the organisation's peers that answers; raise `EvaluateError` if none does."""
    heights: dict[Endpoint, int] = {}
    errors: list[EvaluateError] = []
    for peer in profile.peers or (profile.peer,):
        try:
            heights[peer] = peer_height(profile, peer)
        except EvaluateError as error:
            errors.append(error)
    if not heights:
        raise errors[0]
    return heights


def channel_config(profile: ConnectionProfile) -> ChannelConfig:
    """Return the channel's configuration, as an organisation's own peers have it. It raises as `query_own_peers`."""
    channel = profile.participant.channel
    answer = query_own_peers(profile, "cscc", "GetChannelConfig", channel)
    return ChannelConfig.from_config(channel, protoutil.unmarshal(configtx_pb2.Config, answer))
