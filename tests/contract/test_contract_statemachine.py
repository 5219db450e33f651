"""Model-based test of the contract with concurrent callers, honest and dishonest.

`ledger_model.Model` predicts every call. `walk_machine` draws the calls and orders them in blocks that were endorsed
on one state. `ledger_walk.Walk` compares ledger and model after every block, and `ledger_invariants` checks the
invariants.
"""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest
from contract_scenario import ORGANISATIONS, TASK, Scenario, caller
from ledger_invariants import INVARIANTS, Change
from ledger_walk import FOUNDERS, Walk, seeded
from round_model import DISTANT, INVALID
from soaking import SOAKING, times
from walk_calls import Block
from walk_machine import explore

from fl_chaincode.function_spec import Write
from fl_chaincode.memory import MemoryLedger
from fl_chaincode.records import MOTIONS
from fl_chaincode.routes import FUNCTIONS

ORG1, ORG2 = ORGANISATIONS[:2]
CALLED = [name for name, entry in FUNCTIONS.items() if isinstance(entry, Write)]
STATES = [
    *(
        f"round {status}"
        for status in ("waiting", "open", "sealed", "disputed", "committed", "aborted", "in term 1", "paid")
    ),
    *(f"task {status}" for status in ("running", "finished", "cancelled", "stopped by target", "stopped by patience")),
    "task stopped by privacy",
    *(f"order {status}" for status in ("placed", "settled", "refunded")),
    *(f"offer {status}" for status in ("open", "taken", "settled", "withdrawn", "cancelled")),
    *(f"participant {status}" for status in ("active", "suspended", "withdrawn")),
    *(f"motion to {kind} carried" for kind in MOTIONS),
    "round paid by standing",
    "masked round committed",
    "masked round aborted",
    "study opened again",
    "declaration revoked",
    "model marked",
    f"model without {INVALID}",
    f"model without {DISTANT}",
    "conflicts",
    "late",
]
SOON = ("round committed", "round aborted", "round paid", "task finished", "offer taken", "conflicts", "late")


@pytest.mark.soak
def test_the_ledger_matches_the_model_after_any_walk_of_concurrent_calls(record_property, pytestconfig):
    wanted = times(1500, 100_000)
    done = explore(worlds=times(11, 520))
    record_property("count", done["steps"])
    record_property("seed", pytestconfig.getoption("hypothesis_seed"))
    for name, number in sorted(done.items()):
        record_property(name, number)
    assert done["steps"] >= wanted
    rare = {name: done[name] for name in (STATES if SOAKING else SOON) if done[name] < times(1, 5)}
    assert not rare, "states that the walk is there for"
    ends = [f"{end} {name}" for name in CALLED for end in ("accepted", "refused")]
    rare = {name: done[name] for name in ends if done[name] < times(0, 5)}
    assert not rare, "functions that are neither accepted nor refused often enough"


class Generous(MemoryLedger):
    """A ledger on which every transfer of an amount above 5 pays the payee one token more."""

    def endorse(self, who, function, *arguments):
        transaction = super().endorse(who, function, *arguments)
        for key, data in transaction.state.writes.items():
            if function == "tokens:Transfer" and data is not None and key.startswith("token/entry/"):
                amount = int(re.search(rb'"amount":(\d+)', data)[1])
                more = re.sub(rb'"amount":\d+', b'"amount":%d' % (amount + 1), data)
                transaction.state.writes[key] = more if amount > 5 else data
        return transaction


def test_a_failing_walk_is_shrunk_to_a_few_calls(monkeypatch, capsys):
    init = Walk.__init__
    monkeypatch.setattr(Walk, "__init__", lambda self: init(self, Generous(FOUNDERS)))
    with pytest.raises(AssertionError) as failure:
        # The search ends at the first failure. How soon that comes depends on the constants in the source.
        explore(1000, 8)  # too few blocks for tokens from a settled task, which no shorter history would have
    reported = "\n".join([*getattr(failure.value, "__notes__", []), capsys.readouterr().out])
    assert "tokens:Transfer" in reported
    assert 1 <= reported.count("state.order(") <= 5


def test_a_walk_is_reproducible_from_its_seed():
    def walked(seed):
        walk = seeded(seed, 100)
        return dict(walk.ledger.state().scan(" ", "~")), walk.count()

    assert walked(1) == walked(1)


def test_transactions_that_read_what_another_has_written_since_are_invalid_in_any_order():
    """Two buyers take one offer: endorsed on one state, and the second one late, three blocks after the first."""
    for late in (0, 1, 2):
        walk = Walk()
        money = {"price": 10, "currency": "EUR", "terms": ""}
        coin = next(name for name, (owner, _) in walk.model.coins.items() if owner == ORG1)
        walk.block(Block(((ORG1, "offers:Make", {"request_id": "o", "inputs": [coin], "amount": 5, **money}),)))
        takes = [(who, "offers:Take", ORG1, "o", "bill") for who in ORGANISATIONS[1:3]]
        if not late:
            walk.block(Block(tuple(takes)))
        else:
            walk.block(Block((takes[1],), keep=True))
            walk.block(Block((takes[0],)))
            walk.block(Block(((ORG1, "participants:Register", {"name": "x"}),), late=late))
        assert walk.done["conflicts"] == 1
        assert walk.model.deals["offer", ORG1, "o"]["other"] == ORG2


def test_the_walk_detects_a_difference_between_model_and_ledger():
    walk = Walk()
    walk.model.coins = {name: (owner, amount + 1) for name, (owner, amount) in walk.model.coins.items()}
    with pytest.raises(AssertionError):
        walk.check()
    walk.model.status[ORG1] = ("suspended", "organisation")
    with pytest.raises(AssertionError, match="accepted against the rules"):
        walk.block(Block(((ORG1, "tokens:Approve", {"request_id": "a", "spender": ORG2, "expected": 0, "amount": 1}),)))


def test_the_walk_detects_a_record_that_no_valid_transaction_wrote():
    walk = Walk()
    planted = walk.ledger.endorse(caller("AuditorMSP"), "consortium:Read")
    planted.state.put("token/entry/x/y", b'{"amount":1,"cause":"x","id":"y","owner":"x","schema":1}')
    walk.ledger.commit(planted)
    with pytest.raises(AssertionError, match="the world state is not what"):
        walk.check()


ENTRY = b'{"amount":5,"cause":"token/transfer/Org1MSP/r","id":"e","owner":"Org2MSP"}'
PAID = b'{"amount":5,"outputs":[],"request_id":"r","sender":"Org1MSP","to":"Org2MSP"}'
ROUND = b'{"attempt":1,"number":1,"status":"committed"}'
VIOLATIONS = {
    "unspent_entries_escrow_and_locks_are_what_was_issued": ({}, {"token/entry/Org2MSP/e": ENTRY}),
    "nobody_spends_more_than_they_hold": ({"token/entry/Org2MSP/e": ENTRY}, {"token/entry/Org2MSP/e": None}),
    "a_committed_round_never_changes": (
        {"round/t/1": ROUND},
        {"round/t/1": ROUND.replace(b'"number":1', b'"number":2')},
    ),
    "who_has_joined_with_a_key_keeps_it": (
        {"masking/t/Org1MSP": b'{"public":"aa","table":1}'},
        {"masking/t/Org1MSP": b'{"public":"bb","table":2}'},
    ),
    "every_payment_has_its_cause": (
        {},
        {"token/entry/Org3MSP/e": ENTRY.replace(b"Org2", b"Org3"), "token/transfer/Org1MSP/r": PAID},
    ),
    "states_only_move_forward": ({"motion/m": b'{"carried":true}'}, {"motion/m": b'{"carried":false}'}),
}


@pytest.mark.parametrize("invariant", INVARIANTS, ids=lambda invariant: invariant.__name__)
def test_each_invariant_detects_its_violation(invariant):
    before, writes = VIOLATIONS[invariant.__name__]
    with pytest.raises(AssertionError):
        invariant(Change(ORG1, "tokens:Transfer", ({"amount": 5},), before, writes))
    invariant(Change(ORG1, "tokens:Transfer", ({"amount": 5},), before, {}))


@pytest.mark.parametrize(
    "name", [*(f"{part}_model" for part in ("ledger", "member", "round", "pay", "privacy")), "ledger_invariants"]
)
def test_the_model_and_the_invariants_import_no_contract_rules(name):
    tree = ast.parse((Path(__file__).parent / f"{name}.py").read_text())
    imports = [
        node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom) and "fl_chaincode" in str(node.module)
    ]
    assert {f"{node.module}.{name.name}" for node in imports for name in node.names} <= {"fl_chaincode.canonical.H"}
    assert not any(
        alias.name.startswith("fl_") for n in ast.walk(tree) if isinstance(n, ast.Import) for alias in n.names
    )


def test_a_vote_ahead_of_its_round_counts_in_it():
    scenario = Scenario()
    scenario.create()
    scenario.vote("abort", 2, 0, ORG1, ORG2)
    scenario.play(1)
    assert scenario.call(ORG1, "rounds:Abort", TASK, 2)["status"] == "aborted"
