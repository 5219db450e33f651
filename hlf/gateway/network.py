"""`Network`: access to a channel's contracts, commit statuses, and block and chaincode events."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from fabric_protos.common import ledger_pb2
from fabric_protos.orderer import ab_pb2

from hlf import protoutil
from hlf.gateway.block_events import (
    BlockEventsRequest,
    FilteredBlockEventsRequest,
    block_events_envelope,
    blocks,
)
from hlf.gateway.chaincode_events import (
    ChaincodeEvent,
    ChaincodeEventsRequest,
    chaincode_events,
    chaincode_events_request,
)
from hlf.gateway.checkpointer import Checkpoint, InMemoryCheckpointer
from hlf.gateway.client import GatewayClient
from hlf.gateway.commit import Commit, commit_status_request
from hlf.gateway.contract import Contract
from hlf.gateway.event_stream import EventStream
from hlf.gateway.signable import Signer


class Network:
    """One channel, as the gateway's peer sees it.

    The methods that stream events take a `start_block` or a `checkpoint`; a checkpoint that has a position takes
    precedence. With neither, they start at the next block. The streams reconnect automatically.
    """

    def __init__(self, client: GatewayClient, signer: Signer, name: str) -> None:
        self._client = client
        self._signer = signer
        self.name = name

    def contract(self, chaincode_name: str) -> Contract:
        """Return a `Contract` for calling the named chaincode on this channel."""
        return Contract(self._client, self._signer, self.name, chaincode_name)

    def commit(self, transaction_id: str) -> Commit:
        """Return a `Commit` object, with which to ask whether a transaction was committed. Nothing is sent yet."""
        request = commit_status_request(self.name, transaction_id, self._signer.creator)
        return Commit(self._client, self._signer, request)

    def height(self) -> int:
        """Return the channel's ledger height, its number of blocks, on a peer of the gateway's organisation.

        Raises:
            EvaluateError: The peer did not answer.
        """
        return int(self.chain_info().height)

    def chain_info(self) -> ledger_pb2.BlockchainInfo:
        """Return the height of the channel's ledger and the hash of its last block, from the same peer as `height`."""
        return ledger_pb2.BlockchainInfo.FromString(self.contract("qscc").evaluate_locally("GetChainInfo", self.name))

    def chaincode_events(
        self, chaincode_name: str, *, start_block: int | None = None, checkpoint: Checkpoint | None = None
    ) -> EventStream[ChaincodeEvent]:
        """Return the chaincode's events from valid transactions, as they are committed."""
        position = self._start_checkpoint(start_block, checkpoint)
        return EventStream(
            self._client,
            lambda: self.new_chaincode_events_request(chaincode_name, checkpoint=position).open(),
            chaincode_events,
            position.checkpoint_chaincode_event,
            resume=True,
        )

    def block_events(self, *, start_block: int | None = None, checkpoint: Checkpoint | None = None) -> EventStream[Any]:
        """Return a stream of the channel's full blocks (`common.Block`), which yields each as it is committed."""
        return self._resumable_block_stream(
            self.new_block_events_request, start_block, checkpoint, lambda block: block.header.number
        )

    def filtered_block_events(
        self, *, start_block: int | None = None, checkpoint: Checkpoint | None = None
    ) -> EventStream[Any]:
        """Return a stream of the channel's blocks as they are committed, each as a `protos.FilteredBlock`.

        A filtered block has only the transactions' IDs, validation codes and event names, without their contents.
        """
        return self._resumable_block_stream(
            self.new_filtered_block_events_request, start_block, checkpoint, lambda block: block.number
        )

    def new_chaincode_events_request(
        self, chaincode_name: str, *, start_block: int | None = None, checkpoint: Checkpoint | None = None
    ) -> ChaincodeEventsRequest:
        """Build a request for a chaincode's events without sending it, for callers that sign it offline."""
        after = None if checkpoint is None else checkpoint.transaction_id
        request = chaincode_events_request(
            self.name, chaincode_name, self._signer.creator, _seek_position(start_block, checkpoint), after
        )
        return ChaincodeEventsRequest(self._client, self._signer, request)

    def new_block_events_request(
        self, *, start_block: int | None = None, checkpoint: Checkpoint | None = None
    ) -> BlockEventsRequest:
        """Build a request for a stream of full blocks without sending it, for callers that sign it offline."""
        envelope = block_events_envelope(self.name, self._signer, _seek_position(start_block, checkpoint))
        return BlockEventsRequest(self._client, self._signer, envelope)

    def new_filtered_block_events_request(
        self, *, start_block: int | None = None, checkpoint: Checkpoint | None = None
    ) -> FilteredBlockEventsRequest:
        """Build a request for a stream of filtered blocks without sending it, for callers that sign it offline."""
        envelope = block_events_envelope(self.name, self._signer, _seek_position(start_block, checkpoint))
        return FilteredBlockEventsRequest(self._client, self._signer, envelope)

    def _resumable_block_stream(
        self,
        request: Callable[..., BlockEventsRequest | FilteredBlockEventsRequest],
        start_block: int | None,
        checkpoint: Checkpoint | None,
        number: Callable[[Any], int],
    ) -> EventStream[Any]:
        position = self._start_checkpoint(start_block, checkpoint)
        return EventStream(
            self._client,
            lambda: request(checkpoint=position).open(),
            blocks,
            lambda block: position.checkpoint_block(number(block)),
            resume=True,
        )

    def _start_checkpoint(self, start_block: int | None, checkpoint: Checkpoint | None) -> InMemoryCheckpointer:
        """Return a new checkpointer that holds the position at which an event stream starts.

        The position is that of `checkpoint`, or else `start_block`, or else the next block to be committed. That
        block's number is looked up now, because "the next block" would be a later one after a reconnect.
        """
        block = start_block if checkpoint is None or checkpoint.block_number is None else checkpoint.block_number
        after = None if checkpoint is None else checkpoint.transaction_id
        return InMemoryCheckpointer(self.height() if block is None else block, after)

    def __repr__(self) -> str:
        return f"Network({self.name!r})"


def _seek_position(start_block: int | None, checkpoint: Checkpoint | None) -> ab_pb2.SeekPosition:
    block = start_block if checkpoint is None or checkpoint.block_number is None else checkpoint.block_number
    return protoutil.seek_next_commit() if block is None else protoutil.seek_specified(block)
