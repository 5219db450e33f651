"""Decide when to restart a peer that gets no blocks, although an orderer has newer ones.

A peer takes its blocks from one random orderer, and keeps it for as long as it answers. Under Raft, an orderer that
hears its leader but cannot reply still answers, and never gets another block. Only a restart makes the peer draw again.
"""

from __future__ import annotations

from collections.abc import Mapping

_STALE_ORDERER_S = (8.0, 3.0, 3.0, 3.0, 6.0)
"""Seconds before each restart, if an orderer has stopped at the peer's height. The peer may draw that one again."""
_UNEXPLAINED_S = (60.0,)
"""The same if none has. One large block may take long, and Fabric itself leaves a silent orderer after 35 s."""
_LONGEST_S = 900.0


class Stall:
    """How long a peer has stayed at one height below the orderers'. A restart that does not help grows the pause."""

    def __init__(self) -> None:
        self._height = 0
        self._restarts = 0
        self._since: float | None = None

    @property
    def height(self) -> int:
        """The peer's last known height."""
        return self._height

    @property
    def is_urgent(self) -> bool:
        """Whether one of the first restarts, which follow each other quickly, may soon be due."""
        return (self._since is not None or self._restarts > 0) and self._restarts < len(_STALE_ORDERER_S)

    def observe(self, height: int, orderers: Mapping[str, int], now: float) -> bool:
        """Note the heights of the peer and of the orderers that answer, and return whether to restart the peer."""
        if height != self._height:
            self._height = height
            self._restarts = 0
            self._since = None
        if max(orderers.values(), default=0) <= height:
            self._since = None
            return False
        if self._since is None:
            self._since = now
        pauses = _STALE_ORDERER_S if height in orderers.values() else _UNEXPLAINED_S
        return now - self._since >= _pause_s(pauses, self._restarts)

    def interrupt(self) -> None:
        """Note that the peer does not answer. It may be starting, or rebuilding its state, which can take long."""
        self._since = None

    def note_restart(self) -> None:
        """Count a restart at the present height."""
        self._restarts += 1
        self._since = None


def _pause_s(first: tuple[float, ...], restarts: int) -> float:
    """Return the pause after so many restarts: one of the `first`, the last of which is then doubled each time."""
    if restarts < len(first):
        return first[restarts]
    doublings = min(restarts - len(first) + 1, 16)  # More would only overflow.
    return min(first[-1] * 2.0**doublings, _LONGEST_S)
