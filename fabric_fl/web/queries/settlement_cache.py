"""Decorators that cache a query about a task until another of its rounds is settled (scored and paid), or committed."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import TypeVar

from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger

T = TypeVar("T")

_TASKS = 32
"""How many tasks each cached function remembers."""


def until_next_settlement(compute: Callable[[Snapshot, str], T]) -> Callable[[Snapshot, str], T]:
    """Decorate a query `compute(snapshot, task)` to cache its result until another of the task's rounds is settled.

    A round is settled once its scores, metrics and payments are recorded on the ledger. The query may read only the
    task and the records of its settled rounds.

    The cached function raises `LedgerRefused` if there is no such task. Callers must not change its result.
    """

    def settlements(ledger: FLLedger, task: str) -> object:
        # This compares quickly, because unchanged records are the same objects at each reading.
        return [scored.settlement for scored in ledger.scores(task).rounds if scored.settlement]

    return _until_changed(compute, settlements)


def until_next_model_or_settlement(compute: Callable[[Snapshot, str], T]) -> Callable[[Snapshot, str], T]:
    """Decorate a query like `until_next_settlement`, but let it read the records of committed rounds, too."""
    return _until_changed(compute, FLLedger.head)


def _until_changed(
    compute: Callable[[Snapshot, str], T], state: Callable[[FLLedger, str], object]
) -> Callable[[Snapshot, str], T]:
    """Return `compute` with a cache whose entry for a task lasts as long as `state` returns the same."""
    cache: dict[tuple[str, str], tuple[object, T]] = {}

    @wraps(compute)
    def cached(reading: Snapshot, task: str) -> T:
        ledger = mirrored_ledger(reading)
        source = ledger.task(task), state(ledger, task)
        # The key includes the database's file, because one process may read several copies of ledgers.
        key = reading.rows("SELECT file FROM pragma_database_list")[0][0], task
        entry = cache.pop(key, None)
        if entry is None or entry[0] != source:
            entry = source, compute(reading, task)
        cache[key] = entry
        for oldest in list(cache)[:-_TASKS]:
            cache.pop(oldest, None)
        return entry[1]

    return cached
