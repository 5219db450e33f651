"""Client calls for raw ledger records: read by key, list page by page, and read a key's history."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic

from fabric_fl.ledger.older_contracts import ContractTooOldError
from fabric_fl.ledger.transport import ContractCalls, LedgerRefused, R, decoded, parsed
from fl_chaincode.codec import Record
from fl_chaincode.queries import MAX_CONTAINED
from fl_chaincode.records import Task
from hlf.gateway.errors import EvaluateError

PAGE = 100  # records that one query asks for
NO_HISTORY = "FL-LEDGER-HISTORY"


@dataclass(frozen=True)
class RecordPage(Generic[R]):
    """A page of records.

    Attributes:
        records: The page's records, in key order.
        bookmark: Where the next page begins; None after the last.
    """

    records: tuple[R, ...]
    bookmark: str | None


@dataclass(frozen=True)
class RecordVersion:
    """One version of a record: the value that a transaction wrote to its key.

    Attributes:
        transaction: The transaction's ID.
        timestamp_ms: The client's unverified timestamp, in milliseconds since 1970.
        record: The record's JSON; None where it was deleted.
    """

    transaction: str
    timestamp_ms: int
    record: Mapping[str, Any] | None


class RecordCalls(ContractCalls):
    """Queries for any kind of ledger record and its history (records:*), and the contract's self-description."""

    def record(self, key: str) -> dict[str, Any]:
        """Return the JSON of the record under a key, such as round/t1/00000001."""
        return dict(decoded(self._evaluate("records:Read", key)))

    def stored(self, kind: type[R], *key: str | int) -> R:
        """Return the record of class `kind` as it is stored, such as `stored(Round, "t1", 1)`."""
        return self._read(kind, "records:Read", kind.key_of(*key))

    def page(
        self,
        kind: type[R],
        where: Mapping[str, str | int] | None = None,
        *,
        size: int = PAGE,
        bookmark: str | None = None,
    ) -> RecordPage[R]:
        """Return one page of the ledger records of class `kind` whose fields have the values given in `where`.

        Pass the returned page's `bookmark` to get the next page. Only a bookmark of None marks the last page: an
        earlier page can also hold fewer than `size` records.
        """
        return parsed(partial(self._parse_page, kind), self._page(kind, where, size, bookmark))

    def _parse_page(self, kind: type[R], value: Any) -> RecordPage[R]:
        records = tuple(self._from_json(kind, entry["record"]) for entry in value["records"])
        return RecordPage(records, value["bookmark"])

    def _page(
        self,
        kind: type[Record],
        where: Mapping[str, str | int] | None,
        size: int,
        bookmark: str | None,
        hint: str = "",
    ) -> bytes:
        query = {"kind": kind.PREFIX, "size": size} | ({"where": dict(where)} if where else {})
        query |= {"bookmark": bookmark} if bookmark is not None else {}
        if hint and hint.isprintable():
            with suppress(ContractTooOldError):  # An audit must work on any contract, and a hint only saves time.
                return self._evaluate("records:Page", query | {"containing": hint[:MAX_CONTAINED]})
        return self._evaluate("records:Page", query)

    def records(
        self, kind: type[R], where: Mapping[str, str | int] | None = None, *, page_size: int = PAGE, hint: str = ""
    ) -> Iterator[R]:
        """Yield all records of a kind whose fields have these values, page after page.

        `hint` is a text that the stored JSON of each wanted record contains. The contract then skips other records
        without decoding or sending them. You can still get other records, so check those that you get.
        """
        bookmark: str | None = None
        while True:
            page = parsed(partial(self._parse_page, kind), self._page(kind, where, page_size, bookmark, hint))
            yield from page.records
            bookmark = page.bookmark
            if bookmark is None:
                return

    def records_if_known(self, kind: type[R], where: Mapping[str, str | int]) -> tuple[R, ...]:
        """Return what `records` yields; nothing if the contract is of a release that lacks this kind of record."""
        with suppress(ContractTooOldError):
            return tuple(self.records(kind, where))
        return ()

    def records_as_json(
        self, kind: type[Record], where: Mapping[str, str | int] | None = None, *, hint: str = ""
    ) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the key and the JSON of each record that `records` yields, with any fields of a newer contract."""
        bookmark: str | None = None
        while True:
            page = decoded(self._page(kind, where, PAGE, bookmark, hint))
            yield from ((entry["key"], entry["record"]) for entry in page["records"])
            bookmark = page["bookmark"]
            if bookmark is None:
                return

    def history(self, key: str, *, page_size: int = PAGE) -> Iterator[RecordVersion]:
        """Yield every version of the record under a key, the newest first, page after page.

        A peer that joined from a snapshot has only the versions that were written afterwards.

        Raises:
            LedgerRefused: There never was such a record, or the peer has no history of it (FL-LEDGER-HISTORY).
        """
        bookmark: str | None = None
        while True:
            query = {"key": key, "size": page_size} | ({"bookmark": bookmark} if bookmark is not None else {})
            answer = self._history_page(key, query)
            for version in answer["versions"]:
                yield RecordVersion(version["transaction"], version["timestamp_ms"], version["record"])
            bookmark = answer["bookmark"]
            if bookmark is None:
                return

    def _history_page(self, key: str, query: Mapping[str, object]) -> Any:
        """Query one page of a ledger key's history, raising a clear error if the peer does not have that history."""
        try:
            return decoded(self._evaluate("records:History", query))
        except EvaluateError as error:
            if "history database is not enabled" not in error.message:
                raise
            raise LedgerRefused(
                NO_HISTORY,
                f"your peer keeps no history, which is needed here for {key}",
                remedy="Set ledger.history.enableHistoryDatabase to true in the peer's core.yaml, and restart it.",
            ) from error
        except LedgerRefused as error:
            if error.code != "FL-RECORD-UNKNOWN" or not self._record_exists(key):
                raise
            raise LedgerRefused(
                NO_HISTORY,
                f"your peer has {key}, but not its history: it joined the channel from a later snapshot",
                remedy="In connection.json, list first a peer of your organisation that has all blocks.",
            ) from None

    def _record_exists(self, key: str) -> bool:
        try:
            self.record(key)
        except LedgerRefused:
            return False
        return True

    def last_written_ms(self, key: str) -> int | None:
        """Return when a record was last written, by its writer's clock; None if the peer has no history of it."""
        try:
            return next(self.history(key, page_size=1)).timestamp_ms
        except LedgerRefused as error:
            if error.code != NO_HISTORY:
                raise
            return None

    def created_ms(self, task: str) -> int:
        """Return when a task was created: milliseconds since 1970, by its creator's clock."""
        return min(version.timestamp_ms for version in self.history(Task.key_of(task)))

    def describe(self) -> dict[str, Any]:
        """Return the schema of all contracts, in the form of Fabric's contract metadata."""
        return dict(decoded(self._evaluate("fl:Describe")))
