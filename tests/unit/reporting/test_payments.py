"""Payments for training and for checking, worked out by hand."""

from __future__ import annotations

import json

from specifications import specification

from fabric_fl.reporting.payments import Payment, is_checking_uneven, split_payments
from fl_chaincode.records import Settlement
from fl_chaincode.responses import ScoredRound
from fl_chaincode.training import spec_parser

A, B, C = EVERYBODY = ("Org1MSP", "Org2MSP", "Org3MSP")


def task(rule="merit", **changes):
    fields = {"scoring": {"rule": rule}, "rounds": 3, "budget": 1200} | changes
    return spec_parser.specification("task", json.dumps(specification() | fields))


def settled(included, grades, paid):
    """A round of 400 tokens: 100 for checking, 300 for training."""
    return ScoredRound(1, 1, included, Settlement("task", 1, 1, 400, {}, paid, EVERYBODY, {}, grades=grades))


def test_split_payments_separates_training_from_checking():
    first = settled((A, B), {A: 1_500_000, B: 500_000}, {A: 225 + 33, B: 75, "Org9MSP": 33})
    second = settled((B, C), {B: 0, C: 2_000_000}, {A: 33, C: 300 + 33})

    payments = split_payments(task(), [first, second, ScoredRound(3, 3, EVERYBODY, None)])

    assert payments == {A: Payment(225, 66), B: Payment(75, 0), C: Payment(300, 33), "Org9MSP": Payment(0, 33)}
    assert payments[A].total == 291
    assert is_checking_uneven(payments)


def test_split_payments_shares_training_equally_in_a_single_masked_group():
    masked = task(masking={"groups": 1}, k=3, min_updates=3)
    payments = split_payments(masked, [settled(EVERYBODY, {}, dict.fromkeys(EVERYBODY, 133))])

    assert payments == dict.fromkeys(EVERYBODY, Payment(100, 33))
    assert not is_checking_uneven(payments)


def test_leave_one_out_pays_only_for_training():
    payments = split_payments(task("leave-one-out"), [settled((A, B), None, {A: 400})])
    assert payments == {A: Payment(400, 0), B: Payment(0, 0), C: Payment(0, 0)}
