"""Progress lines that are updated in place on a terminal, and appended in other output."""

from __future__ import annotations

import shutil
import sys
from typing import TextIO

from hlf.osutil.harmless_text import harmless

_UP, _DOWN, _CLEAR = "\x1b[{}A", "\x1b[{}B", "\r\x1b[K"


class LiveLines:
    """A block of progress lines, with one line for each ongoing item, such as a round; by default on stdout."""

    def __init__(self, stream: TextIO | None = None) -> None:
        self._stream = stream or sys.stdout
        self._lines: dict[object, int] = {}  # the number of each item's line
        self._written = 0
        self.is_live = self._stream.isatty()

    def show(self, name: object, text: str) -> None:
        """Write the line of the item `name`, replacing its previous line.

        A line that has left the terminal's screen is written again at the end.
        """
        text = harmless(text)
        if not self.is_live:
            print(text, file=self._stream, flush=True)
            return
        size = shutil.get_terminal_size()
        shown = text if len(text) < size.columns else f"{text[: size.columns - 2]}…"
        above = self._written - self._lines.get(name, self._written)
        if 0 < above < size.lines:
            self._stream.write(f"{_UP.format(above)}{_CLEAR}{shown}{_DOWN.format(above)}\r")
        else:
            self._lines[name] = self._written
            self._written += 1
            self._stream.write(f"{shown}\n")
        self._stream.flush()

    def say(self, text: str) -> None:
        """Write a permanent message without truncating it. Later progress lines appear below it."""
        print(harmless(text), file=self._stream, flush=True)
        self._lines.clear()
