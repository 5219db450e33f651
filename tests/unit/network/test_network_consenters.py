"""A channel's orderers: the single steps that change them, and the motions that ask for a change."""

import hashlib
import json
import ssl
from dataclasses import replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from fabric_protos.common import configuration_pb2, policies_pb2
from fabric_protos.msp.msp_principal_pb2 import MSPRole
from raft_channels import ROOTS, channel_with, new_orderer, with_key_of

from fabric_fl.network.consortium import Address
from fabric_fl.network.fabric.configupdate import with_change
from fabric_fl.network.fabric.consenters import Consenter, consenters_of, fault_tolerance, next_step
from fabric_fl.network.membership.orderer_motion import OrdererMotion, newest_motions
from fl_chaincode.records import Motion
from hlf.certificates import certificate_pem

A, B, C = (new_orderer(name, f"{name.lower()}.example:7050") for name in "ABC")
NEW_B = new_orderer("B", "b.example:7050")
SECOND_B = new_orderer("B", "b.example:8050")


def steps(config, member, wanted):
    """Return the configuration after each step that leads to a member's wanted orderers."""
    configs = []
    while (change := next_step(config, member, ROOTS[member], wanted)) is not None:
        configs.append(config := with_change(config, change))
        assert len(configs) < 5
    return configs


def endpoints(config):
    return {
        name: list(configuration_pb2.OrdererAddresses.FromString(group.values["Endpoints"].value).addresses)
        for name, group in config.channel_group.groups["Orderer"].groups.items()
    }


def with_bytes_replaced(orderer, old: str, new: str) -> str:
    """Return an orderer's certificate with some bytes replaced, which are given in hexadecimal."""
    der = ssl.PEM_cert_to_DER_cert(orderer.certificate)
    assert bytes.fromhex(old) in der
    return ssl.DER_cert_to_PEM_cert(der.replace(bytes.fromhex(old), bytes.fromhex(new)))


def test_an_orderer_belongs_to_the_member_whose_ca_has_issued_its_certificate():
    config = channel_with(A=[A, C], B=[B])  # A lists C's address among its endpoints.

    assert consenters_of(config) == [A, C, B]
    assert [consenters_of(config, ROOTS[name]) for name in "ABC"] == [[A], [B], [C]]
    assert not Consenter(A.address, "no certificate").is_issued_by(ROOTS["A"])


def test_a_certificate_that_only_names_the_members_ca_has_the_same_key_but_is_not_the_members():
    real = x509.load_pem_x509_certificate(A.certificate.encode())
    dates = (real.not_valid_before_utc, real.not_valid_after_utc)
    builder = x509.CertificateBuilder(real.issuer, real.subject, real.public_key(), 1, *dates)
    signed = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    other = Consenter(A.address, certificate_pem(signed).decode())

    assert other.key == A.key != B.key
    assert not other.is_issued_by(ROOTS["A"])


def test_a_members_first_orderer_makes_it_an_ordering_organisation():
    (after,) = steps(channel_with(A=[A]), "B", [B])

    assert consenters_of(after) == [A, B]
    assert endpoints(after) == {"A": ["a.example:7050"], "B": ["b.example:7050"]}
    group, roles = after.channel_group.groups["Orderer"].groups["B"], {}
    assert group.values["MSP"].value == ROOTS["B"]
    assert {each.mod_policy for each in (group, *group.values.values(), *group.policies.values())} == {"Admins"}
    for name, policy in group.policies.items():
        (identity,) = policies_pb2.SignaturePolicyEnvelope.FromString(policy.policy.value).identities
        roles[name] = MSPRole.FromString(identity.principal)
    assert roles == {
        "Readers": MSPRole(msp_identifier="B", role=MSPRole.MEMBER),
        "Writers": MSPRole(msp_identifier="B", role=MSPRole.ORDERER),
        "Admins": MSPRole(msp_identifier="B", role=MSPRole.ADMIN),
    }


def test_an_orderer_with_a_new_key_is_removed_first_and_then_added():
    removed, added = steps(channel_with(A=[A], B=[B], C=[C]), "B", [NEW_B])

    assert consenters_of(removed) == [A, C]
    assert consenters_of(added) == [A, C, NEW_B]
    assert endpoints(removed)["B"] == endpoints(added)["B"] == ["b.example:7050"]


def test_orderers_leave_one_at_a_time_and_the_last_one_ends_the_ordering_organisation():
    first, second = steps(channel_with(A=[A], B=[B, SECOND_B]), "B", [])

    assert (consenters_of(first), endpoints(first)["B"]) == ([A, SECOND_B], ["b.example:8050"])
    assert second == channel_with(A=[A])


def test_nothing_is_left_to_do_if_the_channel_has_the_wanted_orderers():
    config = channel_with(A=[A], B=[B, SECOND_B])

    assert steps(config, "B", [SECOND_B, B]) == steps(config, "C", []) == []


def test_fewer_than_three_orderers_get_a_warning():
    assert [bool(fault_tolerance(count)) for count in (1, 2, 3, 4, 5)] == [True, True, False, False, False]


def on_ledger(asked: OrdererMotion, **changes) -> Motion:
    motion = Motion(asked.request_id, "orderers", asked.subject, (asked.subject,), False, attachment=asked.attachment)
    return replace(motion, **changes)


def test_a_motions_text_and_id_are_the_same_for_every_member():
    text = '{"number":2,"orderers":[{"address":"b.example:7050","certificate":"PEM"}],"replaces":["old"]}'
    asked = OrdererMotion("B", 2, (Consenter(B.address, "PEM"),), ("old",))

    assert asked.attachment == text
    assert asked.request_id == "orderers-" + hashlib.sha256(f"B{text}".encode()).hexdigest()[:24]


def test_a_vote_repeats_the_text_and_id_that_the_ledger_has():
    asked = OrdererMotion("B", 2, (NEW_B,), (B.key,))
    motion = on_ledger(asked, request_id="by-hand", attachment=json.dumps(json.loads(asked.attachment), indent=1))

    parsed = OrdererMotion.of(motion)

    assert parsed == replace(asked, motion=motion)
    assert (parsed.request_id, parsed.attachment) == ("by-hand", motion.attachment)
    assert parsed.addresses == [Address("b.example", 7050)]


@pytest.mark.parametrize(
    ("present", "is_pending"), [([B], True), ([], True), ([NEW_B], False), ([SECOND_B], False), ([B, SECOND_B], False)]
)
def test_a_motion_is_pending_only_between_the_old_orderers_and_the_wanted_ones(present, is_pending):
    assert OrdererMotion("B", 1, (NEW_B,), (B.key,)).is_pending(present) == is_pending


@pytest.mark.parametrize(
    ("wanted", "is_acceptable"),
    [
        pytest.param((NEW_B,), True, id="a new key"),
        pytest.param((), True, id="no orderer"),
        pytest.param((B, SECOND_B), False, id="a second orderer"),
        pytest.param((new_orderer("A", "b.example:7050"),), False, id="another member's CA"),
        pytest.param((new_orderer("B", "a.example:7050"),), False, id="another member's address"),
        pytest.param((with_key_of(A, "B", "b.example:7050"),), False, id="another member's key"),
    ],
)
def test_a_member_can_ask_only_for_one_orderer_that_is_its_own(wanted, is_acceptable):
    assert OrdererMotion("B", 1, wanted, (B.key,)).is_acceptable(ROOTS["B"], [A, B, C]) is is_acceptable


def test_only_the_newest_motion_that_a_member_itself_has_voted_for_counts():
    motions = [
        on_ledger(OrdererMotion("B", 10, (NEW_B,), ())),
        on_ledger(OrdererMotion("B", 9, (B,), ())),
        on_ledger(OrdererMotion("B", 11, (), (B.key,)), votes=("A", "C"), carried=True),
        on_ledger(OrdererMotion("B", 12, (), ()), kind="dismiss"),
        on_ledger(OrdererMotion("B", 13, (), ()), attachment="{"),
        on_ledger(OrdererMotion("C", 1, (C,), ())),
    ]

    assert {who: asked.number for who, asked in newest_motions(motions).items()} == {"B": 10, "C": 1}


def entry(address="b.example:7050", certificate=B.certificate):
    return {"address": address, "certificate": certificate}


def attachment(**changes) -> str:
    return json.dumps({"number": 1, "orderers": [entry()], "replaces": []} | changes)


MALFORMED = {
    "none": None,
    "no JSON": "{",
    "a list": "[]",
    "deeply nested": "[" * 4096,
    "fields missing": '{"number":1}',
    "infinite number": attachment(number=float("inf")),
    "no list of orderers": attachment(orderers={}),
    "no list of keys": attachment(replaces=None),
    "no address": attachment(orderers=[entry(7050)]),
    "no port": attachment(orderers=[entry("b.example")]),
    "no host": attachment(orderers=[entry(":7050")]),
    "a line break in the host": attachment(orderers=[entry("b\nexample:7050")]),
    **{f"port {port}": attachment(orderers=[entry(f"b.example:{port}")]) for port in (-1, 0, 65536, 2**32)},
    "no certificate": attachment(orderers=[entry(certificate=None)]),
    "no PEM": attachment(orderers=[entry(certificate="PEM")]),
    "X.509 version 8": attachment(orderers=[entry(certificate=with_bytes_replaced(B, "a003020102", "a003020107"))]),
    "an unknown curve": attachment(orderers=[entry(certificate=with_bytes_replaced(B, "3d030107", "3d03017f"))]),
    "one key twice": attachment(orderers=[entry(), entry("b.example:8050")]),
    "one address twice": attachment(orderers=[entry(), entry(certificate=NEW_B.certificate)]),
}


@pytest.mark.parametrize("case", MALFORMED)
def test_another_members_malformed_motion_is_ignored(case):
    asked = OrdererMotion("B", 1, (B,), ())

    assert OrdererMotion.of(on_ledger(asked, attachment=attachment())).wanted == (B,)
    assert OrdererMotion.of(on_ledger(asked, attachment=MALFORMED[case])) is None
