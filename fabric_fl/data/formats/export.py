"""Write CSV files, workbooks and formulas for spreadsheets, with users' text escaped against formula injection.

A workbook opens correctly in every country. A CSV file does only if its separator and decimal mark are the reader's.
"""

from __future__ import annotations

import csv
import io
import math
import re
from collections.abc import Callable, Iterable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import cache
from numbers import Real
from pathlib import Path
from typing import IO, Any

from fabric_fl.data.formats.number_formats import Formatted
from fabric_fl.data.parsing.numbers import is_number
from fabric_fl.data.words import folded
from fabric_fl.errors import FabricFLError

XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
_MAX_ROWS, _LONGEST_NAME = 1_048_576, 31  # Excel's limits for a sheet.
_FORMATS = {datetime: "yyyy-mm-dd hh:mm", date: "yyyy-mm-dd", time: "hh:mm:ss", timedelta: "[h]:mm:ss"}
_COLUMN_REFERENCE = r"\[@\[(?:'.|[^]'])*\]\]"
_IN_FORMULA = re.compile(rf'IF\(({_COLUMN_REFERENCE})="",([^,]+),\1\)|{_COLUMN_REFERENCE}|"[^"]*"|(\.)')

_FORMULA = ("=", "+", "-", "@", "\t", "\r", "\n")
"""Characters that make a spreadsheet take a cell for a formula."""
_SIGNED = re.compile(r"[-+][^A-Za-z]*[0-9]")  # With letters first, as in -EUR1, an amount would refer to a cell.


def as_text(value: object) -> object:
    """Escape a cell against formula injection: put an apostrophe before text that a spreadsheet would evaluate."""
    if not isinstance(value, str) or not value.lstrip(" ").startswith(_FORMULA):
        return value
    is_value = value == "-" or (_SIGNED.match(value) and is_number(folded(value.removesuffix("%"))))
    return value if is_value else f"'{value}"


def csv_line(*cells: object, separator: str = ",") -> str:
    """Format cells as one line of a CSV file, escaped against formula injection."""
    written = io.StringIO()
    # Between blanks, an empty cell would vanish without quotation marks.
    csv.writer(
        written, delimiter=separator, quoting=csv.QUOTE_ALL if separator == " " and "" in cells else csv.QUOTE_MINIMAL
    ).writerow([as_text(cell) for cell in cells])
    return written.getvalue()


def csv_with_decimal_commas(rows: Iterable[Iterable[object]]) -> str:
    """Return a CSV file as spreadsheets with decimal commas expect it: separated by semicolons."""
    cells = ([str(cell).replace(".", ",") if isinstance(cell, float) else cell for cell in row] for row in rows)
    return "".join(csv_line(*row, separator=";") for row in cells)


def formula_with_decimal_commas(formula: str) -> str:
    """Rewrite a model's spreadsheet formula for locales that use decimal commas.

    `IF` has another name in those locales. So `IF(column="",default,column)`, which fills in a missing value, becomes
    arithmetic: `(column="")*default+N(column)`, in which `N` gives 0 for an empty cell.
    """

    def changed(match: re.Match[str]) -> str:
        """Rewrite one matched part of a formula: an `IF` becomes arithmetic, and a decimal point a comma."""
        if match[1]:
            return f'(({match[1]}="")*{match[2].replace(".", ",")}+N({match[1]}))'
        return "," if match[3] else match[0]

    return _IN_FORMULA.sub(changed, formula)


def write_workbook(file: Path | IO[bytes], sheets: Mapping[str, Iterable[Iterable[object]]]) -> None:
    """Write an .xlsx file from a mapping of sheet names to rows of cells.

    Raises:
        FabricFLError: A sheet has more rows than a spreadsheet holds (FL-OUTPUT-FILE).
    """
    import xlsxwriter

    with xlsxwriter.Workbook(file, {"in_memory": True, "remove_timezone": True}) as book:
        formats = cache(lambda code: book.add_format({"num_format": code}) if code else None)
        for number, (name, rows) in enumerate(sheets.items(), 1):
            sheet = book.add_worksheet(name if len(name) <= _LONGEST_NAME else f"{name[: _LONGEST_NAME - 4]}~{number}")
            for index, row in enumerate(rows):
                if index == _MAX_ROWS:
                    message = f"a workbook holds at most {_MAX_ROWS:,} rows"
                    raise FabricFLError(message, code="FL-OUTPUT-FILE", remedy="Write a CSV file instead.")
                for position, cell in enumerate(row):
                    _write_cell(sheet, (index, position), cell, formats)
            sheet.autofit()


def _write_cell(sheet: Any, place: tuple[int, int], cell: object, formats: Callable[[str], Any]) -> None:
    cell, code = cell if isinstance(cell, Formatted) else (cell, "")
    if isinstance(cell, bool):
        sheet.write_boolean(*place, cell)
    elif type(cell) in _FORMATS:
        sheet.write_datetime(*place, cell, formats(code or _FORMATS[type(cell)]))
    elif isinstance(cell, Real | Decimal) and math.isfinite(cell):
        sheet.write_number(*place, float(cell), formats(code))
    elif cell is not None and (text := str(cell)) and (isinstance(cell, str) or text != "nan"):
        sheet.write_string(*place, text)
