"""An orderer and a committer over a ledger on trial, and transactions for them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from devnet_ledgers import CHAINCODE, LedgerOnTrial, endorsed, organizations
from fabric_protos.common import common_pb2

from hlf.channel.channelconfig import BatchSettings
from hlf.devnet.committer import Committer
from hlf.devnet.orderer import WHEN_IDLE, Orderer
from hlf.ledger.rwset import RWSetBuilder

ORDERER = organizations()[3]


class ObservedCommitter(Committer):
    """A committer that passes each block to `observer` once it has woken those who wait for the block."""

    def observer(self, committed):
        """Do nothing, unless a test replaces this method."""

    def _notify_waiters(self, committed):
        super()._notify_waiters(committed)
        self.observer(committed)


@asynccontextmanager
async def ordering(trial: LedgerOnTrial, batch: BatchSettings = WHEN_IDLE) -> AsyncIterator[tuple[Orderer, Committer]]:
    committer = ObservedCommitter(trial.ledger, trial.validator)
    orderer = Orderer(trial.config, trial.ledger, committer, ORDERER.node, batch=batch)
    await orderer.start()
    yield orderer, committer
    await orderer.stop()
    await committer.close()


def write(key: str = "k", value: bytes = b"v") -> common_pb2.Envelope:
    builder = RWSetBuilder()
    builder.add_write(CHAINCODE, key, value)
    return endorsed(builder.serialize())


def tx_id_of(envelope: common_pb2.Envelope) -> str:
    header = common_pb2.Payload.FromString(envelope.payload).header.channel_header
    tx_id: str = common_pb2.ChannelHeader.FromString(header).tx_id
    return tx_id
