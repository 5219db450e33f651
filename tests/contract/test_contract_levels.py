"""What each level of the rules corrects, and that the level below still behaves as its transactions did."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, ORG5, OWN_RULE, TASK, Scenario, argument, caller, examples
from every_call import call_everything
from hypothesis import given
from hypothesis import strategies as st
from market_scenario import Market

import fl_chaincode
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.memory import MemoryLedger as Clients
from fabric_fl.workspace import actions
from fl_chaincode.canonical import H
from fl_chaincode.dispatching import dispatch
from fl_chaincode.errors import FLError
from fl_chaincode.levels import NEWEST_LEVEL, signed_level
from fl_chaincode.memory import MemoryLedger, Transaction
from fl_chaincode.records import Participant


class LedgerOfLevel(MemoryLedger):
    """A ledger whose endorsers apply the rules of `level`, which a test raises to upgrade them."""

    level = 0

    def endorse(self, caller, function, *arguments):
        state = self.state()
        return Transaction(dispatch(state, caller, function, arguments, self.consortium, level=self.level), state)


class Earlier(Scenario):
    LEDGER = LedgerOfLevel


def motion(kind: str, subject: str, request: str = "m") -> dict[str, str]:
    return {"request_id": request, "kind": kind, "subject": subject}


def payment(scenario: Scenario, owner: str) -> tuple:
    """The call that pays all of an organisation's tokens to Org1."""
    inputs = [entry["id"] for entry in scenario.read("tokens:Entries", owner)]
    return owner, "tokens:Transfer", {"request_id": "away", "inputs": inputs, "to": ORG1, "amount": 100}


def clients(count: int) -> list[FLLedger]:
    ids = [f"Org{number}MSP" for number in range(1, count + 1)]
    ledger = Clients(ids)
    members = [ledger.client(msp_id) for msp_id in ids]
    members[0].init_consortium()
    for member, msp_id in zip(members, ids, strict=True):
        member.register(msp_id)
    return members


def decide(voters: list[FLLedger], kind: str, subject: str) -> None:
    for voter in voters:
        voter.vote_on_motion(voter.request_for(kind, subject), kind, subject)


# ---------------------------------------------------------------- the mechanism


@pytest.mark.parametrize("level", range(NEWEST_LEVEL))
def test_a_call_that_differs_from_an_earlier_level_shows_a_higher_one_in_the_read_set(level):
    class Compared(Market):
        differing = 0

        def call(self, who, function, *arguments):
            before = self.ledger.state()
            with suppress(FLError):  # An earlier level rejects what a later one has added.
                dispatch(before, caller(who), function, [*map(argument, arguments)], self.organisations, level=level)
            answer = super().call(who, function, *arguments)
            now = self.last.state
            assert signed_level(before.reads) <= level
            if (now.reads, now.writes) != (before.reads, before.writes):
                assert signed_level(now.reads) > level, function
                self.differing += 1
            return answer

    market = Compared(4)
    call_everything(market)
    market.create(id="own", trainers=[ORG1], validators=[ORG1], q=1, k=1, min_updates=1, aggregation=OWN_RULE)
    market.call(ORG1, "consortium:Vote", motion("remove", ORG3, "out"))
    market.call(ORG1, "consortium:Vote", motion("close", "consortium", "closing"))
    assert market.differing > (0 if level else 5)


@pytest.mark.text
def test_the_protocol_has_rows_for_each_level_and_no_rule_asks_for_a_higher_one():
    package = Path(fl_chaincode.__file__).parent
    source = "".join(path.read_text() for path in package.rglob("*.py"))
    page = (Path(__file__).parents[2] / "docs/specification/protocol.md").read_text()
    table = page.partition("\n## Levels of rules\n")[2].partition("\n## ")[0]
    levels = {str(level) for level in range(1, NEWEST_LEVEL + 1)}
    assert set(re.findall(r"has_level\((\d+)\)", source)) == set(re.findall(r"^\| (\d+) \|", table, re.M)) == levels


# ---------------------------------------------------------------- keys that decisions read


def test_a_profile_that_changes_often_leaves_the_record_that_commits_read_and_every_query_shows_it():
    member = clients(3)[0]
    member.update_profile(contact="desk@example.org")
    for number in range(2, 9):
        changed = member.update_profile(description=f"change {number}")
    assert (changed.description, changed.contact) == ("change 8", "desk@example.org")
    assert len(list(member.history(Participant.key_of(ORG1)))) == 1 + 5
    changed = member.register("Renamed", "again", "")
    assert (changed.name, changed.description, changed.contact) == ("Renamed", "again", None)
    assert member.participant(ORG1) == member.participants()[0] == changed
    assert Participant.from_json(member.record(Participant.key_of(ORG1))) == changed
    assert list(member.records(Participant, {"name": "Renamed"})) == [changed]
    assert (member.suspend().name, member.reinstate().name, member.withdraw().name) == ("Renamed",) * 3


def test_an_unchanged_profile_vote_or_allowance_is_not_written_again():
    scenario = Scenario()
    scenario.create()
    scenario.leave_traces_of_trouble()
    scenario.call(ORG2, "participants:Update", {"description": "change 5"})
    assert not scenario.wrote
    scenario.vote("close", 1, 0, ORG1, ORG1)
    assert not scenario.wrote
    for code in ("FL-A", "FL-B"):
        scenario.call(ORG1, "rounds:Vote", TASK, 1, "abort", 0, {"refused": {ORG2: code}})
        assert scenario.wrote
    for request, expected in (("a", 0), ("b", 5)):
        scenario.call(
            ORG1, "tokens:Approve", {"request_id": request, "spender": ORG2, "expected": expected, "amount": 5}
        )
    assert list(scenario.last.state.writes) == [f"token/approval/{ORG1}/b"]


def test_after_twenty_pauses_a_majority_reinstates_an_organisation_and_the_count_starts_again():
    scenario = Scenario()
    for request in ("first", "second"):
        for function in ["Suspend", "Reinstate", "Reinstate"] * 20 + ["Suspend"]:
            scenario.call(ORG3, f"participants:{function}")
        scenario.refused("FL-PARTICIPANT-LIMIT", ORG3, "participants:Reinstate")
        assert scenario.carry("reinstate", ORG3, request)["carried"]


@pytest.mark.parametrize("kind", ["suspend", "remove", "dismiss"])
def test_only_the_subject_of_a_motion_has_a_limited_number_of_changes(kind):
    scenario = Scenario(5)
    for who, changes in ((ORG1, 20), (ORG3, 5)):
        for _ in range(changes):
            scenario.call(who, "consortium:Vote", motion(kind, ORG3))
            scenario.call(who, "consortium:Oppose", "m")
    scenario.refused("FL-MOTION-LIMIT", ORG3, "consortium:Retract", "m")
    assert scenario.call(ORG3, "consortium:Oppose", "m")["against"] == [ORG1, ORG3]


@pytest.mark.parametrize("request_id", ["suspend-org3msp", "remove-org3msp-2", "dismiss-org3msp-17"])
def test_a_member_cannot_take_the_id_of_a_motion_against_itself(request_id):
    scenario = Scenario()
    scenario.refused("FL-CONFLICT", ORG3, "consortium:Vote", motion("add", ORG4, request_id))
    scenario.refused("FL-CONFLICT", ORG3, "consortium:Vote", motion("dismiss", ORG3, request_id) | {"attachment": "x"})
    assert scenario.call(ORG3, "consortium:Vote", motion(request_id.partition("-")[0], ORG3, request_id))["votes"]


def test_a_members_own_motions_neither_block_its_dismissal_nor_split_the_votes():
    *others, subject = clients(5)
    subject.vote_on_motion("a-note", "dismiss", ORG5, attachment="see our letter")
    subject.retract_vote("a-note")
    for voter, decoy in zip(others[:3], ("c", "b", "a"), strict=True):
        subject.vote_on_motion(decoy, "dismiss", ORG5)
        decide([voter], "dismiss", ORG5)
        if ORG5 in voter.consortium().organisations:
            subject.retract_vote(decoy)
    assert ORG5 not in subject.consortium().organisations


def test_an_earlier_suspension_does_not_count_as_in_force_for_a_member_that_has_suspended_itself():
    *others, subject = clients(3)
    for kind in ("suspend", "reinstate"):
        decide(others, kind, ORG3)
    subject.suspend()
    decide(others, "suspend", ORG3)
    assert subject.participant(ORG3).suspended_by == "consortium"


# ---------------------------------------------------------------- frozen tokens


def after(scenario: Scenario, steps: str) -> Scenario:
    """Give Org3 100 tokens. Then it withdraws, or a majority decides about it, in the order of the steps."""
    scenario.mint(ORG3, 100)
    for number, step in enumerate(steps.split()):
        if step == "withdraw":
            scenario.call(ORG3, "participants:Withdraw")
        else:
            assert scenario.carry(step, ORG3, f"step-{number}")["carried"]
    return scenario


@pytest.mark.parametrize(
    "steps",
    [
        "suspend",
        "suspend withdraw",
        "suspend withdraw withdraw",
        "suspend dismiss",
        "suspend dismiss withdraw",
        "suspend withdraw dismiss",
        "withdraw suspend",
        "dismiss suspend",
        "dismiss suspend withdraw",
        "dismiss withdraw suspend",
        "dismiss reinstate suspend withdraw",
    ],
)
def test_a_suspension_freezes_tokens_until_a_majority_releases_them(steps):
    scenario = Scenario(4)
    scenario.call(ORG3, "tokens:Approve", {"request_id": "a", "spender": ORG2, "expected": 0, "amount": 100})
    after(scenario, steps)
    code = "FL-TOKEN-FROZEN" if "withdraw" in steps else "FL-PARTICIPANT-INACTIVE"
    _, _, order = call = payment(scenario, ORG3)
    scenario.refused(code, *call)
    scenario.refused(code, ORG2, "tokens:TransferFrom", order | {"owner": ORG3})
    scenario.carry("reinstate", ORG3, "release")
    scenario.call(*call)
    assert scenario.balance(ORG1) == 100
    assert scenario.read("participants:Read", ORG3)["status"] == ("withdrawn" if "withdraw" in steps else "active")


@pytest.mark.parametrize("steps", ["dismiss", "dismiss withdraw", "withdraw dismiss", "suspend reinstate dismiss"])
def test_a_member_that_is_only_dismissed_disposes_of_its_tokens(steps):
    scenario = after(Scenario(4), steps)
    scenario.call(*payment(scenario, ORG3))
    assert scenario.balance(ORG1) == 100


def test_a_dismissed_member_is_paid_for_its_last_round_but_its_offers_cannot_be_taken():
    scenario, scores = Scenario(), dict.fromkeys((ORG1, ORG2, ORG3), 1)
    scenario.create(budget=600)
    scenario.play(1, scores=scores)
    for who in scores:
        scenario.open(who, 1, scores)
    scenario.carry("dismiss", ORG3)
    scenario.call(ORG1, "rounds:Settle", TASK, 1)
    assert scenario.balance(ORG3) == 100
    offer = {"request_id": "o", "amount": 100, "price": 1, "currency": "EUR", "terms": ""}
    scenario.call(ORG3, "offers:Make", offer | {"inputs": payment(scenario, ORG3)[2]["inputs"]})
    scenario.refused("FL-PARTICIPANT-INACTIVE", ORG1, "offers:Take", ORG3, "o", "bill")


def test_clients_open_a_new_motion_to_freeze_or_release_the_tokens_of_a_member_that_has_left():
    *others, subject = clients(3)
    for kind in ("suspend", "reinstate", "dismiss", "suspend"):
        decide(others, kind, ORG3)
    assert subject.withdraw().suspended_by == "consortium"
    decide([*others, others[0]], "reinstate", ORG3)
    assert subject.participant(ORG3).suspended_by is None
    assert all(each.carried for each in subject.motions())


def test_a_dismissed_member_whose_tokens_were_released_is_dismissed_again_and_keeps_them():
    *others, subject = clients(3)
    for kind in ("suspend", "dismiss", "reinstate"):
        decide(others, kind, ORG3)
    assert subject.participant(ORG3).status == "active"
    decide(others, "dismiss", ORG3)
    assert subject.participant(ORG3).status == "suspended"
    assert subject.approve("a", ORG1, 1, expected=0).amount == 1


def test_a_suspension_from_before_the_upgrade_stays_in_force_after_a_withdrawal():
    scenario = after(Earlier(4), "suspend")
    assert scenario.endorse(ORG3, "participants:Withdraw").outcome.payload.count(b'"suspended_by":null') == 1
    scenario.ledger.level = 1
    scenario.call(ORG3, "participants:Withdraw")
    scenario.refused("FL-TOKEN-FROZEN", *payment(scenario, ORG3))


# ---------------------------------------------------------------- withdrawn members


def withdrawn(count: int, *gone: str, level: int = NEWEST_LEVEL) -> Scenario:
    """A consortium of which some have withdrawn under level 1, and which has been upgraded to `level` since."""
    scenario = Earlier(count)
    scenario.ledger.level = 1
    for who in gone:
        scenario.call(who, "participants:Withdraw")
    scenario.ledger.level = level
    return scenario


def members_of(scenario: Scenario) -> list[str]:
    return scenario.read("consortium:Read")["organisations"]


def test_earlier_withdrawals_count_as_votes_to_remove_all_that_have_withdrawn():
    scenario = withdrawn(4, ORG3, ORG4, level=1)
    scenario.refused("FL-PARTICIPANT-INACTIVE", ORG3, "consortium:Vote", motion("remove", ORG3))
    for who in (ORG1, ORG2):
        for request, subject in (("m", ORG3), ("n", ORG4)):
            assert not scenario.call(who, "consortium:Vote", motion("remove", subject, request))["carried"]
    scenario.ledger.level = 2
    assert scenario.call(ORG1, "consortium:Vote", motion("remove", ORG3))["carried"]
    assert members_of(scenario) == [ORG1, ORG2]
    assert scenario.call(ORG1, "consortium:Vote", motion("remove", ORG4, "n"))["carried"]
    assert list(scenario.last.state.writes) == ["motion/n"]


@pytest.mark.parametrize("kind", ["remove", "dismiss"])
def test_a_member_that_withdrew_earlier_votes_for_its_own_exit_and_counts_once(kind):
    scenario = withdrawn(5, ORG5)
    carried = [scenario.call(who, "consortium:Vote", motion(kind, ORG5))["carried"] for who in (ORG5, ORG1, ORG2)]
    assert carried == [False, False, True]
    assert ORG5 not in members_of(scenario)


@pytest.mark.parametrize(
    ("kind", "subject"),
    [
        *(("remove", ORG2), ("dismiss", ORG2), ("suspend", ORG2), ("add", "Org6MSP"), ("admit", "Org6MSP")),
        *(("dismiss", ORG4), ("suspend", ORG4), ("reinstate", ORG5), ("orderers", ORG5), ("cancel", TASK)),
    ],
)
def test_a_withdrawal_is_no_vote_for_anything_else(kind, subject):
    scenario = withdrawn(5, ORG3, ORG4, ORG5)
    assert not scenario.call(ORG1, "consortium:Vote", motion(kind, subject))["carried"]
    scenario.refused("FL-PARTICIPANT-INACTIVE", ORG5, "consortium:Vote", motion(kind, subject))


def test_a_minority_cannot_keep_the_withdrawn_member_whose_earlier_vote_it_needs():
    scenario, grant = Scenario(5), {"request_id": "g", "to": ORG1, "amount": 100}
    scenario.call(ORG3, "tokens:Issue", grant)
    for who in (ORG3, ORG4, ORG5):
        scenario.call(who, "participants:Withdraw")
    for subject in (ORG4, ORG5):
        scenario.call(ORG1, "consortium:Vote", motion("remove", subject, subject.lower()))
    assert not scenario.call(ORG1, "tokens:Issue", grant)["issued"]
    assert scenario.call(ORG2, "tokens:Issue", grant)["issued"]


def test_the_last_member_decides_nothing_alone_but_can_get_a_successor_for_a_withdrawn_one():
    scenario = withdrawn(3, ORG2, ORG3)
    scenario.call(ORG1, "consortium:Vote", motion("remove", ORG2))
    assert members_of(scenario) == [ORG1, ORG3]
    scenario.refused("FL-CONSORTIUM-SMALL", ORG1, "consortium:Vote", motion("remove", ORG3, "n"))
    admission = motion("admit", ORG4, "new")
    assert not scenario.call(ORG1, "consortium:Vote", admission)["carried"]
    scenario.refused("FL-PARTICIPANT-INACTIVE", ORG2, "consortium:Vote", admission)
    assert scenario.call(ORG3, "consortium:Vote", admission)["carried"]
    scenario.call(ORG4, "participants:Register", {"name": "x", "admission": "new"})
    scenario.call(ORG1, "consortium:Vote", motion("remove", ORG3, "n"))
    assert members_of(scenario) == [ORG1, ORG4]


def test_the_last_members_successor_gets_the_signatures_of_a_majority_of_the_channel():
    scenario = withdrawn(4, ORG2, ORG3, ORG4)
    scenario.call(ORG1, "consortium:Vote", motion("remove", ORG2))
    admission = motion("admit", ORG5, "new") | {"signature": "s"}
    for who in (ORG1, ORG4):
        scenario.refused("FL-PARTICIPANT-INACTIVE", ORG2, "consortium:Vote", admission)
        scenario.call(who, "consortium:Vote", admission)
    signed = scenario.call(ORG2, "consortium:Vote", admission)
    assert (signed["votes"], sorted(signed["signatures"])) == ([ORG1, ORG4], [ORG1, ORG2, ORG4])


def test_a_removed_member_signs_a_dismissal_once_it_is_carried_but_only_ten_times():
    scenario = withdrawn(4, ORG3, ORG4)
    scenario.call(ORG1, "consortium:Vote", motion("remove", ORG3, "out"))
    dismissal = motion("dismiss", ORG4)
    for who in (ORG1, ORG2):
        scenario.refused("FL-PARTICIPANT-INACTIVE", ORG3, "consortium:Vote", dismissal)
        scenario.call(who, "consortium:Vote", dismissal)
    for number in range(10):
        signed = scenario.call(ORG3, "consortium:Vote", dismissal | {"signature": f"s{number}"})
    assert (signed["votes"], signed["signatures"]) == ([ORG1, ORG2], {ORG3: "s9"})
    scenario.refused("FL-MOTION-LIMIT", ORG3, "consortium:Vote", dismissal | {"signature": "again"})


# ---------------------------------------------------------------- newcomers and repeated votes


def test_a_dismissed_newcomer_registers_only_if_it_is_admitted_again():
    scenario = Scenario()
    scenario.carry("admit", ORG4, "first")
    scenario.carry("dismiss", ORG4)
    for profile in ({"name": "x", "admission": "first"}, {"name": "x"}):
        scenario.refused("FL-PARTICIPANT-DISMISSED", ORG4, "participants:Register", profile)
    scenario.carry("admit", ORG4, "second")
    assert scenario.call(ORG4, "participants:Register", {"name": "x", "admission": "second"})["status"] == "active"
    assert ORG4 in scenario.read("consortium:Read")["organisations"]


@pytest.mark.parametrize(
    ("function", "order", "done"),
    [
        ("consortium:Vote", motion("suspend", ORG3), "carried"),
        ("tokens:Issue", {"request_id": "m", "to": ORG3, "amount": 100}, "issued"),
    ],
)
def test_a_repeated_vote_decides_once_the_votes_are_a_majority_of_fewer_members(function, order, done):
    def is_asked(who: str) -> bool:
        return function.encode() in scenario.ledger.evaluate(caller(who), "tasks:Todo")

    scenario = Earlier(4)
    for who in (ORG1, ORG2, ORG2):
        assert not scenario.call(who, function, order)[done]
    assert not is_asked(ORG1)
    scenario.carry("dismiss", ORG4, "out")
    assert not scenario.call(ORG1, function, order)[done]
    scenario.ledger.level = 1
    assert is_asked(ORG1)
    decided = scenario.call(ORG1, function, order)
    assert (decided[done], decided["votes"]) == (True, [ORG1, ORG2])
    scenario.call(ORG2, function, order)
    assert not scenario.wrote
    assert not is_asked(ORG2)
    assert scenario.read("tokens:TotalSupply")["supply"] == (100 if done == "issued" else 0)


def test_a_second_request_for_tokens_that_have_their_majority_is_pointed_to_the_first():
    members = clients(4)
    for member in members[:2]:
        actions.issue(member, ORG3, 100, "grant")
    decide(members[:3], "dismiss", ORG4)
    with pytest.raises(FabricFLError, match="agreed to these tokens already, in the request grant"):
        actions.issue(members[0], ORG3, 100, "grant-again")
    for member in members[:3]:
        assert actions.issue(member, ORG3, 100, "grant").record.issued
    assert members[0].supply() == 100
    assert not actions.issue(members[0], ORG3, 100, "next-year").record.issued


# ---------------------------------------------------------------- joins

THIRTY = [f"Org{number}MSP" for number in range(1, 31)]


def joins_sent(order: list[str], level: int, *, is_masked: bool) -> int:
    """Let all trainers join at once, in this order within each block, and again until their joins are valid."""
    scenario = Earlier()
    scenario.ledger.level = level
    for trainer in THIRTY[3:]:
        scenario.call(trainer, "participants:Register", {"name": trainer})
    masks = {"masking": {"groups": 1}, "scoring": {"rule": "none", "cap_percent": 200}, "min_updates": 30}
    scenario.create(trainers=THIRTY, k=30, **(masks if is_masked else {"start": "joined"}))

    def endorsed(who: str) -> Transaction:
        claim = {"public": H("a key", who)[:62] + "00", "num_examples": 100}
        return scenario.endorse(who, *(("masks:Join", TASK, claim) if is_masked else ("tasks:Join", TASK)))

    sent = 0
    while order:
        assert scenario.round(1)["status"] == "waiting"
        sent += len(order)
        valid = scenario.ledger.commit(*map(endorsed, order))
        order = [who for who, is_valid in zip(order, valid, strict=True) if not is_valid]
    assert (scenario.round(1)["status"], set(scenario.round(1)["selected"])) == ("open", set(THIRTY))
    return sent


@pytest.mark.parametrize("is_masked", [False, True])
@examples(5)
@given(order=st.permutations(THIRTY) | st.just(THIRTY[::-1]))
def test_thirty_trainers_that_join_at_once_send_fewer_than_sixty_joins_and_open_the_round(is_masked, order):
    assert joins_sent(order, 2, is_masked=is_masked) < 60


def test_below_level_2_a_block_holds_one_valid_join():
    assert joins_sent(THIRTY, 1, is_masked=False) == sum(range(31))


# ---------------------------------------------------------------- level 3


@pytest.mark.parametrize("function", ["tokens:Retract", "tokens:Oppose"])
def test_a_vote_to_issue_tokens_was_final_and_can_be_withdrawn_after_the_upgrade(function):
    scenario = Earlier()
    scenario.ledger.level = 2
    mistake = {"request_id": "grant", "to": ORG2, "amount": 90_000}
    scenario.call(ORG1, "tokens:Issue", mistake)
    with pytest.raises(FLError, match="FL-FUNCTION-UNKNOWN"):
        scenario.call(ORG1, function, "grant")

    scenario.ledger.level = 3
    assert scenario.call(ORG1, function, "grant")["votes"] == []
    assert scenario.call(ORG2, "tasks:Todo") == []
    assert not scenario.call(ORG2, "tokens:Issue", mistake)["issued"]
    assert scenario.read("tokens:TotalSupply") == {"supply": 0}
