"""Follow the channel, and decide for a store whether a certificate is that of a present member."""

from __future__ import annotations

import logging
import ssl
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from functools import partial

from cryptography.hazmat.primitives.serialization import Encoding
from fabric_protos.common import common_pb2
from fabric_protos.peer import events_pb2

from fabric_fl.ledger.admission import MEMBERSHIP_EVENTS, require_member
from fabric_fl.network.store.member_list import MemberList
from hlf.channel.channelconfig import ChannelConfig
from hlf.errors import FabricError
from hlf.gateway import connect
from hlf.gateway.peer import channel_config
from hlf.identity import Identity, InvalidIdentity
from hlf.profile import ConnectionProfile

_RETRY_S = 0.5
_REFUSED = ("access denied", "FORBIDDEN")
_CLOSED = "the store is closed until the organisation's client has a certificate that the peer accepts: %s"

_log = logging.getLogger(__name__)


def readers_with(config: ChannelConfig, certificate: bytes, organisations: Collection[str]) -> list[Identity]:
    """Return the identities with a certificate (PEM) that are admitted as members of these organisations.

    TLS names no MSP, so each is tried. There is usually one, but a member can copy another's root into its own MSP.
    """
    readers = []
    for msp_id in config.organizations:
        identity = Identity(msp_id, certificate)
        with suppress(InvalidIdentity):
            require_member(config, identity, organisations)
            readers.append(identity)
    return readers


def _may_change_members(block: events_pb2.FilteredBlock, chaincode: str) -> bool:
    events = (
        action.chaincode_event
        for transaction in block.filtered_transactions
        for action in transaction.transaction_actions.chaincode_actions
    )
    return any(event.chaincode_id == chaincode and event.event_name.startswith(MEMBERSHIP_EVENTS) for event in events)


class Readers:
    """The identities that may read a store, according to the organisation's own peer.

    While that peer is down, the last configuration stays in force. While it refuses the organisation's certificate, the
    members are unknown, and nobody may read.

    Args:
        profile: The organisation's profile.
        tls: The server's TLS context, to which the members' root certificates are added.
    """

    def __init__(self, profile: ConnectionProfile, tls: ssl.SSLContext) -> None:
        self._profile, self._tls = profile.file, tls
        self.members = MemberList(profile, partial(self._read_config, is_current=True))
        self._reading_config = threading.Lock()
        self._is_refused = False
        self._config: ChannelConfig | None = None
        self._is_known = threading.Event()

    def start(self) -> None:
        """Follow the channel in threads; return once its configuration is known, and the contract was asked."""
        threading.Thread(target=self._follow, name="readers", daemon=True).start()
        self._is_known.wait()
        self.members.start()

    def identify(self, certificate: bytes) -> list[Identity]:
        """Return the readers that have this certificate (DER); none if it is revoked, or not of a present member.

        Call this for every request: a root CA cannot be removed from a TLS context, and an open connection can outlast
        a change of members.
        """
        assert self._config is not None
        if self._is_refused:
            return []
        organisations = self.members.organisations(self._config.organizations)
        return readers_with(self._config, ssl.DER_cert_to_PEM_cert(certificate).encode(), organisations)

    def _follow(self) -> None:
        reported = None
        while True:
            try:
                # Reload: the client's certificate may have been renewed.
                profile = ConnectionProfile.load(self._profile)
                with connect(profile) as gateway:
                    network = gateway.network(profile.participant.channel)
                    # Fix the first block before querying the configuration, so that no change is missed. The stream
                    # must not resume automatically, because a peer can come back with fewer blocks.
                    request = network.new_filtered_block_events_request(start_block=network.height())
                    with request.get_events() as blocks:
                        self._read_config(profile)
                        self._is_refused, reported = False, None
                        self.members.notify(has_reconnected=True)
                        for block in blocks:
                            self._note_changes(block, profile)
            except Exception as error:  # noqa: BLE001 -- if this thread ended, dismissed members could go on reading
                reason = error.message if isinstance(error, FabricError) else repr(error)
                self._is_refused |= any(words in reason for words in _REFUSED)
                waiting = _CLOSED if self._is_refused else "waiting for the peer to list the channel's members: %s"
                if waiting != reported:
                    _log.warning(waiting, reason)
                reported = waiting
            time.sleep(_RETRY_S)

    def _note_changes(self, block: events_pb2.FilteredBlock, profile: ConnectionProfile) -> None:
        is_config = any(each.type == common_pb2.CONFIG for each in block.filtered_transactions)
        if is_config:
            self._read_config(profile)
        if is_config or _may_change_members(block, profile.participant.chaincode):
            self.members.notify()

    def _read_config(self, profile: ConnectionProfile, *, is_current: bool = False) -> None:
        """Adopt a newer configuration. From peers that are not behind, adopt any other: the ledger has gone back."""
        with self._reading_config:
            config, known = channel_config(profile), self._config
            if (
                known is None
                or config.config.sequence > known.config.sequence
                or (is_current and config.config != known.config)
            ):
                self._adopt(config)

    def _adopt(self, config: ChannelConfig) -> None:
        for msp in map(config.msps.__getitem__, config.organizations):
            for authority in (*msp.root_certs, *msp.intermediate_certs):
                self._tls.load_verify_locations(cadata=authority.public_bytes(Encoding.DER))
        self._config = config
        _log.info("the channel's organisations are %s", ", ".join(config.organizations))
        self._is_known.set()
