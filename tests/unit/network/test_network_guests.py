"""Guests in consortium.yaml and in the channel's policies."""

from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from devnet_ledgers import organizations
from fabric_protos.common import common_pb2, policies_pb2
from fabric_protos.msp import msp_config_pb2
from signed_chains import SignedChain

from fabric_fl.ledger.receipts import members_with_peers
from fabric_fl.network import Consortium
from fabric_fl.network.consortium import Guest
from fabric_fl.network.consortiumfile import read_consortium
from fabric_fl.network.errors import ConsortiumError
from fabric_fl.network.fabric import configupdate
from fabric_fl.network.membership.consortium_writer import render_consortium, with_member, with_store, without_member
from fabric_fl.network.membership.invitation import Request
from fabric_fl.network.store.readers import readers_with
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.configvalidator import ConfigUpdateRefused, check_update
from hlf.channel.signaturecache import SignatureCache

ORG1, ORG2, ORG3, _ = organizations()
CLINIC = Guest("clinic", "ClinicMSP", "org1", "https://localhost:7053/Org1MSP/guests/ClinicMSP")
LAB = Guest("lab", "LabMSP", "org2", "s3://lab/blobs", quota_gb=3)
TEXT = "# ours\n" + render_consortium(Consortium.default(3))


def test_guests_are_added_and_removed_and_the_comments_stay():
    both = with_member(with_member(TEXT, CLINIC), LAB)

    consortium = read_consortium(both)
    assert (consortium.guests, consortium.msp_ids) == ((CLINIC, LAB), ("Org1MSP", "Org2MSP", "Org3MSP"))
    assert both.startswith(TEXT)
    assert Consortium.from_json(consortium.to_json()) == consortium
    assert without_member(without_member(both, "lab"), "clinic") == TEXT
    assert read_consortium(without_member(both, "org1")).guests == (LAB,)


def test_a_consortium_without_guests_has_the_record_that_earlier_releases_compare():
    assert "guests" not in Consortium.default(3).to_json()


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"operator": "org7"}, "one of org1, org2, org3"),
        ({"name": "org2"}, "already uses it"),
        ({"msp_id": "Org3MSP"}, "already uses it"),
    ],
)
def test_a_guest_needs_an_operator_and_its_own_names(change, said):
    with pytest.raises(ConsortiumError, match=said):
        with_member(TEXT, replace(CLINIC, **change))


@pytest.mark.parametrize("name", ["org2", "clinic"])
def test_a_stores_address_is_added_and_changed_in_place(name):
    text = with_member(TEXT, CLINIC)
    for url in ("https://a.example", "s3://b/c"):
        text = with_store(text, name, url)

    assert [member.name for member in read_consortium(text).members if member.blobs == "s3://b/c"] == [name]
    assert text.startswith("# ours\n")
    assert "a.example" not in text


def test_a_guests_request_names_its_operator_and_what_it_has_pinned():
    request = Request("ab" * 32, "Clinic", "", CLINIC, "ROOT", f"7:{'c' * 64}")

    assert Request.from_text(request.text) == request
    assert replace(request, pinned=f"7:{'d' * 64}").words != request.words


@pytest.fixture
def chain():
    """A channel of org1 and org2, with org3 as its guest."""
    with closing(SignedChain()) as made:
        described = made.config.config
        made.configure(configupdate.dismiss("Org3MSP"))
        made.configure(configupdate.keeping_guests_out(configupdate.admit_guest("Org3MSP", described), "majority"))
        yield made


@pytest.mark.parametrize("consortium", [(), ("Org1MSP", "Org2MSP"), ("Org1MSP", "Org2MSP", "Org3MSP")])
def test_a_guest_is_not_asked_for_a_models_receipt_even_if_it_is_in_the_consortium(chain, consortium):
    assert sorted(members_with_peers(chain.config, consortium)) == ["Org1MSP", "Org2MSP"]


@pytest.mark.parametrize(
    ("policy", "role"), [("Endorsement", "node"), ("LifecycleEndorsement", "node"), ("Admins", "admin")]
)
def test_a_guest_counts_in_no_majority(chain, policy, role):
    def suffices(*members):
        return chain.config.evaluate(policy, [getattr(member, role).identity for member in members])

    assert [suffices(ORG1, ORG2), suffices(ORG1, ORG3)] == [True, False]
    assert chain.config.evaluate("Writers", [ORG3.client.identity])


def test_a_guest_cannot_give_itself_a_policy_for_endorsements(chain):
    def promote(config):
        members = config.channel_group.groups["Application"].groups
        members["Org3MSP"].policies["Endorsement"].CopyFrom(members["Org3MSP"].policies["Writers"])

    before = chain.config
    chain.configure(promote, [ORG3.admin])

    with pytest.raises(ConfigUpdateRefused, match="/Channel/Application/Admins is not satisfied"):
        check_update(before, common_pb2.Block.FromString(chain.blocks[-1]), SignatureCache(before.msps))


def test_the_usual_policies_return_when_the_last_guest_leaves(chain):
    founded = ChannelConfig.from_block(common_pb2.Block.FromString(chain.blocks[0]))

    chain.configure(configupdate.keeping_guests_out(configupdate.dismiss("Org3MSP"), "majority"))

    before, now = (each.config.channel_group.groups["Application"].policies for each in (founded, chain.config))
    assert {name: now[name].policy for name in now} == {name: before[name].policy for name in before}


def test_an_implicit_policy_that_was_changed_by_hand_keeps_its_rule_without_the_guest():
    with closing(SignedChain()) as made:
        config = configupdate.with_change(made.config.config, configupdate.dismiss("Org3MSP"))
        any_admin = policies_pb2.ImplicitMetaPolicy(sub_policy="Admins", rule="ANY").SerializeToString()
        config.channel_group.groups["Application"].policies["Admins"].policy.value = any_admin
        configupdate.keeping_guests_out(configupdate.admit_guest("Org3MSP", made.config.config), "majority")(config)

    changed = ChannelConfig.from_config("fl", config)
    assert [changed.evaluate("Admins", [each.admin.identity]) for each in (ORG2, ORG3)] == [True, False]


@pytest.mark.parametrize("has_roles", [True, False])
def test_a_member_that_copies_anothers_root_locks_nobody_out_and_undoes_no_revocation(chain, has_roles):
    def copy_root(config):
        value = config.channel_group.groups["Application"].groups["Org1MSP"].values["MSP"]
        outer = msp_config_pb2.MSPConfig.FromString(value.value)
        inner = msp_config_pb2.FabricMSPConfig.FromString(outer.config)
        inner.root_certs.append(ORG2.ca.certificate_pem)
        inner.fabric_node_ous.enable = has_roles
        outer.config = inner.SerializeToString()
        value.value = outer.SerializeToString()

    def readers():
        found = readers_with(chain.config, ORG2.client.identity.certificate_pem, chain.config.organizations)
        return [reader.msp_id for reader in found]

    chain.configure(copy_root)
    assert "Org2MSP" in readers()

    crl = ORG2.ca.sign_crl([(ORG2.client.identity.certificate.serial_number, datetime.now(UTC))])
    chain.configure(configupdate.revoke("Org2MSP", crl.public_bytes(Encoding.PEM)))
    assert readers() == []
