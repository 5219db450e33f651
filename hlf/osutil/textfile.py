"""Text files as people and their tools save them: UTF-8 with or without a byte order mark, or UTF-16."""

from __future__ import annotations

import codecs
from collections.abc import Callable
from pathlib import Path

# Windows shells write the last two: `>` of PowerShell 5 gives UTF-16.
_MARKS = ((codecs.BOM_UTF8, "utf-8"), (codecs.BOM_UTF16_LE, "utf-16-le"), (codecs.BOM_UTF16_BE, "utf-16-be"))


def decode(content: bytes) -> str:
    """Return the text of a file's bytes, without a byte order mark.

    Raises:
        UnicodeDecodeError: It is neither UTF-8 nor marked as UTF-16.
    """
    mark, encoding = _marked(content)
    return content[len(mark) :].decode(encoding)


def changed(content: bytes, change: Callable[[str], str]) -> bytes:
    """Return a file's bytes after a change of its text; mark, encoding and ends of lines stay.

    Raises:
        UnicodeDecodeError: As `decode`.
    """
    mark, encoding = _marked(content)
    return mark + change(decode(content)).encode(encoding)


def _marked(content: bytes) -> tuple[bytes, str]:
    return next(((mark, encoding) for mark, encoding in _MARKS if content.startswith(mark)), (b"", "utf-8"))


def read_text(path: Path) -> str:
    """Return the text of a file, without a byte order mark.

    Raises:
        OSError: The file cannot be read.
        UnicodeDecodeError: It is neither UTF-8 nor marked as UTF-16.
    """
    return decode(path.read_bytes())


def read_pem(path: Path) -> bytes:
    """Return the PEM in a file in the bytes that Fabric's programs take; what is not marked text stays as it is.

    Raises:
        OSError: The file cannot be read.
    """
    return as_pem(path.read_bytes())


def as_pem(content: bytes) -> bytes:
    """Return PEM without a byte order mark and in ASCII; what is not marked text stays as it is."""
    if not content.startswith(tuple(mark for mark, _ in _MARKS)):
        return content
    try:
        return decode(content).encode("ascii")
    except UnicodeError:
        return content
