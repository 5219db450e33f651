"""Compare the order of the members' columns by the checksums that they have published in a task."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.display_names import all_of
from fl_chaincode.canonical import H
from fl_chaincode.records import ColumnOrder

_CHECKSUMS = 10**8 - 1
"""The largest number that the contract takes as an argument."""


class OtherOrder(NamedTuple):
    """The members whose order of columns is not the usual one, and a sentence that says so."""

    members: tuple[str, ...]
    finding: str


def column_order(task: str, member: str, columns: Sequence[str]) -> ColumnOrder:
    """Return the record for a member's column names."""
    encoded = [name.encode(errors="surrogatepass") for name in columns]  # A header may have had invalid bytes.
    names, order = (int(H("fl/columns/v2", task, *each), 16) % _CHECKSUMS + 1 for each in (sorted(encoded), encoded))
    return ColumnOrder(task, member, names, order)


def published_orders(ledger: FLLedger, **where: str) -> tuple[ColumnOrder, ...]:
    """Return the checksums whose fields have these values. A contract of an earlier release has none."""
    return ledger.records_if_known(ColumnOrder, where)


def other_orders(published: Iterable[ColumnOrder]) -> Iterator[OtherOrder]:
    """Yield the members whose order is not that of most members with the same columns; in a tie, all of these."""
    by_names: dict[int, dict[int, list[str]]] = defaultdict(lambda: defaultdict(list))
    for record in sorted(published, key=lambda each: each.participant):
        by_names[record.names][record.order].append(record.participant)
    for orders in by_names.values():
        most, *others = sorted(orders.values(), key=len, reverse=True)
        if not others:
            continue
        members = sorted(member for group in others for member in group)
        if len(most) == len(others[0]):
            members = sorted((*most, *members))
            finding = "The DataFrames of " + all_of(members) + " have the same columns in different orders."
        else:
            has = " has" if len(members) == 1 else " have"
            finding = all_of(members) + f"{has} the same columns as " + all_of(most) + ", but in another order."
        yield OtherOrder(tuple(members), finding)
