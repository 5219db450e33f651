"""Verify certificates against root CAs that follow from a pinned configuration block, without trusting any peer.

A client without a peer of its own organisation keeps the configuration block that was current when it joined. It
accepts a later configuration only with the administrators' signatures that the previous one requires. So the peer that
it asks can withhold a change, but cannot invent one.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress

from fabric_protos.common import common_pb2, ledger_pb2

from hlf import protoutil
from hlf.channel.channelconfig import ChannelConfig, InvalidChannelConfig
from hlf.channel.configvalidator import ConfigUpdateRefused, check_update
from hlf.channel.signaturecache import SignatureCache
from hlf.errors import FabricError
from hlf.identity import Identity, InvalidIdentity
from hlf.msp import MSP, MSPManager
from hlf.profile import ConnectionProfile

PINNED_BLOCK = "pinned.block"
"""The name of the file, beside a connection profile, that holds the pinned configuration block."""

Query = Callable[..., bytes]
"""Evaluates a function of `qscc` on a peer, given its name and arguments."""


class PinnedRoots:
    """The root CAs of a channel's organisations, according to a pinned configuration and its authorised changes.

    Args:
        pinned: The serialised configuration block that the client trusts.
        query: Asks the peer that the client uses.
    """

    def __init__(self, pinned: bytes, query: Query) -> None:
        block = common_pb2.Block.FromString(pinned)
        self._query = query
        self._number: int = block.header.number
        self._config = ChannelConfig.from_block(block)
        self._msps = MSPManager(_members_of(self._config))  # Former members stay, because their records do.
        self._lock = threading.Lock()

    def require(self, identity: Identity) -> None:
        """Check that an identity's certificate chains to a root CA of its organisation.

        Raises:
            InvalidIdentity: The certificate does not chain to any of the roots.
            GatewayError: The peer does not answer.
            FabricError: The peer shows a configuration that the members have not signed (FL-LEDGER-ROOTS).
        """
        with self._lock:
            with suppress(InvalidIdentity):
                self._msps[identity.msp_id].chain(identity)
                return
            try:
                self._follow_changes()
            except (ConfigUpdateRefused, InvalidChannelConfig, protoutil.MalformedMessage, IndexError) as error:
                raise FabricError(
                    f"the peer shows a channel configuration that does not follow from the pinned one: {error}",
                    code="FL-LEDGER-ROOTS",
                    remedy="Stop using this peer, and warn the other members.",
                ) from error
            self._msps[identity.msp_id].chain(identity)

    def _follow_changes(self) -> None:
        """Verify and adopt the configuration blocks after the newest one that is known."""
        channel = self._config.channel_id
        # Walk back from the newest configuration to one that is known (the last item), then verify the others forwards.
        newer = [newest_config_block(self._query, channel)]
        while newer[-1].header.number > self._number:
            newer.append(_config_block_at(self._query, channel, newer[-1].header.number - 1))
        for block in reversed(newer[:-1]):
            check_update(self._config, block, SignatureCache(self._config.msps))
            self._config, self._number = ChannelConfig.from_block(block), block.header.number
            self._msps = MSPManager(self._msps.msps | _members_of(self._config))


def _members_of(config: ChannelConfig) -> dict[str, MSP]:
    """Return the members' MSPs, without those that only the orderers' administrators have added."""
    return {msp_id: config.msps[msp_id] for msp_id in config.organizations}


def newest_config_block(query: Query, channel: str) -> common_pb2.Block:
    """Return the channel's newest configuration block, as a peer has it."""
    height = protoutil.unmarshal(ledger_pb2.BlockchainInfo, query("GetChainInfo", channel)).height
    return _config_block_at(query, channel, height - 1)


def block_by_number(query: Query, channel: str, number: int) -> common_pb2.Block:
    """Return a block of the channel, as a peer has it."""
    block = protoutil.unmarshal(common_pb2.Block, query("GetBlockByNumber", channel, str(number)))
    if block.header.number != number:
        raise protoutil.MalformedMessage(f"block {block.header.number} came in place of block {number}")
    return block


def _config_block_at(query: Query, channel: str, number: int) -> common_pb2.Block:
    """Return the configuration block that was in force after the block with this number."""
    block = block_by_number(query, channel, number)
    last = protoutil.last_config_index(block)
    return block if last >= number else block_by_number(query, channel, last)


def missing_pinned_block(profile: ConnectionProfile) -> tuple[str, str] | None:
    """Return a warning and its remedy if an organisation uses another's peers, and has no pinned block; else None."""
    if profile.operator is None or (profile.folder / PINNED_BLOCK).exists():
        return None
    return (
        f"{profile.msp_id} uses the peer of {profile.operator}, but {profile.folder} has no {PINNED_BLOCK}. So it must "
        "ask most members' peers for their root certificates, and waits if it cannot reach them",
        "Copy that file from the folder in which you joined. For a pod, add it to the organisation's Secret.",
    )
