"""Write each example organisation's table in a different file format and vocabulary, as real exports would differ."""

from __future__ import annotations

import csv
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

Record = Mapping[str, Any]


@dataclass(frozen=True)
class FileStyle:
    """The format and vocabulary in which one organisation writes its table.

    Attributes:
        suffix: The file's extension.
        separator: The character between cells.
        decimal: The decimal mark.
        encoding: Python's name of the text encoding.
        yes_no: The words for yes and no, in this order.
        missing: The text for a missing value.
        headers: The organisation's header for each column of the schema.
        words: The organisation's word for each level of a category.
        units: By column, a function that converts a number from the schema's unit to the one that the header names.
        title: A line above the table.
    """

    suffix: str = ".csv"
    separator: str = ","
    decimal: str = "."
    encoding: str = "utf-8"
    yes_no: tuple[str, str] = ("yes", "no")
    missing: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    words: Mapping[str, str] = field(default_factory=dict)
    units: Mapping[str, Callable[[float], float]] = field(default_factory=dict)
    title: str = ""

    def write(self, path: Path, columns: Sequence[str], records: Iterable[Record]) -> None:
        """Write records to a CSV file in this style. None is a missing value, and a boolean is yes or no."""
        with path.open("w", encoding=self.encoding, newline="") as file:
            if self.title:
                file.write(f"{self.title}\r\n\r\n")
            writer = csv.writer(file, delimiter=self.separator)
            writer.writerow([self.headers.get(column, column) for column in columns])
            for record in records:
                writer.writerow([self._format_cell(column, record[column]) for column in columns])

    def _format_cell(self, column: str, value: Any) -> str:
        if value is None or value != value:  # noqa: PLR0124 - not a number
            return self.missing
        if isinstance(value, bool):
            return self.yes_no[0 if value else 1]
        if isinstance(value, str):
            return self.words.get(value, value)
        number = float(self.units[column](value)) if column in self.units else value
        return f"{round(number, 4):.10g}".replace(".", self.decimal)


GERMAN = FileStyle(separator=";", decimal=",", encoding="cp1252", yes_no=("J", "N"))
UNICODE_TEXT = FileStyle(suffix=".txt", separator="\t", encoding="utf-16", yes_no=("1", "0"), missing="-9")
