"""Every call reads the records that authorise it, so it is invalid if they change earlier in the same block."""

from __future__ import annotations

from typing import Any

from contract_scenario import Scenario
from every_call import call_everything
from functions import WRITING, row_of
from market_scenario import Market

from fl_chaincode.function_spec import Write
from fl_chaincode.record_types import KINDS
from fl_chaincode.routes import FUNCTIONS


def expected(function: str) -> set[str]:
    entry = FUNCTIONS[function]
    own = isinstance(entry, Write) and (entry.active or entry.owner)
    return row_of(function).allowed_by | ({"participant"} if own else set())


def kind_of(key: str) -> str:
    fitting = (name for name, kind in KINDS.items() if key == kind.PREFIX or key.startswith(kind.PREFIX + "/"))
    return max(fitting, key=len)


class Overtaken(Market):
    """Each call is first made in a block in which a record that it depends on is written before it."""

    def __init__(self) -> None:
        self.failed: dict[str, set[str]] = {name: set() for name in WRITING}
        super().__init__(4)

    def call(self, who: Any, function: str, *arguments: Any) -> Any:
        for kind in expected(function):
            self.overtake(kind, who, function, *arguments)
        return super().call(who, function, *arguments)

    def overtake(self, kind: str, who: Any, function: str, *arguments: Any) -> None:
        transaction = self.endorse(who, function, *arguments)
        read = [key for key, version in transaction.state.reads.items() if version is not None]
        for key in [key for key in read if kind_of(key) == kind and transaction.state.writes][:1]:
            value = self.ledger.state().get(key)
            assert value is not None
            touch = Scenario.endorse(self, "AuditorMSP", "consortium:Read")
            touch.state.reads.clear()
            touch.state.put(key, value)
            assert self.ledger.commit(touch, transaction) == [True, False]
            self.failed[function].add(kind)


def test_a_call_is_invalid_if_a_record_that_authorises_it_changes_in_the_same_block():
    market = Overtaken()
    call_everything(market)
    assert market.failed == {name: expected(name) for name in WRITING}
    market.check_conserved()
