"""`RpcError`, a gRPC failure in the format of Fabric's gateway: a status code, a message and per-peer details."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NoReturn

import grpc
import grpc.aio
from fabric_protos.gateway import gateway_pb2
from google.rpc.status_pb2 import Status

_DETAILS_KEY = "grpc-status-details-bin"


class RpcError(Exception):
    """The failure of a gRPC call to devnet. The RPC's handler catches it, and reports it to the client with `abort`.

    Attributes:
        code: gRPC's status code.
        details: The error message from each peer or orderer involved.
    """

    def __init__(self, code: grpc.StatusCode, message: str, details: Sequence[gateway_pb2.ErrorDetail] = ()) -> None:
        super().__init__(message)
        self.code = code
        self.details = tuple(details)

    async def abort(self, context: grpc.aio.ServicerContext) -> NoReturn:
        """Abort the gRPC call with this error's code and message, and the per-peer details in its trailing metadata."""
        metadata: tuple[tuple[str, bytes], ...] = ()
        if self.details:
            metadata = ((_DETAILS_KEY, _serialize_rpc_status(self.code.value[0], str(self), self.details)),)
        await context.abort(self.code, str(self), metadata)
        raise AssertionError("grpc.aio's abort does not return")


def error_detail(address: str, msp_id: str, message: str) -> gateway_pb2.ErrorDetail:
    """Return the `ErrorDetail` message that attributes an error text to one peer or orderer."""
    return gateway_pb2.ErrorDetail(address=address, msp_id=msp_id, message=message)


def _serialize_rpc_status(code: int, message: str, details: Sequence[gateway_pb2.ErrorDetail]) -> bytes:
    status = Status(code=code, message=message)
    for detail in details:
        status.details.add().Pack(detail)
    encoded: bytes = status.SerializeToString()
    return encoded
