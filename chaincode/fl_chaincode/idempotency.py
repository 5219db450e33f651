"""Idempotent requests: a repeated request_id returns the stored record, and must have the same content."""

import dataclasses
from typing import Any

from fl_chaincode.codec import Record
from fl_chaincode.errors import FLError


def check_same(stored: Record, request: Any) -> None:
    """Reject a repeated request (a data class) if a field differs from `stored`, the first request's record."""
    for field in dataclasses.fields(request):
        if getattr(stored, field.name) != getattr(request, field.name):
            raise FLError("FL-CONFLICT", f"the request {request.request_id} was made with another {field.name}")
