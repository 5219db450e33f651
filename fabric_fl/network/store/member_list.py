"""Keep a store's list of the consortium's members up to date, by asking the contract."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path

from fabric_fl.ledger.admission import member_organisations
from fabric_fl.network.store.current_peers import CurrentPeers, PeerBehindError
from hlf.errors import FabricError
from hlf.gateway import EvaluateError, connect
from hlf.gateway.peer import query_own_peers
from hlf.profile import ConnectionProfile

_RETRY_S = 2.0
_REFRESH_S = 30.0
"""Seconds between questions without an event: a peer may have lagged, and the operator may have named a reader."""
_ENDORSE_S = 10.0
_NO_CONSORTIUM = "the store has blobs, but the peer knows no consortium yet"

_log = logging.getLogger(__name__)


class MemberList:
    """The organisations that a store serves: its own, the consortium's members, and the operator's `readers`.

    While no contract answers, the last list stays in force. Before `consortium init` there can be no task, and the
    whole channel is served, but only for as long as the contract confirms that. A store that starts with blobs stays
    closed to the channel, because a consortium may exist in blocks that its peer has not yet received.

    While the peer is known to be behind, nobody is served: it may lack a dismissal or a revocation.

    Args:
        profile: The organisation's profile.
        on_current: Gets a profile whose peers are not behind, before their list is used.

    Attributes:
        named: The MSP IDs of the organisation itself and of its `readers`.
    """

    def __init__(self, profile: ConnectionProfile, on_current: Callable[[ConnectionProfile], None]) -> None:
        self._on_current = on_current
        self._peers = CurrentPeers()
        self._is_behind = False
        self._has_reconnected = False
        self._file = profile.file
        self._current = profile
        self.named = {profile.msp_id, *profile.participant.readers}
        self._members: frozenset[str] | None = None
        self._is_before_init = False
        self._may_open = not any(Path(profile.participant.store).glob("[0-9a-f]" * 64))
        self._is_stale = threading.Event()
        self._failure: str | None = None

    @property
    def is_known(self) -> bool:
        """Whether the contract has said who the members are, or that there are none yet."""
        return self._members is not None or self._is_before_init

    def organisations(self, on_channel: Collection[str]) -> Collection[str]:
        """Return the MSP IDs that are served, given those of the channel."""
        if self._is_behind:
            return ()
        return on_channel if self._is_before_init else self.named.union(self._members or ())

    def query(self, name: str, *arguments: str) -> bytes:
        """Call a query of the contract, on the peers from which the list of members comes."""
        profile = self._current
        try:
            return query_own_peers(profile, profile.participant.chaincode, name, *arguments)
        except EvaluateError:
            return _query_endorsers(profile, name, *arguments)

    def start(self) -> None:
        """Ask the contract once, and then go on asking in a thread."""
        self._refresh()
        threading.Thread(target=self._keep_fresh, name="members", daemon=True).start()

    def notify(self, *, has_reconnected: bool = False) -> None:
        """Have the contract asked again, and after a new connection to the peer also the orderers. Thread-safe."""
        if has_reconnected:
            self._has_reconnected = True
        self._is_stale.set()

    def _keep_fresh(self) -> None:
        while True:
            is_waiting = self._failure is not None or self._members is None or self._peers.is_awaiting_orderers
            self._is_stale.wait(_RETRY_S if is_waiting else _REFRESH_S)
            self._is_stale.clear()
            self._refresh()

    def _refresh(self) -> None:
        if self._has_reconnected:
            self._has_reconnected = False
            self._peers.restart()
        try:
            profile = ConnectionProfile.load(self._file)
            self.named = {profile.msp_id, *profile.participant.readers}
            current = self._peers.select(profile)
            self._on_current(current)
            self._current = current
            self._is_behind = False
            members = _ask_for_members(current)
            if members is None and not self._may_open:
                self._note_failure(_NO_CONSORTIUM)
                return
        except PeerBehindError as error:
            if not self._is_behind:
                _log.warning("the store is closed until its peer has caught up: %s", error)
            self._members = None
            self._is_before_init = False
            self._is_behind = True
            return
        except Exception as error:  # noqa: BLE001 -- if this thread ended, former members could go on reading
            self._note_failure(error.message if isinstance(error, FabricError) else repr(error))
            return
        if members is not None and (members != self._members or self._failure is not None):
            self._members = members
            self._may_open = False
            _log.info("the members are %s", ", ".join(sorted(members)))
        self._is_before_init = self._members is None
        self._failure = None

    def _note_failure(self, reason: str) -> None:
        # Warn again only if the kind of failure changes. The peer's errors all differ, by their transaction IDs.
        if self._failure is None or (reason == _NO_CONSORTIUM) != (self._failure == _NO_CONSORTIUM):
            _log.warning("waiting for the contract to list the consortium's members: %s", reason)
        self._is_before_init = False
        self._failure = reason


def _ask_for_members(profile: ConnectionProfile) -> frozenset[str] | None:
    """Return the members' MSP IDs; None if the organisation's own peer says that there is no consortium yet."""
    try:
        return member_organisations(partial(query_own_peers, profile, profile.participant.chaincode))
    except EvaluateError as error:
        if "FL-CONSORTIUM-UNKNOWN" in error.message:
            return None
    return member_organisations(partial(_query_endorsers, profile))


def _query_endorsers(profile: ConnectionProfile, name: str, *arguments: str) -> bytes:
    """Query the contract for an organisation that may run none.

    A single other peer could be an outsider's, so as many must agree as for a transaction. Nothing is submitted.
    """
    settings = profile.participant
    with connect(profile) as gateway:
        contract = gateway.network(settings.channel).contract(settings.chaincode)
        return contract.new_proposal(name, *arguments).endorse(timeout=_ENDORSE_S).result
