"""A small history of four organisations in which every function of the contract is called, and all of it succeeds."""

from __future__ import annotations

from typing import Any, Protocol

from contract_scenario import ORG1, ORG2, ORG3, TASK, declaration, validation
from crossing_scenario import FOUR, crossing, joins, shared
from market_scenario import Market

from fl_chaincode.canonical import H

THREE = (ORG1, ORG2, ORG3)


def call_everything(market: Market) -> None:
    """Make every writing call; what is asked for beside is in `ask_everything`."""
    a_task(market)
    a_task_that_waits(market)
    a_masked_task(market)
    a_task_with_noise(market)
    a_cross_industry_task(market)
    deals(market)
    members(market)


def a_task(market: Market) -> None:
    for who in THREE:
        market.declare(who)
    market.create(budget=100, rounds=3, purpose="sepsis", scoring={"rule": "standing"})
    scores = dict.fromkeys(THREE, 1)
    market.play(1, scores=scores)
    for who in THREE:
        market.open(who, 1, scores)
    market.call(ORG3, "rounds:Settle", TASK, 1)
    model = market.read("models:Latest", TASK)["digest"]
    for number in (1, 2):
        market.call(ORG1, "validations:Submit", TASK, validation(number=number, model=model))
    market.submit(ORG1, 2)
    market.submit(ORG2, 2)
    market.vote("close", 2, 0, ORG1, ORG2)
    market.call(ORG3, "rounds:Seal", TASK, 2)
    market.vote("abort", 2, 1, ORG1, ORG2)
    market.call(ORG3, "rounds:Abort", TASK, 2)
    market.call(ORG1, "validators:Vote", TASK, {"term": 0, "validators": [ORG1, ORG2], "q": 2})
    market.call(ORG1, "tasks:Cancel", TASK)
    market.call(ORG3, "declarations:Revoke", "sepsis", 1)


def a_task_that_waits(market: Market) -> None:
    market.create(id="t2", start="joined")
    for who in (ORG1, ORG2):
        market.call(who, "tasks:Join", "t2")
    market.call(ORG3, "tasks:Decline", "t2")
    market.call(ORG1, "tasks:Start", "t2")


def a_masked_task(market: Market) -> None:
    market.create(id="t3", min_updates=3, scoring={"rule": "none"}, masking={"groups": 1})
    for who in THREE:
        market.call(who, "masks:Join", "t3", {"public": H("key", who)[:62] + "00", "num_examples": 1})
    market.call(ORG1, "masks:Rehearse", "t3", 1, {"masked": "00" * 256})
    market.call(ORG1, "tasks:Consent", "t3", "leaving")
    market.call(ORG1, "tasks:Columns", "t3", 12, 34)
    market.call(ORG1, "updates:Publish", "t3", 1, {"digest": H("blob"), "size": 1})


def a_task_with_noise(market: Market) -> None:
    for who in THREE:
        market.declare(who, purpose="credit")
        market.call(who, "privacy:Declare", {"purpose": "credit", "epsilon": "3", "delta": "0.00001"})
    market.create(id="t4", purpose="credit", privacy={"batches": 1, "clip": "1", "noise": "8"})
    market.submit(ORG1, 1, "t4")
    market.call(ORG1, "privacy:PayAgain", "t4", 1)
    market.call(ORG1, "privacy:GiveUp", "t4", 1)
    market.call(ORG3, "privacy:Recall", {"purpose": "credit", "spent": [10**6] * 16})


def a_cross_industry_task(market: Market) -> None:
    market.create(id="t5", **crossing())
    joins(market, "t5")
    for who in FOUR:
        market.call(who, "exchanges:Post", "t5", 1, 1, shared(who, task="t5"))
    market.call(ORG1, "exchanges:Post", "t5", 1, 2, shared(ORG1, task="t5"))


def deals(market: Market) -> None:
    market.call(ORG1, "tokens:Issue", {"request_id": "mistake", "to": ORG2, "amount": 90_000})
    market.call(ORG2, "tokens:Oppose", "mistake")
    market.call(ORG1, "tokens:Retract", "mistake")
    order = {"request_id": "pay", "inputs": market.entries(ORG1), "to": ORG2, "amount": 5}
    market.call(ORG1, "tokens:Transfer", order)
    market.call(ORG1, "tokens:Approve", {"request_id": "a", "spender": ORG2, "expected": 0, "amount": 9})
    spending = {"request_id": "s", "owner": ORG1, "inputs": market.entries(ORG1), "to": ORG3, "amount": 4}
    market.call(ORG2, "tokens:TransferFrom", spending)
    for request in ("confirmed", "refunded", "voted"):
        market.ordered(request_id=request, quantity=1)
    market.call(ORG1, "orders:Confirm", "confirmed")
    market.call(ORG2, "orders:Refund", ORG1, "refunded")
    for who in THREE:
        market.call(who, "orders:Vote", ORG1, "voted", "settle")
    market.call(ORG3, "orders:Decide", ORG1, "voted", "settle")
    for request in ("withdrawn", "confirmed", "cancelled", "voted"):
        market.call(ORG1, "offers:Make", market.sale(request_id=request, amount=2))
        if request != "withdrawn":
            market.call(ORG2, "offers:Take", ORG1, request, "bill")
    market.call(ORG1, "offers:Withdraw", "withdrawn")
    market.call(ORG1, "offers:Confirm", "confirmed", "bill")
    for who in (ORG1, ORG2):
        market.call(who, "offers:Cancel", ORG1, "cancelled")
    for who in THREE:
        market.call(who, "offers:Vote", ORG1, "voted", "cancel")
    market.call(ORG3, "offers:Decide", ORG1, "voted", "cancel")


def members(market: Market) -> None:
    market.call(ORG3, "participants:Update", {"name": "another"})
    market.call(ORG3, "stores:Publish", {"url": "https://org3.example:7053"})
    market.call(ORG1, "consortium:Vote", {"request_id": "m", "kind": "remove", "subject": ORG3})
    market.call(ORG1, "consortium:Oppose", "m")
    market.call(ORG1, "consortium:Retract", "m")
    market.call(ORG3, "declarations:Submit", declaration(number=2))
    market.call(ORG3, "participants:Suspend")
    market.call(ORG3, "participants:Reinstate")
    market.call(ORG3, "participants:Withdraw")


class Asked(Protocol):
    """Whom questions can be put to: a scenario, or another way to the same ledger."""

    def read(self, function: str, *arguments: Any) -> Any: ...


def ask_everything(asked: Asked) -> None:
    """Ask every question about what `call_everything` has left, and look at a word of each answer."""
    assert asked.read("consortium:Read")["organisations"] == FOUR
    assert asked.read("consortium:Motion", "m")["votes"] == []
    assert [motion["request_id"] for motion in asked.read("consortium:Motions")] == ["m"]
    assert asked.read("participants:Read", ORG3)["status"] == "withdrawn"
    assert [participant["msp_id"] for participant in asked.read("participants:List")] == FOUR
    assert [address["url"] for address in asked.read("stores:List")] == ["https://org3.example:7053"]
    assert asked.read("declarations:Read", ORG3, "sepsis", 1)["revoked"]
    assert len(asked.read("declarations:List", ORG3)) == 3
    assert asked.read("privacy:Read", ORG1, "credit")["used"] == 697_223
    assert [budget["used"] for budget in asked.read("privacy:List", ORG2)] == [0]
    _ask_about_the_task(asked)
    held = {who: asked.read("tokens:BalanceOf", who)["balance"] for who in THREE}
    assert held == {who: sum(entry["amount"] for entry in asked.read("tokens:Entries", who)) for who in THREE}
    assert asked.read("tokens:TotalSupply")["supply"] == 200
    assert asked.read("tokens:Allowance", ORG1, ORG2)["amount"] == 5
    assert asked.read("prices:Read", ORG2)["services"] == {"cpu-hour": 1, "gpu-hour": 3}
    assert asked.read("orders:Read", ORG1, "refunded")["status"] == "refunded"
    assert asked.read("offers:Read", ORG1, "withdrawn")["status"] == "withdrawn"
    assert asked.read("market:Volumes")
    assert asked.read("records:Read", "token/supply")["supply"] == 200
    assert len(asked.read("records:Page", {"kind": "market/offer", "size": 3})["records"]) == 3
    versions = asked.read("records:History", {"key": f"participant/{ORG3}", "size": 9})["versions"]
    assert [version["record"]["status"] for version in versions][:3] == ["withdrawn", "active", "suspended"]
    assert "tokens" in asked.read("fl:Describe")["contracts"]


def _ask_about_the_task(asked: Asked) -> None:
    assert asked.read("tasks:Read", TASK)["budget"] == 100
    assert [task["id"] for task in asked.read("tasks:List")] == [TASK, "t2", "t3", "t4", "t5"]
    assert asked.read("tasks:Status", TASK)["cancel"]["wanted_by"] == [ORG1]
    assert asked.read("tasks:Status", "t2")["absent"] == [ORG3]
    assert asked.read("tasks:Status", "t3")["submitted"] == [ORG1]
    assert asked.read("tasks:Status", "t5")["exchange"]["missing"] == FOUR[1:]
    assert asked.read("exchanges:Read", "t5", 1, 1)["missing"] == []
    assert all(action["when"] in ("now", "patience") for action in asked.read("tasks:Todo"))
    assert asked.read("validators:Read", TASK)["q"] == 2
    assert asked.read("updates:Read", TASK, 1, ORG2)["reveal"]["num_examples"] == 100
    assert len(asked.read("updates:List", TASK, 2)) == 2
    assert asked.read("rounds:Read", TASK, 1)["included"] == list(THREE)
    assert [round_["status"] for round_ in asked.read("rounds:List", TASK)][:2] == ["committed", "aborted"]
    assert asked.read("rounds:Awaited", TASK, 1) == []
    assert asked.read("attestations:Read", TASK, 1, ORG1)["attestation"]["included"] == list(THREE)
    assert len(asked.read("attestations:List", TASK, 1)) == 3
    assert asked.read("models:Latest", TASK)["j"] == 1
    assert [model["j"] for model in asked.read("models:List", TASK)] == [0, 1]
    assert asked.read("models:Read", TASK, 1)["revoked"]
    assert asked.read("models:Origin", TASK, 1)["model"]["revoked"]
    assert [validation["number"] for validation in asked.read("validations:List", TASK)] == [1, 2]
    assert asked.read("scores:List", TASK)
