"""A repeated query prefetches the keys of its previous run in one request to the peer, and gives the same answer."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import closing
from typing import Any

import pytest
from contract_scenario import ORG1, Scenario, caller
from specifications import TASK

from fl_chaincode import server
from fl_chaincode.dispatching import dispatch
from fl_chaincode.server import QueryState
from hlf.chaincode.query import KV


class Peer:
    """A stub over a ledger in memory, which counts how often it is asked for records by their keys."""

    reads_at_once = True
    creator = b""

    def __init__(self, scenario: Scenario, asks: bool = True) -> None:
        self._state = scenario.ledger.state()
        self.asks = asks
        self.parameters = ("tasks:Status", TASK)
        self.questions: list[Sequence[str]] = []

    def get_states(self, keys: Sequence[str]) -> list[bytes | None]:
        self.questions.append(keys)
        return self._state.get_many(keys)

    def get_state_by_range(self, start: str, end: str) -> Any:
        return closing(KV(*entry) for entry in self._state.scan(start, end))


def asked(scenario: Scenario, usual: dict[str, None]) -> int:
    """How many questions the task's status takes, which must be what it is without anything remembered."""
    peer = Peer(scenario)
    told = json.loads(dispatch(QueryState(peer, usual), caller(ORG1), "tasks:Status", [TASK]).payload)
    assert told == json.loads(scenario.endorse(ORG1, "tasks:Status", TASK).outcome.payload)
    assert all(len(set(keys)) == len(keys) for keys in peer.questions)
    return len(peer.questions)


def test_a_repeated_query_asks_once_and_answers_the_same_through_a_whole_task() -> None:
    scenario, usual = Scenario(), dict[str, None]()
    scenario.create(rounds=2)
    first = asked(scenario, usual)
    assert first > 1
    assert asked(scenario, usual) == 1
    remembered = list(usual)
    for number in (1, 2):
        scenario.play(number)
        assert asked(scenario, usual) <= first + 1
        assert asked(scenario, usual) == 1
    assert "round" in {key.partition("/")[0] for key in usual}
    assert usual.keys() != set(remembered)  # those of the first round are no longer asked for


def test_a_call_that_may_become_a_transaction_reads_only_the_keys_that_it_needs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(server, "_caller", lambda _creator: caller(ORG1))
    scenario, contract = Scenario(), server.FLChaincode([])
    scenario.create(rounds=2)

    def questions(asks: bool) -> list[Sequence[str]]:
        peer = Peer(scenario, asks)
        contract.invoke(peer)
        return peer.questions

    needed = questions(asks=False)
    assert questions(asks=True) == needed
    assert len(questions(asks=True)) == 1
    scenario.play(1)
    anew = questions(asks=False)
    questions(asks=True)
    assert questions(asks=False) == anew != needed
