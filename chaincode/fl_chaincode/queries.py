"""Generic record queries: read by key, list with pagination and filters, and read a key's history.

A page is a range of keys. Its bookmark is the first key of the next page, so writes between two pages neither repeat
nor hide another record. Filters on the key's leading fields narrow the range. Other filters are applied record by
record, and a page ends after `MAX_COMPARED` records even if it is not full.
"""

import dataclasses
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from fl_chaincode import args, canonical
from fl_chaincode.args import Fields
from fl_chaincode.codec import Record
from fl_chaincode.errors import FLError
from fl_chaincode.governance import participants
from fl_chaincode.record_types import KINDS
from fl_chaincode.records import Participant
from fl_chaincode.responses import KeyedRecord, RecordHistory, RecordPage, RecordVersion
from fl_chaincode.state import Reader, key_range

MAX_PAGE = 1000  # records
MAX_COMPARED = 10_000  # records that one page may look at
MAX_CONTAINED = 200  # characters
LOWEST_CHARACTER = "\x01"  # sorts before every character of a key
_FILTERABLE_TYPES = (str, int, str | None, int | None)  # kinds of fields that can be compared


@dataclass(frozen=True)
class PageRequest:
    """The argument of records:Page: ``{"kind","size","where":{field:value}?,"bookmark"?,"containing"?}``."""

    kind: str
    where: Mapping[str, str | int]
    size: int
    bookmark: str | None
    containing: str = ""


@dataclass(frozen=True)
class HistoryRequest:
    """The argument of records:History: ``{"key","size","bookmark"?}``."""

    key: str
    size: int
    bookmark: str | None


def page_request(what: str, text: str) -> PageRequest:
    """Decode the JSON argument of a paginated record query: kind, filters, page size and bookmark."""
    with Fields.of(what, text) as fields:
        return PageRequest(
            kind=fields.take("kind", args.one_of(*KINDS)),
            where=fields.mapping("where", args.name, args.word) if "where" in fields else {},
            size=fields.integer("size", 1, MAX_PAGE),
            bookmark=fields.take("bookmark", args.ledger_key) if "bookmark" in fields else None,
            containing=fields.take("containing", args.line(MAX_CONTAINED)) if "containing" in fields else "",
        )


def history_request(what: str, text: str) -> HistoryRequest:
    """Decode the JSON argument of a query for a key's history: key, page size and bookmark."""
    with Fields.of(what, text) as fields:
        return HistoryRequest(
            key=fields.take("key", args.ledger_key),
            size=fields.integer("size", 1, MAX_PAGE),
            bookmark=fields.take("bookmark", args.digest) if "bookmark" in fields else None,
        )


def read(state: Reader, key: str) -> Any:
    """Return the ledger record that is stored under a key."""
    data = state.value(key)
    if data is None:
        raise FLError("FL-RECORD-UNKNOWN", f"there is no record {key}")
    if key.startswith(f"{Participant.PREFIX}/"):
        return participants.with_profile(state, Participant.decode(data))
    return canonical.decode(data)


def page(state: Reader, request: PageRequest) -> RecordPage:
    """Return up to `size` records of a kind, with their keys, and the bookmark of the next page, null after the last.

    `where` names fields and the values that they must have. `containing` is a text that their stored JSON must contain,
    which is much quicker to compare.
    """
    kind = KINDS[request.kind]
    _check_fields(kind, request.where)
    if not kind.KEY:  # A kind without key fields, such as the consortium, has at most one record.
        only = state.get(kind) if request.containing.encode() in (state.value(kind.key_of()) or b"") else None
        records: list[KeyedRecord] = (
            [{"key": kind.key_of(), "record": only}] if only and _record_matches_filters(only, request.where) else []
        )
        return {"kind": request.kind, "records": records, "bookmark": None}
    parts = _key_prefix(kind, request.where)
    start, end = key_range(kind, *parts)
    if len(parts) == len(kind.KEY):
        start, end = kind.key_of(*parts), kind.key_of(*parts) + LOWEST_CHARACTER  # one key
    if request.bookmark is not None:
        if not start <= request.bookmark < end:
            raise FLError("FL-RECORD-BOOKMARK", "the bookmark is not of this query")
        start = request.bookmark
    records, bookmark = _collect_page(state, kind, request, start, end)
    return {"kind": request.kind, "records": records, "bookmark": bookmark}


def history(state: Reader, request: HistoryRequest) -> RecordHistory:
    """Return up to `size` versions of a record, the newest first, and the bookmark of the next page, null at the end.

    The bookmark is the page's last transaction, so newer versions do not shift the pages. A version's timestamp is the
    client's, and is not verified.
    """
    page: list[RecordVersion] = []
    bookmark, is_skipping = None, request.bookmark is not None
    with closing(state.history(request.key)) as versions:
        for version in versions:
            if is_skipping:
                is_skipping = version.transaction != request.bookmark
            elif len(page) == request.size:
                bookmark = page[-1]["transaction"]
                break
            else:
                record = None if version.value is None else canonical.decode(version.value)
                page.append(
                    {"transaction": version.transaction, "timestamp_ms": version.timestamp_ms, "record": record}
                )
    if is_skipping:
        raise FLError("FL-RECORD-BOOKMARK", f"{request.key} has no version of that transaction")
    if not page and request.bookmark is None:
        raise FLError("FL-RECORD-UNKNOWN", f"there never was a record {request.key}")
    return {"key": request.key, "versions": page, "bookmark": bookmark}


def _collect_page(
    state: Reader, kind: type[Record], request: PageRequest, start: str, end: str
) -> tuple[list[KeyedRecord], str | None]:
    """Scan a key range for one page of records that match the filters; return them and the next page's key."""
    records: list[KeyedRecord] = []
    compared, text = 0, request.containing.encode()
    with closing(state.scan_from(start, end)) as entries:
        for key, data in entries:
            if len(records) == request.size or compared == MAX_COMPARED:
                return records, key
            compared += 1
            if text not in data:
                continue
            record = kind.decode(data)
            if isinstance(record, Participant):
                record = participants.with_profile(state, record)
            if _record_matches_filters(record, request.where):
                records.append({"key": key, "record": record})
    return records, None


def _record_matches_filters(record: Record, where: Mapping[str, str | int]) -> bool:
    return all(getattr(record, field) == value for field, value in where.items())


def _check_fields(kind: type[Record], where: Mapping[str, str | int]) -> None:
    """Reject a query's filter on a field that the record type lacks, or with a value of the wrong type."""
    types = {field.name: field.type for field in dataclasses.fields(kind) if field.type in _FILTERABLE_TYPES}  # type: ignore[arg-type]
    for field, value in where.items():
        if field not in types or not isinstance(value, types[field]):  # type: ignore[arg-type]
            raise FLError("FL-RECORD-FIELD", f"a {kind.PREFIX} record has no such field of this type: {field}")


def _key_prefix(kind: type[Record], where: Mapping[str, str | int]) -> list[str | int]:
    """Return the leading parts of a record's key that a query's filters fix, to narrow the range to scan.

    A number that no key can hold ends the prefix; the filters still compare it with each record.
    """
    parts: list[str | int] = []
    for field in kind.KEY:
        value = where.get(field)
        if value is None or (isinstance(value, int) and not 0 <= value <= args.MAX_NUMBER):
            break
        parts.append(value)
    return parts
