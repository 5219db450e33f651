"""The state of devnet's single channel, which all its services share."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from itertools import count

from fabric_protos.common import common_pb2

from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.lifecycle_tx import (
    LIFECYCLE_ENDORSEMENT_POLICY,
    NAMESPACE,
)
from hlf.channel.policies import InvalidPolicy, Policy, RejectPolicy
from hlf.devnet.committer import Committer
from hlf.devnet.definitions import Definitions
from hlf.devnet.faults import Faults
from hlf.devnet.orderer import Orderer
from hlf.ledger.kvledger import KVLedger


@dataclass(frozen=True)
class Channel:
    """A channel: its configuration, ledger, committer and orderer.

    Attributes:
        config: The configuration from the newest configuration block.
        ledger: The ledger that all the organisations of this process share.
        definitions: The chaincodes that are defined on it.
        committer: The committer, which validates and writes blocks.
        orderer: The orderer, which cuts blocks.
        orderer_address: The orderer's ``host:port``, for error details.
        orderer_msp_id: The MSP id of the orderer's organisation.
        faults: The injected faults.
    """

    config: ChannelConfig
    ledger: KVLedger
    definitions: Definitions
    committer: Committer
    orderer: Orderer
    orderer_address: str
    orderer_msp_id: str
    faults: Faults

    @property
    def id(self) -> str:
        """The channel's name."""
        return self.config.channel_id

    def height(self, msp_id: str) -> int:
        """Return the ledger height of an organisation's peer, which is lower if a lag fault has been injected."""
        lagging = self.faults.lagging_height(msp_id) if self.faults.active else None
        return self.ledger.height if lagging is None else lagging

    async def wait_for_height(self, height: int, msp_id: str) -> None:
        """Wait until an organisation's peer has at least `height` blocks."""
        await self.committer.wait_for_height(height)
        if self.faults.active:
            await self.faults.wait_for_block(msp_id, height)

    async def blocks(self, start: int, msp_id: str) -> AsyncIterator[common_pb2.Block]:
        """Yield the blocks from number ``start`` on, without end, waiting until the organisation's peer has each."""
        for number in count(start):
            await self.wait_for_height(number + 1, msp_id)
            block = self.ledger.block(number)
            assert block is not None  # below the ledger's height
            yield block

    def endorsement_policies(self, chaincodes: Sequence[str]) -> list[Policy]:
        """Return each named chaincode's endorsement policy. An undefined chaincode gets one that nobody satisfies."""
        return [self._endorsement_policy(name) for name in chaincodes]

    def _endorsement_policy(self, chaincode: str) -> Policy:
        """Return a chaincode's endorsement policy, or one that rejects everyone if it has no valid definition."""
        if chaincode == NAMESPACE:
            return self.config.policy(LIFECYCLE_ENDORSEMENT_POLICY)
        definition = self.definitions.current(chaincode)
        try:
            return self.config.endorsement_policy(definition.validation_parameter) if definition else RejectPolicy()
        except InvalidPolicy:
            return RejectPolicy()
