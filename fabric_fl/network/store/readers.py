"""Follow the channel's configuration, and tell from it whether a certificate is that of a present member."""

from __future__ import annotations

import logging
import ssl
import threading
import time

from cryptography.hazmat.primitives.serialization import Encoding
from fabric_protos.common import common_pb2

from hlf.channel.channelconfig import ChannelConfig
from hlf.errors import FabricError
from hlf.gateway import connect
from hlf.gateway.peer import channel_config
from hlf.identity import Identity, InvalidIdentity
from hlf.profile import ConnectionProfile

_RETRY_S = 0.5

_log = logging.getLogger(__name__)


class Readers:
    """The identities that may read the channel, according to the organisation's own peer.

    While that peer is down, the last configuration stays in force.

    Args:
        profile: The organisation's profile.
        tls: The server's TLS context, to which the members' root certificates are added.
    """

    def __init__(self, profile: ConnectionProfile, tls: ssl.SSLContext) -> None:
        self._profile, self._tls = profile, tls
        self._config: ChannelConfig | None = None
        self._is_known = threading.Event()

    def start(self) -> None:
        """Follow the channel in a thread, and return once its members are known."""
        threading.Thread(target=self._follow, name="readers", daemon=True).start()
        self._is_known.wait()

    def identify(self, certificate: bytes) -> Identity | None:
        """Return the identity that has this certificate (DER); None if it is revoked, or not of a present member.

        A TLS context cannot forget a root, and a connection can outlast a change. So this check decides each request.
        """
        config, pem = self._config, ssl.DER_cert_to_PEM_cert(certificate).encode()
        assert config is not None
        for msp_id in config.organizations:
            identity = Identity(msp_id, pem)
            try:
                config.msps[msp_id].validate(identity)
            except InvalidIdentity:
                continue
            return identity if config.evaluate("Readers", [identity]) else None
        return None

    def _follow(self) -> None:
        channel, is_reported = self._profile.participant.channel, False
        while True:
            try:
                # The stream opens first, so that no change falls between the query and its start.
                with connect(self._profile) as gateway, gateway.network(channel).filtered_block_events() as blocks:
                    self._adopt(channel_config(self._profile))
                    is_reported = False
                    for block in blocks:
                        if any(each.type == common_pb2.CONFIG for each in block.filtered_transactions):
                            self._adopt(channel_config(self._profile))
            except Exception as error:  # noqa: BLE001 -- if this thread ended, dismissed members could go on reading
                reason = error.message if isinstance(error, FabricError) else repr(error)
                if not is_reported:
                    _log.warning("waiting for the peer to list the channel's members: %s", reason)
                is_reported = True
            time.sleep(_RETRY_S)

    def _adopt(self, config: ChannelConfig) -> None:
        if self._config is not None and config.config.sequence <= self._config.config.sequence:
            return
        for msp in map(config.msps.__getitem__, config.organizations):
            for authority in (*msp.root_certs, *msp.intermediate_certs):
                self._tls.load_verify_locations(cadata=authority.public_bytes(Encoding.DER))
        self._config = config
        _log.info("the members are %s", ", ".join(config.organizations))
        self._is_known.set()
