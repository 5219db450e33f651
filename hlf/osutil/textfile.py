"""Read text and PEM files in the encodings that editors save: UTF-8 with or without a byte order mark, or UTF-16."""

from __future__ import annotations

import codecs
from collections.abc import Callable
from pathlib import Path

# The last two are for UTF-16, which the `>` of Windows PowerShell 5 writes.
_BYTE_ORDER_MARKS = ((codecs.BOM_UTF8, "utf-8"), (codecs.BOM_UTF16_LE, "utf-16-le"), (codecs.BOM_UTF16_BE, "utf-16-be"))


def decode(content: bytes) -> str:
    """Return the text of a file's bytes, without a byte order mark.

    Raises:
        UnicodeDecodeError: The bytes are neither UTF-8 nor marked as UTF-16.
    """
    mark, encoding = _detect_encoding(content)
    return content[len(mark) :].decode(encoding)


def edit_text(content: bytes, change: Callable[[str], str]) -> bytes:
    """Apply `change` to a file's text and return the new bytes, keeping byte order mark, encoding and line endings.

    Raises:
        UnicodeDecodeError: As `decode`.
    """
    mark, encoding = _detect_encoding(content)
    return mark + change(decode(content)).encode(encoding)


def _detect_encoding(content: bytes) -> tuple[bytes, str]:
    return next(((mark, encoding) for mark, encoding in _BYTE_ORDER_MARKS if content.startswith(mark)), (b"", "utf-8"))


def read_text(path: Path) -> str:
    """Return the text of a file, without a byte order mark.

    Raises:
        OSError: The file cannot be read.
        UnicodeDecodeError: The file is neither UTF-8 nor marked as UTF-16.
    """
    return decode(path.read_bytes())


def read_pem(path: Path) -> bytes:
    """Read a PEM file and normalise it with `as_pem`, so that Fabric's programs accept it.

    Raises:
        OSError: The file cannot be read.
    """
    return as_pem(path.read_bytes())


def as_pem(content: bytes) -> bytes:
    """Convert a PEM file's bytes to plain ASCII if an editor has saved them with a byte order mark, as in UTF-16.

    Bytes that have no such mark, or cannot be converted, are returned unchanged.
    """
    if not content.startswith(tuple(mark for mark, _ in _BYTE_ORDER_MARKS)):
        return content
    try:
        return decode(content).encode("ascii")
    except UnicodeError:
        return content
