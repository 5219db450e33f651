"""An asyncio gRPC server that survives requests with a malformed method path.

In its main loop, grpcio's asyncio server decodes the path of every call to an unregistered method. One path that is not
UTF-8 ends that loop, and the server never answers again (seen in 1.85.1). This server rejects such calls without
decoding the path. So each real method must be registered, by generated code or by `add_methods`.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

import grpc
import grpc.aio
from grpc._cython import cygrpc

_KNOWS_REGISTERED_METHODS = hasattr(cygrpc.AioServer, "_request_registered_call")
"""Whether grpcio has registered methods. Older versions have only generic handlers, and get an unchanged server."""


def new_server(
    interceptors: Sequence[Any] = (), options: Sequence[tuple[str, Any]] = (), *, unknown: str = "Method not found!"
) -> grpc.aio.Server:
    """Create an asyncio gRPC server that rejects calls to unknown methods without decoding their paths.

    Args:
        interceptors: As for `grpc.aio.server`.
        options: As for `grpc.aio.server`.
        unknown: The error message for calls of an unknown method.
    """
    if not _KNOWS_REGISTERED_METHODS:
        return grpc.aio.server(interceptors=interceptors, options=options)

    class Server(_Server):
        refusal = unknown

    theirs = cygrpc.AioServer
    cygrpc.AioServer = Server  # `grpc.aio.server` cannot be given a class, so swap grpcio's own for this one call.
    try:
        return grpc.aio.server(interceptors=interceptors, options=options)
    finally:
        cygrpc.AioServer = theirs


def add_methods(server: grpc.aio.Server, service: str, methods: Mapping[str, grpc.RpcMethodHandler]) -> None:
    """Register the method handlers of a gRPC service that has no generated code with a server."""
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, methods),))
    if _KNOWS_REGISTERED_METHODS:
        server.add_registered_method_handlers(service, methods)


class _Server(cygrpc.AioServer):  # type: ignore[misc] # untyped
    """A subclass of grpcio's internal server that rejects calls to unregistered methods with the message `refusal`."""

    refusal: str

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._refusing: set[asyncio.Task[None]] = set()

    async def _request_call(self) -> None:
        """Answer every call to an unregistered gRPC method with UNIMPLEMENTED, in an endless loop.

        This overrides the method by which grpcio receives such calls. It must never return, because grpcio would then
        decode the call's method path, and fail if the path is not UTF-8.
        """
        while True:
            call = await super()._request_call()
            task = asyncio.get_running_loop().create_task(_abort_call_as_unimplemented(call, self.refusal))
            self._refusing.add(task)  # the event loop keeps only a weak reference
            task.add_done_callback(self._refusing.discard)


async def _abort_call_as_unimplemented(call: Any, reason: str) -> None:
    context = cygrpc._ServicerContext(call, None, None, asyncio.get_running_loop())
    with suppress(grpc.aio.AbortError, cygrpc.ExecuteBatchError):  # `abort` always raises, and the client may be gone.
        await context.abort(grpc.StatusCode.UNIMPLEMENTED, reason)
