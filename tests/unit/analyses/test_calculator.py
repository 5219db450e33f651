"""The risk calculator gives the same prediction for each record as the model."""

import math
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from committedstudy import SCHEMA, patients, study
from studies import run, schema, tables_of

from fabric_fl.analyses.calculator import calculator_of
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.registry import analysis_of
from fabric_fl.data.values import missing_in

COUNTED = SCHEMA.replace("target: diabetes", "target: days")
STUDIES = {
    "logistic": ("logistic", {"columns": ["age", "stage", "age:age", "age:stage"]}, SCHEMA),
    "logistic of one level": ("logistic", {"columns": ["age", "stage"], "level": "common"}, SCHEMA),
    "the first logistic": ("logistic", {"columns": ["age", "stage"], "first": True}, SCHEMA),
    "linear": ("linear", {"columns": ["age", "stage"]}, COUNTED),
    "the first linear": ("linear", {"columns": ["age", "stage"], "first": True}, COUNTED),
    "poisson": ("poisson", {"columns": ["age"]}, COUNTED),
    "trees": ("trees", {"trees": 6, "depth": 3}, SCHEMA),
    "trees of a number": ("trees", {"trees": 6, "depth": 2}, COUNTED),
}


def slowly(it, values):
    """What static/calculator.js does, for one record."""

    def factor(part):
        kind, place, *numbers = part
        value = values[place]
        match kind:
            case "number":
                return 0.0 if value is None else (value - numbers[0]) / numbers[1]
            case "missing" | "known":
                return (value is None) == (kind == "missing")
            case "is" | "other":
                return (value == numbers[0]) == (kind == "is")
        return (value is not None and value >= numbers[0]) == (kind == "from")

    total = it.start + sum(weight * math.prod(map(factor, factors)) for weight, factors in it.parts)
    return {"share": 1 / (1 + math.exp(-total)), "times": math.exp(min(total, 700)), "sum": total}[it.curve]


@pytest.mark.parametrize("name", STUDIES)
def test_calculator_predicts_the_same_as_the_model_for_each_record(name):
    kind, fields, text = STUDIES[name]
    made, model = study(kind, text=text, **fields)
    if name == "trees":  # The best model can be one whose last tree lacks a level.
        made.rounds -= 1
        model, _ = run(made, tables_of([patients(site) for site in range(3)], schema(text)))
    frame = patients(5, 40).astype(object)
    if kind == "trees":
        frame.loc[:5, "age"] = ""
    (table,) = tables_of([pd.DataFrame(frame)], schema(text))
    (said, *_) = made.outputs(model, table).values()
    it = calculator_of(made, model)
    columns = [np.asarray(table.values[field.name]) for field in it.fields]
    for row in range(len(table)):
        values = [None if column[row] == missing_in(column) else int(column[row]) for column in columns]
        joined = [field.joined.get(value, value) for field, value in zip(it.fields, values, strict=True)]
        assert slowly(it, joined) == pytest.approx(said[row], rel=1e-9)


def test_calculator_range_excludes_tails_with_fewer_than_ten_people():
    made, model = study("logistic", columns=["age", "stage"])
    age, stage = calculator_of(made, model).fields
    counts = made.terms.counts["age"][1:]
    width = (100 - 18) / 64
    inside = [count for cell, count in enumerate(counts) if 18 + (cell + 1) * width > age.low]
    assert sum(counts) - sum(inside) < 10
    assert 20 <= age.low < 25
    assert 85 < age.high <= 90
    assert (stage.choices, stage.few) == (("I", "II", "III"), ())


@pytest.mark.parametrize(("kind", "fields"), [("cox", {"time": "days", "columns": ["age"]}), ("summary", {})])
def test_an_analysis_without_a_calculator_says_why(kind, fields):
    made, model = study(kind, **fields)
    with pytest.raises(StudyError, match="does not predict a person's own outcome"):
        analysis_of(kind, made.architecture, made.terms).calculator(model)


@pytest.mark.filterwarnings("ignore")  # of statsmodels
@pytest.mark.parametrize("fields", [{}, {"level": "common"}])
def test_the_interval_of_a_risk_is_that_of_the_pooled_records(fields):
    import statsmodels.formula.api as smf

    it = calculator_of(*study("logistic", columns=["age", "stage"], **fields))
    pooled = smf.logit("diabetes ~ age + stage", pd.concat(map(patients, range(3)))).fit(disp=False)
    for age, stage in ((25, 0), (55, 1), (60, 2), (85, 2)):
        person = pd.DataFrame({"age": [age], "stage": [it.fields[1].choices[stage]]})
        terms = [
            1,
            *(slowly(replace(it, curve="sum", start=0, parts=((1, each),)), (age, stage)) for _, each in it.parts),
        ]
        expected = pooled.get_prediction(person, which="linear").se[0]
        assert math.sqrt(terms @ np.array(it.covariance) @ terms) == pytest.approx(expected, rel=0.03)


@pytest.mark.parametrize("name", ["the first logistic", "linear", "trees"])
def test_calculators_of_other_models_have_no_interval(name):
    kind, fields, text = STUDIES[name]
    assert calculator_of(*study(kind, text=text, **fields)).covariance == ()
