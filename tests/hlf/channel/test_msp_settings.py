"""Each field of a channel's `FabricMSPConfig` takes effect. test_msp_beside_fabric.py compares them with a peer."""

import hashlib

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from drawn_msps import authority, issue, revocation_list
from foreign_channel import edited_msp, first_block

from hlf import signing
from hlf.certificate_chain import normalised_der
from hlf.certificates import key_usage
from hlf.channel.channelconfig import ChannelConfig
from hlf.devnet.identity import Organization
from hlf.identity import NODE_OUS, Identity

ORG = Organization.create("org1", "Org1MSP")
ROOT = authority(None, "root")
LEDGER, MAIL = authority(ROOT, "ledger"), authority(ROOT, "mail")
CLIENT = {"member", "client"}


def msp_with(*intermediates, root=ROOT, **fields):
    def change(config):
        with edited_msp(config, ORG.msp_id) as msp:
            msp.root_certs[:], msp.intermediate_certs[:] = [root.pem], [each.pem for each in intermediates]
            msp.MergeFrom(type(msp)(**fields))

    return ChannelConfig.from_block(first_block("fl", [ORG], change)).msps[ORG.msp_id]


def client_of(issuer, *extensions):
    return issue(issuer, "ann", ["client"], *extensions)


def roles(msp, holder):
    return {role for role in ("member", *NODE_OUS) if msp.satisfies(Identity(ORG.msp_id, holder.pem), role)}


def test_only_the_lowest_cas_issue_identities():
    assert roles(msp_with(), client_of(ROOT)) == roles(msp_with(LEDGER), client_of(LEDGER)) == CLIENT
    assert not roles(msp_with(LEDGER), client_of(ROOT))


def test_a_certificate_with_two_chains_is_refused():
    assert not roles(msp_with(LEDGER, authority(ROOT, "ledger", key=LEDGER.key)), client_of(LEDGER))


def test_a_ca_needs_the_right_to_sign_and_room_in_its_roots_path_length():
    limited = authority(ROOT, "limited", (key_usage(crl_sign=True), True))
    assert not roles(msp_with(limited), client_of(limited))
    for length, expected in ((0, set()), (1, CLIENT)):
        root = authority(None, "root", key=ROOT.key, path_length=length)
        assert roles(msp_with(LEDGER, root=root), client_of(LEDGER)) == expected


@pytest.mark.parametrize(("host", "expected"), [("a.bank.example", CLIENT), ("abank.example", set()), (None, set())])
def test_name_constraints_apply(host, expected):
    limited = authority(ROOT, "limited", (x509.NameConstraints([x509.DNSName("bank.example")], None), True))
    names = [(x509.SubjectAlternativeName([x509.DNSName(host)]), False)] if host else []
    assert roles(msp_with(limited), client_of(limited, *names)) == expected


def test_a_role_has_the_configured_name_and_ca():
    unit = {"organizational_unit_identifier": "Client", "certificate": LEDGER.pem}
    msp = msp_with(LEDGER, MAIL, fabric_node_ous={"client_ou_identifier": unit})

    assert roles(msp, issue(LEDGER, "ann", ["Client"])) == CLIENT
    assert not roles(msp, issue(MAIL, "ann", ["Client"]))
    assert not roles(msp, client_of(LEDGER))


def test_a_member_needs_one_of_the_required_units_from_its_ca():
    unit = {"organizational_unit_identifier": "research", "certificate": LEDGER.pem}
    msp = msp_with(LEDGER, MAIL, organizational_unit_identifiers=[unit])

    assert roles(msp, issue(LEDGER, "ann", ["client", "research"])) == CLIENT
    assert not roles(msp, issue(MAIL, "ann", ["client", "research"]))
    assert not roles(msp, client_of(LEDGER))


@pytest.mark.parametrize(("key_of", "expected"), [(ROOT, [False, True]), (MAIL, [True, True]), (None, [False, False])])
def test_a_revocation_list_is_matched_by_its_key_identifier(key_of, expected):
    listed, other = client_of(ROOT), client_of(ROOT)
    crl = revocation_list(ROOT, listed.certificate.serial_number, key_of=key_of, name_of=MAIL)
    msp = msp_with(revocation_list=[crl.public_bytes(Encoding.DER)])

    assert [bool(roles(msp, each)) for each in (listed, other)] == expected


def test_the_configured_hashes_are_used():
    msp = msp_with(crypto_config={"signature_hash_family": "SHA3", "identity_identifier_hash_function": "SHA384"})
    holder = client_of(ROOT)
    identity = Identity(ORG.msp_id, holder.pem)

    assert msp.verify(identity, b"text", signing.sign_digest(holder.key, hashlib.sha3_256(b"text").digest()))
    assert not msp.verify(identity, b"text", signing.sign(holder.key, b"text"))
    assert msp.certifiers_identifier(identity) == hashlib.sha384(ROOT.certificate.public_bytes(Encoding.DER)).digest()


def test_a_normalised_certificate_has_a_valid_signature_with_low_s():
    high = authority(ROOT, "high", is_high_s=True).certificate
    low = x509.load_der_x509_certificate(normalised_der(high, ROOT.certificate))

    low.verify_directly_issued_by(ROOT.certificate)
    assert signing.is_low_s(low.signature)
