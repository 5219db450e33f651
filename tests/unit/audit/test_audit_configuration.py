"""Audits of chains whose channel changes: members come and go, and certificates are renewed and revoked."""

from __future__ import annotations

import datetime
import functools
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from byte_changes import mutations
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding
from devnet_ledgers import CHAINCODE, CHANNEL, organizations
from exported_blocks import block_file
from fabric_protos.common import common_pb2, configtx_pb2, configuration_pb2, policies_pb2
from fabric_protos.msp import msp_config_pb2, msp_principal_pb2
from fabric_protos.peer import policy_pb2
from google.protobuf.timestamp_pb2 import Timestamp
from hypothesis import given
from hypothesis import strategies as st
from signed_chains import CONTRACT, SignedChain, calling, judged, writing
from soaking import fuzz

from fabric_fl.audit import Finding, Verification, archive, verify
from fabric_fl.audit.chain import ChainBroken
from fabric_fl.audit.export import SCHEMA
from fabric_fl.audit.rebuilt_state import SnapshotState
from fabric_fl.audit.roots import root_certificates
from fabric_fl.network.fabric import configupdate
from hlf import policydsl
from hlf.authority import CertificateAuthority, subject_name
from hlf.certificates import certificate_pem
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.lifecycle_tx import ChaincodeDefinition
from hlf.devnet.genesis import genesis_block
from hlf.devnet.identity import Organization
from hlf.identity import Identity, SigningIdentity
from hlf.protoutil import block_data_hash, sign_block

ORG1, ORG2, ORG3, ORDERER = organizations()
PEERS = (ORG1.node, ORG2.node)


@pytest.fixture
def chain() -> Iterator[SignedChain]:
    with closing(SignedChain()) as started:
        yield started


@functools.cache
def org4() -> Organization:
    return Organization.create("org4", "Org4MSP")


def admit(organization: Organization) -> configupdate.Change:
    described = genesis_block(
        CHANNEL,
        [organization],
        ORDERER,
        orderer_address=("localhost", 7050),
        anchor_peers={organization.msp_id: ("localhost", 7051)},
    )
    return configupdate.admit(organization.msp_id, ChannelConfig.from_block(described).config)


def roots(msp_id: str, *authorities: CertificateAuthority) -> configupdate.Change:
    """Put these in place of an organisation's root certificates."""

    def change(config: configtx_pb2.Config) -> None:
        value = config.channel_group.groups["Application"].groups[msp_id].values["MSP"]
        outer = msp_config_pb2.MSPConfig.FromString(value.value)
        inner = msp_config_pb2.FabricMSPConfig.FromString(outer.config)
        inner.root_certs[:] = [authority.certificate_pem for authority in authorities]
        outer.config = inner.SerializeToString()
        value.value = outer.SerializeToString()

    return change


def member(
    authority: CertificateAuthority,
    role: str = "client",
    *,
    ended: datetime.datetime | None = None,
    msp_id: str = "Org1MSP",
) -> SigningIdentity:
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = authority.issue(key.public_key(), subject_name("someone", (role,)), attributes={}, not_after=ended)
    return SigningIdentity(Identity(msp_id, certificate_pem(certificate)), key)


def revoked(*identities: SigningIdentity) -> bytes:
    serials = [
        (identity.identity.certificate.serial_number, datetime.datetime.now(datetime.UTC)) for identity in identities
    ]
    return ORG1.ca.sign_crl(serials).public_bytes(Encoding.PEM)


def places(chain: SignedChain) -> list[tuple[str, str | None, str]]:
    judge, findings = judged(chain.blocks)
    judge.close()
    return [(finding.what, finding.organisation, finding.where) for finding in findings]


def test_admitted_member_can_sign_only_after_its_admission(chain: SignedChain) -> None:
    assert chain.add(calling("early", org4().client, PEERS)) == ["BAD_CREATOR_SIGNATURE"]
    since = chain.height
    chain.configure(admit(org4()))
    assert chain.add(calling("late", org4().client, (org4().node, *PEERS))) == ["VALID"]
    # three of four are the majority now
    assert chain.add(calling("few", org4().client, PEERS)) == ["ENDORSEMENT_POLICY_FAILURE"]

    judge, findings = judged(chain.blocks)

    with closing(judge):
        assert findings == []
        assert judge.roots["Org4MSP"] == {org4().ca.certificate: since}
        assert set(judge.roots["Org1MSP"].values()) == {0}


def test_transaction_flagged_valid_before_its_creators_admission_is_a_finding(chain: SignedChain) -> None:
    chain.add(calling("early", org4().client, PEERS), flags=[0])
    chain.configure(admit(org4()))

    assert places(chain)[0] == ("flags", "Org4MSP", "block 2, transaction 0")


def test_dismissed_members_earlier_transactions_stay_valid_and_later_ones_are_not(chain: SignedChain) -> None:
    assert chain.add(calling("early", ORG3.client, (ORG1.node, ORG3.node))) == ["VALID"]
    chain.configure(configupdate.dismiss("Org3MSP"))
    assert chain.add(calling("late", ORG3.client, PEERS)) == ["BAD_CREATOR_SIGNATURE"]
    assert chain.add(calling("other", ORG1.client, (ORG1.node, ORG3.node))) == ["ENDORSEMENT_POLICY_FAILURE"]
    assert places(chain) == []

    at = chain.height
    chain.add(calling("later", ORG3.client, PEERS), flags=[0])
    assert places(chain)[0] == ("flags", "Org3MSP", f"block {at}, transaction 0")


def test_revoked_identitys_earlier_transactions_stay_valid_and_later_ones_are_not(chain: SignedChain) -> None:
    leaver = member(ORG1.ca)
    assert chain.add(calling("early", leaver, PEERS)) == ["VALID"]
    chain.configure(configupdate.revoke("Org1MSP", revoked(leaver)), [ORG1.admin])
    assert chain.add(calling("late", leaver, PEERS)) == ["BAD_CREATOR_SIGNATURE"]
    assert chain.add(calling("mine", ORG1.client, PEERS)) == ["VALID"]
    assert places(chain) == []

    at = chain.height
    chain.add(calling("later", leaver, PEERS), flags=[0])
    assert places(chain)[0] == ("flags", "Org1MSP", f"block {at}, transaction 0")


class Ed25519Identity(SigningIdentity):
    """A member whose organisation's CA gives out Ed25519 certificates."""

    def sign(self, message: bytes) -> bytes:
        return self.private_key.sign(message)

    @classmethod
    def issued_by(cls, organization: Organization, role: str) -> Ed25519Identity:
        key, authority = ed25519.Ed25519PrivateKey.generate(), organization.ca
        certificate = (
            x509.CertificateBuilder()
            .subject_name(subject_name("someone", (role,)))
            .issuer_name(authority.certificate.subject)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(authority.certificate.not_valid_before_utc)
            .not_valid_after(authority.certificate.not_valid_after_utc)
            .sign(authority.private_key, hashes.SHA256())
        )
        return cls(Identity(organization.msp_id, certificate_pem(certificate)), key)


def test_unknown_endorsers_are_ignored_if_the_others_satisfy_the_policy(chain: SignedChain) -> None:
    """A transaction that was on its way when a member was dismissed, and one with an endorser that is not readable."""
    chain.configure(configupdate.dismiss("Org3MSP"))
    unreadable = SigningIdentity(Identity("Org2MSP", b"no certificate"), ORG2.node.private_key)
    assert chain.add(
        calling("on its way", ORG1.client, (ORG3.node, *PEERS)),
        calling("unreadable", ORG1.client, (*PEERS, unreadable)),
        calling("forged", ORG1.client, (*PEERS, SigningIdentity(ORG2.admin.identity, ORG1.node.private_key))),
    ) == ["VALID", "VALID", "VALID"]
    assert places(chain) == []

    at = chain.height
    chain.add(calling("too few", ORG1.client, (ORG3.node, ORG1.node, unreadable)), flags=[0])
    assert places(chain)[0] == ("flags", "Org1MSP", f"block {at}, transaction 0")


def test_members_with_ed25519_certificates_are_judged_as_fabric_3_does(chain: SignedChain) -> None:
    peer, client = (Ed25519Identity.issued_by(ORG3, role) for role in ("peer", "client"))
    assert chain.add(calling("endorsed", ORG1.client, (ORG1.node, peer))) == ["VALID"]
    assert chain.add(calling("sent", client, PEERS)) == ["VALID"]
    assert places(chain) == []

    forged = SigningIdentity(peer.identity, ORG1.node.private_key)
    assert chain.add(calling("forged", ORG1.client, (ORG1.node, forged))) == ["ENDORSEMENT_POLICY_FAILURE"]
    chain.configure(lacking_capabilities)
    assert chain.add(calling("older", client, PEERS)) == ["BAD_CREATOR_SIGNATURE"]


def lacking_capabilities(config: configtx_pb2.Config) -> None:
    """Make a channel one of Fabric 2.5, which knows no such keys."""
    capabilities = configuration_pb2.Capabilities(capabilities={"V2_0": configuration_pb2.Capability()})
    config.channel_group.values["Capabilities"].value = capabilities.SerializeToString()


def test_a_revoked_endorser_counts_no_more(chain: SignedChain) -> None:
    peer = member(ORG1.ca, "peer")
    assert chain.add(calling("early", ORG2.client, (peer, ORG2.node))) == ["VALID"]
    chain.configure(configupdate.revoke("Org1MSP", revoked(peer)), [ORG1.admin])
    assert chain.add(calling("late", ORG2.client, (peer, ORG2.node))) == ["ENDORSEMENT_POLICY_FAILURE"]
    assert places(chain) == []


def test_renewed_root_is_valid_beside_the_old_one_and_after_its_removal(chain: SignedChain) -> None:
    renewed = CertificateAuthority.create("ca2.org1", "org1")
    newcomer = member(renewed)
    assert chain.add(calling("early", newcomer, PEERS)) == ["BAD_CREATOR_SIGNATURE"]
    both = chain.height
    chain.configure(roots("Org1MSP", ORG1.ca, renewed), [ORG1.admin])
    assert chain.add(calling("new", newcomer, PEERS), calling("old", ORG1.client, PEERS)) == ["VALID", "VALID"]
    chain.configure(roots("Org1MSP", renewed), [ORG1.admin])
    assert chain.add(calling("late", ORG1.client, PEERS)) == ["BAD_CREATOR_SIGNATURE"]
    assert chain.add(calling("newer", newcomer, (member(renewed, "peer"), ORG2.node))) == ["VALID"]

    judge, findings = judged(chain.blocks)

    with closing(judge):
        assert findings == []
        assert judge.roots["Org1MSP"] == {ORG1.ca.certificate: 0, renewed.certificate: both}


def certificates(verification: Verification) -> list[Finding]:
    """Return the findings about root certificates; the only other finding is that the channel has no task."""
    assert [finding.what for finding in verification.findings if finding.what != "certificate"] == ["task"]
    return [finding for finding in verification.findings if finding.what == "certificate"]


def test_every_root_that_ever_counted_has_to_be_one_that_the_reader_trusts(chain: SignedChain, tmp_path: Path) -> None:
    renewed = CertificateAuthority.create("ca2.org1", "org1")
    both = chain.height
    chain.configure(roots("Org1MSP", ORG1.ca, renewed), [ORG1.admin])
    chain.configure(roots("Org1MSP", ORG1.ca), [ORG1.admin])
    chain.configure(configupdate.dismiss("Org3MSP"))
    judge, _ = judged(chain.blocks)
    judge.close()
    files = block_file(chain.blocks)
    about = {
        "blobs": False,
        "chaincode": CONTRACT,
        "channel": CHANNEL,
        "height": chain.height,
        "missing": [],
        "schema": SCHEMA,
        "task": "task-1",
        "withheld": [],
    }
    path = tmp_path / "chain.tar"
    known = [organization.ca.certificate for organization in organizations()]

    archive.write(path, {**about, "chaincode": "fl"}, files | root_certificates(judge.roots))
    verification = verify(path, [*known, renewed.certificate])
    assert certificates(verification) == []
    assert {msp_id: len(digests) for msp_id, digests in verification.roots.items()} == {
        "OrdererMSP": 1,
        "Org1MSP": 2,
        "Org2MSP": 1,
        "Org3MSP": 1,  # which is no longer a member, and signed
    }
    (finding,) = certificates(verify(path, known))
    assert (finding.organisation, finding.where) == ("Org1MSP", f"block {both}")
    assert renewed.certificate.fingerprint(hashes.SHA256()).hex() in finding.message

    strange = CertificateAuthority.create("ca.org9", "org9").certificate
    (finding,) = certificates(verify(path, [*known, renewed.certificate, strange]))
    assert (finding.organisation, finding.where) == (None, strange.subject.rfc4514_string())
    assert (
        finding.message == f"no organisation of the channel has the given {strange.fingerprint(hashes.SHA256()).hex()}"
    )

    everybodys = {(finding.organisation, finding.where) for finding in certificates(verify(path, []))}
    assert everybodys == {(authority, "block 0") for authority in ("OrdererMSP", "Org1MSP", "Org2MSP", "Org3MSP")} | {
        ("Org1MSP", f"block {both}")
    }

    members = root_certificates(judge.roots)
    del members["certificates/Org3MSP.pem"]
    archive.write(path, {**about, "chaincode": "fl"}, files | members)
    (finding,) = certificates(verify(path))
    assert finding.organisation == "Org3MSP"


def test_each_transaction_is_validated_against_the_chaincode_definition_of_its_time(chain: SignedChain) -> None:
    everybody = policydsl.parse("AND('Org1MSP.peer', 'Org2MSP.peer', 'Org3MSP.peer')")
    policy = policy_pb2.ApplicationPolicy(signature_policy=everybody).SerializeToString()
    assert chain.add(calling("early", ORG1.client, PEERS)) == ["VALID"]
    chain.define(ChaincodeDefinition(CONTRACT, "2.0", sequence=2, validation_parameter=policy))
    assert chain.add(calling("few", ORG1.client, PEERS, "2.0")) == ["ENDORSEMENT_POLICY_FAILURE"]
    assert chain.add(calling("late", ORG1.client, (*PEERS, ORG3.node), "2.0")) == ["VALID"]
    assert places(chain) == []


def misdated(chain: SignedChain) -> tuple[int, int]:
    """Return how many blocks of a chain without findings get the note on dates, and the first of them."""
    judge, findings = judged(chain.blocks)
    judge.close()
    assert findings == []
    return judge.misdated_blocks, judge.first_misdated_block


def test_an_expired_certificate_is_only_noted_until_it_is_revoked(chain: SignedChain) -> None:
    ended = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=1)
    client = member(ORG1.ca, ended=ended)
    chain.add(calling("timely", ORG1.client, PEERS))
    assert misdated(chain) == (0, 0)
    assert chain.add(calling("late", client, PEERS)) == ["VALID"]
    assert chain.add(calling("later", ORG1.client, (member(ORG1.ca, "peer", ended=ended), ORG2.node))) == ["VALID"]
    assert misdated(chain) == (2, 3)

    chain.configure(configupdate.revoke("Org1MSP", revoked(client)))
    chain.add(calling("revoked", client, PEERS), flags=[0])
    assert places(chain)[0] == ("flags", "Org1MSP", "block 6, transaction 0")


@pytest.mark.parametrize("seconds", [0, 2**33, 2**40, 2**62, -(2**62)])
def test_no_time_that_a_sender_states_is_a_finding(chain: SignedChain, monkeypatch, seconds: int) -> None:
    with monkeypatch.context() as clock:
        clock.setattr(Timestamp, "FromMicroseconds", lambda stated, _: setattr(stated, "seconds", seconds))
        transactions = calling("any time", ORG1.client, PEERS), writing("key", ORG1.client, PEERS)
    assert chain.add(*transactions) == ["VALID", "VALID"]
    assert misdated(chain) == (1, 2)
    with chain.ledger.snapshot() as snapshot:
        assert [each.timestamp_ms for each in SnapshotState(snapshot, CHAINCODE).history("key")] == [seconds * 1000]


def test_the_orderers_pointer_to_the_configuration_is_not_used(chain: SignedChain) -> None:
    chain.add(calling("one", ORG1.client, PEERS))
    block = common_pb2.Block.FromString(chain.blocks[-1])
    sign_block(block, ORDERER.node, last_config=1)
    chain.blocks[-1] = block.SerializeToString()

    assert places(chain) == []


def smart_bft(consenters: dict[int, SigningIdentity], needed: int) -> configupdate.Change:
    """Let so many of these orderers' signatures make a block valid, as configtxgen writes it."""

    def change(config: configtx_pb2.Config) -> None:
        orderer = config.channel_group.groups["Orderer"]
        mapping = configuration_pb2.Orderers()
        policy = policies_pb2.SignaturePolicyEnvelope()
        policy.rule.n_out_of.n = needed
        for index, (number, consenter) in enumerate(consenters.items()):
            certificate = certificate_pem(consenter.identity.certificate)
            mapping.consenter_mapping.add(id=number, msp_id="OrdererMSP", identity=certificate)
            principal = msp_principal_pb2.MSPPrincipal.IDENTITY
            policy.identities.add(principal_classification=principal, principal=consenter.serialize())
            policy.rule.n_out_of.rules.add(signed_by=index)
        orderer.values["Orderers"].value = mapping.SerializeToString()
        orderer.values["Orderers"].mod_policy = "Admins"
        validation = orderer.policies["BlockValidation"].policy
        validation.type, validation.value = policies_pb2.Policy.SIGNATURE, policy.SerializeToString()

    return change


def test_the_channels_copy_of_a_consenters_certificate_may_expire(chain: SignedChain) -> None:
    ended = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=1)
    consenters = {1: member(ORDERER.ca, "orderer", ended=ended, msp_id="OrdererMSP")}
    chain.configure(smart_bft(consenters, 1))
    chain.consenters = consenters
    chain.add(calling("late", ORG1.client, PEERS))

    assert misdated(chain) == (0, 0)


@pytest.mark.parametrize(("transaction", "count"), [(calling, 1), (writing, 0)])
def test_only_judged_transactions_date_a_raft_orderers_certificate(chain: SignedChain, transaction, count) -> None:
    ended = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=1)
    chain.add(transaction("late", ORG1.client, PEERS))
    block = common_pb2.Block.FromString(chain.blocks[-1])
    sign_block(block, member(ORDERER.ca, "orderer", ended=ended, msp_id="OrdererMSP"), last_config=0)
    chain.blocks[-1] = block.SerializeToString()

    assert misdated(chain)[0] == count


def orderers(*numbers: int) -> dict[int, SigningIdentity]:
    return {number: member(ORDERER.ca, "orderer", msp_id="OrdererMSP") for number in numbers}


def test_blocks_of_smart_bft_orderers_need_as_many_of_them_as_the_channel_says(chain: SignedChain) -> None:
    four = orderers(1, 2, 3, 4)
    chain.configure(smart_bft(four, needed=3))
    chain.consenters = {number: four[number] for number in (1, 2, 4)}
    assert chain.add(calling("one", ORG1.client, PEERS)) == ["VALID"]
    chain.consenters |= orderers(9)  # what somebody else signed says nothing
    assert chain.add(calling("two", ORG1.client, PEERS)) == ["VALID"]
    chain.consenters |= orderers(3)  # Peers also ignore an invalid signature beside enough valid ones.
    chain.add(calling("surplus", ORG1.client, PEERS))
    assert places(chain) == []

    at = chain.height
    chain.consenters = {1: four[1], 2: four[2], 4: four[3]}  # one signs in another's name
    chain.add(calling("three", ORG1.client, PEERS))
    assert places(chain) == [("orderer", None, f"block {at}")]


def test_too_few_smart_bft_orderers_make_no_block(chain: SignedChain) -> None:
    four = orderers(1, 2, 3, 4)
    chain.configure(smart_bft(four, needed=3))
    at = chain.height
    chain.consenters = {number: four[number] for number in (1, 2)}
    chain.add(calling("one", ORG1.client, PEERS))
    assert places(chain) == [("orderer", None, f"block {at}")]


REFUSED: dict[str, dict[str, object]] = {
    "one administrator of three": {"signers": [ORG1.admin]},
    "the orderer alone": {"signers": [ORDERER.admin]},
    "nobody": {"signers": []},
    "members who are not administrators": {"signers": [ORG1.client, ORG2.client, ORG3.node]},
    "the same administrator twice": {"signers": [ORG1.admin, ORG1.admin]},
    "a skipped configuration": {"sequence": 2},
    "an update of another channel": {"channel": "other"},
    "more than the update gives": {"held": roots("Org2MSP", ORG1.ca)},
    "a transaction of nobody's": {"submitter": member(CertificateAuthority.create("ca.nobody", "nobody"))},
}


@pytest.mark.parametrize("lie", REFUSED.values(), ids=REFUSED)
def test_unauthorised_configuration_block_breaks_the_chain(chain: SignedChain, lie: dict[str, object]) -> None:
    chain.add(calling("early", ORG1.client, PEERS))
    at = chain.height
    chain.configure(admit(org4()), **lie)
    chain.add(calling("late", org4().client, PEERS), flags=[0])

    with pytest.raises(ChainBroken) as broken:
        judged(chain.blocks)

    assert (broken.value.finding.what, broken.value.finding.where) == ("configuration", f"block {at}")


def test_replayed_configuration_update_breaks_the_chain(chain: SignedChain) -> None:
    """What was signed builds on one configuration, so that nobody can bring it back after it was undone."""
    before = chain.config.config
    chain.configure(configupdate.dismiss("Org3MSP"))
    chain.configure(lambda config: config.CopyFrom(before), [ORG1.admin, ORG2.admin])
    at = chain.height
    chain.repeat(2)

    with pytest.raises(ChainBroken) as broken:
        judged(chain.blocks)

    assert (broken.value.finding.what, broken.value.finding.where) == ("configuration", f"block {at}")
    assert "another version" in broken.value.finding.message


@functools.cache
def changed_channel() -> list[bytes]:
    """A first block, a definition, and a configuration block."""
    with closing(SignedChain()) as chain:
        chain.configure(admit(org4()))
        return chain.blocks


@pytest.mark.soak
@pytest.mark.filterwarnings("ignore:Attribute's length:UserWarning")  # of cryptography, about a changed certificate
@given(st.sampled_from([0, 1, 2]), st.data())
@fuzz(60)
def test_mutated_block_never_crashes_the_chain_check(number: int, data: st.DataObject) -> None:
    good = changed_channel()
    block = data.draw(mutations(good[number]))
    if block == good[number]:
        return
    try:
        judge, findings = judged([*good[:number], block])
    except ChainBroken:
        return
    judge.close()
    # of a first block nobody vouches for anything but who trusts its certificates, and who names it next
    assert findings or number == 0


@pytest.mark.soak
@pytest.mark.filterwarnings("ignore:Attribute's length:UserWarning")
@given(st.integers(0), st.integers(0, 7))
@fuzz(60)
def test_flipped_bit_in_a_configuration_is_always_a_finding(position: int, bit: int) -> None:
    """In a block that was hashed and signed anew by its orderer."""
    good = changed_channel()
    block = common_pb2.Block.FromString(good[2])
    content = bytearray(block.data.data[0])
    content[position % len(content)] ^= 1 << bit
    block.data.data[0] = bytes(content)
    block.header.data_hash = block_data_hash(block.data)
    sign_block(block, ORDERER.node, last_config=2)
    try:
        judge, findings = judged([*good[:2], block.SerializeToString()])
        judge.close()
    except ChainBroken as broken:
        findings = [broken.finding]
    assert {finding.where.partition(",")[0] for finding in findings} == {"block 2"}
