"""Coin selection: choose the unspent token entries for a payment, and retry if a concurrent payment spends one."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol, TypeVar

from fabric_fl.ledger.transport import PATIENCE, LedgerRefused
from fl_chaincode.records import Entry
from hlf.gateway.retry import Backoff

T = TypeVar("T")


class Purse(Protocol):
    """An object, such as a ledger client, that lists the unspent token outputs (UTXOs) from which a payment is made."""

    def entries(self, msp_id: str) -> tuple[Entry, ...]:
        """Return an organisation's unspent token entries (UTXOs), whose amounts add up to its balance."""
        ...


def entries_covering(entries: Iterable[Entry], amount: int) -> tuple[str, ...]:
    """Return the IDs of unspent token entries (UTXOs) worth at least `amount` in total, choosing the largest first.

    If all entries together are worth less, all are returned, and the contract later reports the shortfall.
    """
    chosen: list[str] = []
    left = amount
    for entry in sorted(entries, key=lambda entry: (-entry.amount, entry.id)):
        if left <= 0:
            break
        chosen.append(entry.id)
        left -= entry.amount
    return tuple(chosen)


def pay_from(
    purse: Purse, owner: str, amount: int, pay: Callable[[tuple[str, ...]], T], *, patience: float = PATIENCE
) -> T:
    """Choose unspent token entries (UTXOs) worth at least `amount`, call `pay` with their IDs, and return its result.

    If a concurrent payment spends one of the entries first, nothing is paid, and this is retried with other entries.

    Args:
        purse: The object that lists an organisation's unspent entries, such as a ledger client.
        owner: The MSP ID of the entries' owner.
        amount: The number of tokens to pay. For 0, no entries are read.
        pay: Function that submits the transaction with the given entry IDs.
        patience: Seconds for which to keep retrying.

    Raises:
        LedgerRefused: The contract rejects the payment for another reason, or the time for retries has run out.
    """
    backoff = Backoff(patience)
    while True:
        chosen = entries_covering(purse.entries(owner), amount) if amount else ()
        try:
            return pay(chosen)
        except LedgerRefused as error:
            if error.code != "FL-TOKEN-INPUT":
                raise
            if not backoff.wait():
                raise LedgerRefused(
                    error.code,
                    f"other payments of {owner} took the same tokens first",
                    remedy="Nothing was paid. Run the same command again.",
                ) from error
