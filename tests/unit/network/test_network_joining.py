"""Invitations and requests to join, the addresses that a newcomer may name, and edits to consortium.yaml."""

from __future__ import annotations

import base64
import datetime
import hashlib
import json
from dataclasses import replace

import pytest

from fabric_fl.network import Consortium
from fabric_fl.network.consortium import Address, Organisation
from fabric_fl.network.consortiumfile import read_consortium
from fabric_fl.network.errors import ConsortiumError, InvitationError
from fabric_fl.network.membership.address_check import newcomer_addresses, reject_private_addresses
from fabric_fl.network.membership.consortium_writer import render_consortium, with_member, with_orderers, without_member
from fabric_fl.network.membership.invitation import Invitation, Request, six_words
from fabric_fl.network.membership.joining import msp_id_of, short_name
from hlf.devnet.identity import Organization

TODAY = datetime.date(2026, 12, 22)
ENTRY = Organisation(
    "st-lukas",
    "StLukasMSP",
    (Address("node.st-lukas.example", 7051),),
    Address("node.st-lukas.example", 7054),
    Address("node.st-lukas.example", 7052),
    blobs="https://blobs.st-lukas.example",
)
WORLD = {"node.st-lukas.example": ["8.8.8.8"], "blobs.st-lukas.example": ["2a00:1450::1"]}
PEOPLES_FILE = """\
# agreed on the telephone
schema: 1
channel: fl
organisations:
- name: org1   # the first one
  msp_id: Org1MSP
  peers:
    - localhost:7051
  ca: localhost:7054
  chaincode: localhost:7052

# ask Anna about the batches
batch: {max_messages: 10}
orderers: [localhost:7050]
"""


@pytest.fixture(scope="module")
def invitation() -> Invitation:
    administrator = Organization.create("org1", "Org1MSP").admin
    made = Invitation(
        "St. Lukas", "St Mary", "Anna, 123", TODAY, "devnet", render_consortium(Consortium.default(3)), home="/x"
    )
    return made.signed(administrator)


@pytest.fixture
def request_(invitation: Invitation) -> Request:
    return Request(invitation.digest, "St. Lukas", "", ENTRY)


def test_invitation_round_trips_even_if_mail_reformats_it(invitation: Invitation) -> None:
    spaced = json.dumps(json.loads(invitation.to_bytes()), indent=2).replace("\n", "\r\n").encode()

    assert Invitation.from_bytes(invitation.to_bytes()) == Invitation.from_bytes(spaced) == invitation


@pytest.mark.parametrize("change", [("7051", "7951"), ("2026-12-22", "2027-12-22"), ("Anna", "Eve"), ("{", "")])
def test_a_changed_invitation_is_refused(invitation: Invitation, change: tuple[str, str]) -> None:
    forged = invitation.to_bytes().decode().replace(*change, 1).encode()

    with pytest.raises(InvitationError, match="incomplete, or has been changed"):
        Invitation.from_bytes(forged)


def test_an_invitation_is_good_until_its_last_day(invitation: Invitation) -> None:
    invitation.check_not_expired(TODAY)
    with pytest.raises(InvitationError, match="expired on Tuesday, 22 December 2026") as refused:
        invitation.check_not_expired(TODAY + datetime.timedelta(days=1))
    assert refused.value.remedy == "Ask St Mary for a new one."


def test_invitation_and_request_are_not_mistaken_for_each_other(invitation: Invitation, request_: Request) -> None:
    assert Request.from_text(request_.text) == request_
    with pytest.raises(InvitationError, match="no request"):
        Request.from_text(invitation.to_bytes())
    with pytest.raises(InvitationError, match="no invitation"):
        Invitation.from_bytes(request_.text.encode())


def test_an_invitation_of_an_earlier_release_opens_and_keeps_its_digest() -> None:
    administrator = Organization.create("org1", "Org1MSP").admin
    fields = dict.fromkeys(("guest", "host", "contact", "consortium", "genesis", "home", "model", "page", "nonce"), "x")
    fields |= {"schema": 1, "kind": "invitation", "ends": "2026-12-22", "engine": "fabric", "parts": []}
    fields |= {"msp_id": "Org1MSP", "certificate": administrator.identity.certificate_pem.decode()}

    def file(signature: bytes) -> bytes:
        signed = fields | {"signature": base64.b64encode(signature).decode()}
        return json.dumps(signed, sort_keys=True, separators=(",", ":")).encode()

    content = file(administrator.sign(file(b"")))
    opened = Invitation.from_bytes(content)

    assert (opened.wants_orderer, opened.orderers) == (False, ())
    assert opened.digest == hashlib.sha256(content).hexdigest()


def test_the_signature_of_an_invitation_covers_its_orderers(invitation: Invitation) -> None:
    made = replace(invitation, config="YmxvY2s=", wants_orderer=True, orderers=("old.example:7050",))
    made = made.signed(Organization.create("org1", "Org1MSP").admin)
    record = json.loads(made.to_bytes())

    assert Invitation.from_bytes(made.to_bytes()) == made
    assert (record["schema"], record["wants_orderer"], record["orderers"]) == (2, True, ["old.example:7050"])
    for change in ({"wants_orderer": False}, {"orderers": []}, {"orderers": 1}):
        with pytest.raises(InvitationError, match="has been changed"):
            Invitation.from_bytes(json.dumps(record | change).encode())


def test_a_request_without_an_orderer_has_the_text_of_earlier_releases() -> None:
    text = (
        '{"contact":"","entry":{"blobs":"https://blobs.st-lukas.example","ca":"node.st-lukas.example:7054",'
        '"chaincode":"node.st-lukas.example:7052","msp_id":"StLukasMSP","name":"st-lukas",'
        '"peers":["node.st-lukas.example:7051"]},'
        f'"invitation":"{"0" * 64}","kind":"request","name":"St. Lukas","root":"","schema":1}}'
    )
    request = Request("0" * 64, "St. Lukas", "", ENTRY)

    assert (request.text, Request.from_text(text)) == (text, request)


def test_a_request_names_only_the_port_of_its_orderer_and_the_six_words_cover_it(request_: Request) -> None:
    request = replace(request_, orderer=Address("node.st-lukas.example", 7050))
    record = json.loads(request.text)

    assert (record["schema"], record["entry"]["orderer_port"]) == (2, 7050)
    assert Request.from_text(request.text) == request
    assert request.words != request_.words


@pytest.mark.parametrize("port", [-1, 0, 65536, 7050.5, True, "elsewhere.example:7050", [7050], float("inf")])
def test_a_request_whose_orderer_has_no_valid_port_is_rejected(request_: Request, port: object) -> None:
    record = json.loads(request_.text)
    record["entry"]["orderer_port"] = port

    with pytest.raises(InvitationError, match="has been changed"):
        Request.from_text(json.dumps(record))


def test_six_words_depend_on_both_invitation_and_request(request_: Request) -> None:
    others = [replace(request_, invitation="0" * 64), replace(request_, entry=replace(ENTRY, blobs=None))]

    assert len(request_.words) == 6
    assert len({words for each in (request_, *others) for words in [each.words]}) == 3


def test_six_words_are_the_first_66_bits_of_a_slow_digest() -> None:
    """Counted by hand: the lowest 11 bits choose the first word of the list that wallets use."""
    from mnemonic import Mnemonic

    digest = hashlib.scrypt(b"x", salt=b"fabric-fl/join/v1", n=32768, r=8, p=1, maxmem=2**26, dklen=9)
    bits = bin(int.from_bytes(digest, "big"))[2:].zfill(72)
    listed = Mnemonic("english").wordlist

    assert list(six_words("x")) == [listed[int(bits[72 - 11 * n : 72 - 11 * (n - 1)], 2)] for n in range(1, 7)]


@pytest.mark.parametrize(
    ("blobs", "why"),
    [
        ("file:///etc/passwd", "would be read from file"),
        ("simplecache::https://blobs.st-lukas.example", "would be read from simplecache"),
        ("https://blobs.st-lukas.example::file", "would be read from https"),
        ("ftp://blobs.st-lukas.example", "would be read from ftp"),
        ("http://blobs.st-lukas.example", "anyone on the way"),
    ],
)
def test_newcomer_cannot_name_a_store_with_an_unsafe_scheme(blobs: str, why: str) -> None:
    with pytest.raises(InvitationError, match=why):
        newcomer_addresses(replace(ENTRY, blobs=blobs), lambda host: WORLD.get(host, []))


@pytest.mark.parametrize("inside", ["127.0.0.1", "10.1.2.3", "169.254.1.1", "fe80::1%eth0", "::1", "192.168.0.7"])
def test_private_network_addresses_need_confirmation(inside: str) -> None:
    reject_private_addresses(ENTRY, lambda host: WORLD.get(host, []))
    with pytest.raises(InvitationError, match="in your own network: peer node") as refused:
        reject_private_addresses(
            ENTRY, lambda host: {**WORLD, "node.st-lukas.example": ["8.8.8.8", inside]}.get(host, [])
        )
    assert "--inside" in refused.value.remedy


def test_a_bucket_and_a_web_server_may_be_named() -> None:
    for blobs in ("s3://st-lukas/blobs", "https://blobs.st-lukas.example/fl"):
        listed = newcomer_addresses(replace(ENTRY, blobs=blobs), lambda host: WORLD.get(host, []))
        assert [(each.what, each.address, each.inside) for each in listed] == [
            ("peer", "node.st-lukas.example:7051", False),
            ("blobs", blobs, False),
        ]


def test_adding_and_removing_a_member_preserves_the_files_comments() -> None:
    grown = with_member(PEOPLES_FILE, ENTRY)

    assert [each.name for each in read_consortium(grown).organisations] == ["org1", "st-lukas"]
    assert grown.startswith(PEOPLES_FILE.partition("\n\n")[0])
    assert grown.endswith(PEOPLES_FILE.partition("\n\n")[2])
    assert without_member(grown, "st-lukas") == PEOPLES_FILE


ORDERING_MEMBERS = """\
schema: 1
channel: fl
organisations:
- name: a   # the founder
  msp_id: AMSP
  peers: [a.example:7051]
  ca: a.example:7054
  chaincode: a.example:7052
{a}# joined in May
- name: b
  msp_id: BMSP
  peers: [b.example:7051]
  ca: b.example:7054
  chaincode: b.example:7052
{b}"""
FOUNDER_ORDERS = ORDERING_MEMBERS.format(a="  orderers: [a.example:7050]\n", b="")
HANDOVER = {"a": (), "b": (Address("b.example", 7050),)}


def test_handing_over_an_orderer_changes_only_those_lines() -> None:
    handed = ORDERING_MEMBERS.format(a="", b="  orderers: [b.example:7050]\n")

    assert with_orderers(FOUNDER_ORDERS, HANDOVER) == with_orderers(FOUNDER_ORDERS.rstrip(), HANDOVER) == handed
    assert with_orderers(handed, HANDOVER) == with_orderers(handed, {"unknown": ()}) == handed


def test_orderers_that_are_listed_on_several_lines_are_handed_over_too() -> None:
    text = ORDERING_MEMBERS.format(a="  orderers:\n    - a.example:7050\n", b="")

    assert {each.name: each.orderers for each in read_consortium(with_orderers(text, HANDOVER)).members} == HANDOVER


@pytest.mark.parametrize(
    ("orderers", "why"), [({"b": (Address("b.example", 7051),)}, "b.example:7051"), ({"a": ()}, "orderers")]
)
def test_an_orderer_cannot_take_an_address_in_use_and_the_last_one_cannot_go(orderers, why: str) -> None:
    with pytest.raises(ConsortiumError, match=why):
        with_orderers(FOUNDER_ORDERS, orderers)


def test_a_consortium_file_in_flow_style_is_rewritten() -> None:
    consortium = replace(Consortium.default(2), endorsement="all", channel="on")
    flow = json.dumps(
        {
            "schema": 1,
            "channel": "on",
            "endorsement": "all",
            "orderers": ["localhost:7050"],
            "organisations": [
                {
                    "name": each.name,
                    "msp_id": each.msp_id,
                    "peers": list(map(str, each.peers)),
                    "ca": str(each.ca),
                    "chaincode": str(each.chaincode),
                }
                for each in consortium.organisations
            ],
        }
    )

    assert read_consortium(render_consortium(consortium)) == read_consortium(flow) == consortium
    assert read_consortium(with_member(flow, ENTRY)).organisations == (*consortium.organisations, ENTRY)


def test_a_name_that_is_taken_is_refused() -> None:
    with pytest.raises(ConsortiumError, match="another organisation already uses it"):
        with_member(PEOPLES_FILE, replace(ENTRY, name="org1"))


def test_short_name_and_msp_id_are_derived_from_a_display_name() -> None:
    assert [short_name(name) for name in ("St. Lukas", "Clínica Ñ 2", "研究")] == ["st-lukas", "clinica-n-2", ""]
    assert msp_id_of("st-lukas") == "StLukasMSP"
