"""Measure how long a phase of a round has lasted, to decide when a validator stops waiting."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping

from hlf.osutil import scheduler


class PhaseTimer:
    """Local timeouts for the phases of a round. The contract uses no clock: a validator votes when its time is up.

    Args:
        seconds: how long a phase may last before this process votes.
        outage_ended: returns when the ledger's last outage ended, by `scheduler.monotonic`. Every phase starts again
            then, because the other organisations could not act during the outage either.
    """

    def __init__(self, seconds: float, outage_ended: Callable[[], float] = lambda: -math.inf) -> None:
        self._outage_ended = outage_ended
        self._seconds = seconds
        self._since: dict[tuple[object, ...], float] = {}
        self._credit: dict[str, float] = {}  # the seconds of an earlier job, by the `repr` of the phase

    def has_timed_out(self, *phase: object) -> bool:
        """Return whether a phase of a round has lasted too long. Its timer starts when it is first asked about."""
        return self.elapsed(*phase) >= self._seconds

    def elapsed(self, *phase: object) -> float:
        """Return the phase's duration in seconds. Its timer starts at the first call that names the phase."""
        now = scheduler.monotonic()
        began = self._since.setdefault(phase, now) - (self._credit.get(repr(phase), 0.0) if self._credit else 0.0)
        return now - max(began, self._outage_ended())

    def durations(self) -> dict[str, float]:
        """Return the seconds of each phase that has begun, by its `repr`."""
        return {repr(phase): self.elapsed(*phase) for phase in self._since}

    def resume(self, durations: Mapping[str, float]) -> None:
        """Add the `durations` of an earlier job to the same phases here."""
        self._credit = dict(durations)

    def is_resumed(self, *phase: object) -> bool:
        """Return whether a phase's duration includes seconds of an earlier job."""
        return repr(phase) in self._credit

    def renew(self, *phases: tuple[object, ...]) -> None:
        """Count these phases only from this job's start."""
        for phase in phases:
            self._credit.pop(repr(phase), None)

    def pause(self, began: float, ended: float) -> None:
        """Take the time between these two moments out of all phases."""
        self._since = {phase: since + max(0.0, ended - max(began, since)) for phase, since in self._since.items()}

    def reset(self, but: Collection[object] = ()) -> None:
        """Reset all timers except those of the rounds in `but`. Call it when a round ends, to bound memory."""
        self._since = {phase: since for phase, since in self._since.items() if phase and phase[0] in but}
