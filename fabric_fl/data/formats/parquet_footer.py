"""Read from a Parquet file's footer how large its pages are when unpacked. polars can only unpack them.

References:
    https://github.com/apache/parquet-format/blob/master/src/main/thrift/parquet.thrift
    https://github.com/apache/thrift/blob/master/doc/specs/thrift-compact-protocol.md
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Any

MAGIC = b"PAR1"
_MAX_FOOTER_BYTES = 64 << 20
_TRUE, _FALSE, _BYTE, _I16, _I32, _I64, _DOUBLE, _BINARY, _LIST, _SET, _MAP, _STRUCT = range(1, 13)
_ROW_GROUPS, _COLUMNS, _METADATA, _UNCOMPRESSED_SIZE = 4, 1, 3, 6  # The IDs of fields, each within the one before.


def unpacked_bytes(path: Path) -> int:
    """Return the size of all pages without compression, in bytes. A dictionary's words count once.

    Raises:
        ValueError: The footer is missing or damaged.
        OSError: The file cannot be read.
    """
    with path.open("rb") as file:
        file.seek(-8, os.SEEK_END)
        length = int.from_bytes(file.read(4), "little")
        if file.read() != MAGIC or length > _MAX_FOOTER_BYTES:
            raise ValueError("the file does not end with a footer")
        file.seek(-8 - length, os.SEEK_END)
        footer = file.read(length)
    try:
        groups = _struct(iter(footer))[_ROW_GROUPS]
        return sum(abs(column[_METADATA][_UNCOMPRESSED_SIZE]) for group in groups for column in group[_COLUMNS])
    except (StopIteration, LookupError, TypeError, RuntimeError) as error:
        raise ValueError("the footer is damaged") from error


def _struct(data: Iterator[int]) -> dict[int, Any]:
    """Return the fields of a Thrift structure, by their IDs."""
    fields, number = {}, 0
    while header := next(data):
        step, kind = divmod(header, 16)
        number = number + step if step else _value(data, _I16)
        fields[number] = None if kind in (_TRUE, _FALSE) else _value(data, kind)
    return fields


def _value(data: Iterator[int], kind: int) -> Any:
    if kind in (_I16, _I32, _I64):
        zigzag = _varint(data)
        return (zigzag >> 1) ^ -(zigzag & 1)
    if kind == _STRUCT:
        return _struct(data)
    if kind in (_LIST, _SET):
        count, inner = divmod(next(data), 16)
        return [_value(data, inner) for _ in range(_varint(data) if count == 15 else count)]
    if kind in (_TRUE, _FALSE, _BYTE):
        return next(data)
    if kind in (_BINARY, _DOUBLE):
        length = _varint(data) if kind == _BINARY else 8
        return next(islice(data, length - 1, None)) if length else None  # Only skips the bytes.
    raise ValueError("the footer has a type that Parquet does not use")


def _varint(data: Iterator[int]) -> int:
    number = 0
    for shift in range(0, 70, 7):
        byte = next(data)
        number |= (byte & 127) << shift
        if byte < 128:
            return number
    raise ValueError("the footer has a number of more than 64 bits")
