"""Query the token market: supply, balances, prices, orders and offers."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any

from fabric_fl.ledger.mirror import Snapshot
from fabric_fl.web.queries.records import find_record, json_under, records_under
from fl_chaincode.codec import Record
from fl_chaincode.records import Entry, Escrow, Issue, Lock, Offer, Order, Participant, PriceList, Supply
from fl_chaincode.state import key_range

_SHOWN = 100
"""Maximum number of orders, and of offers, to return. Open ones come first."""


@dataclass(frozen=True)
class Market:
    """Tokens, prices, orders and offers.

    Attributes:
        balances: Unspent tokens of every participant, by MSP id.
        locked: Tokens that tasks, orders and offers hold.
        issues: Votes for new tokens that have no majority yet.
    """

    supply: int
    balances: dict[str, int]
    locked: int
    issues: tuple[dict[str, Any], ...]
    prices: tuple[dict[str, Any], ...]
    orders: tuple[dict[str, Any], ...]
    offers: tuple[dict[str, Any], ...]


def market(reading: Snapshot) -> Market:
    """Return the token balances, prices, orders and offers."""
    balances = {participant.msp_id: 0 for participant in records_under(reading, Participant)}
    balances |= dict(
        reading.rows(
            "SELECT json_extract(value, '$.owner'), sum(json_extract(value, '$.amount')) FROM record"
            " WHERE key >= ? AND key < ? GROUP BY 1",
            *key_range(Entry),
        )
    )
    supply = find_record(reading, Supply)
    return Market(
        supply=supply.supply if supply else 0,
        balances=balances,
        locked=_total_tokens(reading, Escrow) + _total_tokens(reading, Lock),
        issues=tuple(issue.to_json() for issue in records_under(reading, Issue) if issue.is_open),
        prices=tuple(json_under(reading, PriceList)),
        orders=_records_with_open_first(reading, Order, ("placed", "placed")),  # Orders have only one open status.
        offers=_records_with_open_first(reading, Offer, ("open", "taken")),
    )


def _total_tokens(reading: Snapshot, kind: type[Record]) -> int:
    query = "SELECT coalesce(sum(json_extract(value, '$.amount')), 0) FROM record WHERE key >= ? AND key < ?"
    return int(reading.rows(query, *key_range(kind))[0][0])


def _records_with_open_first(
    reading: Snapshot, kind: type[Record], states: tuple[str, str]
) -> tuple[dict[str, Any], ...]:
    """Return up to 100 orders or offers as JSON objects, beginning with those whose status is one of `states`."""
    rows = reading.rows(
        "SELECT value FROM record WHERE key >= ? AND key < ?"
        " ORDER BY json_extract(value, '$.status') NOT IN (?, ?), key LIMIT ?",
        *(*key_range(kind), *states, _SHOWN),
    )
    return tuple(json.loads(value) for (value,) in rows)
