"""From others' stores to the sum of a round: each update is read once, and hashed once.

What lies in a directory that this machine reads is read by the sum itself: in one pass over its blocks it is hashed,
checked, copied for the own store and added up, on all cores. What stands behind a URL, which may be slow and wants
credentials that the process that sums has no business with, is fetched before; so is what comes while others are still
awaited. Then it is known to be right, and the sum only checks and adds it.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future, wait
from dataclasses import replace
from pathlib import Path

from fabric_fl.aggregation import AggregationError, AggregationResult, AggregationWorker, RoundInputs, UpdateInput
from fabric_fl.blobs import BlobReader, BlobUnavailableError

_AT_ONCE = 4  # stores that are waited for
_HANDED_OVER_S = 0.3
"""Seconds to wait for an update whose digest is on the ledger: its author is about to put it into its store."""


class UpdateFetcher:
    """Get updates and sum them.

    Attributes:
        fetching: Whether something was still on its way when `gather` returned last.

    Args:
        reader: reads the others' stores and keeps what was found right.
        worker: does the sums in a process without TensorFlow.
    """

    def __init__(self, reader: BlobReader, worker: AggregationWorker) -> None:
        self._reader = reader
        self._worker = worker
        self._wrong: set[str] = set()  # digests under which a directory held something else
        self._coming: dict[tuple[str, str], Future[UpdateInput | None]] = {}  # by participant and digest
        self._free = threading.Semaphore(_AT_ONCE)
        self.fetching = False

    def await_handing_over(self, updates: Iterable[UpdateInput]) -> None:
        """Wait a moment for what members are putting into their directories: fetching it would take longer."""
        deadline = time.monotonic() + _HANDED_OVER_S
        for update in updates:
            while self._reader.awaits(update.digest, update.size, update.participant) and time.monotonic() < deadline:
                time.sleep(0.002)

    def gather(
        self,
        updates: Sequence[UpdateInput],
        sources: Callable[[str], Iterable[str]],
        directory: Path | None,
        wait_s: float | None = None,
    ) -> tuple[UpdateInput, ...]:
        """Return those of the updates that can be had, with where to read them.

        Args:
            updates: what was revealed, of a size that an update can have.
            sources: the MSP ids whose stores to try for a participant's update, in this order.
            directory: where the sum is to copy what it reads from others' directories; None while more updates are
                awaited, and these are better fetched meanwhile.
            wait_s: how long to wait for stores behind a URL; what comes later is found by the next call. None for as
                long as they take.

        Raises:
            StoreFullError: there is no room for them.
        """
        arrived: dict[str, UpdateInput] = {}
        self._forget_failed()
        for update in updates:
            if (update.participant, update.digest) in self._coming:
                continue  # the sum would read, hash and write a second time what is nearly here
            path = self._reader.held(update.digest, update.size)
            if path is not None:
                arrived[update.participant] = self._known(update, path)
            elif directory is not None and update.digest not in self._wrong:
                path = self._reader.nearby(update.digest, update.size, sources(update.participant))
                if path is not None:
                    copy = directory / f"{update.participant}-{update.digest[:16]}.blob"
                    arrived[update.participant] = replace(update, path=path, copy=copy)
        missing = [update for update in updates if update.participant not in arrived]
        wanted = {(update.participant, update.digest): update for update in missing}
        for key, update in wanted.items():
            if key not in self._coming:
                self._coming[key] = self._begin(update, tuple(sources(update.participant)))
        wait([self._coming[key] for key in wanted], timeout=wait_s)
        for key in [key for key, fetch in self._coming.items() if fetch.done() and key not in wanted]:
            del self._coming[key]  # it came too late for its round
        self.fetching = False
        for key in wanted:
            if not self._coming[key].done():
                self.fetching = True
            else:
                fetched = self._coming.pop(key).result()
                if fetched is not None:
                    arrived[fetched.participant] = fetched
        return tuple(arrived[participant] for participant in sorted(arrived))

    def aggregate(self, inputs: RoundInputs, directory: Path) -> tuple[RoundInputs, AggregationResult]:
        """Sum what was gathered; return the result, and the inputs as they now lie in the own store.

        Raises:
            AggregationError: as `fabric_fl.aggregation.aggregate`. What was found right is kept all the same; what was
                not is looked for elsewhere when it is gathered again.
        """
        try:
            result = self._worker.aggregate(inputs, directory)
        except AggregationError as error:
            self._wrong |= {update.digest for update in inputs.updates if update.participant in error.participants}
            raise
        finally:
            kept = self._keep_all(inputs.updates)
        return replace(inputs, updates=kept), result

    def _forget_failed(self) -> None:
        """Forget what nobody could give: it may lie in a directory by now, from which the sum reads it itself."""
        ended = {key: fetch for key, fetch in self._coming.items() if fetch.done() and fetch.exception() is None}
        for key in [key for key, fetch in ended.items() if fetch.result() is None]:
            del self._coming[key]

    def _begin(self, update: UpdateInput, sources: Iterable[str]) -> Future[UpdateInput | None]:
        """Start to fetch an update, in a thread that keeps nobody from exiting."""
        coming: Future[UpdateInput | None] = Future()

        def run() -> None:
            with self._free:
                try:
                    coming.set_result(self._fetch(update, sources))
                except BaseException as error:  # noqa: BLE001 -- raised again by who gathers
                    coming.set_exception(error)

        threading.Thread(target=run, name="intake", daemon=True).start()
        return coming

    def _fetch(self, update: UpdateInput, sources: Iterable[str]) -> UpdateInput | None:
        try:
            return self._known(update, self._reader.fetch(update.digest, update.size, sources))
        except BlobUnavailableError:
            return None

    def _keep_all(self, updates: Sequence[UpdateInput]) -> tuple[UpdateInput, ...]:
        """Move the copies into the own store, where participants who collude may have one file under one digest."""
        places: dict[str, Path] = {}
        for update in updates:
            if update.copy is None or not update.copy.exists():
                continue
            if update.digest in places:
                update.copy.unlink()
            else:
                places[update.digest] = self._reader.keep(update.copy, update.digest, update.size)
        return tuple(self._kept(update, places.get(update.digest)) for update in updates)

    def _kept(self, update: UpdateInput, place: Path | None) -> UpdateInput:
        if update.copy is None:
            return update
        if place is None:
            return replace(update, path=None, copy=None)
        return self._known(update, place)

    def _known(self, update: UpdateInput, path: Path) -> UpdateInput:
        return replace(update, path=path, copy=None, verified=self._reader.verified(update.digest))
