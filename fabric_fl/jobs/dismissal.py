"""The end of a job whose organisation has left, or was dismissed."""

from __future__ import annotations

import time
from collections.abc import Callable

from fabric_fl.ledger.status import TaskStatus

_LOOK_S = 10.0
_SILENCE_S = 30.0
"""Where nothing new is on the ledger for so long, the own peer may have been cut off from it."""


class Dismissal:
    """Find out that the organisation is no longer a member while its own peer still answers.

    Args:
        has_left: Asks the ledger, which says so as long as the own peer gets it.
        is_dismissed: Asks the other organisations' peers.
        clock: Tells seconds.
    """

    def __init__(
        self,
        has_left: Callable[[], bool],
        is_dismissed: Callable[[], bool],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._has_left = has_left
        self._is_dismissed = is_dismissed
        self._clock = clock
        self._since = clock()
        self._next = self._since
        self._last: TaskStatus | None = None

    def on_ledger(self) -> bool:
        """Return whether the ledger says so; it is asked now and then."""
        if self._clock() < self._next:
            return False
        self._next = self._clock() + _LOOK_S
        return self._has_left()

    def found(self, status: TaskStatus) -> bool:
        """Return whether the ledger says so, or has been silent since the others know the organisation no more."""
        if self.on_ledger():
            return True
        if status != self._last:
            self._last, self._since = status, self._clock()
        if self._clock() - self._since < _SILENCE_S:
            return False
        self._since = self._clock()
        return self._is_dismissed()
