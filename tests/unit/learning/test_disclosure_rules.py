"""An organisation's own disclosure rules: warnings before it joins an analysis, and analyses that it rejects."""

import numpy as np
import pandas as pd
import pytest
from hospitals import Hospitals, at_each
from logged import warning_texts
from ownstudies import Organisation

from fabric_fl.disclosure.records.rules import OwnRules
from fabric_fl.learning import DataError

SCHEMA = """
columns:
- {name: age, kind: number, low: 0, high: 120}
- {name: smoker, kind: yes-no}
- {name: diabetes, kind: yes-no}
- {name: dialysis, kind: yes-no}
- {name: ill, kind: yes-no}
target: ill
group: {name: patient}
"""
MARKS = ["smoker", "diabetes", "dialysis"]


def people():
    """Sixty patients without any property but for a smoker on dialysis, and a diabetic."""
    table = pd.DataFrame({"patient": [f"P{number}" for number in range(60)], "age": np.arange(60) + 30})
    for name in MARKS:
        table[name] = "no"
    table["ill"] = ["yes", "no"] * 30
    table.loc[7, ["smoker", "dialysis"]] = "yes"
    table.loc[9, "diabetes"] = "yes"
    return table


def test_unique_patients_cause_a_warning_before_joining(tmp_path, caplog):
    hospital = Organisation(tmp_path, SCHEMA)
    study = hospital.task("risk", "logistic", columns=["age", *MARKS])
    hospital.trainer(people())._records(study)
    assert warning_texts(caplog) == [
        "2 people in your table are unique in their combination of smoker, diabetes and dialysis. "
        "A reader of the ledger can find that out, and perhaps their age."
    ]


def test_uniqueness_warning_counts_a_patient_with_two_records_once(tmp_path, caplog):
    hospital, table = Organisation(tmp_path, SCHEMA), people()
    table = pd.concat([table, table[7:8]])
    hospital.trainer(table)._records(hospital.task("risk", "logistic", columns=["age", *MARKS]))
    assert "2 people in your table are unique" in caplog.text


def test_rule_against_unique_patients_rejects_such_an_analysis(tmp_path):
    hospital = Organisation(tmp_path, SCHEMA, OwnRules(alone=0))
    with pytest.raises(DataError, match="2 people in your table are unique in their combination") as refused:
        hospital.send(people(), hospital.task("risk", "logistic", columns=["age", *MARKS]))
    assert refused.value.code == "FL-DATA-ALONE"
    assert len(hospital.send(people(), hospital.task("age", "logistic", columns=["age"]))) == 60


def test_a_job_joins_only_if_its_organisation_allows_so_many_unique_patients(tmp_path, worker):
    hospitals, tables = Hospitals(tmp_path, worker), at_each(30, 1, "stay", "age")
    tables["Org2MSP"]["sex"] = ["f"] + ["m"] * 29
    hospitals.submit(hospitals.count(hospitals.send("stay", None, tables, kind="linear")))

    hospitals.rules = OwnRules(alone=0)
    with pytest.raises(DataError, match=r"1 person in your table is unique .* allows nobody"):
        hospitals.join("stay")
    hospitals.rules = OwnRules(alone=1)
    hospitals.join("stay")


def test_a_job_joins_only_if_the_tasks_minimum_count_is_at_least_its_organisations(tmp_path, worker):
    hospitals = Hospitals(tmp_path, worker)
    hospitals.submit(hospitals.count(hospitals.send("stay", None, at_each(30, 1, "stay", "age"), kind="linear")))

    hospitals.rules = OwnRules(least=11)
    with pytest.raises(DataError, match=r"has `least: 10` in its schema, and your participant\.json asks for 11"):
        hospitals.join("stay")
    hospitals.rules = OwnRules(least=10)
    hospitals.join("stay")


def test_small_minimum_count_is_an_error_unless_the_own_rule_is_as_small(tmp_path):
    small = Organisation(tmp_path, SCHEMA + "least: 5\n").terms.schema
    with pytest.raises(DataError, match="the default is 10"):
        OwnRules().require_least(small, "risk")
    with pytest.raises(DataError, match="asks for 10"):
        OwnRules(least=10).require_least(small, "risk")
    OwnRules(least=5).require_least(small, "risk")


def test_rare_values_among_new_patients_cause_a_warning(tmp_path, caplog):
    hospital, table = Organisation(tmp_path, SCHEMA), people()
    table.loc[55, "smoker"] = "yes"
    hospital.send(table[:45], hospital.task("spring", "logistic", columns=["age", "smoker"]))
    caplog.clear()
    hospital.send(table, hospital.task("autumn", "logistic", columns=["age", "smoker"]))
    assert warning_texts(caplog)[-1] == (
        "Only one or two of the 15 new people in your table have smoker: yes. Comparing this analysis with spring "
        "can reveal "
        "more about them."
    )
