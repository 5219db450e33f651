"""Measure how long a phase of a round has lasted, to decide when a validator stops waiting."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection


class PhaseTimer:
    """How long a phase has lasted here. No rule of the ledger looks at a clock: a process votes when it has waited.

    Args:
        seconds: how long a phase may last before this process votes.
        outage_ended: returns when the ledger's last outage ended, by `time.monotonic`. Every phase starts again then,
            because the others could not act either.
    """

    def __init__(self, seconds: float, outage_ended: Callable[[], float] = lambda: -math.inf) -> None:
        self._outage_ended = outage_ended
        self._seconds = seconds
        self._since: dict[tuple[object, ...], float] = {}

    def over(self, *phase: object) -> bool:
        """Return whether the phase has lasted longer than the patience, counted from the first time of asking."""
        return self.elapsed(*phase) >= self._seconds

    def elapsed(self, *phase: object) -> float:
        """Return for how many seconds the phase has lasted, counted from the first time of asking."""
        return time.monotonic() - max(self._since.setdefault(phase, time.monotonic()), self._outage_ended())

    def forget(self, but: Collection[object] = ()) -> None:
        """Forget all phases but those of these rounds; called when a round ends, so that the memory stays small."""
        self._since = {phase: since for phase, since in self._since.items() if phase and phase[0] in but}
