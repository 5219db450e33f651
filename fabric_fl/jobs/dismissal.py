"""Detect that a job's organisation has left, or that the organisations for which it waits are suspended."""

from __future__ import annotations

from collections.abc import Callable, Collection

from fabric_fl.ledger.status import TaskStatus
from fl_chaincode.records import ACTIVE, Participant
from hlf.osutil import scheduler

_LOOK_S = 10.0
_SILENCE_S = 30.0
"""Seconds without a change of status after which the organisation's peer may have been cut off from the channel."""


class Dismissal:
    """Detect that the organisation is no longer a member, even though its own peer still responds.

    Args:
        has_left: Check of the ledger, which works only while the organisation's peer still receives blocks.
        is_dismissed: Check that asks the other organisations' peers.
        clock: Monotonic clock, in seconds.
    """

    def __init__(
        self,
        has_left: Callable[[], bool],
        is_dismissed: Callable[[], bool],
        clock: Callable[[], float] = scheduler.monotonic,
    ) -> None:
        self._has_left = has_left
        self._is_dismissed = is_dismissed
        self._clock = clock
        self._since = clock()
        self._next = self._since
        self._last: TaskStatus | None = None

    def on_ledger(self) -> bool:
        """Return whether the ledger shows that the organisation has left the network.

        The ledger is queried at most every `_LOOK_S` seconds. Calls in between return False.
        """
        if self._clock() < self._next:
            return False
        self._next = self._clock() + _LOOK_S
        return self._has_left()

    def has_left(self, status: TaskStatus) -> bool:
        """Return whether the organisation has withdrawn from the network or was removed from the channel.

        A removed organisation's peer receives no more blocks. So if the task's `status` has not changed for
        `_SILENCE_S` seconds, the other organisations' peers are asked too.
        """
        if self.on_ledger():
            return True
        if status != self._last:
            self._last, self._since = status, self._clock()
        if self._clock() - self._since < _SILENCE_S:
            return False
        self._since = self._clock()
        return self._is_dismissed()


class Suspensions:
    """Detect that waiting is pointless, because the awaited organisations are suspended or have withdrawn.

    Args:
        participants: Reads the organisations' records from the ledger.
    """

    def __init__(self, participants: Callable[[], Collection[Participant]]) -> None:
        self._participants = participants
        self._inactive: frozenset[str] = frozenset()
        self._looked = scheduler.monotonic()

    def include_all(self, awaited: Collection[str]) -> bool:
        """Return whether organisations are awaited, and none of them can act.

        A new suspension is noticed within `_LOOK_S` seconds. A known one is confirmed at once, because it may be over.
        """
        if not awaited or not (self._inactive.issuperset(awaited) or scheduler.monotonic() - self._looked >= _LOOK_S):
            return False
        self._looked = scheduler.monotonic()
        active = {known.msp_id for known in self._participants() if known.status == ACTIVE}
        self._inactive = self._inactive.union(awaited) - active
        return active.isdisjoint(awaited)
