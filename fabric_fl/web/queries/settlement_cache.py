"""A decorator that caches a query about a task until another of its rounds is settled (scored and paid)."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import TypeVar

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
    cache: dict[tuple[str, str], tuple[object, T]] = {}

    @wraps(compute)
    def cached(reading: Snapshot, task: str) -> T:
        ledger = mirrored_ledger(reading)
        # This compares quickly, because unchanged records are the same objects at each reading.
        source = ledger.task(task), [scored.settlement for scored in ledger.scores(task).rounds if scored.settlement]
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
