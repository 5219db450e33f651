"""In a closed consortium, only a majority gives an organisation rights."""

from __future__ import annotations

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, Scenario, argument, caller, specification
from market_scenario import Market

from fl_chaincode.dispatching import dispatch
from fl_chaincode.errors import FLError
from fl_chaincode.memory import MemoryLedger
from fl_chaincode.records import Outsider

SHOP, GUEST = "ShopMSP", "GuestMSP"
INACTIVE = "FL-PARTICIPANT-INACTIVE"
OPEN_LEVEL = 4
CLOSE = {"request_id": "closing", "kind": "close", "subject": "consortium"}


def close(scenario: Scenario, *outsiders: str) -> None:
    for member in scenario.read("consortium:Read")["organisations"]:
        scenario.call(member, "consortium:Vote", CLOSE | ({"attachment": " ".join(outsiders)} if outsiders else {}))


def register(scenario: Scenario, who: str, **fields: str) -> str:
    return scenario.call(who, "participants:Register", {"name": who, **fields})["status"]


def register_while_open(scenario: Scenario, who: str) -> str:
    return scenario.call_at_level(OPEN_LEVEL, who, "participants:Register", {"name": who})["status"]


def remove_while_open(scenario: Scenario, who: str) -> None:
    for member in (ORG1, ORG2, ORG3):
        scenario.call_at_level(
            OPEN_LEVEL, member, "consortium:Vote", {"request_id": "out", "kind": "remove", "subject": who}
        )


def status(scenario: Scenario, who: str) -> str:
    return scenario.read("participants:Read", who)["status"]


def pay_away(scenario: Scenario, owner: str) -> tuple:
    inputs = [entry["id"] for entry in scenario.read("tokens:Entries", owner)]
    return owner, "tokens:Transfer", {"request_id": "away", "inputs": inputs, "to": ORG1, "amount": 5}


def registered_later(market: Market) -> str:
    register(market, SHOP)
    return SHOP


def registered_before(market: Market) -> str:
    register_while_open(market, SHOP)
    close(market, SHOP)
    return SHOP


def paused_before(market: Market) -> str:
    register_while_open(market, SHOP)
    market.call(SHOP, "participants:Suspend")
    close(market, SHOP)
    return SHOP


def removed_later(market: Market) -> str:
    market.carry("remove", ORG4, "out")
    return ORG4


def removed_before(market: Market) -> str:
    remove_while_open(market, ORG4)
    close(market, ORG4)
    return ORG4


@pytest.fixture
def market() -> Market:
    return Market(4)


@pytest.fixture(params=[registered_later, registered_before, paused_before, removed_later, removed_before])
def outsider(request, market) -> str:
    return request.param(market)


def test_those_that_an_open_consortium_left_active_stay_so(market):
    remove_while_open(market, ORG4)
    register_while_open(market, SHOP)

    assert (register(market, SHOP), register(market, ORG4)) == ("active", "active")


def test_below_level_5_only_a_majority_closed_the_consortium(market):
    for member in (ORG1, ORG2):
        market.call(member, "consortium:Vote", CLOSE)
    assert register_while_open(market, SHOP) == "active"

    market.call(ORG3, "consortium:Vote", CLOSE)
    assert register_while_open(market, "LateMSP") == "suspended"


def test_before_the_consortium_is_written_only_its_founders_become_active(market):
    market.ledger = MemoryLedger((ORG1, ORG2))

    assert (register(market, ORG2), register(market, SHOP)) == ("active", "suspended")
    market.call(ORG1, "consortium:Init")
    assert (register(market, ORG1), status(market, ORG2), status(market, SHOP)) == ("active", "active", "suspended")


def test_an_outsider_cannot_lock_an_offer_create_a_task_or_stall_one(market, outsider):
    market.call(ORG1, "offers:Make", market.sale())
    register(market, outsider)

    error = market.refused(INACTIVE, outsider, "offers:Take", ORG1, "s", "bill")
    assert "the consortium is closed" in error.message
    market.refused(INACTIVE, outsider, "tasks:Create", specification())
    market.refused(INACTIVE, ORG1, "tasks:Create", specification(trainers=[ORG1, ORG2, outsider]))
    market.refused("FL-PARTICIPANT-STATUS", outsider, "participants:Reinstate")
    assert market.call(ORG1, "offers:Withdraw", "s")["status"] == "withdrawn"


@pytest.mark.parametrize(("kind", "votes"), [("add", True), ("reinstate", False), ("admit", False)])
def test_one_motion_gives_an_outsider_rights(market, outsider, kind, votes):
    market.carry(kind, outsider)

    market.call(outsider, "tasks:Create", specification())
    assert (outsider in market.read("consortium:Read")["organisations"]) == votes
    market.refused("FL-RECORD-UNKNOWN", ORG1, "records:Read", Outsider.key_of(outsider))


def test_an_outsider_keeps_its_tokens_until_a_majority_freezes_them(market, outsider):
    market.mint(outsider, 5, "gift")
    market.endorse(*pay_away(market, outsider))

    market.carry("suspend", outsider)
    market.refused(INACTIVE, *pay_away(market, outsider))


@pytest.mark.parametrize("kind", ["suspend", "dismiss"])
def test_adding_does_not_undo_a_suspension_or_a_dismissal(market, outsider, kind):
    market.carry(kind, outsider, "first")
    with pytest.raises(FLError, match=INACTIVE):
        market.carry("add", outsider)


def test_an_outsider_that_has_withdrawn_cannot_be_added(market, outsider):
    market.call(outsider, "participants:Withdraw")
    with pytest.raises(FLError, match=f"{outsider} is withdrawn$"):
        market.carry("add", outsider)


def test_removal_does_not_release_frozen_tokens(market):
    market.mint(ORG4, 5, "gift")
    close(market)
    market.carry("suspend", ORG4, "first")
    market.carry("remove", ORG4)
    market.refused(INACTIVE, *pay_away(market, ORG4))


@pytest.mark.parametrize("guest", [{}, {"operator": ORG1}])
def test_an_admitted_organisation_needs_no_further_vote(market, guest):
    close(market)
    for member in (ORG1, ORG2, ORG3):
        market.call(member, "consortium:Vote", {"request_id": "in", "kind": "admit", "subject": GUEST, **guest})
    assert register(market, GUEST, admission="in") == "active"


def test_a_member_that_registers_late_is_active():
    scenario = Scenario(2)
    scenario.ledger = scenario.LEDGER((ORG1, ORG2, ORG3))
    scenario.call(ORG1, "consortium:Init")
    for member in (ORG1, ORG2):
        register(scenario, member)
        scenario.call(member, "consortium:Vote", CLOSE)
    assert (register(scenario, ORG3), register(scenario, SHOP)) == ("active", "suspended")


def test_closing_spares_members_and_those_that_the_motion_does_not_name(market):
    register_while_open(market, GUEST)
    close(market, ORG4, "NobodyMSP")
    assert (status(market, ORG4), status(market, GUEST)) == ("active", "active")


def test_the_to_do_list_names_those_who_would_lose_their_rights(market):
    market.call(ORG1, "consortium:Vote", CLOSE | {"attachment": f"{GUEST} {SHOP}"})
    (action,) = market.call(ORG2, "tasks:Todo")
    assert action == {"function": "consortium:Vote", "when": "choice", "outsiders": [GUEST, SHOP], **CLOSE}


@pytest.mark.parametrize("wrong", [{"subject": ORG2}, {"attachment": "Shop/MSP"}])
def test_a_motion_to_close_has_one_subject_and_names_only_msp_ids(market, wrong):
    market.refused("FL-ARGUMENT-INVALID", ORG1, "consortium:Vote", CLOSE | wrong)


def test_level_2_has_no_motion_to_close(market):
    with pytest.raises(FLError, match="FL-ARGUMENT-INVALID"):
        dispatch(market.ledger.state(), caller(ORG1), "consortium:Vote", [argument(CLOSE)], level=2)
