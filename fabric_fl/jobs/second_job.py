"""Notice another job of the same organisation for the same task, by signs of life that this job has not written.

The job's lock covers only one private folder. A job on another machine has its own, but writes the same note.
"""

from __future__ import annotations

import math
import threading
from collections import deque

from fabric_fl.blobs.notes import Note
from hlf.osutil import scheduler

QUESTION = b"?"
"""The last byte of a sign that asks another job of the organisation for a sign in return."""
_QUESTIONS = 2
"""How often a job asks. One that has just started takes the first sign that it sees for its predecessor's."""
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
        has_foreign_sign: Whether this job has seen any sign that it has not given, also one of an earlier job.
    """

    def __init__(self, note: Note, interval_s: float) -> None:
        self._note, self._interval_s = note, interval_s
        self._known: deque[bytes] = deque(maxlen=_KNOWN_SIGNS)  # A store may return an earlier content for a while.
        self._lock = threading.Lock()
        self._began_at, self._first_look_at, self._last_look_at = scheduler.monotonic(), math.inf, -math.inf
        self.has_foreign_sign = self.has_found = False
        self._is_asked = False  # whether a question has appeared since the first look and this job's last sign
        self._knows_note = False  # whether a read or a write has succeeded
        self._questions_left: int | None = None  # until `is_alone` needs an answer
        self._asked_at = math.inf

    def look(self) -> bytes | None:
        """Read the note, and return it."""
        sign = self._note.read()
        with self._lock:
            has_looked = self._first_look_at < math.inf
            self._last_look_at = scheduler.monotonic()
            self._first_look_at = min(self._first_look_at, self._last_look_at)
            if sign is not None and sign not in self._known:
                self.has_found |= self._knows_note  # The first may be an earlier job's.
                self.has_foreign_sign = self._knows_note = True
                self._is_asked |= has_looked and sign.endswith(QUESTION)
                self._known.append(sign)
        return sign

    def write(self, sign: bytes) -> None:
        """Give a sign, after a look at the one that it replaces."""
        self.look()
        with self._lock:
            self._known.append(sign)
        if self._note.write(sign):
            self._knows_note, self._is_asked = True, False
            if self._questions_left:
                self._questions_left -= 1
                self._asked_at = math.inf if self._questions_left else scheduler.monotonic()

    @property
    def is_sign_due(self) -> bool:
        """Whether this job has a question to answer or to ask."""
        return self._is_asked or (bool(self._questions_left) and not self.has_found)

    def is_alone(self, *, awaits_answer: bool = False) -> bool:
        """Return whether no other job is at work. That is known only once such a job would have given a sign.

        With `awaits_answer`, the other job gives one only after it has seen a question of this job.
        """
        if not self.has_found and scheduler.monotonic() - self._last_look_at >= _LOOK_S:
            self.look()
        if awaits_answer:
            if self._questions_left is None:
                self._questions_left = _QUESTIONS
            return not self.has_found and self._last_look_at - self._asked_at >= 1.5 * self._interval_s
        if self.has_foreign_sign:
            return not self.has_found and self._last_look_at - self._first_look_at >= 1.5 * self._interval_s
        return self._last_look_at - self._began_at >= min(_FIRST_SIGN_S, self._interval_s)
