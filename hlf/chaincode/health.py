"""The standard gRPC health service, ``grpc.health.v1``, for readiness probes and network start-up.

Its two messages are declared here, in a separate descriptor pool, to avoid a dependency for two fields.
"""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import Message

from hlf.chaincode.grpcserver import add_methods

SERVICE = "grpc.health.v1.Health"
SERVING = 1
NOT_SERVING = 2
SERVICE_UNKNOWN = 3

_STRING, _ENUM = descriptor_pb2.FieldDescriptorProto.TYPE_STRING, descriptor_pb2.FieldDescriptorProto.TYPE_ENUM
_OPTIONAL = descriptor_pb2.FieldDescriptorProto.LABEL_OPTIONAL


def _build_health_check_message_classes() -> tuple[Any, ...]:
    file = descriptor_pb2.FileDescriptorProto(
        name="grpc/health/v1/health.proto", package="grpc.health.v1", syntax="proto3"
    )
    request = file.message_type.add(name="HealthCheckRequest")
    request.field.add(name="service", number=1, type=_STRING, label=_OPTIONAL)
    response = file.message_type.add(name="HealthCheckResponse")
    status = response.enum_type.add(name="ServingStatus")
    for number, name in enumerate(("UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN")):
        status.value.add(name=name, number=number)
    response.field.add(
        name="status",
        number=1,
        type=_ENUM,
        label=_OPTIONAL,
        type_name=".grpc.health.v1.HealthCheckResponse.ServingStatus",
    )
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    types = pool.FindFileByName(file.name).message_types_by_name
    return tuple(message_factory.GetMessageClass(types[m.name]) for m in file.message_type)


HealthCheckRequest, HealthCheckResponse = _build_health_check_message_classes()


class Health:
    """The standard gRPC health service, which reports SERVING until `stop` is called.

    It answers for the given service names, and for the empty name, which means the whole server.
    """

    def __init__(self, *services: str) -> None:
        self._services = {"", *services}
        self._stopping = asyncio.Event()

    def stop(self) -> None:
        """Make all further gRPC health checks report NOT_SERVING."""
        self._stopping.set()

    def add_to(self, server: grpc.aio.Server) -> None:
        """Register the health service's `Check` and `Watch` methods with a gRPC server."""
        codec = {
            "request_deserializer": HealthCheckRequest.FromString,
            "response_serializer": HealthCheckResponse.SerializeToString,
        }
        add_methods(
            server,
            SERVICE,
            {
                "Check": grpc.unary_unary_rpc_method_handler(self._handle_check_rpc, **codec),
                "Watch": grpc.unary_stream_rpc_method_handler(self._handle_watch_rpc, **codec),
            },
        )

    def _serving_status_response(self) -> Message:
        response: Message = HealthCheckResponse(status=NOT_SERVING if self._stopping.is_set() else SERVING)
        return response

    async def _handle_check_rpc(self, request: Message, context: grpc.aio.ServicerContext) -> Message:
        """Handle the health service's `Check` RPC: return the serving status, or NOT_FOUND for an unknown service."""
        if request.service not in self._services:  # type: ignore[attr-defined]
            await context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
        return self._serving_status_response()

    async def _handle_watch_rpc(self, request: Message, _context: grpc.aio.ServicerContext) -> AsyncIterator[Message]:
        """Handle the health service's `Watch` RPC: stream the serving status now, and again when the server stops.

        An unknown service gets a single response, SERVICE_UNKNOWN.
        """
        if request.service not in self._services:  # type: ignore[attr-defined]
            yield HealthCheckResponse(status=SERVICE_UNKNOWN)
            return
        yield self._serving_status_response()
        if not self._stopping.is_set():
            await self._stopping.wait()
            yield self._serving_status_response()
