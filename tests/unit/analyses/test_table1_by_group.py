"""Table 1 by group, against scipy on the pooled records."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from scipy import stats
from studies import run, schema, tables_of, told_in_threes

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.registry import new_study
from fabric_fl.data.analysis_plan import AnalysisPlan

pytestmark = pytest.mark.filterwarnings("ignore")  # of scipy

SCHEMA = """columns:
- {name: arm, kind: category, levels: [a, b, c]}
- {name: age, kind: number, unit: years, low: 0, high: 120}
- {name: smoker, kind: yes-no}
- {name: stage, kind: category, levels: [one, two, three]}
- {name: rare, kind: yes-no}
- {name: died, kind: yes-no}
target: died
"""


def people(arms=("a", "b")):
    random, frames = np.random.default_rng(4), []
    for _ in range(3):
        frame = pd.DataFrame({"arm": random.choice(arms, 300), "stage": random.choice(["one", "two", "three"], 300)})
        frame["age"] = random.normal(60, 12, 300).round().clip(20, 100) + 3 * (frame.arm == "b")
        frame["smoker"] = random.random(300) < np.where(frame.arm == "a", 0.3, 0.4)
        frame["rare"] = np.arange(300) < 4
        frame["died"] = random.random(300) < 0.3
        frames.append(frame)
    return frames


def described(frames, plan=None, by="arm", **options):
    tables = tables_of(frames, schema(SCHEMA))
    study = new_study("summary", {"organisations": 3, "by": by, **options}, replace(told_in_threes(tables), plan=plan))
    model, rounds = run(study, tables)
    assert rounds == 3
    return study.report(model), pd.concat(frames)


def cells(report, term, name):
    return {record["group"]: record[name] for record in report.records if record["term"] == term}


@pytest.mark.parametrize("arms", [("a", "b"), ("a", "b", "c")])
def test_means_shares_and_tests_are_those_of_the_pooled_records(arms):
    report, pooled = described(people(arms))
    ages = [pooled.age[pooled.arm == arm] for arm in arms]
    counts = pd.crosstab(pooled.arm, pooled.smoker)
    if len(arms) == 2:
        means, shares = stats.ttest_ind(*ages, equal_var=False).pvalue, stats.fisher_exact(counts)[1]
    else:
        means = None  # scipy has no Welch's F of several groups
        shares = stats.chi2_contingency(counts, correction=False)[1]

    for arm, age in zip(arms, ages, strict=True):
        assert cells(report, "age", "mean")[arm] == pytest.approx(age.mean())
        assert cells(report, "age", "deviation")[arm] == pytest.approx(age.std())
        assert cells(report, "age", "median")[arm] == pytest.approx(age.median(), abs=2)
        assert cells(report, "smoker: yes", "people")[arm] == pooled.smoker[pooled.arm == arm].sum()
    if means is not None:
        assert cells(report, "age", "p")["a"] == pytest.approx(means, rel=1e-6)
    assert cells(report, "age", "rank_p")["a"] == pytest.approx(stats.kruskal(*ages).pvalue, rel=0.5, abs=0.02)
    assert cells(report, "smoker: yes", "p")["a"] == pytest.approx(shares, rel=1e-6)
    stages = stats.chi2_contingency(pd.crosstab(pooled.arm, pooled.stage), correction=False)[1]
    assert cells(report, "stage: one", "p")["a"] == pytest.approx(stages, rel=1e-6)


def test_a_note_counts_the_people_who_lack_each_value():
    frames = people(("a", "b", "c"))
    assert "No value in this table is missing." in described(frames, columns=["age", "smoker"])[0].notes
    frames[0].loc[:6, "age"], frames[1].loc[:1, "stage"] = np.nan, None

    notes = described(frames)[0].notes

    assert "Records with a missing value: age 7, stage 2." in notes
    assert "Missing values of rare are not counted, because a cell has too few records." in notes


def test_no_cell_of_fewer_than_twenty_people_is_shown_or_can_be_derived():
    report, _ = described(people())
    lines = {line[0]: line[1:] for line in report.lines}
    assert lines["rare: yes"][0] == "fewer than 20 in a group"
    frames = people(("a", "b", "c"))
    for frame in frames:
        frame.loc[(frame.arm == "c") & (frame.stage == "three"), "stage"] = "one"
        frame.loc[frame.index[frame.arm == "c"][:3], "stage"] = "three"  # nine in all
    report, _ = described(frames)
    lines = {line[0]: line[1:] for line in report.lines}
    told = [name for name in ("stage: one", "stage: two", "stage: three") if not lines[name][2].startswith("fewer")]
    assert len(told) == 1  # of two the third one would follow


def test_randomised_groups_get_no_p_values():
    report, _ = described(people(), AnalysisPlan("Does b help?", about="arm", trial=True))

    assert report.header[-1].startswith("arm: c")
    assert all(record["p"] is None for record in report.records)


def test_table_1_rejects_a_numeric_grouping_column():
    with pytest.raises(StudyError, match="expected a category or a yes-no column"):
        described(people(), by="age")
