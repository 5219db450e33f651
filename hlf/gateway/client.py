"""Low-level client for a peer's Gateway and Deliver gRPC services, on a channel that the caller owns."""

from __future__ import annotations

import threading
import time
import weakref
from collections.abc import Callable, Iterator
from typing import Any, Protocol, TypeVar

import grpc
from fabric_protos.gateway import gateway_pb2, gateway_pb2_grpc
from fabric_protos.peer import events_pb2_grpc

from hlf.gateway.errors import CommitStatusError, EndorseError, EvaluateError, GatewayError, SubmitError
from hlf.gateway.forks import reject_fork
from hlf.gateway.rpc_status import error_details
from hlf.gateway.timeouts import Timeouts

E = TypeVar("E", bound=GatewayError)

_DEADLINE_SLACK_S = 0.05
"""A call cancelled this close to its deadline counts as timed out: the peer may notice the deadline first."""


class Stream(Protocol):
    """The interface of a gRPC response stream, which can be iterated over and cancelled from another thread."""

    def __iter__(self) -> Iterator[Any]: ...

    def cancel(self) -> object:
        """Cancel the gRPC call, which also ends an iteration that is waiting in another thread."""
        ...


class Closeable(Protocol):
    """An event stream that the gateway client closes when the client itself is closed."""

    def close(self) -> None:
        """End the stream and release its resources."""
        ...


class GatewayClient:
    """A low-level client for a peer's Gateway and Deliver services, whose methods each call one RPC.

    A failed unary call raises a `GatewayError` that names the transaction.
    """

    def __init__(self, channel: grpc.Channel, timeouts: Timeouts) -> None:
        self._gateway = gateway_pb2_grpc.GatewayStub(channel)
        self._deliver = events_pb2_grpc.DeliverStub(channel)
        self.timeouts = timeouts
        self._streams: weakref.WeakSet[Closeable] = weakref.WeakSet()
        self._lock = threading.Lock()

    def register(self, stream: Closeable) -> None:
        """Track an open event stream, so that closing this client also closes the stream."""
        with self._lock:
            self._streams.add(stream)

    def close(self) -> None:
        """Close all open event streams. The gRPC channel stays open, because the caller owns it."""
        with self._lock:
            streams = list(self._streams)
        for stream in streams:
            stream.close()

    def evaluate(self, request: gateway_pb2.EvaluateRequest, timeout: float | None) -> gateway_pb2.EvaluateResponse:
        """Call the gateway's `Evaluate` RPC, which runs a signed proposal as a query on one peer."""
        limit = self.timeouts.evaluate if timeout is None else timeout
        return _call_unary_rpc(self._gateway.Evaluate, request, limit, request.transaction_id, EvaluateError)

    def endorse(self, request: gateway_pb2.EndorseRequest, timeout: float | None) -> gateway_pb2.EndorseResponse:
        """Call the gateway's `Endorse` RPC, which collects endorsements and returns the transaction to sign."""
        limit = self.timeouts.endorse if timeout is None else timeout
        return _call_unary_rpc(self._gateway.Endorse, request, limit, request.transaction_id, EndorseError)

    def submit(self, request: gateway_pb2.SubmitRequest, timeout: float | None) -> None:
        """Call the gateway's `Submit` RPC, which sends a signed transaction to the orderer."""
        limit = self.timeouts.submit if timeout is None else timeout
        _call_unary_rpc(self._gateway.Submit, request, limit, request.transaction_id, SubmitError)

    def commit_status(
        self, request: gateway_pb2.SignedCommitStatusRequest, transaction_id: str, timeout: float | None
    ) -> gateway_pb2.CommitStatusResponse:
        """Call the gateway's `CommitStatus` RPC, which waits for a transaction's validation code and block number."""
        limit = self.timeouts.commit_status if timeout is None else timeout
        return _call_unary_rpc(self._gateway.CommitStatus, request, limit, transaction_id, CommitStatusError)

    def chaincode_events(self, request: gateway_pb2.SignedChaincodeEventsRequest) -> Stream:
        """Open the gateway's gRPC stream of chaincode events for a signed request."""
        stream: Stream = self._gateway.ChaincodeEvents(request)
        return stream

    def deliver(self, envelope: Any) -> Stream:
        """Open the peer's gRPC stream of full blocks for a signed seek request."""
        stream: Stream = self._deliver.Deliver(iter((envelope,)))
        return stream

    def deliver_filtered(self, envelope: Any) -> Stream:
        """Open the peer's gRPC stream of filtered blocks, which omit transaction contents, for a signed request."""
        stream: Stream = self._deliver.DeliverFiltered(iter((envelope,)))
        return stream


def _call_unary_rpc(
    method: Callable[..., Any], request: Any, timeout: float, transaction_id: str, error_class: type[E]
) -> Any:
    reject_fork()
    began = time.monotonic()
    try:
        return method(request, timeout=timeout)
    except grpc.RpcError as error:
        late = grpc.StatusCode.DEADLINE_EXCEEDED
        if error.code() in (late, grpc.StatusCode.CANCELLED) and time.monotonic() - began > timeout - _DEADLINE_SLACK_S:
            message, remedy = f"{late.name}: no answer within {timeout:g} s", _timeout_remedy(error_class, late)
            raise error_class(message, transaction_id=transaction_id, grpc_code=late, remedy=remedy) from error
        raise from_rpc(error, error_class, transaction_id) from error


def from_rpc(error: grpc.RpcError, error_class: type[E], transaction_id: str = "") -> E:
    """Return a failed gRPC call's error as an instance of `error_class`, with the error details from each peer."""
    code = error.code()
    return error_class(
        f"{code.name}: {error.details()}",
        transaction_id=transaction_id,
        grpc_code=code,
        details=error_details(error),
        remedy=_timeout_remedy(error_class, code),
    )


def _timeout_remedy(error_class: type[GatewayError], code: grpc.StatusCode) -> str | None:
    """Return advice to increase the timeout if a query or an endorsement timed out, and otherwise None.

    A timeout in submitting a transaction or in waiting for its commit gives None, so that the error keeps its default
    advice, which warns against submitting a second transaction.
    """
    step = {EvaluateError: "evaluate", EndorseError: "endorse"}.get(error_class)
    if step is None or code is not grpc.StatusCode.DEADLINE_EXCEEDED:
        return None
    return f"Check that the peer runs. If the call needs longer, use `connect(…, timeouts=Timeouts({step}=60))`."
