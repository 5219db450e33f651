"""A client for Fabric's Gateway service, shaped like the official ones for Go, Node and Java.

    with connect(".network/org1") as gateway:
        contract = gateway.network("fl").contract("fl")
        contract.submit("participants:Register", '{"name":"Hospital 1"}')

Each step has its own class: Gateway → Network → Contract → Proposal → Transaction → SubmittedTransaction → Status.
"""

from hlf.gateway.block_events import BlockEventsRequest, FilteredBlockEventsRequest
from hlf.gateway.chaincode_events import ChaincodeEvent, ChaincodeEventsRequest
from hlf.gateway.checkpointer import Checkpoint, CheckpointError, FileCheckpointer, InMemoryCheckpointer
from hlf.gateway.commit import Commit, Status, SubmittedTransaction
from hlf.gateway.connection import connect, connect_from_environment, open_channel
from hlf.gateway.contract import Contract
from hlf.gateway.errors import (
    CommitError,
    CommitStatusError,
    EndorseError,
    ErrorDetail,
    EvaluateError,
    EventsError,
    GatewayError,
    NotSignedError,
    SubmitError,
)
from hlf.gateway.event_stream import EventStream
from hlf.gateway.failover import FailoverChannel
from hlf.gateway.gateway import Gateway
from hlf.gateway.network import Network
from hlf.gateway.proposal import Proposal
from hlf.gateway.signable import Sign
from hlf.gateway.timeouts import Timeouts
from hlf.gateway.transaction import Transaction

__all__ = [
    "BlockEventsRequest",
    "ChaincodeEvent",
    "ChaincodeEventsRequest",
    "Checkpoint",
    "CheckpointError",
    "Commit",
    "CommitError",
    "CommitStatusError",
    "Contract",
    "EndorseError",
    "ErrorDetail",
    "EvaluateError",
    "EventStream",
    "EventsError",
    "FailoverChannel",
    "FileCheckpointer",
    "FilteredBlockEventsRequest",
    "Gateway",
    "GatewayError",
    "InMemoryCheckpointer",
    "Network",
    "NotSignedError",
    "Proposal",
    "Sign",
    "Status",
    "SubmitError",
    "SubmittedTransaction",
    "Timeouts",
    "Transaction",
    "connect",
    "connect_from_environment",
    "open_channel",
]
