"""Evaluate a formula beside a table: with LibreOffice, and with a small evaluator for machines that lack it.

Both return one number for each row, and NaN for an error value. A cell is a number, a text, or None if it is empty.
"""

import ast
import math
import operator
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from decimal import ROUND_HALF_UP, Decimal
from pathlib import Path

import pytest
import xlsxwriter
from python_calamine import CalamineWorkbook

Row = Mapping[str, object]
Job = tuple[str, Sequence[Row]]

_TOKEN = re.compile(r"""\[@\[((?:'.|[^]'])*)\]\]|"((?:[^"]|"")*)"|<>|<=|>=|=""")
_ARITHMETIC = {ast.Add: operator.add, ast.Sub: operator.sub, ast.Mult: operator.mul, ast.Div: operator.truediv}
_ORDER = {ast.Eq: operator.eq, ast.NotEq: operator.ne, ast.Lt: operator.lt, ast.Gt: operator.gt}
_ORDER |= {ast.LtE: operator.le, ast.GtE: operator.ge}


def with_libreoffice(jobs: Sequence[Job], folder: Path) -> list[list[float]]:
    """Write each table and its formula to a sheet of one workbook, and have LibreOffice calculate them."""
    if not (program := shutil.which("soffice")):
        pytest.skip("LibreOffice is not installed")
    with xlsxwriter.Workbook(folder / "in.xlsx") as book:
        for number, (formula, rows) in enumerate(jobs):
            sheet, names = book.add_worksheet(), list(rows[0])
            headers = [{"header": name} for name in (*names, "prediction")]
            sheet.add_table(0, 0, len(rows), len(names), {"name": f"Table_{number}", "columns": headers})
            stored = formula.replace("[@[", f"Table_{number}[[#This Row],[")  # Excel saves it in this form.
            for place, row in enumerate(rows, 1):
                sheet.write_row(place, 0, row.values())
                sheet.write_formula(place, len(names), stored, value="")
    settings = f"-env:UserInstallation={(folder / 'settings').as_uri()}"
    command = [program, settings, "--headless", "--convert-to", "xlsx", "--outdir", "out", "in.xlsx"]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)
    book = CalamineWorkbook.from_path(folder / "out/in.xlsx")
    columns = (
        [row[-1] for row in book.get_sheet_by_name(name, load_merged_cells=False).to_python()[1:]]
        for name in book.sheet_names
    )
    return [[math.nan if isinstance(cell, str) else cell for cell in column] for column in columns]


def with_python(jobs: Sequence[Job], _folder: Path) -> list[list[float]]:
    """Evaluate by the rules of OpenFormula: a number never equals a text, and comparisons ignore case."""
    results = []
    for formula, rows in jobs:
        tree = ast.parse(_TOKEN.sub(_as_python, formula.removeprefix("=")), mode="eval").body
        results.append([_value_or_nan(tree, row) for row in rows])
    return results


def _as_python(token: re.Match[str]) -> str:
    if token[1] is not None:
        name = re.sub("'(.)", r"\1", token[1])
        return f"CELL({name!r})"
    return {"=": "==", "<>": "!="}.get(token[0], token[0]) if token[2] is None else repr(token[2].replace('""', '"'))


def _value_or_nan(tree: ast.expr, row: Row) -> float:
    try:
        return _number(_value(tree, row))
    except (ValueError, ZeroDivisionError):
        return math.nan


def _value(node: ast.expr, row: Row) -> object:
    match node:
        case ast.Constant(value):
            return value
        case ast.UnaryOp(ast.USub(), operand):
            return -_number(_value(operand, row))
        case ast.BinOp(left, ast.BitAnd(), right):
            return _text(_value(left, row)) + _text(_value(right, row))
        case ast.BinOp(left, sign, right):
            return _ARITHMETIC[type(sign)](_number(_value(left, row)), _number(_value(right, row)))
        case ast.Compare(left, [sign], [right]):
            first, second = _value(left, row), _value(right, row)
            return _ORDER[type(sign)](_ranked(first, second), _ranked(second, first))
        case ast.Call(ast.Name("IF"), [condition, yes, no]):
            return _value(yes if _value(condition, row) else no, row)
        case ast.Call(ast.Name("CELL"), [ast.Constant(name)]):
            return row[name]
    return _FUNCTIONS[node.func.id](*(_value(argument, row) for argument in node.args))


def _number(value: object) -> float:
    number = float(value or 0) if value != "" else math.nan
    if math.isnan(number):
        raise ValueError(value)
    return number


def _text(value: object) -> str:
    return "" if value is None else f"{value:.15g}" if isinstance(value, float) else str(value)


def _ranked(value: object, other: object) -> tuple[bool, object]:
    if value is None:
        value = "" if isinstance(other, str) else 0
    return (True, value.lower()) if isinstance(value, str) else (False, value)


_FUNCTIONS = {
    "EXP": lambda value: math.exp(_number(value)),
    "LOWER": lambda value: _text(value).lower(),
    "TRIM": lambda value: " ".join(_text(value).split()),
    "ROUND": lambda value, decimals: float(
        Decimal(str(_number(value))).quantize(Decimal(1).scaleb(-decimals), ROUND_HALF_UP)
    ),
}
