"""The queue of blobs that have a local copy and still have to be uploaded to a remote store."""

from __future__ import annotations

import logging
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import IntEnum

from hlf.osutil import scheduler

Steps = Generator[None, None, None]
"""An upload that yields between its parts. Closing it abandons the upload."""

_RETRY_S = 1.0
_FAILURES = 3
"""The number of failures in a row from which a store counts as down, rather than its line as unsteady."""

_log = logging.getLogger(__name__)


class Priority(IntEnum):
    """How soon another organisation may need a blob. The lowest value is uploaded first.

    Each validator computes a round's new model itself, so a stored model is urgent only if others cannot or did not.
    """

    NEEDED = 0
    """Other organisations start their next round from it."""
    MISSED = 1
    """An organisation that should have computed it has not done so yet, and may ask for it."""
    COPY = 2
    """It came from another store, and is needed here only if that store withholds or loses it."""
    SPARE = 3
    """All organisations that need it have computed it themselves."""


@dataclass
class _Entry:
    """A queued blob: the function that begins or continues its upload, and the upload while it has not failed."""

    priority: Priority
    begin: Callable[[], Steps]
    steps: Steps | None = None
    has_sent_part: bool = False


class UploadQueue:
    """Upload each queued blob once, one part at a time, so that a more urgent blob waits for at most one part.

    Among blobs of one priority, an upload that has begun goes first, and then the newest blob. Thread-safe.
    """

    def __init__(self) -> None:
        self._changed = scheduler.condition()
        self._entries: dict[str, _Entry] = {}
        self._running: _Entry | None = None
        self._pauses = 0
        self._failures = 0
        self._error: Exception | None = None

    def add(self, digest: str, priority: Priority, begin: Callable[[], Steps]) -> None:
        """Queue a blob, whose upload `begin` returns. A blob that is queued already keeps its place."""
        with self._changed:
            self._entries.setdefault(digest, _Entry(priority, begin))
            self._changed.notify_all()

    def hasten(self, digest: str, priority: Priority) -> None:
        """Give a blob at least this priority, if it is queued."""
        with self._changed:
            if digest in self._entries:
                self._entries[digest].priority = min(priority, self._entries[digest].priority)

    def remove(self, digest: str) -> None:
        """Abandon a blob's upload, if there is one. No part of it is on its way when this returns."""
        with self._changed:
            entry = self._entries.pop(digest, None)
            if entry is None:
                return
            self._changed.wait_for(lambda: self._running is not entry)
        if entry.steps is not None:
            entry.steps.close()

    def clear(self) -> None:
        """Abandon all uploads, without waiting for a part that is on its way."""
        with self._changed:
            idle = [entry for entry in self._entries.values() if entry is not self._running]
            self._entries.clear()
            self._failures, self._error = 0, None
        for entry in idle:
            if entry.steps is not None:
                entry.steps.close()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Begin no further part within this context, which leaves the line to an upload that others wait for."""
        with self._changed:
            self._pauses += 1
        try:
            yield
        finally:
            with self._changed:
                self._pauses -= 1
                self._changed.notify_all()

    def priority(self, digest: str) -> Priority:
        """Return a blob's priority; the first one if it is not queued, as for an upload that bypasses the queue."""
        with self._changed:
            return self._entries[digest].priority if digest in self._entries else Priority.NEEDED

    @property
    def error(self) -> Exception | None:
        """The last error if the queue's uploads keep failing; otherwise None."""
        with self._changed:
            return self._error if self._entries and self._failures >= _FAILURES else None

    def raise_if_down(self) -> None:
        """Raise the last error if the queue's uploads keep failing."""
        if (error := self.error) is not None:
            raise error.with_traceback(None)

    def step(self, last: Priority = Priority.SPARE) -> bool:
        """Upload the next part in this thread; return False if no blob of priority `last` or before is queued.

        Raises:
            BlobStoreError: The upload failed. The blob stays in the queue.
        """
        with self._changed:
            self._changed.wait_for(lambda: not self._next(last) or not (self._running or self._pauses))
            if (found := self._next(last)) is None:
                return False
            digest, entry = found
            self._running = entry
        try:
            self._upload_part(digest, entry)
        finally:
            with self._changed:
                self._running = None
                self._changed.notify_all()
        return True

    def start(self) -> Callable[[], None]:
        """Work through the queue in a daemon thread, which retries failed uploads; return the function that ends it."""
        ended = scheduler.event()

        def run() -> None:
            while True:
                with self._changed:
                    self._changed.wait_for(lambda: self._entries or ended.is_set())
                if ended.is_set():
                    return
                try:
                    self.step()
                except Exception as error:  # noqa: BLE001 -- `raise_if_down` raises it in the job's thread
                    _log.info("an upload failed, and will be repeated: %s", error)
                    ended.wait(_RETRY_S)

        def end() -> None:
            with self._changed:
                ended.set()
                self._changed.notify_all()

        scheduler.start_thread(run, "uploads")
        return end

    def _next(self, last: Priority) -> tuple[str, _Entry] | None:
        """Return the digest and entry whose turn it is, among those of priority `last` or before."""
        due = (item for item in reversed(self._entries.items()) if item[1].priority <= last)
        return min(due, key=lambda item: (item[1].priority, not item[1].has_sent_part), default=None)

    def _upload_part(self, digest: str, entry: _Entry) -> None:
        """Upload one part of a blob, and remove the blob from the queue after its last part."""
        steps = entry.steps = entry.steps or entry.begin()
        try:
            is_complete = next(steps, True) is not None
        except BaseException as error:
            entry.steps = None
            if isinstance(error, Exception):
                self._failures, self._error = self._failures + 1, error
            raise
        with self._changed:
            self._failures, self._error = 0, None
            entry.has_sent_part = True
            is_queued = self._entries.get(digest) is entry
            if is_complete and is_queued:
                del self._entries[digest]
        if not is_queued:
            steps.close()
