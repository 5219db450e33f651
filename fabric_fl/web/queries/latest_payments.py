"""List the latest token payments that an organisation made or received: task rewards, transfers and trades."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.ledger.mirror.records import decoded
from fl_chaincode.market_records import SETTLED
from fl_chaincode.records import Offer, Order, Spending, Task, Transfer

_TASKS = 8
"""The most tasks with a reward budget that are searched for payments."""
_TRADES = 500
"""How many of the consortium's newest transfers, orders and offers are searched."""


@dataclass(frozen=True)
class LatestPayment:
    """Tokens that an organisation received or paid.

    Attributes:
        block: The number of the block with the payment; for a task, with its last paid round.
        kind: task, transfer, order or offer.
        tokens: Negative if the organisation paid them. For a task, the sum over its rounds.
        other: The task's ID, or the other organisation's MSP ID.
    """

    block: int
    kind: str
    tokens: int
    other: str


def latest_payments(reading: Snapshot, msp_id: str, limit: int) -> list[LatestPayment]:
    """Return an organisation's latest token payments, received and made, the newest first.

    They include rewards from tasks and transfers. An order of compute or a sale of tokens counts only once its tokens
    have been paid to the provider or the buyer.
    """
    payments = [*islice(_task_rewards(reading, msp_id), limit), *islice(_trade_payments(reading, msp_id), limit)]
    return sorted(payments, key=lambda payment: -payment.block)[:limit]


def _task_rewards(reading: Snapshot, msp_id: str) -> Iterator[LatestPayment]:
    """Yield an organisation's total reward from each recent task, the most recently active task first."""
    rows = reading.rows(
        "SELECT created.task FROM call AS created JOIN record ON record.key = ? || '/' || created.task"
        " WHERE function = 'tasks:Create' AND json_extract(record.value, '$.budget') > 0"
        " ORDER BY (SELECT block FROM call WHERE task = created.task ORDER BY round DESC, block DESC LIMIT 1) DESC"
        " LIMIT ?",
        *(Task.PREFIX, _TASKS),
    )
    for (task,) in rows:
        settlements = (scored.settlement for scored in mirrored_ledger(reading).scores(task).rounds)
        paid = {each.round: each.payments[msp_id] for each in settlements if each and each.payments.get(msp_id)}
        if paid:
            ((block,),) = reading.rows("SELECT max(block) FROM call WHERE task = ? AND round = ?", task, max(paid))
            yield LatestPayment(block, "task", sum(paid.values()), task)


def _trade_payments(reading: Snapshot, msp_id: str) -> Iterator[LatestPayment]:
    rows = reading.rows(
        "SELECT block, key, value FROM trade JOIN record USING (key) ORDER BY block DESC, position DESC LIMIT ?",
        _TRADES,
    )
    for block, key, value in rows:
        for kind, payer, payee, tokens in _payment_in_record(key, value):
            if payer != payee and msp_id in (payer, payee):
                yield LatestPayment(block, kind, *((tokens, payer) if msp_id == payee else (-tokens, payee)))


def _payment_in_record(key: str, value: bytes) -> Iterator[tuple[str, str, str, int]]:
    """Yield (kind, payer, payee, tokens) for the record of a transfer, or of an order or sale that has been paid."""
    if key.startswith(Transfer.PREFIX):
        transfer = decoded(Transfer, value)
        yield "transfer", transfer.sender, transfer.to, transfer.amount
    elif key.startswith(Spending.PREFIX):  # A transfer that another organisation made from an allowance.
        spending = decoded(Spending, value)
        yield "transfer", spending.owner, spending.to, spending.amount
    elif key.startswith(Order.PREFIX):
        if (order := decoded(Order, value)).status == SETTLED:
            yield "order", order.buyer, order.provider, order.amount
    elif (offer := decoded(Offer, value)).status == SETTLED and offer.buyer:
        yield "offer", offer.seller, offer.buyer, offer.amount
