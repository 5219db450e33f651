"""Choose the peers from which a store may learn who the members are: those that are not behind the orderers.

The orderers are trusted anyway. Other organisations' peers are not asked, because any of them could close the store.
"""

from __future__ import annotations

import logging
import time
from dataclasses import replace

from hlf.gateway.orderer import ordered_height
from hlf.gateway.peer import own_peer_heights
from hlf.profile import ConnectionProfile

_LAG_S = 30.0
"""Seconds that a running store allows its peer for new blocks. On a busy channel, every peer lacks the newest."""
_STARTUP_S = 120.0
"""Seconds for which silent orderers are asked often, because they may be starting together with the peer."""

_log = logging.getLogger(__name__)


class PeerBehindError(Exception):
    """Each of the organisation's peers that answers lacks blocks that the store knows to exist."""


class CurrentPeers:
    """The height that a peer must have. It falls only if the orderers' does, as after a restore of the whole ledger."""

    def __init__(self) -> None:
        self._required = 0
        self._has_warned = False
        self.restart()

    def restart(self) -> None:
        """Require all blocks that the orderers have at their next answer, because the peer may have been replaced."""
        self._ordered: int | None = None
        self._started_at = time.monotonic()
        self._next_check_at = self._started_at

    @property
    def is_awaiting_orderers(self) -> bool:
        """Whether no orderer has answered since a recent start."""
        return self._ordered is None and time.monotonic() < self._started_at + _STARTUP_S

    def select(self, profile: ConnectionProfile) -> ConnectionProfile:
        """Return the profile with only those of the organisation's peers that have the most blocks.

        Raises:
            EvaluateError: No peer answers.
            PeerBehindError: All peers that answer are behind.
        """
        if self.is_awaiting_orderers or time.monotonic() >= self._next_check_at:
            self._follow_orderers(profile)
        heights = own_peer_heights(profile)
        highest = max(heights.values())
        if highest < self._required:
            self._required = min(self._required, ordered_height(profile) or self._required)
        if highest < self._required:
            raise PeerBehindError(f"the peer has only {highest:,} of {self._required:,} blocks")
        self._required = highest
        return replace(profile, peers=tuple(peer for peer, height in heights.items() if height == highest))

    def _follow_orderers(self, profile: ConnectionProfile) -> None:
        """Ask the orderers for their height, and require the one that they gave before; at first, the new one."""
        ordered = ordered_height(profile)
        self._next_check_at = time.monotonic() + _LAG_S
        if ordered is not None:
            self._required = max(self._required, min(ordered, self._ordered or ordered))
            self._ordered = ordered
        elif not self._has_warned:
            cause = "no orderer of %s answers" if profile.orderers else "%s names no orderer"
            _log.warning(
                "%s. If your peer is behind, the store can admit former members: see `fabric-fl docs profile`",
                cause % profile.file,
            )
        self._has_warned = ordered is None
