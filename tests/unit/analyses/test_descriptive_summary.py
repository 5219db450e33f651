"""The descriptive summary excludes no records, and is compared with pandas on the pooled records."""

import re

import numpy as np
import pandas as pd
import pytest
from studies import run, schema, tables_of, told_in_threes

from fabric_fl.analyses.descriptive.summary import Description

PATIENTS = """
columns:
- {name: age, kind: number, unit: years, low: 0, high: 120}
- {name: pressure, kind: number, low: 0, high: 300, if_missing: flag}
- {name: ward, kind: category, levels: [north, south, isle]}
- {name: shock, kind: yes-no}
- {name: hiv, kind: yes-no}
- {name: died, kind: yes-no}
target: died
"""


@pytest.fixture(scope="module")
def patients():
    """Three hospitals with 22 patients in shock, 6 with HIV and 7 in a small ward; a third has no known pressure."""
    random, frames = np.random.default_rng(4), []
    for shock, hiv, isle in ((9, 1, 3), (7, 3, 3), (6, 2, 1)):
        row = np.arange(150)
        pressure = pd.Series(random.integers(90, 180, 150)).where(row % 3 > 0)
        frame = pd.DataFrame({"age": random.integers(40, 90, 150), "pressure": pressure})
        frame["ward"] = np.where(row < isle, "isle", random.choice(["north", "south"], 150))
        frames.append(frame.assign(shock=row < shock, hiv=row >= 150 - hiv, died=random.random(150) < 0.4))
    frames[0]["age"] = frames[0]["age"].astype(float)
    frames[0].loc[100, "age"] = np.nan
    return frames


@pytest.fixture(scope="module")
def described(patients):
    tables = tables_of(patients, schema(PATIENTS))
    study = Description("summary", {"organisations": 3}, told_in_threes(tables))
    model, _ = run(study, tables)
    return study, study.report(model), pd.concat(patients)


def test_means_shares_and_correlations_are_those_of_the_pooled_records(described):
    _, report, people = described
    told = {record["term"]: record for record in report.records}
    assert report.title == "450 records of 3 organisations. The number of excluded people was not recorded."
    assert told["pressure"]["mean"] == pytest.approx(people.pressure.mean(), rel=1e-10)
    assert told["pressure"]["deviation"] == pytest.approx(people.pressure.std(), rel=1e-10)
    assert (told["pressure"]["known"], told["pressure"]["missing"]) == (300, 150)
    died = people.died.astype(float)
    assert told["pressure"]["r died: yes"] == pytest.approx(people.pressure.corr(died), abs=1e-10)
    assert told["shock: yes"]["mean"] == pytest.approx(22 / 450, rel=1e-10)
    assert told["shock: yes"]["r died: yes"] == pytest.approx(people.shock.astype(float).corr(died), abs=1e-10)


def test_small_counts_are_shown_as_fewer_than_20_and_never_as_zero(described):
    _, report, _ = described
    lines = {line[0]: line for line in report.lines}
    assert lines["hiv: yes"][2:4] == ("-", "fewer than 20")
    assert lines["ward: isle"][2:4] == ("-", "fewer than 20")
    assert lines["shock: yes"][2] == "4.9%"
    assert any(re.fullmatch(r"ward: (north|south) includes [369] or so of isle\.", note) for note in report.notes)
    assert not any(cell == "0.0%" for line in report.lines for cell in line)


def test_single_missing_value_is_imputed_with_the_hospitals_mean(described, patients):
    study, report, _ = described
    filled = pd.concat([frame.age.fillna(frame.age.mean()) for frame in patients])
    told = next(record for record in report.records if record["term"] == "age")
    assert told["mean"] == pytest.approx(filled.mean(), rel=1e-10)
    assert any("lack a value in age" in note for note in report.notes)
    assert study.rounds == 2


def test_after_the_first_round_there_is_no_table_yet(patients):
    tables = tables_of(patients, schema(PATIENTS))
    study = Description("summary", {"organisations": 3}, told_in_threes(tables))
    first, _ = run(study, tables, lambda _: True)
    assert study.report(first).title == "The data are counted, and not added up yet (round 1)."
