"""Notice that the organisation's peer is behind the orderers. Its job then reads an old state, and waits in vain."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Self

from fabric_fl.errors import FabricFLError
from fabric_fl.notices import Notice, Notify
from hlf.gateway.orderer import ordered_height
from hlf.gateway.peer import own_peer_heights
from hlf.osutil import scheduler
from hlf.profile import ConnectionProfile, ParticipantFile

_LOOK_S = 30.0


@dataclass(frozen=True)
class PeerLag:
    """How many blocks the organisation's best peer has, and how many the orderers have."""

    height: int
    ordered: int

    def __str__(self) -> str:
        return (
            f"your peer is behind: it has {self.height:,} of the orderers' {self.ordered:,} blocks, so your job sees "
            "an old state. If it stays there, its operator should restart it: see `fabric-fl docs operations`"
        )


def peer_lag(profile: ConnectionProfile) -> PeerLag | None:
    """Return how far the organisation's peers are behind; None if one is not, or if no peer or no orderer answers.

    On a busy channel, a healthy peer can lack the newest block for a moment.
    """
    with suppress(FabricFLError, OSError):
        ordered = ordered_height(profile)  # First, so that a block that arrives meanwhile counts for the peer.
        if ordered is not None and (height := max(own_peer_heights(profile).values())) < ordered:
            return PeerLag(height, ordered)
    return None


class PeerLagWatch:
    """Warns, during a `with` block, whenever the peer has stayed behind at one height for half a minute.

    It asks in a thread, because the job may be waiting for a commit, and a silent orderer must not delay it.
    """

    def __init__(self, settings: ParticipantFile, notify: Notify) -> None:
        self._settings = settings
        self._notify = notify
        self._ended = scheduler.event()
        self._error: Exception | None = None

    def __enter__(self) -> Self:
        scheduler.start_thread(self._watch, "peer-lag")
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()

    def raise_if_failed(self) -> None:
        """Raise what the warning has raised, if anything."""
        if self._error is not None:
            raise self._error

    def _watch(self) -> None:
        profile: ConnectionProfile | None = None
        before: PeerLag | None = None
        reported_height = None
        while not self._ended.wait(_LOOK_S):
            if (profile := profile or self._profile()) is None:
                return
            lag = peer_lag(profile)
            if lag and before and lag.height == before.height and lag.height != reported_height:
                reported_height = lag.height
                self._warn(lag)
            before = lag

    def _profile(self) -> ConnectionProfile | None:
        with suppress(FabricFLError):
            return None if self._settings.file is None else ConnectionProfile.load(self._settings.file.parent)
        return None

    def _warn(self, lag: PeerLag) -> None:
        try:
            if not self._ended.is_set():
                self._notify(Notice("FL-WARN-PEER-BEHIND", str(lag)))
        except Exception as error:  # noqa: BLE001 - A filter or a callback may make the warning an error.
            self._error = error
