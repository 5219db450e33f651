"""Extract the per-peer error details of a failed gRPC call, from google.rpc.Status in its trailing metadata."""

from __future__ import annotations

import grpc
from fabric_protos.gateway import gateway_pb2
from google.protobuf.message import DecodeError
from google.rpc.status_pb2 import Status

from hlf.gateway.errors import ErrorDetail

METADATA_KEY = "grpc-status-details-bin"


def error_details(error: grpc.RpcError) -> tuple[ErrorDetail, ...]:
    """Return each peer's error detail, in the gateway's order. Empty if the server attached nothing readable."""
    for key, value in error.trailing_metadata() or ():
        if key == METADATA_KEY:
            return _parse_error_details(value)
    return ()


def _parse_error_details(value: bytes) -> tuple[ErrorDetail, ...]:
    parsed: list[ErrorDetail] = []
    try:
        for packed in Status.FromString(value).details:
            if packed.type_url.rpartition("/")[2] != gateway_pb2.ErrorDetail.DESCRIPTOR.full_name:
                continue
            detail = gateway_pb2.ErrorDetail.FromString(packed.value)
            parsed.append(ErrorDetail(address=detail.address, msp_id=detail.msp_id, message=detail.message))
    except DecodeError:
        return tuple(parsed)
    return tuple(parsed)
