"""Plain text as Markdown."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

_CODE_OR_MARK = re.compile(r"(`[^`]+`|(?<=[^\W_])_(?=[^\W_]))|[\\`*_\[\]|#<>&]")  # `_` within a word is no mark.
_FENCED = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_ROW = re.compile(r"^.*\S  +\S.*\S  +\S", re.MULTILINE)


def escaped(text: str) -> str:
    """Return a message on one line, so that only its `backquotes` have a meaning in Markdown."""
    return _CODE_OR_MARK.sub(lambda match: match[1] or f"&#{ord(match[0])};", " ".join(text.split()))


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table of plain texts; empty if it has no rows."""
    lines = [f"| {' | '.join(map(escaped, row))} |" for row in rows]
    return "\n".join([f"| {' | '.join(header)} |", "|---" * len(header) + "|", *lines]) if lines else ""


def block(text: str, language: str = "text") -> str:
    """Return a block of code, whose fence is longer than any in the text."""
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    return f"{fence}{language}\n{text.rstrip()}\n{fence}"


def with_columns_marked(text: str) -> str:
    """Return a page whose printed tables have the class `columns`. site.css wraps only other code on a phone."""

    def marked(match: re.Match[str]) -> str:
        is_table = match[1] in {"", "text"} and len(_ROW.findall(match[2])) > 1
        return f"```{{.text .columns}}\n{match[2]}```" if is_table else match[0]

    return _FENCED.sub(marked, text)


def page(parts: Iterable[str]) -> str:
    """Return the parts that are not empty, as paragraphs."""
    return "\n\n".join(filter(None, parts)) + "\n"
