"""A gRPC interceptor that rejects unparsable requests with Fabric's error, instead of logging a devnet failure."""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, TypeAlias

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

_UNARY = "grpc: error unmarshalling request: {}"
_STREAM = "grpc: failed to unmarshal the received message: {}"

Handler: TypeAlias = grpc.RpcMethodHandler
Parse: TypeAlias = Callable[[bytes], Any]


class UnmarshallingInterceptor(grpc.aio.ServerInterceptor):  # type: ignore[misc] # published without types
    """A gRPC interceptor that parses each request, and answers a malformed one with the same status as Fabric does."""

    def __init__(self) -> None:
        self._handlers: dict[str, Handler] = {}

    async def intercept_service(
        self,
        continuation: Callable[[grpc.HandlerCallDetails], Awaitable[Handler | None]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> Handler | None:
        """Return a gRPC method's handler, wrapped and cached so that a malformed request gets Fabric's error."""
        method = handler_call_details.method
        if method not in self._handlers:
            handler = await continuation(handler_call_details)
            if handler is None:
                return None
            self._handlers[method] = _with_parsing(handler)
        return self._handlers[method]


def _with_parsing(handler: Handler) -> Handler:
    """Wrap a gRPC method handler so that it parses its own requests, and aborts with INTERNAL on malformed ones."""
    parse: Parse = handler.request_deserializer
    if handler.stream_stream is not None:
        method = _stream_stream(handler.stream_stream, parse)
        return grpc.stream_stream_rpc_method_handler(method, None, handler.response_serializer)
    if handler.unary_stream is not None:
        method = _unary_stream(handler.unary_stream, parse)
        return grpc.unary_stream_rpc_method_handler(method, None, handler.response_serializer)
    return grpc.unary_unary_rpc_method_handler(
        _unary_unary(handler.unary_unary, parse), None, handler.response_serializer
    )


def _unary_unary(method: Any, parse: Parse) -> Any:
    """Wrap a unary gRPC method so that it parses the raw request first, aborting the call if that is malformed."""

    async def call(data: bytes, context: grpc.aio.ServicerContext) -> Any:
        try:
            return await method(await _parse_or_abort(parse, data, context, _UNARY), context)
        except grpc.aio.AbortError as aborted:
            del data
            _release(aborted)
            raise

    return call


def _unary_stream(method: Any, parse: Parse) -> Any:
    """Wrap a server-streaming gRPC method so that it parses the raw request first, aborting if that is malformed."""

    async def call(data: bytes, context: grpc.aio.ServicerContext) -> AsyncIterator[Any]:
        try:
            async for response in method(await _parse_or_abort(parse, data, context, _STREAM), context):
                yield response
        except grpc.aio.AbortError as aborted:
            del data
            _release(aborted)
            raise

    return call


def _stream_stream(method: Any, parse: Parse) -> Any:
    """Wrap a bidirectional gRPC method so that it parses each raw request, aborting if one is malformed."""

    async def call(requests: AsyncIterator[bytes], context: grpc.aio.ServicerContext) -> AsyncIterator[Any]:
        async def messages() -> AsyncIterator[Any]:
            async for data in requests:
                yield await _parse_or_abort(parse, data, context, _STREAM)

        responses = method(messages(), context)
        try:
            if inspect.isawaitable(responses):  # a method that only aborts, and so is no generator
                await responses
                return
            async for response in responses:
                yield response
        except grpc.aio.AbortError as aborted:
            _release(aborted)
            raise

    return call


def _release(aborted: grpc.aio.AbortError) -> None:
    """Clear the traceback and causes of a gRPC abort exception, so that the aborted request's memory is freed at once.

    gRPC stores the exception in the call, and the exception's frames refer to the call and its request. That cycle,
    which can hold many megabytes, would otherwise remain until the garbage collector runs.
    """
    aborted.__context__ = aborted.__cause__ = aborted.__traceback__ = None


async def _parse_or_abort(parse: Parse, data: bytes, context: grpc.aio.ServicerContext, text: str) -> Any:
    try:
        return parse(data)
    except DecodeError as error:
        await context.abort(grpc.StatusCode.INTERNAL, text.format(error))
