"""Encode and parse the canonical safetensors header, so that equal content always has the same digest.

A file is the header's length (8 bytes, little-endian), the header, and the tensors' bytes one after the other. The
header is JSON with sorted keys and no spaces, padded with spaces to a multiple of 8; every tensor but `WIDE` has the
same dtype, offsets follow from the order of names, and `__metadata__` says what kind of blob it is. Any safetensors
library reads such a file. This module writes it itself, because a library may order and pad differently, which would
change the digest.

References:
    https://huggingface.co/docs/safetensors (format)
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from math import prod
from typing import Any, NoReturn

from fabric_fl.aggregation.errors import HEADER, BlobError

HEADER_LIMIT = 100_000_000
"""Maximum header size in bytes, as in safetensors. The state of 100,000 tensors with the longest names fits."""

MAX_RANK = 16
"""Maximum number of axes. It is checked first, because multiplying thousands of hostile axis lengths is slow."""

WIDE = "+wide"
"""The name of the flat I64 tensor with an update's wide values. It sorts before all other names."""

ITEM_SIZE: dict[str, int] = {"F32": 4, "F64": 8, "I8": 1, "I16": 2, "I32": 4, "I64": 8}
_VALUE = re.compile(r"[ !#-\[\]-~]{0,256}")

_CANONICAL = json.JSONEncoder(sort_keys=True, separators=(",", ":"), ensure_ascii=True)

Shape = tuple[int, ...]


@dataclass(frozen=True)
class Header:
    """A parsed safetensors header.

    Attributes:
        entries: The names and shapes of the tensors of this `dtype`, in the order of their data.
        wide: The number of values in the tensor `WIDE`, which comes before them; 0 if the file has none.
    """

    dtype: str
    entries: tuple[tuple[str, Shape], ...]
    metadata: Mapping[str, str]
    wide: int = 0

    @property
    def data_size(self) -> int:
        """The size of all tensors' data in bytes, without the header."""
        return 8 * self.wide + ITEM_SIZE[self.dtype] * sum(prod(shape) for _, shape in self.entries)

    @property
    def file_size(self) -> int:
        """The size of the whole file in bytes: length prefix, header and tensor data."""
        return len(self.encode()) + self.data_size

    def encode(self) -> bytes:
        """Return the start of a safetensors file: an 8-byte length, then the JSON header padded to a multiple of 8."""
        before, after = _tensor_entries_json(self.dtype, self.entries, self.wide)
        metadata = f'"__metadata__":{_CANONICAL.encode(dict(self.metadata))}'
        text = f"{{{','.join(filter(None, (before, metadata, after)))}}}".encode()
        text += b" " * (-len(text) % 8)
        if len(text) > HEADER_LIMIT:
            raise BlobError(f"a header of {len(text)} bytes is over the limit of {HEADER_LIMIT}", code=HEADER)
        return len(text).to_bytes(8, "little") + text


@lru_cache(maxsize=16)  # every update of a task describes the same tensors
def _tensor_entries_json(dtype: str, entries: tuple[tuple[str, Shape], ...], wide: int) -> tuple[str, str]:
    """Return the members of the header's JSON that sort before `__metadata__`, and those that sort after it."""
    start = 8 * wide
    parts = {WIDE: _CANONICAL.encode({"dtype": "I64", "shape": [wide], "data_offsets": [0, start]})} if wide else {}
    for name, shape in entries:
        stop = start + ITEM_SIZE[dtype] * prod(shape)
        parts[name] = _CANONICAL.encode({"dtype": dtype, "shape": list(shape), "data_offsets": [start, stop]})
        start = stop
    texts = [(name < "__metadata__", f"{_CANONICAL.encode(name)}:{parts[name]}") for name in sorted(parts)]
    before, after = (",".join(text for first, text in texts if first is side) for side in (True, False))
    return before, after


def header_length(prefix: bytes, size: int) -> int:
    """Return the header's length in bytes, from the 8-byte prefix of a file of `size` bytes.

    Raises:
        BlobError: The file is too short, or the length is over the limit or not a multiple of 8.
    """
    if len(prefix) < 8:
        raise BlobError(f"{size} bytes are too few for a blob", code="FL-BLOB-SIZE")
    length = int.from_bytes(prefix[:8], "little")
    if length > HEADER_LIMIT or length % 8:
        raise BlobError(f"a header cannot be {length} bytes long", code=HEADER)
    if 8 + length > size:
        raise BlobError(f"the header's {length} bytes end after the file's {size}", code="FL-BLOB-SIZE")
    return length


def decode_header(text: bytes) -> Header:
    """Parse a header, accepting only the exact bytes that `Header.encode` produces.

    Raises:
        BlobError: The header is not JSON, is not canonical, or has an unsupported dtype, shape or metadata.
    """
    fields = _parse_header_json(text)
    metadata = fields.pop("__metadata__", None)
    if not isinstance(metadata, dict) or not all(
        isinstance(value, str) and _VALUE.fullmatch(key) and _VALUE.fullmatch(value) for key, value in metadata.items()
    ):
        raise BlobError("__metadata__ is missing or holds other things than short texts", code=HEADER)
    entries, dtypes, wide = [], set(), 0
    for name, entry in fields.items():
        if not isinstance(entry, dict) or set(entry) != {"dtype", "shape", "data_offsets"}:
            raise BlobError(f"tensor {name[:80]!r} is not described by dtype, shape and data_offsets", code=HEADER)
        shape = entry["shape"]
        if not isinstance(shape, list) or len(shape) > MAX_RANK or not all(type(n) is int and n >= 0 for n in shape):
            raise BlobError(f"tensor {name[:80]!r} has no shape", code="FL-BLOB-SHAPE")
        if not isinstance(entry["dtype"], str) or entry["dtype"] not in ITEM_SIZE:
            raise BlobError(f"tensor {name[:80]!r} is of a type that blobs do not hold", code="FL-BLOB-DTYPE")
        if name == WIDE:
            wide = prod(shape)
        else:
            dtypes.add(entry["dtype"])
            entries.append((name, tuple(shape)))
    if len(dtypes) != 1:
        raise BlobError("a blob holds tensors of one type", code="FL-BLOB-DTYPE")
    header = Header(dtypes.pop(), tuple(entries), metadata, wide)
    if header.encode()[8:] != text:
        raise BlobError("the header is not in canonical form, or its offsets leave gaps or overlap", code=HEADER)
    return header


def _parse_header_json(text: bytes) -> dict[str, Any]:
    """Parse a safetensors header as a JSON object; raise BlobError for duplicate keys, non-integers or invalid JSON."""
    try:
        fields = json.loads(
            text.decode("ascii"),
            object_pairs_hook=_reject_duplicate_keys,
            parse_float=_reject_non_integer,
            parse_constant=_reject_non_integer,
            parse_int=_parse_bounded_int,
        )
    except (ValueError, RecursionError) as error:
        raise BlobError(f"the header is not JSON: {str(error)[:120]}", code=HEADER) from error
    if not isinstance(fields, dict):
        raise BlobError("the header is not a JSON object", code=HEADER)
    return fields


def _reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) != len(pairs):
        raise ValueError("a key appears twice")
    return fields


def _reject_non_integer(text: str) -> NoReturn:
    raise ValueError(f"{text[:40]} is not an integer")


def _parse_bounded_int(text: str) -> int:
    """Parse an integer in a JSON header; raise ValueError if it has more than 16 characters."""
    if len(text) > 16:
        raise ValueError("an integer out of range")
    return int(text)
