"""Canonical JSON and the hash H of docs/protocol.md: the same bytes wherever they are computed.

Canonical JSON is UTF-8 with sorted keys, no spaces, integers only and no duplicate keys. Decoding takes any spacing and
key order, so that people can type arguments, but nothing whose meaning could differ between two readers.
"""

import hashlib
import json
from collections.abc import Sequence
from typing import Any, NoReturn

from fl_chaincode.errors import FLError

MAX_INTEGER = 2**53 - 1  # JSON parsers that store numbers as doubles round larger integers
MAX_DEPTH = 16


def encode(value: Any) -> bytes:
    """Encode a value made of dict, list, tuple, str, int, bool and None as canonical JSON; else raise `FLError`."""
    _check_canonical_value(value, 0)
    text = json.dumps(value, ensure_ascii=False, allow_nan=False, sort_keys=True, separators=(",", ":"))
    return text.encode()


def decode(data: str | bytes) -> Any:
    """Decode JSON strictly.

    Raises:
        FLError: FL-JSON-INVALID for a float, a duplicate key, an integer beyond 2^53 - 1, a lone surrogate, nesting
            deeper than 16, bytes that are not UTF-8, or text that is not JSON.
    """
    try:
        text = data if isinstance(data, str) else data.decode()
        value = _DECODER.decode(text)
    except RecursionError:
        raise _invalid_json_error(f"nested deeper than {MAX_DEPTH}") from None
    except UnicodeDecodeError:
        raise _invalid_json_error("not UTF-8") from None
    except json.JSONDecodeError as error:
        raise _invalid_json_error(f"{error.msg} at character {error.pos}") from None
    _check_canonical_value(value, 0)
    return value


def H(domain: str, *fields: str | int | bytes) -> str:  # noqa: N802 (the protocol's own name)
    """Return the SHA-256 of a domain separation tag and some fields, as 64 lower-case hex digits.

    The tag and each field are preceded by their length, as 8 bytes big-endian. Integers are hashed as their decimal
    digits, text as UTF-8. Hashes inside a hash are passed as their hex text.
    """
    digest = hashlib.sha256()
    for field in (domain, *fields):
        data = field if isinstance(field, bytes) else str(field).encode()
        digest.update(len(data).to_bytes(8, "big"))
        digest.update(data)
    return digest.hexdigest()


def hash_json(domain: str, *fields: str | int, value: Any) -> str:
    """Return the SHA-256 hash `H` of a domain separation tag, the fields and, last, the canonical JSON of `value`."""
    return H(domain, *fields, encode(value))


def _invalid_json_error(reason: str) -> FLError:
    return FLError("FL-JSON-INVALID", f"this is not canonical JSON: {reason}")


def _parse_json_integer(text: str) -> int:
    if len(text) > 17 or text == "-0":  # length first: int() of a very long text is slow or an error
        raise _invalid_json_error("an integer beyond 2^53 - 1 or a negative zero")
    return int(text)


def _reject_non_integer_number(_text: str) -> NoReturn:
    raise _invalid_json_error("a number that is not an integer")


def _dict_without_duplicate_keys(pairs: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    value = dict(pairs)
    if len(value) != len(pairs):
        raise _invalid_json_error("a key that occurs twice in one object")
    return value


_DECODER = json.JSONDecoder(
    object_pairs_hook=_dict_without_duplicate_keys,
    parse_int=_parse_json_integer,
    parse_float=_reject_non_integer_number,
    parse_constant=_reject_non_integer_number,
)


def _check_canonical_value(value: Any, depth: int) -> None:
    """Recursively reject a value that canonical JSON cannot hold, such as a float or too deep a nesting."""
    if depth == MAX_DEPTH and isinstance(value, dict | list | tuple):
        raise _invalid_json_error(f"nested deeper than {MAX_DEPTH}")
    if isinstance(value, str):
        _reject_lone_surrogates(value)
    elif isinstance(value, int):  # This includes bool.
        if abs(value) > MAX_INTEGER:
            raise _invalid_json_error("an integer beyond 2^53 - 1 or a negative zero")
    elif isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str):
                raise _invalid_json_error("a key that is not text")
            if not key.isascii():
                _reject_lone_surrogates(key)
            if not (type(item) is str and item.isascii()):  # Most values are such texts, and need no further call.
                _check_canonical_value(item, depth + 1)
    elif isinstance(value, list | tuple):
        for item in value:
            if not (type(item) is str and item.isascii()):
                _check_canonical_value(item, depth + 1)
    elif value is not None:
        raise _invalid_json_error(f"a value of type {type(value).__name__}")


def _reject_lone_surrogates(text: str) -> None:
    """Raise `FLError` if a text contains a surrogate code point, which UTF-8 cannot encode."""
    try:
        text.encode()
    except UnicodeEncodeError:
        raise _invalid_json_error("a lone surrogate in a text") from None
