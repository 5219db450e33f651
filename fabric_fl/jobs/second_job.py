"""Notice another job of the same organisation for the same task, by signs of life that this job has not written.

The job's lock covers only one private folder. A job on another machine has its own, but writes the same note.
"""

from __future__ import annotations

import math
import threading
from collections import deque

from fabric_fl.blobs.notes import Note
from hlf.osutil import scheduler

_KNOWN_SIGNS = 16
_LOOK_S = 1.0
_FIRST_SIGN_S = 2.0
"""Seconds within which a job that has just started writes the task's first sign of life."""


class SecondJobWatch:
    """Watches the organisation's own signs of life.

    Args:
        note: The note with these signs.
        interval_s: The seconds between two signs of a working job.

    Attributes:
        has_found: Whether another job has given a sign since this one began to look.
    """

    def __init__(self, note: Note, interval_s: float) -> None:
        self._note, self._interval_s = note, interval_s
        self._known: deque[bytes] = deque(maxlen=_KNOWN_SIGNS)  # A store may return an earlier content for a while.
        self._lock = threading.Lock()
        self._began_at, self._first_look_at, self._last_look_at = scheduler.monotonic(), math.inf, -math.inf
        self._has_foreign_sign = self.has_found = False

    def look(self) -> bytes | None:
        """Read the note, and return it."""
        sign = self._note.read()
        with self._lock:
            self._last_look_at = scheduler.monotonic()
            self._first_look_at = min(self._first_look_at, self._last_look_at)
            if sign is not None and sign not in self._known:
                self.has_found |= bool(self._known)  # The first may be an earlier job's.
                self._has_foreign_sign = True
                self._known.append(sign)
        return sign

    def write(self, sign: bytes) -> None:
        """Give a sign, after a look at the one that it replaces."""
        self.look()
        with self._lock:
            self._known.append(sign)
        self._note.write(sign)

    def is_alone(self) -> bool:
        """Return whether no other job is at work. That is known only once such a job would have given a sign."""
        if not self.has_found and scheduler.monotonic() - self._last_look_at >= _LOOK_S:
            self.look()
        if self._has_foreign_sign:
            return not self.has_found and self._last_look_at - self._first_look_at >= 1.5 * self._interval_s
        return self._last_look_at - self._began_at >= min(_FIRST_SIGN_S, self._interval_s)
