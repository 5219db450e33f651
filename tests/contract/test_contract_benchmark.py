"""The calls of bench/contract.py: the contract accepts them all, and they cover the functions that write."""

from __future__ import annotations

import json

from contract_scenario import ORGANISATIONS, caller
from functions import WRITING

from bench.contract import LEFT_OUT, ROUND_SIZES, TIMES, round_sizes
from bench.contract_calls import as_argument, call_each_function
from fl_chaincode.memory import MemoryLedger

THREE = ORGANISATIONS[:3]


def test_every_writing_function_is_called_each_time_and_writes():
    ledger = MemoryLedger(THREE)
    called = set()

    def call(who, function, *arguments):
        transaction = ledger.endorse(caller(who), function, *map(as_argument, arguments))
        assert transaction.state.writes, f"{function} wrote nothing"
        assert ledger.commit(transaction) == [True]
        called.add(function)
        return json.loads(transaction.outcome.payload)

    call(THREE[0], "consortium:Init")
    for who in THREE:
        call(who, "participants:Register", {"name": who})
    for number in range(1, TIMES + 1):
        call_each_function(call, number, THREE)
    missing = set(WRITING) - called
    assert missing == set(LEFT_OUT) - {"consortium:Init"}, "bench/contract_calls.py has to call each of the others"


def test_a_round_of_thirty_organisations_has_as_many_transactions_as_the_protocol_says():
    notes = [result.note for result in round_sizes()]
    for size, note in zip(ROUND_SIZES, notes, strict=True):
        # submit, reveal, attest and open by everybody, one commit, one settlement
        assert note.startswith(f"{4 * size + 2} transactions")
