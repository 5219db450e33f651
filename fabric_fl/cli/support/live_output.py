"""Lines on a terminal that are written anew when there is more to say; elsewhere one line after the other."""

from __future__ import annotations

import shutil
import sys
from typing import TextIO

_UP, _DOWN, _CLEAR = "\x1b[{}A", "\x1b[{}B", "\r\x1b[K"


class LiveLines:
    """One line for each thing that goes on, such as a round.

    Args:
        stream: Where they are written; stdout unless given.
    """

    def __init__(self, stream: TextIO | None = None) -> None:
        self._stream = stream or sys.stdout
        self._lines: dict[object, int] = {}
        self._written = 0
        self.is_live = self._stream.isatty()

    def show(self, name: object, text: str) -> None:
        """Write the newest line about something, in place of the line before.

        A line that has left the terminal's screen is written again at the end.
        """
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
        """Write a text that stays on the screen, however long it is. Later news appears below it."""
        print(text, file=self._stream, flush=True)
        self._lines.clear()
