"""Decide who may fetch a plain update: its task's trainers and validators.

An update's file names its task, round and sender, so a store needs no list of all updates. A sender that writes false
names there exposes only its own file.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

from fabric_fl.aggregation.errors import BlobError
from fabric_fl.aggregation.header import decode_header, header_length
from fabric_fl.errors import FabricFLError

_FRESH_S = 30.0
_PATIENCE_S = 3.0
"""Seconds for which a request waits for the ledger. Readers give up after ten."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True)
class PlainUpdate:
    """What the file of an update without masks says about itself."""

    task: str
    round: int
    sender: str


def plain_update_in(file: Path) -> PlainUpdate | None:
    """Return the origin of the plain update in a file; None if the file holds anything else."""
    status = file.stat()
    return _read_origin(file, status.st_size, status.st_ctime_ns)


@lru_cache(maxsize=1024)
def _read_origin(file: Path, size: int, _changed: int) -> PlainUpdate | None:
    with file.open("rb") as source:
        try:
            metadata = decode_header(source.read(header_length(source.read(8), size))).metadata
            if metadata["kind"] != "update":
                return None
            return PlainUpdate(metadata["task"], int(metadata["round"]), metadata["participant"])
        except (BlobError, KeyError, ValueError):
            return None


@dataclass(frozen=True)
class _TaskMembers:
    trainers: frozenset[str]
    validators: frozenset[str]
    """The validators of `round` and of the task's newest round."""
    round: int
    asked_at: float

    def includes(self, msp_ids: set[str]) -> bool:
        return not msp_ids.isdisjoint(self.trainers | self.validators)

    def still_includes(self, msp_ids: set[str], number: int) -> bool:
        """Return whether the ledger need not be asked again. Validators can change with each round."""
        is_listed = self.includes(msp_ids) if number == self.round else not msp_ids.isdisjoint(self.trainers)
        return is_listed and time.monotonic() < self.asked_at + _FRESH_S


class UpdateReaders:
    """The trainers and validators of the tasks whose updates were asked for.

    Args:
        query: Calls a query of the contract, by its name and arguments.
    """

    def __init__(self, query: Callable[..., bytes]) -> None:
        self._query = query
        self._known: dict[str, _TaskMembers] = {}
        self._askers = ThreadPoolExecutor(2, "tasks")  # A silent peer must not hold up the threads that read files.

    async def admits(self, update: PlainUpdate, msp_ids: set[str]) -> bool | None:
        """Return whether one of these organisations may fetch an update; None if the task's members are unknown.

        While the ledger does not answer, its last answer about the task stays in force.
        """
        known = self._known.get(update.task)
        if known is not None and known.still_includes(msp_ids, update.round):
            return True
        asking = asyncio.get_running_loop().run_in_executor(self._askers, self._ask, update)
        try:
            return (await asyncio.wait_for(asking, _PATIENCE_S)).includes(msp_ids)
        except (TimeoutError, FabricFLError) as error:
            _log.info("the ledger does not say who takes part in %r: %r", update.task, error)
        known = self._known.get(update.task)
        return None if known is None else known.includes(msp_ids)

    def _ask(self, update: PlainUpdate) -> _TaskMembers:
        trainers = json.loads(self._query("tasks:Read", update.task))["trainers"]
        present = json.loads(self._query("validators:Read", update.task))["validators"]
        of_round = json.loads(self._query("rounds:Read", update.task, str(update.round)))["validators"]
        validators = frozenset((*present, *of_round))
        members = _TaskMembers(frozenset(trainers), validators, update.round, time.monotonic())
        self._known[update.task] = members  # This also keeps an answer that comes too late for its request.
        return members
