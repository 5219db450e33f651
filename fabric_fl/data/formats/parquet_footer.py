"""Read from a Parquet file's footer and page headers what polars does not say: unpacked sizes, and two types.

References:
    https://github.com/apache/parquet-format/blob/master/src/main/thrift/parquet.thrift
    https://github.com/apache/thrift/blob/master/doc/specs/thrift-compact-protocol.md
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import BinaryIO

MAGIC = b"PAR1"
_MAX_FOOTER_BYTES = 64 << 20
_TRUE, _FALSE, _BYTE, _I16, _I32, _I64, _DOUBLE, _BINARY, _LIST, _SET, _MAP, _STRUCT = range(1, 13)
_INTEGERS = (_I16, _I32, _I64)
# The IDs of fields:
_CHUNKS = (4, 1, 3)  # The footer's row groups, their columns, and each one's metadata.
_CHUNK_BYTES, _FIRST_DATA_PAGE, _DICTIONARY_PAGE = 7, 9, 11
_UNPACKED_PAGE_BYTES, _PACKED_PAGE_BYTES = 2, 3
_SCHEMA = (2,)
_PHYSICAL_TYPE, _CHILDREN, _LOGICAL_TYPE = 1, 5, 10
_KEPT_FIELDS = range(16)
# The numbers of types:
_PHYSICAL_INT96, _LOGICAL_UUID = 3, 14

UUID, INT96 = "UUID", "INT96"
"""polars reports a UUID as bytes, and an INT96, which is Spark's timestamp, as nanoseconds."""


def unpacked_bytes(path: Path) -> int:
    """Return the size of all pages without compression, in bytes. A dictionary's words count once.

    The sizes are those in the pages' headers, by which polars unpacks them. The footer's totals may be false.

    Raises:
        ValueError: The footer or a page's header is missing or damaged.
        OSError: The file cannot be read.
    """
    total = 0
    with _opened(path) as (file, footer, size):
        unread = size
        for chunk in _structs(footer, _CHUNKS):
            if not 0 <= chunk[_CHUNK_BYTES] <= unread:
                raise ValueError("the columns are larger than the file")
            unread -= chunk[_CHUNK_BYTES]
            start = chunk.get(_DICTIONARY_PAGE) or chunk[_FIRST_DATA_PAGE]
            total += _unpacked_pages(file, start, start + chunk[_CHUNK_BYTES])
    return total


def special_types(path: Path) -> dict[int, str]:
    """Return `UUID` or `INT96` for each column of such a type, by its position.

    Raises:
        ValueError: The footer is missing or damaged.
        OSError: The file cannot be read.
    """
    types, position, nested = {}, -1, 0
    with _opened(path) as (_, footer, _):
        # The schema is a tree in depth-first order, and the columns are the children of its root.
        for element in islice(_structs(footer, _SCHEMA), 1, None):
            if nested:
                nested -= 1
            else:
                position += 1
                if element.get(_LOGICAL_TYPE) == _LOGICAL_UUID:
                    types[position] = UUID
                elif element.get(_PHYSICAL_TYPE) == _PHYSICAL_INT96:
                    types[position] = INT96
            nested += element.get(_CHILDREN, 0)
    return types


@contextmanager
def _opened(path: Path) -> Iterator[tuple[BinaryIO, Iterator[int], int]]:
    """Open a Parquet file, and yield it with its footer's bytes and the number of bytes before them."""
    with path.open("rb") as file:
        file.seek(-8, os.SEEK_END)
        length = int.from_bytes(file.read(4), "little")
        if file.read() != MAGIC or length > _MAX_FOOTER_BYTES:
            raise ValueError("the file does not end with a footer")
        start = file.seek(-8 - length, os.SEEK_END)
        try:
            yield file, iter(file.read(length)), start
        except (LookupError, RuntimeError) as error:  # The data end early, or are nested too deeply.
            raise ValueError("the footer or a page's header is damaged") from error


def _unpacked_pages(file: BinaryIO, start: int, end: int) -> int:
    """Return the unpacked size of the pages between two positions."""
    total, position = 0, file.seek(start)
    while position < end:
        (page,) = _structs(iter(lambda: file.read(1)[0], -1))
        if min(page[_UNPACKED_PAGE_BYTES], page[_PACKED_PAGE_BYTES]) < 0:
            raise ValueError("a page has a negative size")
        total += page[_UNPACKED_PAGE_BYTES]
        position = file.seek(page[_PACKED_PAGE_BYTES], os.SEEK_CUR)
    return total


def _structs(data: Iterator[int], path: Sequence[int] = ()) -> Iterator[dict[int, int]]:
    """Read a Thrift structure, and yield the integers, by their IDs, of each structure to which the IDs in `path` lead.

    An inner structure counts as the ID of its first field, which says what a union holds. Nothing else is kept, so the
    memory that this needs does not grow with the data.
    """
    integers, number = {}, 0
    while header := next(data):
        step, kind = divmod(header, 16)
        number = number + step if step else _integer(data)
        if path and number == path[0]:
            for _ in range(_list_header(data)[0] if kind == _LIST else 1):
                yield from _structs(data, path[1:])
        elif kind in _INTEGERS and number in _KEPT_FIELDS:
            integers[number] = _integer(data)
        elif kind == _STRUCT and number in _KEPT_FIELDS:
            (inner,) = _structs(data)
            integers[number] = next(iter(inner), -1)
        elif kind not in (_TRUE, _FALSE):
            _skip(data, kind)
    if not path:
        yield integers


def _skip(data: Iterator[int], kind: int) -> None:
    if kind in _INTEGERS:
        _varint(data)
    elif kind == _STRUCT:
        list(_structs(data))
    elif kind in (_LIST, _SET):
        count, inner = _list_header(data)
        for _ in range(count):
            _skip(data, inner)
    elif kind in (_TRUE, _FALSE, _BYTE):
        next(data)
    elif kind in (_BINARY, _DOUBLE):
        if length := _varint(data) if kind == _BINARY else 8:
            next(islice(data, length - 1, None))
    else:
        raise ValueError("the file has a type that Parquet does not use")


def _list_header(data: Iterator[int]) -> tuple[int, int]:
    """Return the number of a list's elements, and their type."""
    count, kind = divmod(next(data), 16)
    return _varint(data) if count == 15 else count, kind


def _integer(data: Iterator[int]) -> int:
    zigzag = _varint(data)
    return (zigzag >> 1) ^ -(zigzag & 1)


def _varint(data: Iterator[int]) -> int:
    number = 0
    for shift in range(0, 70, 7):
        byte = next(data)
        number |= (byte & 127) << shift
        if byte < 128:
            return number
    raise ValueError("the file has a number of more than 64 bits")
