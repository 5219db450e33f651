"""Idempotency of every function that writes: the same call twice, in one block or in two, takes effect once."""

from __future__ import annotations

import json
from typing import Any

from every_call import call_everything
from functions import WRITING
from market_scenario import Market

from fl_chaincode.errors import FLError
from fl_chaincode.memory import Transaction


class Twice(Market):
    """Every call is made twice in one block, and once more in the next; only the first one acts."""

    def __init__(self) -> None:
        self.acted: set[str] = set()
        self.refused_later: dict[str, str] = {}
        super().__init__(4)

    def call(self, who: Any, function: str, *arguments: Any) -> Any:
        first, second = (self.endorse(who, function, *arguments) for _ in range(2))
        expected = self.values(first)
        self.last = first
        assert self.ledger.commit(first, second)[0]
        assert self.values() == expected
        events = len(self.ledger.events)
        try:
            third = self.endorse(who, function, *arguments)
        except FLError as error:
            self.refused_later[function] = error.code
        else:
            assert third.outcome.payload == first.outcome.payload
            assert self.ledger.commit(third) == [True]
            assert len(self.ledger.events) == events
        assert self.values() == expected
        self.acted |= {function} if first.state.writes else set()
        return json.loads(first.outcome.payload)

    def values(self, ahead: Transaction | None = None) -> dict[str, bytes]:
        """What stands under every key; with what a transaction is about to write."""
        state = dict(self.ledger.state().scan(" ", "~"))
        for key, value in (ahead.state.writes if ahead else {}).items():
            if value is None:
                state.pop(key, None)
            else:
                state[key] = value
        return state


def test_the_same_call_twice_in_one_block_and_across_blocks_acts_once():
    market = Twice()
    call_everything(market)
    assert market.acted == set(WRITING), "tests/contract/every_call.py has to call each function that writes"
    assert market.refused_later == {}
    market.check_conserved()
