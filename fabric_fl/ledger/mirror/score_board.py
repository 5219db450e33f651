"""Compute the table of organisations' contribution scores in a task from the local ledger copy, with caching.

The contract's own function computes this table, the `ScoreBoard`. Only the decoding of records is cached, and a cached
record is used only while the copy has the same bytes. So the board is also correct after the copy was rebuilt, or for
another ledger.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, TypeVar

from fabric_fl.ledger.mirror.records import decoded, typed
from fabric_fl.ledger.status import ScoreBoard
from fl_chaincode.codec import Record
from fl_chaincode.incentives.scores import list_task
from fl_chaincode.state import Reader, State, key_range

R = TypeVar("R", bound=Record)

_TASKS = 8
"""How many tasks keep their decoded records."""


def score_board(state: State, task: str) -> ScoreBoard:
    """Return the contribution scores of an existing task's trainers in each round, using cached records."""
    return list_task(_CachingReader(state, _cache_of(task)), task)


@lru_cache(_TASKS)
def _cache_of(_task: str) -> dict[str, tuple[bytes, Any]]:
    """Return the dictionary that caches a task's ledger records, as key -> (raw bytes, decoded record).

    `lru_cache` returns the same dictionary for the same task, and the caller fills it.
    """
    return {}


class _CachingReader(Reader):
    """Reads ledger records for a chaincode query, and reuses decoded records whose bytes have not changed.

    It ignores the fields that only a newer contract knows.
    """

    def __init__(self, state: State, cache: dict[str, tuple[bytes, Any]]) -> None:
        super().__init__(state)
        self._cache = cache

    def get(self, kind: type[R], *key: str | int) -> R | None:
        """Return the decoded ledger record of this kind and key, or None, reusing earlier decodings."""
        value = self.value(kind.key_of(*key))
        return None if value is None else decoded(kind, value)

    def scan(self, kind: type[R], *beginning: str | int) -> Iterator[R]:
        """Yield the ledger records of a kind whose keys have this prefix, decoding only those that have changed."""
        for key, value in self.scan_from(*key_range(kind, *beginning)):
            cached = self._cache.get(key)
            if cached is None or cached[0] != value:
                cached = self._cache[key] = value, typed(kind, json.loads(value))
            yield cached[1]
