"""Small tables that print well in a terminal and in a notebook, without pandas."""

from __future__ import annotations

import html
from abc import ABC, abstractmethod
from collections.abc import Sequence


class Printed(ABC):
    """Something whose `repr` is a table, followed by a note."""

    note: str = ""

    @abstractmethod
    def _cells(self) -> tuple[Sequence[str], Sequence[Sequence[str]]]:
        """Return the headings and the rows."""

    def __repr__(self) -> str:
        headings, rows = self._cells()
        return "\n".join(filter(None, (*aligned(headings, rows), self.note)))

    def _repr_html_(self) -> str:
        headings, rows = self._cells()
        lines = ["".join(f"<th>{html.escape(heading)}</th>" for heading in headings)]
        lines += ["".join(f"<td>{html.escape(cell)}</td>" for cell in row) for row in rows]
        note = f"<p>{html.escape(self.note)}</p>" if self.note else ""
        return f"<table>{''.join(f'<tr>{line}</tr>' for line in lines)}</table>{note}"


def aligned(headings: Sequence[str], rows: Sequence[Sequence[str]]) -> list[str]:
    """Return a table's lines: the first column aligned on the left, and the others on the right."""
    widths = [max(map(len, column)) for column in zip(headings, *rows, strict=True)]
    return [
        "  ".join([first.ljust(widths[0]), *map(str.rjust, others, widths[1:])]) for first, *others in (headings, *rows)
    ]
