"""Failover between an organisation's peers, behind a single gRPC channel."""

from __future__ import annotations

import logging
import threading
import time
import types
from collections.abc import Callable, Sequence
from typing import Any, Self

import grpc

logger = logging.getLogger(__name__)


class FailoverChannel(grpc.Channel):  # type: ignore[misc]  # grpc is untyped
    """A gRPC channel that switches to the next peer when the current one is unavailable.

    A unary call is retried on the next peer at once, within its timeout. This is safe for every gateway call: proposals
    and queries change nothing, and if a transaction arrives twice, only the first copy can be valid. A broken stream
    uses the next peer when its reader reopens it.

    Args:
        channels: One channel per peer, in order of preference. The caller remains responsible for closing them.
    """

    def __init__(self, channels: Sequence[grpc.Channel]) -> None:
        if not channels:
            raise ValueError("fail-over needs at least one channel")
        self._channels = tuple(channels)
        self._current = 0
        self._lock = threading.Lock()

    def unary_unary(self, method: str, *args: Any, **kwargs: Any) -> Callable[..., Any]:
        """Return a callable for a unary RPC that tries each peer in turn while they are unavailable."""
        calls = [channel.unary_unary(method, *args, **kwargs) for channel in self._channels]

        def call(request: Any, timeout: float | None = None, **options: Any) -> Any:
            deadline = None if timeout is None else time.monotonic() + timeout
            first = self._current
            for attempt in range(len(calls)):
                index = (first + attempt) % len(calls)
                left = None if deadline is None else max(0.0, deadline - time.monotonic())
                try:
                    return calls[index](request, timeout=left, **options)
                except grpc.RpcError as error:
                    if error.code() is not grpc.StatusCode.UNAVAILABLE:
                        raise
                    self._switch_to_next_peer(index)
                    if attempt == len(calls) - 1:
                        raise
            raise AssertionError("a loop over at least one channel returns or raises")

        return call

    def unary_stream(self, method: str, *args: Any, **kwargs: Any) -> Callable[..., Any]:
        """Return a callable for a server-streaming RPC on the current peer."""
        return self._streaming_call_with_failover(
            [channel.unary_stream(method, *args, **kwargs) for channel in self._channels]
        )

    def stream_unary(self, method: str, *args: Any, **kwargs: Any) -> Callable[..., Any]:
        """Return a callable for a client-streaming RPC on the current peer, without failover.

        `grpc.Channel` requires this method, but no Gateway or Deliver RPC is of this kind.
        """
        calls = [channel.stream_unary(method, *args, **kwargs) for channel in self._channels]

        def call(requests: Any, **options: Any) -> Any:
            return calls[self._current](requests, **options)

        return call

    def stream_stream(self, method: str, *args: Any, **kwargs: Any) -> Callable[..., Any]:
        """Return a callable for a bidirectional RPC on the current peer."""
        return self._streaming_call_with_failover(
            [channel.stream_stream(method, *args, **kwargs) for channel in self._channels]
        )

    def subscribe(self, callback: Callable[[grpc.ChannelConnectivity], None], try_to_connect: bool = False) -> None:
        """Subscribe a callback to connectivity changes of every peer's gRPC channel."""
        for channel in self._channels:
            channel.subscribe(callback, try_to_connect)

    def unsubscribe(self, callback: Callable[[grpc.ChannelConnectivity], None]) -> None:
        """Unsubscribe a callback from connectivity changes of every peer's gRPC channel."""
        for channel in self._channels:
            channel.unsubscribe(callback)

    def close(self) -> None:
        """Do nothing, because the caller owns the underlying gRPC channels and closes them."""

    def _streaming_call_with_failover(self, calls: Sequence[Callable[..., Any]]) -> Callable[..., Any]:
        """Return a callable that starts a streaming RPC on the current peer. `calls` has one callable per peer.

        If the stream ends because that peer is unavailable, later calls go to the next peer.
        """

        def call(request: Any, **options: Any) -> Any:
            index = self._current
            stream = calls[index](request, **options)
            stream.add_done_callback(lambda ended: self._fail_over_if_unavailable(index, ended))
            return stream

        return call

    def _fail_over_if_unavailable(self, index: int, stream: Any) -> None:
        """Move later calls to the next peer if a finished gRPC stream ended with status UNAVAILABLE."""
        if stream.code() is grpc.StatusCode.UNAVAILABLE:
            self._switch_to_next_peer(index)

    def _switch_to_next_peer(self, index: int) -> None:
        """Send later calls to the peer after the unavailable one at `index`, unless that has been done already."""
        with self._lock:
            if self._current == index and len(self._channels) > 1:
                self._current = (index + 1) % len(self._channels)
                logger.info("gateway peer %d of %d is unavailable, trying the next", index + 1, len(self._channels))

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: types.TracebackType | None,
    ) -> None:
        self.close()
