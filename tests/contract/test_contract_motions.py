"""Motions: the consortium adds, removes and suspends members by majority vote."""

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, ORG5, TASK, Scenario


def order(kind: str, subject: str, request: str = "m") -> dict[str, str]:
    return {"request_id": request, "kind": kind, "subject": subject}


@pytest.fixture
def scenario() -> Scenario:
    scenario = Scenario()
    scenario.add_non_member(ORG4, "fourth")
    return scenario


def members(scenario: Scenario) -> list[str]:
    return scenario.read("consortium:Read")["organisations"]


def test_a_majority_adds_a_member_who_then_votes(scenario):
    answer = scenario.call(ORG1, "consortium:Vote", order("add", ORG4))
    assert (answer["votes"], answer["carried"]) == ([ORG1], False)
    assert members(scenario) == [ORG1, ORG2, ORG3]
    scenario.refused("FL-CONSORTIUM-OUTSIDE", ORG4, "consortium:Vote", order("add", ORG4))
    answer = scenario.call(ORG3, "consortium:Vote", order("add", ORG4))
    assert (answer["votes"], answer["carried"]) == ([ORG1, ORG3], True)
    assert scenario.read("consortium:Read") == {
        "schema": 1,
        "organisations": [ORG1, ORG2, ORG3, ORG4],
        "changes": 1,
    }
    # of four, three are the majority now
    assert not scenario.call(ORG4, "consortium:Vote", order("suspend", ORG1, "s"))["carried"]
    assert not scenario.call(ORG2, "consortium:Vote", order("suspend", ORG1, "s"))["carried"]
    assert scenario.call(ORG3, "consortium:Vote", order("suspend", ORG1, "s"))["carried"]


def test_a_carried_motion_acts_once_and_a_repeated_vote_writes_nothing(scenario):
    scenario.carry("add", ORG4)
    scenario.carry("remove", ORG4, "out")
    assert scenario.call(ORG3, "consortium:Vote", order("add", ORG4))["carried"]
    assert not scenario.wrote
    assert members(scenario) == [ORG1, ORG2, ORG3]


def test_an_opposing_vote_is_recorded_and_does_not_block_a_majority(scenario):
    written = scenario.call(ORG1, "consortium:Vote", order("add", ORG4))
    assert "against" not in written  # as ever, while nobody says no
    scenario.call(ORG2, "consortium:Vote", order("remove", ORG3, "out"))
    answer = scenario.call(ORG2, "consortium:Oppose", "out")
    assert (answer["votes"], answer["against"]) == ([], [ORG2])
    assert scenario.call(ORG3, "consortium:Oppose", "m")["against"] == [ORG3]
    scenario.call(ORG3, "consortium:Oppose", "m")
    assert not scenario.wrote
    scenario.refused("FL-CONSORTIUM-OUTSIDE", ORG4, "consortium:Oppose", "m")

    carried = scenario.call(ORG3, "consortium:Vote", order("add", ORG4))  # it has changed its mind
    assert carried == written | {"votes": [ORG1, ORG3], "carried": True}
    scenario.refused("FL-MOTION-VOID", ORG2, "consortium:Oppose", "m")
    assert scenario.call(ORG2, "consortium:Retract", "out")["votes"] == []


def test_a_request_id_cannot_be_reused_for_another_motion(scenario):
    scenario.call(ORG1, "consortium:Vote", order("add", ORG4))
    scenario.refused("FL-CONFLICT", ORG2, "consortium:Vote", order("remove", ORG4))
    scenario.refused("FL-CONFLICT", ORG2, "consortium:Vote", order("add", ORG5))


def test_the_vote_of_a_removed_member_does_not_count(scenario):
    scenario.carry("add", ORG4, "in")
    scenario.call(ORG4, "consortium:Vote", order("suspend", ORG3, "s"))
    scenario.carry("remove", ORG4, "out")
    answer = scenario.call(ORG1, "consortium:Vote", order("suspend", ORG3, "s"))
    assert (answer["votes"], answer["carried"]) == ([ORG1, ORG4], False)
    assert scenario.call(ORG2, "consortium:Vote", order("suspend", ORG3, "s"))["carried"]


def test_a_vote_can_be_taken_back_until_the_motion_is_carried(scenario):
    scenario.call(ORG1, "consortium:Vote", order("add", ORG4))
    assert scenario.call(ORG1, "consortium:Retract", "m")["votes"] == []
    scenario.call(ORG1, "consortium:Retract", "m")
    assert not scenario.wrote
    assert not scenario.call(ORG2, "consortium:Vote", order("add", ORG4))["carried"]
    assert scenario.call(ORG1, "consortium:Vote", order("add", ORG4))["carried"]
    scenario.refused("FL-MOTION-VOID", ORG2, "consortium:Retract", "m")


def test_an_unregistered_organisation_cannot_be_added(scenario):
    scenario.call(ORG1, "consortium:Vote", order("add", ORG5))
    scenario.refused("FL-PARTICIPANT-UNKNOWN", ORG2, "consortium:Vote", order("add", ORG5))


def test_the_consortium_cannot_shrink_below_two_members():
    scenario = Scenario()
    scenario.carry("remove", ORG3)
    scenario.call(ORG1, "consortium:Vote", order("remove", ORG2, "n"))
    scenario.refused("FL-CONSORTIUM-SMALL", ORG2, "consortium:Vote", order("remove", ORG2, "n"))
    assert members(scenario) == [ORG1, ORG2]


@pytest.mark.parametrize(
    ("kind", "subject", "code"),
    [
        ("add", ORG2, "FL-MOTION-VOID"),
        ("remove", ORG4, "FL-CONSORTIUM-OUTSIDE"),
        ("suspend", ORG5, "FL-PARTICIPANT-UNKNOWN"),
        ("reinstate", ORG2, "FL-MOTION-VOID"),
        ("cancel", "t9", "FL-TASK-UNKNOWN"),
    ],
)
def test_an_infeasible_motion_rejects_the_deciding_vote_and_stays_open(scenario, kind, subject, code):
    scenario.call(ORG1, "consortium:Vote", order(kind, subject))
    scenario.refused(code, ORG2, "consortium:Vote", order(kind, subject))
    assert scenario.read("consortium:Motion", "m")["votes"] == [ORG1]
    assert [motion["request_id"] for motion in scenario.read("consortium:Motions")] == ["m"]


def test_a_suspended_organisation_cannot_be_suspended_again(scenario):
    scenario.carry("suspend", ORG3)
    scenario.call(ORG1, "consortium:Vote", order("suspend", ORG3, "again"))
    scenario.refused("FL-MOTION-VOID", ORG2, "consortium:Vote", order("suspend", ORG3, "again"))


def test_a_kind_that_is_not_known_and_a_subject_of_another_form_are_refused(scenario):
    for wrong in (order("dissolve", ORG2), order("cancel", ORG2), order("add", "a/b"), order("add", ORG2, "M")):
        scenario.refused("FL-ARGUMENT-INVALID", ORG1, "consortium:Vote", wrong)


def test_running_tasks_keep_a_validator_that_left_the_consortium():
    scenario = Scenario()
    scenario.create()
    scenario.carry("remove", ORG3)
    scenario.carry("reinstate", ORG3, "without-vote")
    scenario.submit_and_reveal(1)
    scenario.attest(ORG3, 1)
    scenario.attest(ORG1, 1)
    scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1))
    assert scenario.round(2)["validators"] == [ORG1, ORG2, ORG3]


def test_init_answers_the_present_consortium_once_a_majority_has_changed_it():
    scenario = Scenario()
    scenario.carry("remove", ORG3)
    assert scenario.call(ORG1, "consortium:Init")["organisations"] == [ORG1, ORG2]
    assert not scenario.wrote


def test_two_deciding_votes_in_one_block_carry_a_motion_once(scenario):
    scenario.call(ORG1, "consortium:Vote", order("add", ORG4))
    votes = [scenario.endorse(organisation, "consortium:Vote", order("add", ORG4)) for organisation in (ORG2, ORG3)]
    assert scenario.ledger.commit(*votes) == [True, False]
    assert scenario.read("consortium:Read")["changes"] == 1


def test_signatures_of_the_channels_change_are_collected_until_the_channel_has_enough(scenario):
    admission = order("admit", ORG5) | {"attachment": '{"host":"node.org5.example"}'}
    first = scenario.call(ORG1, "consortium:Vote", admission | {"signature": "one"})
    assert (first["attachment"], first["signatures"]) == (admission["attachment"], {ORG1: "one"})
    scenario.refused("FL-CONFLICT", ORG2, "consortium:Vote", admission | {"attachment": "another address"})

    assert scenario.call(ORG2, "consortium:Vote", admission | {"signature": "two"})["carried"]
    late = scenario.call(ORG3, "consortium:Vote", admission | {"signature": "three"})
    assert (late["votes"], late["signatures"]) == ([ORG1, ORG2], {ORG1: "one", ORG2: "two", ORG3: "three"})
    assert scenario.call(ORG1, "consortium:Vote", admission | {"signature": "anew"})["signatures"][ORG1] == "anew"
    scenario.call(ORG1, "consortium:Vote", admission)
    assert not scenario.wrote


def test_retracting_or_opposing_removes_the_members_signature(scenario):
    signed = order("dismiss", ORG3) | {"signature": "one"}
    for back in ("consortium:Retract", "consortium:Oppose"):
        scenario.call(ORG1, "consortium:Vote", signed)
        assert "signatures" not in scenario.call(ORG1, back, "m")


def test_only_motions_that_change_the_channel_take_signatures_and_attachments(scenario):
    for name in ("attachment", "signature"):
        scenario.refused("FL-JSON-FIELD", ORG1, "consortium:Vote", order("add", ORG4) | {name: "x"})


def test_an_admitted_organisation_becomes_a_member_when_it_registers(scenario):
    admitted = {"name": "St. Lukas", "admission": "m"}
    scenario.call(ORG1, "consortium:Vote", order("admit", ORG5))
    scenario.refused("FL-MOTION-VOID", ORG5, "participants:Register", admitted)
    scenario.call(ORG2, "consortium:Vote", order("admit", ORG5))
    assert members(scenario) == [ORG1, ORG2, ORG3]

    scenario.call(ORG5, "participants:Register", admitted)

    assert members(scenario) == [ORG1, ORG2, ORG3, ORG5]
    scenario.carry("remove", ORG5, "out")
    scenario.call(ORG5, "participants:Register", admitted)  # its admission was used
    assert members(scenario) == [ORG1, ORG2, ORG3]


def test_a_guest_gets_no_vote_by_its_admission(scenario):
    as_guest = order("admit", ORG5) | {"operator": ORG1}
    assert scenario.call(ORG1, "consortium:Vote", as_guest)["operator"] == ORG1
    scenario.refused("FL-CONFLICT", ORG2, "consortium:Vote", order("admit", ORG5))
    scenario.refused("FL-JSON-FIELD", ORG2, "consortium:Vote", order("dismiss", ORG3) | {"operator": ORG1})
    assert scenario.call(ORG2, "consortium:Vote", as_guest)["carried"]

    assert scenario.call(ORG5, "participants:Register", {"name": "St. Lukas", "admission": "m"})["status"] == "active"

    assert members(scenario) == [ORG1, ORG2, ORG3]


def test_an_admission_is_valid_only_for_the_organisation_that_it_names(scenario):
    scenario.carry("admit", ORG5)
    scenario.carry("suspend", ORG4, "s")
    for request in ("m", "s", "nothing"):
        scenario.refused("FL-MOTION-VOID", "Org6MSP", "participants:Register", {"name": "x", "admission": request})


def test_a_dismissed_organisation_is_removed_and_suspended(scenario):
    scenario.carry("add", ORG4)
    scenario.carry("dismiss", ORG4, "out")
    assert members(scenario) == [ORG1, ORG2, ORG3]
    assert scenario.read("participants:Read", ORG4)["suspended_by"] == "consortium"
    scenario.carry("dismiss", ORG5, "unknown")  # on the channel, and never registered


def test_only_members_propose_and_vote_on_orderers(scenario):
    asked = order("orderers", ORG2) | {"attachment": "wanted"}
    scenario.refused("FL-CONSORTIUM-OUTSIDE", ORG4, "consortium:Vote", order("orderers", ORG4))
    scenario.refused("FL-JSON-FIELD", ORG2, "consortium:Vote", asked | {"operator": ORG1})
    scenario.refused("FL-ARGUMENT-INVALID", ORG2, "consortium:Vote", order("orderers", "a/b"))

    assert not scenario.call(ORG2, "consortium:Vote", asked)["carried"]

    scenario.refused("FL-CONSORTIUM-OUTSIDE", ORG4, "consortium:Vote", asked)
    scenario.refused("FL-CONFLICT", ORG1, "consortium:Vote", asked | {"attachment": "others"})
    scenario.refused("FL-CONFLICT", ORG1, "consortium:Vote", asked | {"kind": "dismiss"})


def test_a_carried_motion_on_orderers_writes_only_itself_and_takes_signatures_for_each_step(scenario):
    asked = order("orderers", ORG2) | {"attachment": "wanted"}
    scenario.call(ORG2, "consortium:Vote", asked | {"signature": "remove"})

    assert scenario.call(ORG1, "consortium:Vote", asked | {"signature": "remove"})["carried"]

    assert list(scenario.last.state.writes) == ["motion/m"]
    scenario.call(ORG3, "consortium:Vote", asked | {"signature": "add"})
    later = scenario.call(ORG2, "consortium:Vote", asked | {"signature": "add"})
    assert (later["votes"], later["signatures"]) == ([ORG1, ORG2], {ORG1: "remove", ORG2: "add", ORG3: "add"})


def test_a_motion_on_orderers_admits_no_organisation(scenario):
    scenario.carry("orderers", ORG5)
    scenario.refused("FL-MOTION-VOID", ORG5, "participants:Register", {"name": "x", "admission": "m"})


@pytest.mark.parametrize(
    ("vote", "written"),
    [
        (
            order("add", ORG4),
            b'{"carried":false,"kind":"add","request_id":"m","schema":1,"subject":"Org4MSP","votes":["Org1MSP"]}',
        ),
        (
            order("admit", ORG5) | {"attachment": "a", "signature": "s"},
            b'{"attachment":"a","carried":false,"kind":"admit","request_id":"m","schema":1,'
            b'"signatures":{"Org1MSP":"s"},"subject":"Org5MSP","votes":["Org1MSP"]}',
        ),
    ],
)
def test_votes_of_earlier_releases_write_the_same_bytes(scenario, vote, written):
    scenario.call(ORG1, "consortium:Vote", vote)
    assert scenario.last.state.writes == {"motion/m": written}
