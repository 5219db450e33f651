"""Which unspent entries pay for something, while others of the same organisation pay, too."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol, TypeVar

from fabric_fl.ledger.transport import PATIENCE, LedgerRefused
from fl_chaincode.records import Entry
from hlf.gateway.retry import Backoff

T = TypeVar("T")


class Purse(Protocol):
    """What knows an organisation's unspent entries."""

    def entries(self, msp_id: str) -> tuple[Entry, ...]: ...


def entries_covering(entries: Iterable[Entry], amount: int) -> tuple[str, ...]:
    """Return ids of entries that together hold `amount`, the largest first so that they are few.

    Where all of them hold less, all are returned: the ledger says what is missing.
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
    """Return what `pay` returns for entries of the owner that cover an amount.

    Another payment can take one of them first. Then nothing was written, and others are chosen.

    Args:
        purse: Where the entries are read.
        owner: Whose entries pay.
        amount: What they have to cover; for 0 none are read.
        pay: Makes the transaction from ids of entries.
        patience: Seconds for which other payments may come first.

    Raises:
        LedgerRefused: The contract refuses for another reason, or other payments came first all the time.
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
