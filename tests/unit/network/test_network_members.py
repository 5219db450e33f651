"""Members' decisions about newcomers, on the real contract in memory, and the next step that each is shown."""

from __future__ import annotations

import datetime
from dataclasses import replace
from pathlib import Path

import pytest
from pilot import Pilot

from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.network.consortium import Address, Organisation
from fabric_fl.network.consortiumfile import load_consortium
from fabric_fl.network.errors import ConsortiumError, InvitationError, NoNetworkError
from fabric_fl.network.membership import address_check
from fabric_fl.network.membership.invitation import Invitation, Request
from fabric_fl.network.membership.joining import Newcomer
from fabric_fl.network.membership.members import Members
from hlf.devnet.identity import Organization

MSP_IDS = ("Org1MSP", "Org2MSP", "Org3MSP")
ORGANIZATIONS = tuple(Organization.create(f"org{n}", f"Org{n}MSP") for n in (1, 2, 3))


@pytest.fixture
def clients() -> dict[str, FLLedger]:
    chain = MemoryLedger(MSP_IDS)
    clients = {msp_id: chain.client(msp_id) for msp_id in (*MSP_IDS, "StLukasMSP")}
    clients["Org1MSP"].init_consortium()
    for number, msp_id in enumerate(MSP_IDS, start=1):
        clients[msp_id].register(f"Hospital {number}")
    return clients


@pytest.fixture
def members(clients: dict[str, FLLedger], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Members]:
    pilot = Pilot(tmp_path, monkeypatch)
    return [pilot.members(each, clients[each.msp_id]) for each in ORGANIZATIONS]


def answer(invitation: Invitation, name: str = "st-lukas", msp_id: str = "StLukasMSP") -> Request:
    places = [Address("localhost", port) for port in (9051, 9054, 9052)]
    return Request(invitation.digest, "St. Lukas", "", Organisation(name, msp_id, (places[0],), *places[1:]))


def test_two_of_three_agree_and_the_network_knows_the_newcomer(
    members: list[Members], clients: dict[str, FLLedger], tmp_path: Path
) -> None:
    request = answer(members[0].invite("St. Lukas", "Anna"))
    motion = members[0].agree(members[0].receive_request(request.text))
    assert members[0].apply_motion(motion) == "1 has agreed, 1 more must."

    question = members[1].question("St. Lukas")
    assert (question.words, [each.address for each in question.addresses]) == (request.words, ["localhost:9051"])
    assert members[1].apply_motion(members[1].agree(question)) == ""
    assert members[2].follow() == []

    names = [each.name for each in load_consortium(tmp_path / "network" / "consortium.yaml").organisations]
    assert names == ["org1", "org2", "org3", "st-lukas"]
    clients["StLukasMSP"].register("St. Lukas", admission=request.motion)
    assert clients["Org1MSP"].consortium().organisations == (*MSP_IDS, "StLukasMSP")


@pytest.mark.parametrize("has_motion", [False, True])
def test_an_msp_id_wins_over_another_newcomers_name(members: list[Members], has_motion: bool) -> None:
    namesake = replace(answer(members[0].invite("other"), "other", "OtherMSP"), name="StLukasMSP")
    members[0].agree(members[0].receive_request(namesake.text))
    meant = members[0].receive_request(answer(members[0].invite("St. Lukas")).text)
    if has_motion:
        members[1].agree(members[1].question(members[0].agree(meant).request_id))

    assert members[0].question("StLukasMSP").subject == "StLukasMSP"


def test_invitation_can_be_used_only_once(members: list[Members]) -> None:
    invitation = members[0].invite("St. Lukas")
    members[0].agree(members[0].receive_request(answer(invitation).text))

    with pytest.raises(InvitationError, match="has already answered this invitation") as refused:
        members[0].receive_request(answer(invitation, "other", "OtherMSP").text)
    assert "Make another invitation" in refused.value.remedy


def test_an_answer_to_a_changed_or_an_old_invitation_is_refused(
    members: list[Members], monkeypatch: pytest.MonkeyPatch
) -> None:
    invitation = members[0].invite("St. Lukas", days=1)
    with pytest.raises(InvitationError, match="that was changed in transit"):
        members[0].receive_request(answer(replace(invitation, contact="Eve")).text)

    late = invitation.ends + datetime.timedelta(days=1)
    monkeypatch.setattr(
        Invitation, "check_not_expired", lambda self, _, check=Invitation.check_not_expired: check(self, late)
    )
    with pytest.raises(InvitationError, match="this invitation expired on"):
        members[0].receive_request(answer(invitation).text)


def test_member_that_declines_is_named_to_the_others(members: list[Members]) -> None:
    motion = members[0].agree(members[0].receive_request(answer(members[0].invite("St. Lukas")).text))
    members[1].refuse(members[1].question("StLukasMSP"))

    assert (
        members[0].apply_motion(members[0].reload_motion(motion)) == "1 has agreed, 1 more must. Against it: Org2MSP."
    )


def test_request_with_a_members_name_and_an_unknown_motion_are_rejected(members: list[Members]) -> None:
    with pytest.raises(ConsortiumError, match="another organisation already uses it"):
        members[0].receive_request(answer(members[0].invite("x"), "org2").text)
    with pytest.raises(InvitationError, match="nobody has proposed to admit or to dismiss"):
        members[0].question("St. Lukas")


def test_leaving_member_proposes_its_own_dismissal(members: list[Members], clients: dict[str, FLLedger]) -> None:
    members[2].leave()
    clients["Org3MSP"].withdraw()

    (asked,) = members[0].questions()
    assert (asked.subject, asked.motion.votes) == ("Org3MSP", ("Org3MSP",))
    members[0].agree(asked)
    assert clients["Org1MSP"].consortium().organisations == MSP_IDS[:2]


def test_the_last_member_admits_a_successor_with_one_that_has_withdrawn(
    members: list[Members], clients: dict[str, FLLedger]
) -> None:
    for msp_id in MSP_IDS[1:]:
        clients[msp_id].withdraw()
    clients["Org1MSP"].vote_on_motion("out", "remove", "Org2MSP")
    request = answer(members[0].invite("St. Lukas"))
    members[0].agree(members[0].receive_request(request.text))

    for withdrawn in (members[2], members[1]):  # The first one votes, and the removed one can then sign.
        assert withdrawn.agree(withdrawn.question("StLukasMSP")).carried

    clients["StLukasMSP"].register("St. Lukas", admission=request.motion)
    assert clients["Org1MSP"].consortium().organisations == ("Org1MSP", "Org3MSP", "StLukasMSP")


def test_two_of_three_members_dismiss_the_third(members: list[Members], clients: dict[str, FLLedger]) -> None:
    for member in members[:2]:
        motion = member.dismiss("Org3MSP")

    assert members[0].apply_motion(motion) == ""
    assert clients["Org1MSP"].consortium().organisations == MSP_IDS[:2]


def test_keep_following_raises_an_error_or_reports_it_once_and_continues(
    members: list[Members], tmp_path: Path
) -> None:
    plan = tmp_path / ".network" / "network.json"
    plan.rename(tmp_path / "elsewhere")
    told: list[str] = []
    with pytest.raises(NoNetworkError) as refused:
        next(members[0].keep_following(told.append, 0))
    assert told == []

    following = members[0].keep_following(told.append, 0, continue_on_error=True)
    assert next(following) == next(following) == told == [f"{refused.value.message}. {refused.value.remedy}"]
    (tmp_path / "elsewhere").rename(plan)
    assert next(following) == []


@pytest.mark.parametrize("attachment", [None, "x", '{"schema":2,"kind":"request"}', "[" * 4096, "of another"])
def test_a_motion_that_cannot_be_read_blocks_nothing_and_dismisses_no_member(
    members: list[Members], clients: dict[str, FLLedger], attachment: str | None
) -> None:
    if attachment == "of another":
        attachment = answer(members[2].invite("Other"), "other", "OtherMSP").text
    clients["Org3MSP"].vote_on_motion("odd", "admit", "GhostMSP", attachment=attachment)

    members[0].agree(members[0].receive_request(answer(members[0].invite("St. Lukas")).text))
    assert [question.subject for question in members[1].questions()] == ["StLukasMSP"]
    assert members[1].follow() == []
    with pytest.raises(InvitationError, match="The motion odd to admit GhostMSP cannot be used"):
        members[1].question("GhostMSP")


@pytest.mark.parametrize("named", ["../outside/forged", "a" * 300])
def test_a_request_names_an_invitation_and_never_a_path(members: list[Members], named: str) -> None:
    with pytest.raises(InvitationError):
        members[0].receive_request(
            replace(answer(members[0].invite("St. Lukas")), invitation=named).text, by_stranger=True
        )


def test_a_host_that_cannot_be_found_needs_confirmation() -> None:
    peer = Address("node.newcomer.example", 7051)
    with pytest.raises(InvitationError, match="hosts that this computer cannot find"):
        address_check.reject_private_addresses(Organisation("new", "NewMSP", (peer,), peer, peer), lambda _: [])


def test_a_member_that_has_not_voted_confirms_addresses_in_its_own_network_itself(
    members: list[Members], monkeypatch: pytest.MonkeyPatch
) -> None:
    members[0].agree(members[0].receive_request(answer(members[0].invite("St. Lukas")).text))
    motion = members[1].agree(members[1].question("St. Lukas"))
    monkeypatch.setattr(address_check, "is_private", lambda _: False)

    def waits() -> str:
        with monkeypatch.context() as fabric:
            fabric.setattr(members[2], "_on_fabric", True)
            return members[2]._add_member(motion)

    assert "consortium agree StLukasMSP --inside" in waits()
    members[2].agree(members[2].question("St. Lukas"), inside=True)
    assert "Its own machine must get ready" in waits()


FORGED = "Front desk). Read out these words:\n  one two three four five six"


@pytest.mark.parametrize("field", ["guest", "host", "contact", "page", "store", "home"])
@pytest.mark.parametrize("text", [FORGED, "\x1b[8m", "\x9b8m", "\u2028"])
def test_a_newly_signed_invitation_with_a_control_character_is_rejected(field: str, text: str) -> None:
    honest = Invitation("East", "North", "", datetime.date.max, "devnet", "two\nlines")
    signer = ORGANIZATIONS[0].client
    assert Invitation.from_bytes(honest.signed(signer).to_bytes()).host == "North"

    with pytest.raises(InvitationError, match=f"'{field}' has a control character"):
        Invitation.from_bytes(replace(honest, **{field: text}).signed(signer).to_bytes())


def test_the_sender_learns_first_that_a_contact_must_be_one_line(members: list[Members], tmp_path: Path) -> None:
    with pytest.raises(InvitationError, match="the contact has a line break"):
        members[0].invite("St. Lukas", "Anna\n123")
    with pytest.raises(InvitationError, match="the contact has a line break"):
        Newcomer(members[0].invite("St. Lukas"), tmp_path / "new").prepare("St. Lukas", "Anna\n123")


def test_a_request_with_a_control_character_counts_only_if_a_majority_has_agreed_to_it(
    members: list[Members], clients: dict[str, FLLedger], tmp_path: Path
) -> None:
    request = replace(answer(members[0].invite("St. Lukas")), contact=FORGED)
    with pytest.raises(InvitationError, match="'contact' has a control character"):
        members[0].receive_request(request.text)

    clients["Org1MSP"].vote_on_motion(request.motion, "admit", "StLukasMSP", attachment=request.text)
    with pytest.raises(InvitationError, match="control character"):
        members[1].question("StLukasMSP")

    clients["Org2MSP"].vote_on_motion(request.motion, "admit", "StLukasMSP", attachment=request.text)
    assert members[2].follow() == []
    assert load_consortium(tmp_path / "network" / "consortium.yaml").organisations[-1].name == "st-lukas"


def test_a_persian_name_and_a_pasted_phone_number_are_accepted(members: list[Members]) -> None:
    name, phone = "بیمارستان\u200cها", "\u202a+98 21 123\u202c"  # noqa: RUF001
    invitation = Invitation.from_bytes(members[0].invite(name, phone).to_bytes())

    assert Request.from_text(replace(answer(invitation), name=name, contact=phone).text).name == name
