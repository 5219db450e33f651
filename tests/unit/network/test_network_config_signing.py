"""A channel's own policy decides its membership: no vote or file replaces an administrator's signature."""

from __future__ import annotations

import pytest

from fabric_fl.network.fabric import configupdate
from fabric_fl.network.fabric.config_signing import is_signed, sign, signed_update
from hlf.channel.channelconfig import BatchSettings, ChannelConfig
from hlf.devnet.genesis import genesis_block, member_group
from hlf.devnet.identity import Organization

MEMBERS = [Organization.create(f"org{n}", f"Org{n}MSP") for n in (1, 2, 3)]
GUESTS = [Organization.create(f"guest{n}", f"Guest{n}MSP") for n in (1, 2)]
ORDERER = Organization.create("orderer", "OrdererMSP", node_role="orderer")


def channel(members: list[Organization]) -> ChannelConfig:
    """Return the configuration of a channel that these have founded."""
    anchors = {each.msp_id: ("localhost", 7051) for each in members}
    batch = BatchSettings(500, 2**20, 2**20, 0.1)
    return ChannelConfig.from_block(
        genesis_block("fl", members, ORDERER, orderer_address=("localhost", 7050), anchor_peers=anchors, batch=batch)
    )


def admission(now: ChannelConfig, guest: Organization) -> bytes:
    """Return the change that admits a guest."""

    def change(config) -> None:
        group = member_group(guest, ("localhost", 9051))
        config.channel_group.groups["Application"].groups[guest.msp_id].CopyFrom(group)

    return configupdate.difference("fl", now.config, configupdate.with_change(now.config, change))


@pytest.fixture(scope="module")
def now() -> ChannelConfig:
    return channel(MEMBERS)


def test_a_majority_of_administrators_completes_a_change(now: ChannelConfig) -> None:
    change = admission(now, GUESTS[0])
    signatures = {each.msp_id: sign(change, each.admin) for each in MEMBERS[:2]}

    assert signed_update(now, change, {"Org1MSP": signatures["Org1MSP"]}) is None
    signed = signed_update(now, change, signatures)
    assert signed is not None
    assert (signed.config_update, len(signed.signatures)) == (change, 2)


def test_only_another_administrators_signature_of_the_same_change_counts(now: ChannelConfig) -> None:
    change = admission(now, GUESTS[0])
    own = {"Org1MSP": sign(change, MEMBERS[0].admin)}
    others = {
        "somebody who is no administrator": sign(change, MEMBERS[1].client),
        "the newcomer itself": sign(change, GUESTS[0].admin),
        "the same administrator again": sign(change, MEMBERS[0].admin),
        "an administrator about somebody else": sign(admission(now, GUESTS[1]), MEMBERS[1].admin),
        "no signature": "c2lnbmF0dXJl",
        "no base64": "?",
    }

    assert {who: signed_update(now, change, own | {"Org2MSP": text}) for who, text in others.items()} == dict.fromkeys(
        others
    )


def test_signature_made_before_another_change_is_stale(now: ChannelConfig) -> None:
    early = sign(admission(now, GUESTS[0]), MEMBERS[0].admin)
    now_four = channel([*MEMBERS, GUESTS[1]])

    assert is_signed(early, admission(now, GUESTS[0]))
    assert not is_signed(early, admission(now_four, GUESTS[0]))
