"""Turns for the transactions that any validator may send, and of which only the first counts.

Simultaneous commits or settlements of a round conflict, and each loser is sent again. So validators wait in a rotating
order. A transaction is invisible to the others until it is in a block, so a turn must outlast one. A validator that has
failed delays the round by one turn.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Collection, Hashable, Iterator
from contextlib import contextmanager

from hlf.osutil import scheduler

SHORTEST_TURN_S = 0.3
_LONGEST_TRANSACTION_S = 5.0
"""The most seconds that a transaction counts for, so that an outage does not lengthen the turns."""
_REMEMBERED = 3
"""The slowest of so many transactions counts, because one that arrives just before a block is cut seems quick."""


class Turns:
    """One validator's turns, whose length follows the time that its own transactions have taken."""

    def __init__(self, msp_id: str) -> None:
        self._msp_id = msp_id
        self._seconds: deque[float] = deque(maxlen=_REMEMBERED)
        self._begin: dict[Hashable, float] = {}  # when the first turn begins, by transaction

    @property
    def transaction_s(self) -> float:
        """The seconds that a transaction needs to get into a block; 0 until one has been timed."""
        return min(max(self._seconds, default=0.0), _LONGEST_TRANSACTION_S)

    @contextmanager
    def timing(self) -> Iterator[None]:
        """Time the transaction that the `with` block sends, unless it fails."""
        began = scheduler.monotonic()
        yield
        self._seconds.append(scheduler.monotonic() - began)

    def rank(self, validators: Collection[str], number: int) -> int:
        """Return this validator's place, from 0, among `validators` in round `number`. If it is not one, it is last."""
        if self._msp_id not in validators:
            return len(validators)
        return (sorted(validators).index(self._msp_id) - number) % len(validators)

    def left_s(self, transaction: Hashable, validators: Collection[str], number: int, grace_s: float = 0.0) -> float:
        """Return the seconds until this validator's turn to send a transaction that is due; zero or less if it is now.

        Args:
            transaction: Identifies the transaction from one call to the next.
            validators: Those that take turns.
            number: The round's number, with which their order rotates.
            grace_s: Seconds before the first turn. If a later call shortens them, the turns still begin no earlier than
                that call, or several would have passed at once.
        """
        now = scheduler.monotonic()
        begin = self._begin[transaction] = min(self._begin.get(transaction, math.inf), now + grace_s)
        return begin + self.rank(validators, number) * max(SHORTEST_TURN_S, 2 * self.transaction_s) - now

    def postpone(self, transaction: Hashable) -> None:
        """Let the turns for a transaction begin anew when it is next due."""
        self._begin.pop(transaction, None)
