"""Keep a store's list of the consortium's members up to date, by asking the contract."""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection
from functools import partial
from pathlib import Path

from fabric_fl.ledger.admission import member_organisations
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
    """

    def __init__(self, profile: ConnectionProfile) -> None:
        self._file = profile.file
        self._named = {profile.msp_id, *profile.participant.readers}
        self._members: frozenset[str] | None = None
        self._is_before_init = False
        self._was_empty = not any(Path(profile.participant.store).glob("[0-9a-f]" * 64))
        self._is_stale = threading.Event()
        self._failure: str | None = None

    @property
    def is_known(self) -> bool:
        """Whether the contract has said who the members are, or that there are none yet."""
        return self._members is not None or self._is_before_init

    def organisations(self, on_channel: Collection[str]) -> Collection[str]:
        """Return the MSP IDs that are served, given those of the channel."""
        return on_channel if self._is_before_init else self._named.union(self._members or ())

    def start(self) -> None:
        """Ask the contract once, and then go on asking in a thread."""
        self._refresh()
        threading.Thread(target=self._keep_fresh, name="members", daemon=True).start()

    def notify(self) -> None:
        """Have the contract asked again, because the members may have changed. Thread-safe."""
        self._is_stale.set()

    def _keep_fresh(self) -> None:
        while True:
            self._is_stale.wait(_RETRY_S if self._failure is not None or self._members is None else _REFRESH_S)
            self._is_stale.clear()
            self._refresh()

    def _refresh(self) -> None:
        try:
            profile = ConnectionProfile.load(self._file)
            self._named = {profile.msp_id, *profile.participant.readers}
            members = _ask_for_members(profile)
            if members is None and not self._was_empty:
                self._note_failure(_NO_CONSORTIUM)
                return
        except Exception as error:  # noqa: BLE001 -- if this thread ended, former members could go on reading
            self._note_failure(error.message if isinstance(error, FabricError) else repr(error))
            return
        if members is not None and (members != self._members or self._failure is not None):
            self._members = members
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
    settings = profile.participant
    try:
        return member_organisations(partial(query_own_peers, profile, settings.chaincode))
    except EvaluateError as error:
        if "FL-CONSORTIUM-UNKNOWN" in error.message:
            return None
    # The organisation may run no contract. A single other peer could be an outsider's, so as many must agree as for a
    # transaction. Nothing is submitted.
    with connect(profile) as gateway:
        contract = gateway.network(settings.channel).contract(settings.chaincode)
        return member_organisations(lambda name: contract.new_proposal(name).endorse(timeout=_ENDORSE_S).result)
