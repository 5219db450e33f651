"""The progress of downloads and uploads, for callers that decide whether to wait and for messages to the user."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Progress:
    """The state of one blob's transfer at one moment.

    Attributes:
        digest: The blob's SHA-256, in hex.
        size: The blob's size in bytes.
        done: The bytes transferred so far. The number falls if wrong bytes are discarded.
        advanced_at: The value of `time.monotonic` when bytes were last transferred, or when the transfer began.
        started_at: The value of `time.monotonic` when the transfer began.
        resumed_from: The bytes that an earlier attempt had transferred by then.
    """

    digest: str
    size: int
    done: int
    advanced_at: float
    started_at: float
    resumed_from: int = 0

    @property
    def silent_s(self) -> float:
        """The seconds since bytes were last transferred."""
        return time.monotonic() - self.advanced_at


class Meter:
    """The progress of a store's unfinished transfers in one direction. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._transfers: dict[str, Progress] = {}

    def start(self, digest: str, size: int, done: int = 0) -> None:
        """Record that a blob's transfer begins, after `done` bytes of an earlier attempt."""
        now = time.monotonic()
        with self._lock:
            self._transfers[digest] = Progress(digest, size, done, now, now, done)

    def advance(self, digest: str, count: int) -> None:
        """Record that `count` more bytes of a blob were transferred."""
        with self._lock:
            if count > 0 and (known := self._transfers.get(digest)) is not None:
                done = min(known.size, known.done + count)
                self._transfers[digest] = replace(known, done=done, advanced_at=time.monotonic())

    def counted(self, digest: str, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Yield a blob's chunks, and record each as transferred."""
        for chunk in chunks:
            self.advance(digest, len(chunk))
            yield chunk

    def end(self, digest: str) -> None:
        """Forget a transfer that has finished or failed."""
        with self._lock:
            self._transfers.pop(digest, None)

    def transfers(self) -> tuple[Progress, ...]:
        """Return the progress of all unfinished transfers."""
        with self._lock:
            return tuple(self._transfers.values())
