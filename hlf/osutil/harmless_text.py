"""Make text that others have written harmless, before a terminal, a log, a page or a report shows it.

A control character can move a terminal's cursor or hide what follows. An override of direction, or an embedding or
isolate that is not closed, reverses the rest of a line. The marks and joiners that Hebrew, Arabic and Persian need
(U+200C to U+200F, and U+061C) affect only their neighbours, and stay.
"""

from __future__ import annotations

import re
from collections.abc import Callable

CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
"""Matches a control character, a line break or a tab."""
OVERRIDE = re.compile(r"[\u202a-\u202e\u2066-\u2069]")
"""Matches a character that changes the direction of all text after it."""
_HARMFUL_IN_A_LINE = re.compile(f"{CONTROL.pattern}|{OVERRIDE.pattern}")
_HARMFUL_IN_LINES = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069](?<!\r(?=\n))")
_PLAIN = r"[^\n\u202a-\u202e\u2066-\u2069]*"
_CLOSED = re.compile(rf"[\u202a\u202b]{_PLAIN}\u202c|[\u2066-\u2068]{_PLAIN}\u2069")
"""Matches an embedding or an isolate that is closed in the same line."""


def _visible(character: str) -> str:
    return "" if OVERRIDE.match(character) else repr(character)[1:-1]


def harmless(text: str, *, is_one_line: bool = False, escape: Callable[[str], str] = _visible) -> str:
    r"""Return a text without overrides of direction, and with escapes such as `\x1b` for control characters.

    A text that needs no change is returned itself, and so keeps its class.

    Args:
        text: Any text.
        is_one_line: Whether line breaks and tabs are escaped, too.
        escape: Returns the replacement of a character, for a format that can keep the text exact, such as JSON.
    """
    pattern = _HARMFUL_IN_A_LINE if is_one_line else _HARMFUL_IN_LINES
    return pattern.sub(lambda match: escape(match[0]), text) if pattern.search(text) else text


def harmless_name(text: str) -> str:
    """Return a text as `harmless` does, but with its embeddings and isolates if all are closed.

    A program must match such a text exactly, as a spreadsheet matches a Hebrew header in a formula.
    """
    if OVERRIDE.search(_CLOSED.sub("", text)):
        return harmless(text)
    return harmless(text, escape=lambda character: character if OVERRIDE.match(character) else _visible(character))
