"""A client that trusts a pinned configuration accepts only roots that the channel's administrators have signed."""

from contextlib import closing

import pytest
from devnet_ledgers import CHANNEL, organizations
from fabric_protos.common import ledger_pb2
from fabric_protos.msp import msp_config_pb2
from signed_chains import SignedChain, writing

from fabric_fl.network.fabric import configupdate
from hlf.devnet.identity import Organization
from hlf.errors import FabricError
from hlf.gateway.pinned_roots import PinnedRoots
from hlf.identity import InvalidIdentity

ORG1, ORG2, ORG3, ORDERER = organizations()
NEWCOMER, IMPOSTOR = Organization.create("org9", "Org9MSP"), Organization.create("org2", "Org2MSP")


@pytest.fixture
def chain():
    with closing(SignedChain()) as made:
        yield made


@pytest.fixture
def roots(chain):
    def query(function, channel, number=None):
        assert channel == CHANNEL
        info = ledger_pb2.BlockchainInfo(height=len(chain.blocks))
        return info.SerializeToString() if function == "GetChainInfo" else chain.blocks[int(number)]

    return PinnedRoots(chain.blocks[0], query)


def with_root_of(organization):
    """Return the change that gives an organisation's MSP ID its root, as a new member if it is none."""

    def change(config):
        members = config.channel_group.groups["Application"].groups
        if organization.msp_id not in members:
            members[organization.msp_id].CopyFrom(members["Org3MSP"])
        value = members[organization.msp_id].values["MSP"]
        outer = msp_config_pb2.MSPConfig.FromString(value.value)
        inner = msp_config_pb2.FabricMSPConfig.FromString(outer.config)
        inner.name, inner.root_certs[:] = organization.msp_id, [organization.ca.certificate_pem]
        outer.config = inner.SerializeToString()
        value.value = outer.SerializeToString()

    return change


def dismiss_org3(config):
    del config.channel_group.groups["Application"].groups["Org3MSP"]


def test_a_later_member_is_known_through_the_signed_changes_and_a_former_one_stays(chain, roots):
    with pytest.raises(InvalidIdentity):
        roots.require(NEWCOMER.client.identity)
    chain.configure(with_root_of(NEWCOMER))
    chain.add(writing("between", ORG1.client, [ORG1.node, ORG2.node]))
    chain.configure(dismiss_org3, [ORG1.admin, ORG2.admin, ORG3.admin])

    for organization in (NEWCOMER, ORG2, ORG3):
        roots.require(organization.client.identity)


def test_a_certificate_of_another_ca_is_rejected(roots):
    with pytest.raises(InvalidIdentity, match="unknown authority"):
        roots.require(IMPOSTOR.client.identity)


@pytest.mark.parametrize("forged", [IMPOSTOR, NEWCOMER], ids=["replaces a root", "invents a member"])
def test_one_operator_cannot_change_the_roots(chain, roots, forged):
    chain.configure(with_root_of(forged), [ORG1.admin])

    with pytest.raises(FabricError, match="does not follow from the pinned one") as refused:
        roots.require(forged.client.identity)

    assert refused.value.code == "FL-LEDGER-ROOTS"
    roots.require(ORG2.client.identity)


def test_a_block_that_holds_more_than_its_signed_update_is_rejected(chain, roots):
    chain.configure(with_root_of(NEWCOMER), held=with_root_of(IMPOSTOR))

    with pytest.raises(FabricError, match="gives another configuration than it holds"):
        roots.require(IMPOSTOR.client.identity)


@pytest.mark.parametrize("forged", [IMPOSTOR, NEWCOMER], ids=["another member", "an invented one"])
def test_an_operator_cannot_give_its_own_msp_another_id(chain, roots, forged):
    def pose(config):
        other = configupdate.with_change(config, with_root_of(forged)).channel_group.groups["Application"]
        own = config.channel_group.groups["Application"].groups["Org1MSP"]
        own.values["MSP"].value = other.groups[forged.msp_id].values["MSP"].value

    chain.configure(pose, [ORG1.admin])

    with pytest.raises(FabricError, match=f"it changes the MSP ID Org1MSP to {forged.msp_id}"):
        roots.require(forged.client.identity)


@pytest.mark.parametrize("forged", [IMPOSTOR, NEWCOMER], ids=["another member", "an invented one"])
def test_the_operator_of_the_orderers_cannot_add_a_member_among_them(chain, roots, forged):
    def add(config):
        other = configupdate.with_change(config, with_root_of(forged)).channel_group.groups["Application"]
        config.channel_group.groups["Orderer"].groups["Added"].CopyFrom(other.groups[forged.msp_id])

    chain.configure(add, [ORDERER.admin])

    with pytest.raises((FabricError, InvalidIdentity), match=r"two MSPs with the ID Org2MSP|Org9MSP is not defined"):
        roots.require(forged.client.identity)
