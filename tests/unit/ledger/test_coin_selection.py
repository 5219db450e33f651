"""Coin selection, and concurrent payments of one organisation."""

import pytest

from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.coin_selection import entries_covering, pay_from
from fl_chaincode.records import Entry

TAKEN = "FL-TOKEN-INPUT"


def entries(**amounts):
    return tuple(Entry(id=name, owner="Org1MSP", amount=amount, cause="issue") for name, amount in amounts.items())


class Purse:
    """Hold other entries at each reading, as if somebody paid meanwhile."""

    def __init__(self, *readings):
        self.readings = list(readings)

    def entries(self, msp_id):
        assert msp_id == "Org1MSP"
        return self.readings.pop(0) if len(self.readings) > 1 else self.readings[0]


def refusing(*taken, code=TAKEN):
    asked = []

    def pay(chosen):
        asked.append(chosen)
        if set(chosen) & set(taken):
            raise LedgerRefused(code, "Org1MSP does not hold all of these entries")
        return "paid"

    return pay, asked


def test_entries_covering_picks_the_largest_entries_first():
    assert entries_covering(entries(a=1, b=5, c=3), 7) == ("b", "c")
    assert entries_covering(entries(a=1), 7) == ("a",)


def test_a_payment_chooses_others_when_its_entry_was_taken():
    pay, asked = refusing("a")
    assert pay_from(Purse(entries(a=9, b=2), entries(b=2, c=4)), "Org1MSP", 5, pay) == "paid"
    assert asked == [("a",), ("c", "b")]


def test_payment_that_always_loses_the_race_fails_with_a_remedy():
    pay, _ = refusing("a")
    with pytest.raises(LedgerRefused, match="other payments of Org1MSP took the same tokens first") as refusal:
        pay_from(Purse(entries(a=9)), "Org1MSP", 5, pay, patience=0.0)
    assert "Run the same command again" in refusal.value.remedy


def test_other_ledger_errors_are_not_retried():
    pay, asked = refusing("a", code="FL-TOKEN-FUNDS")
    with pytest.raises(LedgerRefused):
        pay_from(Purse(entries(a=2)), "Org1MSP", 5, pay)
    assert len(asked) == 1


def test_paying_zero_reads_no_entries():
    assert pay_from(None, "Org1MSP", 0, lambda chosen: chosen) == ()
