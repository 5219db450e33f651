"""Idempotent requests: a repeated request_id returns the stored record, and must have the same content."""

import dataclasses
from typing import Any

from fl_chaincode.codec import Record
from fl_chaincode.errors import FLError


def check_same(stored: Record, request: Any) -> None:
    """Reject a request whose ID was already used with different content.

    Args:
        stored: the record that the first request with this id made.
        request: the new request, a data class whose fields all exist in `stored`.
    """
    for field in dataclasses.fields(request):
        if getattr(stored, field.name) != getattr(request, field.name):
            raise FLError("FL-CONFLICT", f"the request {request.request_id} was made with another {field.name}")
