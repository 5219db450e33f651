"""A request to devnet's CA, with type-checked access to its untrusted JSON body and query parameters."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, TypeVar

from hlf.devnet.ca.errors import BAD_BODY, EMPTY_BODY, RequestRefused

_Value = TypeVar("_Value")
_TRUE = {"1", "t", "true"}
_FALSE = {"", "0", "f", "false"}


@dataclass(frozen=True)
class Request:
    """An HTTP request to devnet's CA, with type-checked access to its JSON body and query parameters.

    Attributes:
        method: GET, POST, PUT, DELETE or HEAD.
        uri: The path and query string exactly as sent, because the authorisation token's signature covers them.
        authorization: The Authorization header's value, or "" if there is none.
        body: The body's bytes, exactly as sent.
        query: The decoded parameters of the query string.
        name: The identity or affiliation named in the path.
    """

    method: str
    uri: str
    authorization: str = field(repr=False)
    body: bytes = field(repr=False)
    query: Mapping[str, str]
    name: str = ""

    @cached_property
    def fields(self) -> dict[str, Any]:
        """The HTTP request's JSON body as a dict with lower-case keys and without null values. Empty if it has no body.

        The keys are in lower case because Fabric CA, which is written in Go, ignores their case.

        Raises:
            RequestRefused: The body is not a JSON object.
        """
        if not self.body:
            return {}
        try:
            value = json.loads(self.body)
        except (ValueError, RecursionError) as error:
            raise RequestRefused(400, BAD_BODY, f"Invalid request body: {error}") from error
        if not isinstance(value, dict):
            raise RequestRefused(400, BAD_BODY, "Invalid request body: not an object")
        return {str(key).lower(): each for key, each in value.items() if each is not None}

    def require_body(self) -> None:
        """Raise `RequestRefused` if the body is empty."""
        if not self.body:
            raise RequestRefused(400, EMPTY_BODY, "Empty request body")

    def text(self, key: str) -> str:
        """Return a string field of the JSON body, or "" if it is absent."""
        return self._typed_body_field(key, str, "")

    def integer(self, key: str) -> int:
        """Return a 32-bit integer field of the JSON body, or 0 if it is absent."""
        value = self._typed_body_field(key, int, 0)
        if isinstance(value, bool) or abs(value) >= 2**31:
            raise RequestRefused(400, BAD_BODY, f"Invalid request body: {key} is not a number that it can be")
        return value

    def boolean(self, key: str) -> bool:
        """Return a boolean field of the JSON body, or False if it is absent."""
        return self._typed_body_field(key, bool, False)

    def objects(self, key: str) -> list[dict[str, Any]] | None:
        """Return a field of the JSON body that is a list of objects, or None if the field is absent."""
        if key not in self.fields:
            return None
        values: list[Any] = self._typed_body_field(key, list, [])
        if not all(isinstance(value, dict) for value in values):
            raise RequestRefused(400, BAD_BODY, f"Invalid request body: {key} is not a list of objects")
        return values

    def texts(self, key: str) -> list[str]:
        """Return a field of the JSON body that is a list of strings, or an empty list if it is absent."""
        values: list[Any] = self._typed_body_field(key, list, [])
        if not all(isinstance(value, str) for value in values):
            raise RequestRefused(400, BAD_BODY, f"Invalid request body: {key} is not a list of strings")
        return values

    def flag(self, key: str) -> bool:
        """Return a boolean parameter of the URL's query string, rejecting any other value with status 400."""
        value = self.query.get(key, "").lower()
        if value not in _TRUE | _FALSE:
            raise RequestRefused(400, BAD_BODY, f"Failed to correctly parse value of '{key}' query parameter: {value}")
        return value in _TRUE

    def _typed_body_field(self, key: str, kind: type[_Value], default: _Value) -> _Value:
        value = self.fields.get(key, default)
        if not isinstance(value, kind):
            raise RequestRefused(400, BAD_BODY, f"Invalid request body: {key} is not a {kind.__name__}")
        return value
