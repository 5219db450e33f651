"""External validation: a committed model, evaluated on an organisation's own table with outcomes."""

from functools import cache

import pytest
from committedstudy import patients, study

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.analyses.jobs.external_validation import check_model
from fabric_fl.learning import DataError, TrainingTask


@cache
def trained(kind, **fields):
    made, model = study(kind, columns=["age"], **fields)
    task = TrainingTask(kind, made.architecture, "none", "sgd", "1", 1, 1, 1, data=made.terms.to_text())
    return task, ModelBlob(Tensors.in_order([("sums", model)]))


def test_check_model_reports_concordance_calibration_and_excluded_records(tmp_path):
    file = tmp_path / "own.csv"
    table = patients(9).astype(object)
    table.loc[0, "age"] = "old"
    table.loc[1, "diabetes"] = ""
    table.to_csv(file, index=False, sep=";")
    made, notes = check_model(*trained("logistic"), file)
    assert (made.records, made.cases) == (298, int(patients(9).diabetes[2:].sum()))
    assert made.pairs > 85  # 1/(1 + exp(-x/10)) of ages from 20 to 90
    assert made.said == pytest.approx(made.observed, abs=8)
    assert notes[-1] == "2 of 300 records are excluded, because they lack a value or have one that does not fit."


def test_check_model_reports_only_concordance_for_a_cox_model():
    made, _ = check_model(*trained("cox", time="days"), patients(9))
    assert (made.said, made.observed) == (None, None)
    assert made.pairs > 90  # whoever is older is diabetes earlier


def test_check_model_rejects_a_numeric_outcome_and_suggests_predict():
    task, model = trained("logistic")
    about = {"data": task.data.replace('"target":"diabetes"', '"target":"age"')}
    with pytest.raises(DataError, match="age is of the kind number") as caught:
        check_model(TrainingTask(**vars(task) | about), model, patients(9))
    assert "models predict" in caught.value.remedy


def test_columns_that_the_model_does_not_read_may_be_missing():
    whole, part = patients(9), patients(9)[["age", "diabetes"]]
    assert check_model(*trained("logistic"), part) == check_model(*trained("logistic"), whole)


def test_check_model_names_a_missing_outcome_column():
    with pytest.raises(DataError, match="no column for diabetes"):
        check_model(*trained("logistic"), patients(9).drop(columns="diabetes"))
