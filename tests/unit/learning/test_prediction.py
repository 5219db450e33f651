"""Predictions of a committed model for single records and for tables."""

import math

import numpy as np
import pandas as pd
import pytest
from specifications import specification

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.data import DataSpec, ReadingOptions, read_schema
from fabric_fl.learning import DataError, ModelError, SavedModel, TrainingTask, describe_mlp
from fabric_fl.learning.models.model_file import example_record, save_model
from fabric_fl.learning.models.prediction import in_input_form, predict, predict_table
from fl_chaincode import canonical
from fl_chaincode.training import spec_parser

SCHEMA = """\
columns:
- {name: age, kind: number, unit: years, low: 18, high: 100}
- {name: glucose, kind: number, unit: mg/dl, units: {mmol/l: 18}, low: 30, high: 900, if_missing: flag}
- {name: sick, kind: yes-no}
target: sick
"""
ROWS = "name,age,glucose,sick\nA.,59,180,\nB.,,90,\nC.,61,,perhaps\n"


@pytest.fixture
def model(tmp_path):
    """A task and a model that says 1 / (1 + exp(-x)), where x is the scaled age."""
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    schema = read_schema(tmp_path / "schema.yaml")
    described = describe_mlp([schema.width, 1])
    weights = [np.zeros(array.shape, np.float32) for array in described.initial.tensors.arrays()]
    next(array for array in weights if array.ndim == 2)[0, 0] = 1
    model = ModelBlob(Tensors.in_order(list(zip(described.initial.tensors.names, weights, strict=True))))
    data = DataSpec(schema).to_text()
    task = TrainingTask(described.kind, described.architecture, described.loss, "sgd", "0.1", 1, 16, 10_000, data=data)
    return task, model


def probability(age):
    return 1 / (1 + math.exp(-(age - 59) / 20.5))  # without counts: the middle and a quarter of 18 to 100


def test_predict_table_ignores_extra_columns_and_gives_nan_for_incomplete_rows(model, tmp_path):
    (tmp_path / "new.csv").write_text(ROWS)
    table, predictions = predict_table(*model, tmp_path / "new.csv")
    assert table.rows.tolist() == [2, 3, 4]
    assert predictions["yes"] == pytest.approx([0.5, math.nan, probability(61)], nan_ok=True, rel=1e-6)
    assert in_input_form("new.csv", table, predictions)["row"] == [2, 3, 4]


@pytest.mark.parametrize(
    ("row", "says"),
    [
        ("540,100", "age: 1 of 3 values are not within 18 to 100 years and count as missing (rows 3)"),
        ("old,100", "row 3, age: is not a number"),
        ("54,about 100", "row 3, glucose: is not a number"),  # also where the model would take a missing value
        ("54,100,5", "row 3 has another number of cells than the header"),
        (",100", None),
    ],
)
def test_one_record_that_does_not_fit_stops_no_prediction_of_others(model, tmp_path, row, says):
    (tmp_path / "new.csv").write_text(f"age,glucose\n80,100\n{row}\n61,100\n")
    table, predictions = predict_table(*model, tmp_path / "new.csv")
    assert predictions["yes"] == pytest.approx([probability(80), math.nan, probability(61)], nan_ok=True, rel=1e-6)
    assert table.notes == ((says,) if says else ())


def test_a_column_of_which_most_does_not_fit_is_refused_with_its_rows(model, tmp_path):
    (tmp_path / "new.csv").write_text("age,glucose\n800,100\n540,90\n61,100\n")
    with pytest.raises(DataError, match=r"age: 2 of 3 values are not within 18 to 100 years \(rows 2, 3\)"):
        predict_table(*model, tmp_path / "new.csv")
    (tmp_path / "new.csv").write_text("age,glucose\nold,100\n")
    with pytest.raises(DataError, match="row 2, age: is not a number"):
        predict_table(*model, tmp_path / "new.csv")


def test_values_that_are_plausible_in_another_unit_ask_for_the_unit(model, tmp_path):
    (tmp_path / "new.csv").write_text("age,glucose\n80,5.5\n70,31\n61,33\n")
    with pytest.raises(DataError, match="as mmol/l they would be: --unit glucose=mmol/l"):
        predict_table(*model, tmp_path / "new.csv")
    table, _ = predict_table(*model, tmp_path / "new.csv", ReadingOptions(units={"glucose": "mg/dl"}))
    assert table.given("glucose").tolist() == [False, True, True]


def test_predictions_for_a_data_frame_keep_its_type_and_index(model):
    import polars as pl

    frame = pd.DataFrame({"age": [None, 80.0, None], "glucose": [None, 90, 100]}, index=["x", "y", "z"])
    predictions = in_input_form(frame, *predict_table(*model, frame))
    assert predictions.index.tolist() == ["x", "y", "z"]  # the first of which is empty
    assert predictions["yes"].tolist() == pytest.approx([math.nan, probability(80), math.nan], nan_ok=True, rel=1e-6)
    frame = pl.DataFrame({"age": [59], "glucose": [90]})
    assert in_input_form(frame, *predict_table(*model, frame))["no"].to_list() == [0.5]


def test_a_misspelt_header_never_counts_as_missing_values(model, tmp_path):
    (tmp_path / "new.csv").write_text("age,glucos\n59,180\n")
    with pytest.raises(DataError, match="no column for glucose"):
        predict_table(*model, tmp_path / "new.csv")
    _, predictions = predict_table(*model, tmp_path / "new.csv", ReadingOptions(absent=("glucose",)))
    assert np.array_equal(predictions["yes"], [0.5])


def test_predict_table_uses_the_organisations_usual_reading_options(model, tmp_path):
    usual = ReadingOptions(columns={"Alter": "age", "Krank": "sick"}, units={"glucose": "mmol/l"})
    (tmp_path / "new.csv").write_text("Alter,glucose\n80,10\n")
    table, predictions = predict_table(*model, tmp_path / "new.csv", usual=usual)
    assert predictions["yes"] == pytest.approx([probability(80)])
    assert table.values["glucose"].tolist() == [180]
    (tmp_path / "new.csv").write_text("age,glucose\n80,10\n")
    assert predict_table(*model, tmp_path / "new.csv", usual=usual)[1]["yes"] == pytest.approx([probability(80)])


def test_a_record_has_the_headers_of_the_organisations_own_file(model):
    own = ReadingOptions(columns={"Alter": "age", "Zucker (mmol/l)": "glucose"})
    assert predict(*model, {"Alter": 80, "Zucker (mmol/l)": 10}, own)["yes"] == pytest.approx(probability(80))
    assert predict(*model, {"age": 80, "glucose": 180}, own)["yes"] == pytest.approx(probability(80))
    with pytest.raises(DataError, match="no column 'Alter'"):
        predict(*model, {"Alter": 80})


def test_a_saved_model_predicts_without_a_network(model, tmp_path):
    task, weights = model
    about = {"kind": task.kind, "architecture": task.architecture, "loss": task.loss, "initial": "ab" * 32, "size": 9}
    spec = specification(model=about, data=task.data)
    record = spec_parser.specification("task", canonical.encode(spec).decode())
    path = save_model(tmp_path / "t1-2.flmodel", record, 2, weights, None)
    saved = SavedModel.load(path)
    assert (saved.task, saved.number) == (record, 2)
    example = example_record(record.to_json())
    assert example == {"age": 59, "glucose": 465}  # without counts: the middle of each range
    assert saved.predict(example) == {"yes": 0.5, "no": 0.5}
    assert saved.predict(pd.DataFrame([example] * 2))["yes"].tolist() == [0.5, 0.5]
    path.write_bytes(path.read_bytes()[:-30])
    with pytest.raises(ModelError, match="is not a model of fabric-fl, or is damaged"):
        SavedModel.load(path)
