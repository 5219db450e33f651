"""Text for a terminal: columns that line up in every script, and JSON that stays valid in every encoding."""

from __future__ import annotations

import codecs
import io
import json
import sys
import textwrap
import unicodedata
from collections.abc import Container, Sequence
from typing import Any, TextIO

from hlf.osutil.harmless_text import harmless

GAP = 2
"""Blanks between two columns."""


def width_of(text: str) -> int:
    """Return how many places of a terminal a text takes: two for a Chinese character, and none for an accent."""
    if text.isascii():
        return len(text)
    visible = (each for each in text if unicodedata.category(each) not in ("Mn", "Me", "Cf"))
    return sum(2 if unicodedata.east_asian_width(each) in ("W", "F") else 1 for each in visible)


def table_line(cells: Sequence[str], widths: Sequence[int], right: Container[int] = ()) -> str:
    """Return a line of a table. The columns whose positions are in `right` are aligned on the right."""
    padded = []
    for position, (cell, width) in enumerate(zip(cells, widths, strict=True)):
        blanks = " " * (width - width_of(cell))
        padded.append(blanks + cell if position in right else cell + blanks)
    return (" " * GAP).join(padded).rstrip()


def wrapped(text: str, width: int) -> list[str]:
    """Return a text as lines that take at most `width` places."""
    attempts = (textwrap.wrap(text, count, break_on_hyphens=False) for count in range(width, 0, -1))
    return next((lines for lines in attempts if all(width_of(line) <= width for line in lines)), [text])


def escape_unprintable_output() -> None:
    """Let standard output escape the characters that its encoding lacks, as standard error does."""
    if isinstance(sys.stdout, io.TextIOWrapper) and (sys.stdout.errors == "strict" or not _is_utf_8(sys.stdout)):
        sys.stdout.reconfigure(errors="backslashreplace")


def json_text(value: Any, stream: TextIO | None = None, **style: Any) -> str:
    """Return JSON for a stream, by default standard output. It is plain ASCII unless that stream is in UTF-8."""
    text = json.dumps(value, ensure_ascii=not _is_utf_8(stream or sys.stdout), **style)
    return harmless(text, escape=lambda character: f"\\u{ord(character):04x}")


def _is_utf_8(stream: TextIO) -> bool:
    return codecs.lookup(getattr(stream, "encoding", None) or "utf-8").name == "utf-8"
