"""Four organisations that exchange the messages of a linked analysis on the in-memory ledger."""

from __future__ import annotations

import json
from typing import Any

from contract_scenario import ORG1, ORG2, ORG3, ORG4, TASK, Scenario

from fl_chaincode.canonical import H

FOUR = [ORG1, ORG2, ORG3, ORG4]


def crossing(**changes: Any) -> dict[str, Any]:
    """What makes a task one over columns of different organisations."""
    fixed = {"trainers": FOUR, "k": 4, "min_updates": 4, "rounds": 1, "max_examples": 1, "crossing": {"v": 1}}
    rules = {"scoring": {"rule": "none"}, "aggregation": {"rule": "none"}, "masking": {"groups": 1, "v": 2}}
    return {**fixed, **rules, **changes}


def joins(scenario: Scenario, task: str = TASK) -> None:
    """Have all four join with a key."""
    for who in FOUR:
        scenario.call(who, "masks:Join", task, {"public": H("a key", who)[:62] + "00", "num_examples": 1})


def seats(task: str = TASK, number: int = 1) -> list[str]:
    """Who sits where."""
    return sorted(FOUR, key=lambda who: H("fl/cross/seat/v1", task, number, who))


def messages(**digests: str) -> dict[str, dict[str, Any]]:
    """What is posted, by the names of the messages with _ for the point."""
    named = {name.replace("_", "."): H(content) for name, content in digests.items()}
    return {"digests": named, "sizes": dict.fromkeys(named, 8)}


def shared(who: str, content: str = "x", task: str = TASK, number: int = 1) -> dict[str, dict[str, Any]]:
    """What somebody posts who writes one message together with another seat."""
    pair = "x_01" if seats(task, number).index(who) < 2 else "x_23"
    return messages(**{pair: content})


class Crossed(Scenario):
    """A cross-industry task whose trainers have joined."""

    def __init__(self) -> None:
        super().__init__(4)
        self.create(**crossing())
        joins(self)

    def post(self, seat: int, number: int = 1, **digests: str) -> Any:
        """Post as a seat; without digests, what `shared` has."""
        who = seats()[seat]
        return self.call(who, "exchanges:Post", TASK, 1, number, messages(**digests) if digests else shared(who))

    def post_all(self, number: int = 1) -> None:
        for seat in range(4):
            self.post(seat, number)

    def told(self, seat: int) -> list[str]:
        """What a seat is to do now."""
        due = json.loads(self.endorse(seats()[seat], "tasks:Todo").outcome.payload)
        return [action["function"] for action in due if action["when"] == "now"]
