"""Verify certificates against the channel's root CAs, as reported by a majority of the organisations' peers."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

from cryptography.hazmat.primitives.serialization import Encoding
from fabric_protos.common import configtx_pb2

from hlf import protoutil
from hlf.channel.channelconfig import ChannelConfig, InvalidChannelConfig
from hlf.errors import FabricError
from hlf.gateway.errors import GatewayError
from hlf.gateway.peer import query_peer
from hlf.identity import Identity, InvalidIdentity
from hlf.msp import MSP
from hlf.profile import ConnectionProfile, Endpoint

_MAX_PARALLEL_QUERIES = 16


class ChannelRoots:
    """The root CAs of a channel's organisations, on which the peers of most organisations in `profile` agree.

    Organisations that share a peer have one vote together, because one operator answers for them.
    """

    def __init__(self, profile: ConnectionProfile, channel: str) -> None:
        self._profile = profile
        self._channel = channel
        self._voters = _voters(profile.organisations)
        self._configs: dict[str, ChannelConfig] = {}  # by organisation: the configuration that its peer reported
        self._silent: GatewayError | None = None  # the last error from asking a peer; raised if too few answer
        self._last: tuple[configtx_pb2.Config, ChannelConfig] | None = None
        self._parsing = threading.Lock()

    def require(self, identity: Identity) -> None:
        """Check that an identity's certificate chains to a root CA of its organisation.

        Raises:
            InvalidIdentity: The certificate does not chain to any of the roots.
            GatewayError: Too few organisations' peers answer.
            FabricError: No majority of them reports the same roots (FL-LEDGER-ROOTS).
        """
        if self._configs:
            try:
                self._majority_msp(identity.msp_id).chain(identity)
            except (InvalidIdentity, FabricError):
                pass  # the channel may have another configuration by now
            else:
                return
        self._fetch_channel_configs()
        self._majority_msp(identity.msp_id).chain(identity)

    def _fetch_channel_configs(self) -> None:
        with ThreadPoolExecutor(_MAX_PARALLEL_QUERIES) as pool:
            answers = pool.map(self._first_channel_config, self._voters.values())
            by_organisation = dict(zip(self._voters, answers, strict=True))
        self._configs = {msp_id: config for msp_id, config in by_organisation.items() if config is not None}

    def _first_channel_config(self, peers: tuple[Endpoint, ...]) -> ChannelConfig | None:
        for peer in peers:
            try:
                answer = query_peer(
                    peer, self._profile.identity, self._channel, "cscc", "GetChannelConfig", self._channel
                )
                return self._parsed(answer)
            except GatewayError as error:
                self._silent = error
            except (protoutil.MalformedMessage, InvalidChannelConfig, ValueError):  # that is not a configuration
                continue
        return None

    def _parsed(self, answer: bytes) -> ChannelConfig:
        """Return the configuration in a peer's answer. Most peers give the same one, which is parsed only once."""
        config = protoutil.unmarshal(configtx_pb2.Config, answer)
        with self._parsing:
            if self._last is None or self._last[0] != config:
                self._last = config, ChannelConfig.from_config(self._channel, config)
            return self._last[1]

    def _majority_msp(self, msp_id: str) -> MSP:
        """Return an organisation's MSP with the CA certificates that the peers of most organisations report for it.

        Raises:
            GatewayError: Too few organisations' peers answered.
            FabricError: No majority reports the same certificates (FL-LEDGER-ROOTS).
        """
        named: dict[frozenset[bytes], MSP] = {}
        votes: Counter[frozenset[bytes]] = Counter()
        for config in self._configs.values():
            if msp_id in config.msps.msps:
                msp = config.msps[msp_id]
                authorities = (*msp.root_certs, *msp.intermediate_certs)
                key = frozenset(authority.public_bytes(Encoding.DER) for authority in authorities)
                named[key] = msp
                votes[key] += 1
        voters = len(self._voters)
        for key, count in votes.most_common(1):
            if 2 * count > voters:
                return named[key]
        if self._silent is not None and 2 * len(self._configs) <= voters:
            raise self._silent
        raise FabricError(
            f"the peers of {', '.join(self._configs) or 'nobody'} do not name the same roots for {msp_id}",
            code="FL-LEDGER-ROOTS",
            remedy="Compare what `peer channel fetch config` gives with each organisation's peer.",
        )


def _voters(organisations: Mapping[str, tuple[Endpoint, ...]]) -> dict[str, tuple[Endpoint, ...]]:
    """Return the peers of each organisation that has any. Those that share a peer are joined, under one's MSP id."""
    voters: dict[str, dict[str, Endpoint]] = {}
    for msp_id, peers in organisations.items():
        own = {peer.address.lower(): peer for peer in peers}
        sharing = [other for other, theirs in voters.items() if theirs.keys() & own.keys()]
        for other in sharing:
            own |= voters.pop(other)
        if own:
            voters[sharing[0] if sharing else msp_id] = own
    return {msp_id: tuple(peers.values()) for msp_id, peers in voters.items()}
