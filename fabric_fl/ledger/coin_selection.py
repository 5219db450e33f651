"""Coin selection: choose the unspent token entries for a payment, and retry if a concurrent payment spends one."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol, TypeVar

from fabric_fl.ledger.transport import PATIENCE, LedgerRefused
from fl_chaincode.records import Entry
from hlf.gateway.retry import Backoff

T = TypeVar("T")


class Purse(Protocol):
    """A source of an organisation's unspent token entries."""

    def entries(self, msp_id: str) -> tuple[Entry, ...]:
        """Return an organisation's unspent token entries."""
        ...


def entries_covering(entries: Iterable[Entry], amount: int) -> tuple[str, ...]:
    """Return the IDs of unspent token entries that add up to at least `amount`, choosing the largest first.

    If the entries hold too little, all are returned, and the contract reports the shortfall.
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
    """Call `pay` with token entries that cover an amount, and return its result.

    If a concurrent payment spends one of the entries first, nothing is written, and other entries are chosen.

    Args:
        purse: The source of the unspent entries.
        owner: The MSP ID of the entries' owner.
        amount: The number of tokens to cover. For 0, no entries are read.
        pay: Function that submits the transaction with the given entry IDs.
        patience: Seconds for which to retry after conflicts.

    Raises:
        LedgerRefused: The contract rejects the payment for another reason, or the conflicts outlast `patience`.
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
