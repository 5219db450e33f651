"""A regression's formula, beside a drawn table in a spreadsheet, gives what `models predict` gives for that table."""

import json
import re
from dataclasses import replace
from functools import cache

import numpy as np
import pandas as pd
import pytest
import spreadsheets
from studies import counted, run, schema, tables_of, told_in_threes

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.analyses.linked import report as linked
from fabric_fl.analyses.linked.columns import LinkedDesign
from fabric_fl.analyses.registry import new_study, study_class
from fabric_fl.analyses.regression.design_matrix import Factor, Term
from fabric_fl.analyses.regression.formula import Sheet
from fabric_fl.cli.results import _print_formula
from fabric_fl.data import DataSpec
from fabric_fl.data.formats.export import csv_line, formula_with_decimal_commas, write_workbook
from fabric_fl.data.reader import read_new_records
from fabric_fl.learning import TrainingTask
from fabric_fl.learning.models.prediction import predict_table

SCHEMA = """\
missing: ["?"]
columns:
- {name: age, kind: number, low: 18, high: 100}
- {name: "bmi #1", kind: number, low: 10, high: 60, decimals: 1, if_missing: flag, missing: ["999", refused]}
- name: stage
  kind: category
  levels: [{name: "1", aliases: [I]}, {name: "2", aliases: [II, "2.5"]}, {name: "3", aliases: [III]}, "4"]
  join: {"4": "2"}
- {name: ward, kind: category, levels: [North, {name: "7", aliases: ['the "new" one']}, {name: other, aliases: ["*"]}]}
- {name: smoker, kind: yes-no, means_yes: [current, "2"], means_no: [never], if_missing: flag}
- {name: days, kind: number, low: 0, high: 400}
"""
TARGETS = {
    "linear": "{name: outcome, kind: number, low: -500, high: 500, decimals: 1}",
    "logistic": "{name: outcome, kind: yes-no}",
    "poisson": "{name: outcome, kind: number, low: 0, high: 100}",
    "cox": "{name: outcome, kind: yes-no}",
}
COLUMNS = ["age", "bmi #1", "stage", "ward", "smoker", "age:smoker"]
CELLS = {  # The usual cells of each column, and rare ones, for most of which there is no prediction.
    "age": ([18, 33, 47, "52", 61.4, 39.6, 78, 100], [None, 17, 140, "old", "?"]),
    "bmi #1": ([19.5, 24, "31.2", 27.26, None, None, 999, "refused", "?", "NA", 61], ["heavy"]),
    "stage": ([1, "1", "I", "i", 2, "2", "II", 2.5, 3, " 3 ", "III", 4, "4"], [None, 5, "IV", "?"]),
    "ward": (["North", "NORTH", " north", 7, "7", "7.0", 'the "new" one', "other", "West", 8], [None, "?", "nan"]),
    "smoker": ([0, 1, "0", "1", 2, "yes", "No", "ja", "N", "current", "never", None, "?", "n/a"], ["sometimes", 3]),
    "days": ([1, 30, "200", 365], [None, 401]),
}
VALUES = [f"laboratory_value_{number:02}" for number in range(20)]
ANSWERS = [f"diagnosis_{number:02}" for number in range(12)]
LIBREOFFICE = pytest.param(spreadsheets.with_libreoffice, marks=pytest.mark.release)
ENGINES = pytest.mark.parametrize("engine", [spreadsheets.with_python, LIBREOFFICE])


def drawn_rows(seed=0, count=200):
    random = np.random.default_rng(seed)

    def cell(usual, rare):
        choices = rare if random.random() < 0.05 else usual
        return choices[random.integers(len(choices))]

    return [{name: cell(*choices) for name, choices in CELLS.items()} for _ in range(count)]


def patients(kind, seed, count=400):
    random = np.random.default_rng(seed)
    age, bmi = random.integers(20, 90, count), random.normal(27, 4, count).round(1)
    stage, ward, smoker = random.integers(1, 4, count), random.integers(0, 3, count), random.integers(0, 2, count)
    stage[:1] = 4  # This level is too rare, and is merged into level 2.
    score = (age - 55) / 30 + (bmi - 27) / 10 + 0.5 * (stage - 2) + 0.3 * (ward - 1) + 0.6 * smoker
    outcomes = {"linear": (10 * score + random.normal(0, 5, count)).round(1), "poisson": random.poisson(np.exp(score))}
    return pd.DataFrame(
        {
            "age": age,
            "bmi #1": np.where(random.random(count) < 0.15, np.nan, bmi),
            "stage": stage,
            "ward": np.array(["North", "7", "South"])[ward],
            "smoker": np.where(random.random(count) < 0.15, "?", smoker.astype(str)),
            "days": random.integers(1, 400, count),
            "outcome": outcomes.get(kind, (random.logistic(size=count) < score) * 1),
        }
    )


@cache
def fitted(kind, *, is_legacy=False):
    """Return a regression's task, its model and its formula."""
    tables = tables_of(
        [patients(kind, site) for site in range(3)], schema(f"{SCHEMA}- {TARGETS[kind]}\ntarget: outcome")
    )
    options = {"organisations": 3, "columns": COLUMNS} | ({"time": "days"} if kind in ("poisson", "cox") else {})
    if is_legacy:
        study = study_class(kind, first=True)(kind, options, counted(tables))
    else:
        study = new_study(kind, options, told_in_threes(tables))
    model, _ = run(study, tables, lambda model: kind != "linear" and study.evaluate(model)["step"] <= 1e-5)
    task = TrainingTask(kind, study.architecture, "none", "sgd", "0.1", 1, 1, 10_000, data=study.terms.to_text())
    return task, ModelBlob(Tensors.in_order([("sums", model)])), study.report(model).formula


def workbook(rows, folder):
    write_workbook(folder / "new.xlsx", {"new": [list(rows[0]), *(row.values() for row in rows)]})
    return folder / "new.xlsx"


def predicted(task, model, rows, folder):
    """Return the numbers of `models predict`, before it rounds them to four digits."""
    return next(iter(predict_table(task, model, workbook(rows, folder))[1].values()))


@ENGINES
def test_each_cell_is_the_prediction_or_an_error_if_there_is_none(engine, tmp_path):
    rows = drawn_rows()
    regressions = [fitted("poisson"), fitted("logistic", is_legacy=True)]
    if engine is spreadsheets.with_libreoffice:
        regressions = [fitted(kind, is_legacy=is_legacy) for kind in TARGETS for is_legacy in (False, True)]

    results = engine([(formula, rows) for _, _, formula in regressions], tmp_path)

    for (task, model, _), cells in zip(regressions, results, strict=True):
        expected = predicted(task, model, rows, tmp_path)
        assert 10 < np.isnan(expected).sum() < 60
        np.testing.assert_allclose(cells, expected, rtol=0, atol=1e-9, equal_nan=True, err_msg=task.kind)


@ENGINES
def test_with_decimal_commas_no_cell_is_wrong_and_tidy_rows_have_a_number(engine, tmp_path):
    task, model, formula = fitted("poisson")
    rows = [row for row in drawn_rows(1) if not {61.4, 39.6, 27.26} & {*row.values()}]  # It does not round.
    with_commas = formula_with_decimal_commas(formula)
    assert set(re.findall(r"([A-Z]+)\(", with_commas)) == {"EXP", "LOWER", "TRIM"}
    assert "." not in re.sub('"[^"]*"', "", with_commas)

    (cells,) = np.array(engine([(with_commas.replace(",", "."), rows)], tmp_path))

    is_untidy = [row["stage"] == " 3 " or row["bmi #1"] in ("refused", "?", "NA") for row in rows]
    expected = np.where(is_untidy, np.nan, predicted(task, model, rows, tmp_path))
    np.testing.assert_allclose(cells, expected, rtol=0, atol=1e-9, equal_nan=True)


@ENGINES
@pytest.mark.parametrize("kind", ["linear", "logistic"])
def test_the_points_of_a_linked_analysis_add_up_to_its_linear_predictor(engine, kind, tmp_path):
    whole = schema(f"{SCHEMA}- {TARGETS[kind]}\ntarget: outcome")
    cuts = {"age": {"cuts": ["40", "60"]}, "bmi #1": {"cuts": ["25"]}, "days": {"usual": ["50", "300"]}}
    cuts["outcome"] = {"usual": ["-10", "10"]} if kind == "linear" else {}
    columns = [
        column.to_json() | {"from": "Bank" if place < 3 else "Insurer"} | cuts.get(column.name, {})
        for place, column in enumerate(whole.columns)
    ]
    parts = [{"from": name, "records": 500, "people": {"nr": "Nr"}, "missing": ["?"]} for name in ("Bank", "Insurer")]
    link = {"words": {"nr": "number"}, "by": [["nr"]]}
    data = {"columns": columns, "target": "outcome", "parts": parts, "link": link, "numbers": "trusted"}
    design = LinkedDesign(kind, {}, DataSpec.from_text(json.dumps(data)))
    size, rows = len(design.predictors), drawn_rows()
    fit = linked.Fit(500, 0.0, np.random.default_rng(0).normal(size=size), np.eye(size), np.ones(size, bool))
    formulas = [line.partition(": ")[2] for line in linked._formula(design, fit, {}).splitlines()[:2]]

    points = np.sum(engine([(formula, rows) for formula in formulas], tmp_path), axis=0)

    table, is_unfit = read_new_records(workbook(rows, tmp_path), replace(whole, columns=whole.features))
    is_complete = np.all([table.given(column.name) for column in whole.features if not column.flagged], axis=0)
    expected = design.predictors.matrix(design._levelled(table)) @ fit.beta
    if kind == "linear":
        center, scale = map(float, design.terms.scaling["outcome"])
        expected = expected * scale + center
    expected[is_unfit | ~is_complete] = np.nan
    np.testing.assert_allclose(points, expected, rtol=0, atol=1e-9, equal_nan=True)


def formula_of_answers(count):
    names = [f"question {number}" for number in range(count)]
    answers = schema(f"columns: {[{'name': name, 'kind': 'yes-no'} for name in ('y', *names)]}\ntarget: y")
    terms = [(0.5, Term((Factor(column, "level", level=1),))) for column in answers.features]
    return Sheet(answers).prediction("linear", None, terms, answers.features), names


def test_a_long_formula_fits_excel_without_the_rarer_words_which_become_errors(tmp_path, caplog):
    formula, names = formula_of_answers(20)
    rows = [dict.fromkeys(names, cell) for cell in (1, "no", "oui")]
    _print_formula(formula, "point")

    assert len(formula) <= 8192
    assert not caplog.records
    np.testing.assert_equal(spreadsheets.with_python([(formula, rows)], tmp_path), [[10, 0, np.nan]])


@cache
def wide_regression():
    """Return the task, the model and the formula of a regression with 20 values that may be missing, and 12 answers."""
    columns = [f"{{name: {name}, kind: number, low: 0, high: 100, if_missing: flag}}" for name in VALUES]
    columns += [f"{{name: {name}, kind: yes-no}}" for name in (*ANSWERS, "died")]
    frames = [pd.DataFrame(wide_rows(site, 900)) for site in range(3)]
    tables = tables_of(frames, schema(f"columns: [{', '.join(columns)}]\ntarget: died"))
    study = new_study("logistic", {"organisations": 3}, told_in_threes(tables))
    model, _ = run(study, tables, lambda model: study.evaluate(model)["step"] <= 1e-5)
    task = TrainingTask("logistic", study.architecture, "none", "sgd", "0.1", 1, 1, 10_000, data=study.terms.to_text())
    return task, ModelBlob(Tensors.in_order([("sums", model)])), study.report(model).formula


def wide_rows(seed, count):
    random = np.random.default_rng(seed)
    return [
        {name: None if random.random() < 0.1 else int(random.integers(100)) for name in VALUES}
        | {name: str(random.choice(["yes", "no"])) for name in (*ANSWERS, "died")}
        for _ in range(count)
    ]


@ENGINES
@pytest.mark.parametrize("decimal", ["point", "comma"])
def test_a_formula_of_32_columns_is_divided_into_cells_that_excel_accepts(engine, decimal, tmp_path, capsys, caplog):
    task, model, formula = wide_regression()
    rows = wide_rows(9, 20)
    rows[0][VALUES[19]], rows[1][ANSWERS[0]], rows[2][VALUES[0]] = "high", "perhaps", 140
    expected = predicted(task, model, rows, tmp_path)
    _print_formula(formula, decimal)
    printed = capsys.readouterr().out

    for line in (printed.replace(",", ".") if decimal == "comma" else printed).splitlines():
        header, _, cell = line.partition(": ")
        assert len(cell) <= 8192
        (results,) = engine([(cell, rows)], tmp_path)
        rows = [
            row | {header: "#VALUE!" if np.isnan(value) else value} for row, value in zip(rows, results, strict=True)
        ]

    assert not caplog.records
    assert [header for header in rows[0] if header.startswith("p")] == ["part 1", "part 2", "prediction"]
    assert np.isnan(expected).sum() == 2
    np.testing.assert_allclose(results, expected, rtol=0, atol=1e-9, equal_nan=True)


def test_a_column_with_too_many_levels_for_one_cell_gets_a_warning(caplog):
    levels = [f"district {number}" for number in range(250)]
    table = schema(
        f"columns: [{{name: y, kind: yes-no}}, {{name: district, kind: category, levels: {levels}}}]\ntarget: y"
    )

    _print_formula(Sheet(table).prediction("linear", None, [], table.features), "point")

    assert [record.code for record in caplog.records] == ["FL-WARN-LONG-FORMULA"]


@pytest.mark.parametrize(("header", "is_exact"), [("\u202b\u05d2\u05d9\u05dc\u202c", True), ("age\u202e", False)])
def test_a_header_keeps_its_closed_marks_of_direction_and_others_get_a_warning(header, is_exact, capsys, caplog):
    _print_formula(f"=2*[@[{header}]]", "point")

    assert (header in capsys.readouterr().out) == (header in csv_line(header, 1)) == is_exact
    assert [record.code for record in caplog.records] == ([] if is_exact else ["FL-WARN-FORMULA-NAME"])
