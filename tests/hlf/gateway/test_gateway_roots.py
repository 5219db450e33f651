"""A channel's root certificates are taken from a majority of organisations, not only from the caller's peer."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from devnet_ledgers import CHANNEL, genesis, organizations
from fabric_protos.common import common_pb2

from hlf.channel.channelconfig import ChannelConfig
from hlf.devnet.genesis import genesis_block
from hlf.devnet.identity import Organization
from hlf.errors import FabricError
from hlf.gateway import roots
from hlf.gateway.errors import EvaluateError
from hlf.gateway.roots import ChannelRoots
from hlf.identity import InvalidIdentity
from hlf.profile import Endpoint


def configuration(block: common_pb2.Block) -> bytes:
    data: bytes = ChannelConfig.from_block(block).config.SerializeToString()
    return data


@pytest.fixture(scope="module")
def impostor() -> Organization:
    """Somebody who calls itself Org2MSP and has made the root of its certificates itself."""
    return Organization.create("org2", "Org2MSP")


@pytest.fixture(scope="module")
def honest() -> bytes:
    return configuration(common_pb2.Block.FromString(genesis()))


@pytest.fixture(scope="module")
def forged(impostor: Organization) -> bytes:
    org1, _, org3, orderer = organizations()
    peer = ("localhost", 7051)
    anchors = dict.fromkeys(("Org1MSP", "Org2MSP", "Org3MSP"), peer)
    return configuration(
        genesis_block(CHANNEL, [org1, impostor, org3], orderer, orderer_address=peer, anchor_peers=anchors)
    )


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return the roots of a channel whose organisations' peers answer so; None for one that does not answer."""

    def made(*answers: bytes | None, **guests: int) -> ChannelRoots:
        def ask(peer: Endpoint, *_: object) -> bytes:
            answer = answers[int(peer.name)]
            if answer is None:
                raise EvaluateError("nobody listens", grpc_code=grpc.StatusCode.UNAVAILABLE)
            return answer

        monkeypatch.setattr(roots, "query_peer", ask)
        numbers = {f"Org{number + 1}MSP": number for number in range(len(answers))} | guests
        peers = {msp_id: (Endpoint(str(number), f"peer{number}:7051", None),) for msp_id, number in numbers.items()}
        return ChannelRoots(SimpleNamespace(organisations=peers, identity=None), CHANNEL)  # type: ignore[arg-type]

    return made


def test_a_certificate_is_accepted_only_under_the_majoritys_roots(
    asked: Any, honest: bytes, forged: bytes, impostor: Organization
) -> None:
    for answers in ([forged, honest, honest], [None, honest, honest], [b"\xff", honest, honest]):
        roots = asked(*answers)
        roots.require(organizations()[1].client.identity)
        with pytest.raises(InvalidIdentity):
            roots.require(impostor.client.identity)


def test_no_certificate_is_accepted_without_a_majority_for_the_roots(
    asked: Any, honest: bytes, forged: bytes, impostor: Organization
) -> None:
    with pytest.raises(FabricError, match="FL-LEDGER-ROOTS"):
        asked(honest, forged).require(impostor.client.identity)
    with pytest.raises(EvaluateError, match="nobody listens"):
        asked(forged, None, None).require(impostor.client.identity)


def test_a_profile_with_only_its_own_peers_trusts_their_roots(asked: Any, honest: bytes) -> None:
    asked(honest).require(organizations()[2].client.identity)


def test_a_peer_that_a_guest_also_names_counts_once(
    asked: Any, honest: bytes, forged: bytes, impostor: Organization
) -> None:
    with pytest.raises(FabricError, match="FL-LEDGER-ROOTS"):
        asked(forged, honest, GuestMSP=0).require(impostor.client.identity)
    asked(forged, honest, honest, GuestMSP=0, OtherGuestMSP=0).require(organizations()[1].client.identity)
