"""Kaplan-Meier curves by group that exclude no records, compared with lifelines on the pooled records."""

import re

import numpy as np
import pandas as pd
import pytest
from studies import lifelines, run, schema, tables_of, told_in_threes

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.legacy.survival import Survival
from fabric_fl.analyses.registry import new_study, read_study
from fabric_fl.analyses.survival.pooled_km import Curves

pytestmark = pytest.mark.filterwarnings("ignore")  # of the program that is compared with

PATIENTS = """
columns:
- {name: week, kind: number, unit: weeks, low: 0, high: 52}
- {name: shock, kind: yes-no}
- {name: ward, kind: category, levels: [north, south, isle]}
- {name: died, kind: yes-no}
target: died
"""


def patients(shock=(9, 7, 6)):
    """Three hospitals with so many patients in shock, and one or two in a small ward."""
    random, frames = np.random.default_rng(3), []
    for size in shock:
        row = np.arange(120)
        ward = np.where(row > 117, "isle", np.where(row % 3 > 0, "north", "south"))
        died = random.random(120) < np.where(row < size, 0.8, 0.3)
        frames.append(
            pd.DataFrame({"week": random.integers(1, 52, 120), "shock": row < size, "ward": ward, "died": died})
        )
    return frames


def curves(frames, by):
    tables = tables_of(frames, schema(PATIENTS))
    study = Curves("survival", {"organisations": 3, "time": "week", "by": by}, told_in_threes(tables))
    first, _ = run(study, tables, lambda _: True)
    assert study.report(first).title == "The groups are counted, and not their events yet (round 1)."
    model, _ = run(study, tables)
    return study.report(model)


def test_group_that_is_small_in_each_hospital_gets_its_own_curve():
    people = pd.concat(patients())
    report = curves(patients(), "shock")
    in_shock = people[people.shock]
    pool = lifelines.KaplanMeierFitter().fit(in_shock.week, in_shock.died).survival_function_["KM_estimate"]
    told = {record["time"]: record["survival"] for record in report.records if record["group"] == "shock: yes"}
    assert len(in_shock) == 22
    assert told == pytest.approx({time: pool[time] for time in told}, abs=1e-12)
    test = lifelines.statistics.multivariate_logrank_test(people.week, people.shock, people.died)
    assert report.facts["log_rank_p"] == pytest.approx(test.p_value, rel=1e-9)


def test_small_group_is_merged_into_the_largest_one():
    report = curves(patients(), "ward")
    assert report.facts["records"] == 360
    assert [line[0] for line in report.lines] == ["ward: north", "ward: south"]
    assert re.fullmatch(r"ward: north includes [369] or so of isle\.", report.notes[-1])  # there are six
    people = pd.concat(patients())
    north = people[people.ward != "south"]
    pool = lifelines.KaplanMeierFitter().fit(north.week, north.died).survival_function_["KM_estimate"]
    told = {record["time"]: record["survival"] for record in report.records if record["group"] == "ward: north"}
    assert told == pytest.approx({time: pool[time] for time in told}, abs=1e-12)


def test_one_overall_curve_is_reported_if_only_one_group_is_large_enough():
    report = curves(patients((3, 2, 1)), "shock")
    assert [line[0] for line in report.lines] == ["all"]
    assert report.notes[-1] == "There is one curve: of the groups of shock only one has 20 records or more."


def test_only_curves_by_group_need_a_round_of_counts():
    terms = told_in_threes(tables_of(patients(), schema(PATIENTS)))
    fields = {"organisations": 3, "time": "week", "step": 1}
    by_shock = new_study("survival", fields | {"by": "shock"}, terms)
    assert type(read_study("survival", by_shock.architecture, terms)) is Curves
    assert type(new_study("survival", fields, terms)) is Survival
    with pytest.raises(StudyError, match="by is 'week'; expected a category"):
        new_study("survival", fields | {"by": "week"}, terms)
