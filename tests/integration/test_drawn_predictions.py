"""`models predict` returns a drawn table as it went in. The output is read with pandas or from its XML."""

import csv
import random
import zipfile
from datetime import date, timedelta
from typing import NamedTuple
from xml.etree import ElementTree as ET
from xml.sax.saxutils import escape

import pandas as pd
import pytest
import xlsxwriter
import xlwt
from click.testing import CliRunner
from soaking import times
from workbooks import write_ods

import fabric_fl as fl
from fabric_fl.cli import main

SCHEMA = """columns:
- {name: weight, kind: number, low: 0, high: 200, decimals: 1, usual: [60, 90]}
- {name: cost, kind: number, low: 0, high: 9e5, decimals: 2, usual: [2e5, 3e5]}
target: cost
"""
HEADER = ["account", "code", "card", "balance", "fee", "share", "day", "remark", "weight"]
FORMULAS = ["=1+1", "@SUM(A1)", "-2+3", "+cmd|' /C calc'!A0", "-EUR1"]
TEXTS = [*FORMULAS, "Müller, Jörg", 'a "b"; c|d', "nan", "-", "", "1E5", "+4917012345"]
FORMS = [(separator, mark) for separator in ",;\t| " for mark in ".,"] + [(".xlsx", "."), (".xls", "."), (".ods", ".")]


class Cell(NamedTuple):
    shown: str
    value: object = None  # in a workbook, unless the cell is a text
    code: str = "General"


def drawn_row(draw, mark):
    def number(shown, value, code):
        return Cell(shown.translate(str.maketrans(".,", ",.")) if mark == "," else shown, value, code)

    account, code = draw.randrange(10**11, 10**15), draw.randrange(9999)
    balance, fee = draw.randrange(-(10**9), 10**9) / 100, draw.randrange(-9999, 9999) / 100
    share, weight = draw.randrange(-999, 999), draw.randrange(400, 1200) / 10
    day = date(2020, 1, 1) + timedelta(draw.randrange(2000))
    fees = [
        (f"{'-' * (fee < 0)}${abs(fee):.2f}", fee, '"$"0.00'),
        (f"{fee:.2f} €", fee, '0.00" €"'),
        (f"({abs(fee) + 1:.2f})", round(-abs(fee) - 1, 2), '0.00;"("0.00")"'),
    ]
    return [
        Cell(str(account), account, "0"),
        Cell(f"{code:05}", code, "00000"),
        Cell(str(draw.randrange(10**17, 10**18))),
        number(f"{balance:,.2f}", balance, "#,##0.00"),
        number(*draw.choice(fees)),
        number(f"{share / 10:.1f}%", share / 1000, "0.0%"),
        Cell(day.isoformat(), day, "yyyy-mm-dd"),
        Cell(draw.choice(TEXTS)),
        number(f"{weight:.1f}", weight, "0.0"),
    ]


def ods_cell(cell):
    kind = '"string"'
    if isinstance(cell.value, date):
        kind = f'"date" office:date-value="{cell.value}"'
    elif cell.value is not None:
        kind = f'"{"percentage" if "%" in cell.code else "float"}" office:value="{cell.value}"'
    return f"<table:table-cell office:value-type={kind}><text:p>{escape(cell.shown)}</text:p></table:table-cell>"


def write(file, rows, form):
    cells = [
        (at, column, cell.shown if cell.value is None else cell.value, cell.code)
        for at, row in enumerate(rows)
        for column, cell in enumerate(row)
    ]
    if form == ".xlsx":
        with xlsxwriter.Workbook(file, {"strings_to_formulas": False}) as book:
            sheet = book.add_worksheet()
            for *cell, code in cells:
                sheet.write(*cell, book.add_format({"num_format": code}))
    elif form == ".xls":
        book = xlwt.Workbook(style_compression=2)
        sheet = book.add_sheet("S")
        for *cell, code in cells:
            sheet.write(*cell, xlwt.easyxf(num_format_str=code))
        book.save(str(file))
    elif form == ".ods":
        write_ods(file, "".join(f"<table:table-row>{''.join(map(ods_cell, row))}</table:table-row>" for row in rows))
    else:
        with file.open("w", encoding="utf-8", newline="") as text:
            writer = csv.writer(text, delimiter=form, quoting=csv.QUOTE_ALL if form == " " else csv.QUOTE_MINIMAL)
            writer.writerows([cell.shown for cell in row] for row in rows)


def read_xlsx(file):
    """Return by reference each cell's text, or its number and format."""
    with zipfile.ZipFile(file) as archive:
        parts = ("worksheets/sheet1", "sharedStrings", "styles")
        sheet, texts, styles = (ET.fromstring(archive.read(f"xl/{name}.xml")) for name in parts)
    assert sheet.find(".//{*}f") is None  # no formula
    codes = {"0": "General", "1": "0", "2": "0.00", "4": "#,##0.00"}
    codes |= {each.get("numFmtId"): each.get("formatCode") for each in styles.iterfind(".//{*}numFmt")}
    formats = [codes[style.get("numFmtId")] for style in styles.find("{*}cellXfs")]
    return {
        cell.get("r"): texts[int(cell[0].text)][0].text
        if cell.get("t") == "s"
        else (float(cell[0].text), formats[int(cell.get("s", 0))])
        for cell in sheet.iterfind(".//{*}c")
    }


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    """A function that runs the command, and one that predicts for a single weight."""
    folder = tmp_path_factory.mktemp("predictions")
    (folder / "schema.yaml").write_text(SCHEMA)

    def run(data, out):
        options = ["--data", data, "--out", out, "--number", 0, "--profile", folder / "net/org1"]
        done = CliRunner().invoke(main, ["models", "predict", "costs", *map(str, options)], catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return out

    with fl.local_network(["North"], directory=folder / "net") as network:
        me = network["North"]
        me.create_task("costs", {"kind": "numpy-mlp"}, data=str(folder / "schema.yaml"), rounds=1)
        initial = me.model("costs", 0)
        yield run, lambda weight: me.predict(initial, {"weight": weight})["cost"]


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(times(1, 25)))
@pytest.mark.parametrize(("form", "mark"), FORMS)
def test_each_cell_is_unchanged_and_each_prediction_is_a_number(model, tmp_path, form, mark, seed):
    run, predict = model
    draw, is_text = random.Random(f"{form}{mark}{seed}"), len(form) == 1
    rows = [drawn_row(draw, mark) for _ in range(15)]
    write(file := tmp_path / f"new{'.txt' if is_text else form}", [[*map(Cell, HEADER)], *rows], form)
    predictions = pytest.approx([predict(row[-1].value) for row in rows], abs=0.07)  # The network has 32 bits.

    text = pd.read_csv(
        run(file, tmp_path / "out.csv"),
        sep=form if is_text else ",",
        decimal=mark,
        dtype=dict.fromkeys(HEADER, str),
        na_filter=False,
    )
    assert text[HEADER].to_numpy().tolist() == [
        ["'" * (cell.shown in FORMULAS) + cell.shown for cell in row] for row in rows
    ]
    assert text["cost: predicted"].tolist() == predictions

    cells = read_xlsx(run(file, tmp_path / "out.xlsx"))
    assert [cells[f"J{number + 2}"][0] for number in range(len(rows))] == predictions
    for number, row in enumerate(rows, 2):
        for letter, name, cell in zip("ABCDEFGHI", HEADER, row, strict=True):
            stays_text = cell.value is None or (is_text and name in ("code", "day"))
            value = (cell.value - date(1899, 12, 30)).days if name == "day" else cell.value
            assert cells.get(f"{letter}{number}", "") == (cell.shown if stays_text else (value, cell.code))


def test_a_row_that_is_no_record_stays_without_a_prediction(model, tmp_path):
    (tmp_path / "new.csv").write_text("name;weight;fee\nA;70;1.5\nB;80;2.5\nC;;3.5\nTotal;150;7.5\n")
    lines = model[0](tmp_path / "new.csv", tmp_path / "out.csv").read_text("utf-8-sig").splitlines()

    assert lines[3:] == ["C;;3.5;", "Total;150;7.5;"]
    assert float(lines[1].split(";")[3]) == pytest.approx(model[1](70), abs=0.07)  # with a point, as the fees have
