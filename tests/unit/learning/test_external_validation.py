"""A committed model on an organisation's own table with answers."""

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


def test_a_table_with_answers_is_compared_with_what_the_model_says(tmp_path):
    file = tmp_path / "own.csv"
    table = patients(9).astype(object)
    table.loc[0, "age"] = "old"
    table.loc[1, "diabetes"] = ""
    table.to_csv(file, index=False, sep=";")
    made, notes = check_model(*trained("logistic"), file)
    assert (made.records, made.cases) == (298, int(patients(9).diabetes[2:].sum()))
    assert made.pairs > 85  # 1/(1 + exp(-x/10)) of ages from 20 to 90
    assert made.said == pytest.approx(made.seen, abs=8)
    assert notes[-1] == "2 of 300 records are excluded, because they lack a value or have one that does not fit."


def test_a_cox_model_is_checked_by_who_had_the_answer_first():
    made, _ = check_model(*trained("cox", time="days"), patients(9))
    assert (made.said, made.seen) == (None, None)
    assert made.pairs > 90  # whoever is older is diabetes earlier


def test_an_answer_that_is_a_number_is_refused_with_another_way():
    task, model = trained("logistic")
    about = {"data": task.data.replace('"target":"diabetes"', '"target":"age"')}
    with pytest.raises(DataError, match="age is of the kind number") as caught:
        check_model(TrainingTask(**vars(task) | about), model, patients(9))
    assert "models predict" in caught.value.remedy


def test_columns_that_the_model_does_not_read_may_be_missing():
    whole, part = patients(9), patients(9)[["age", "diabetes"]]
    assert check_model(*trained("logistic"), part) == check_model(*trained("logistic"), whole)


def test_a_table_without_the_answer_says_what_is_missing():
    with pytest.raises(DataError, match="no column for diabetes"):
        check_model(*trained("logistic"), patients(9).drop(columns="diabetes"))
