"""Curves and the log-rank test from counts, compared with lifelines on the pooled records."""

import numpy as np
import pandas as pd
import pytest
from studies import counted, lifelines, run, schema, tables_of

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.legacy.survival import Survival
from fabric_fl.analyses.survival.kaplanmeier import log_rank

pytestmark = pytest.mark.filterwarnings("ignore")

TERMS = """
columns:
- {name: week, kind: number, unit: weeks, low: 0, high: 52}
- name: group
  kind: category
  levels: [a, b, c]
- {name: arrest, kind: yes-no}
target: arrest
"""


@pytest.fixture(scope="module")
def people():
    records = lifelines.datasets.load_rossi()
    return records.assign(group=np.where(records["age"] < 21, "a", np.where(records["age"] < 27, "b", "c")))


@pytest.fixture(scope="module")
def tables(people):
    return tables_of([people[people.index % 3 == site] for site in range(3)], schema(TERMS))


def test_curves_are_those_of_lifelines(people, tables):
    study = Survival("survival", {"organisations": 3, "time": "week", "by": "group"}, counted(tables))
    model, rounds = run(study, tables)
    assert rounds == 1
    for curve in study.curves(model):
        chosen = people[people["group"] == curve.group.removeprefix("group: ")]
        pool = lifelines.KaplanMeierFitter().fit(chosen["week"], chosen["arrest"])
        assert len(chosen) == curve.at_risk[0]
        times = pool.survival_function_.index.to_numpy().astype(int)
        assert np.abs(curve.survival[times] - pool.survival_function_.to_numpy()[:, 0]).max() < 2e-15
        ends = pool.confidence_interval_.to_numpy()
        np.testing.assert_allclose(np.column_stack([curve.low, curve.high])[times], ends, atol=1e-12)


def test_the_log_rank_test_is_that_of_lifelines(people, tables):
    study = Survival("survival", {"organisations": 3, "time": "week", "by": "group"}, counted(tables))
    model, _ = run(study, tables)
    pool = lifelines.statistics.multivariate_logrank_test(people["week"], people["group"], people["arrest"])
    chi_squared, freedom = log_rank(study.counts(model))
    assert (chi_squared, freedom) == (pytest.approx(pool.test_statistic, rel=1e-13), 2)
    report = study.report(model)
    assert report.facts["log_rank_p"] == pytest.approx(pool.p_value, rel=1e-10)
    assert report.title == "arrest: 432 records of 3 organisations, 114 yes"
    assert report.header == ("", "10 weeks", "20 weeks", "30 weeks", "40 weeks", "50 weeks", "median, weeks")
    assert report.lines[0][0] == "group: a"
    assert report.lines[0][-1] == "not reached"


def test_longer_steps_put_an_event_at_the_end_of_its_step(tables):
    study = Survival("survival", {"organisations": 3, "time": "week", "step": 4}, counted(tables))
    model, _ = run(study, tables)
    (curve,) = study.curves(model)
    assert curve.time.tolist() == list(range(0, 53, 4))
    weekly = Survival("survival", {"organisations": 3, "time": "week"}, counted(tables))
    (fine,) = weekly.curves(run(weekly, tables)[0])
    assert curve.events.sum() == fine.events.sum() == 114
    assert curve.events[1] == fine.events[1:5].sum()


def test_a_group_with_few_people_in_an_organisation_is_left_out(tables):
    frame = pd.DataFrame({"week": range(30), "group": ["a"] * 21 + ["b"] * 9, "arrest": [True, False] * 15})
    own = tables_of([frame], schema(TERMS))[0]
    study = Survival("survival", {"organisations": 3, "time": "week", "by": "group"}, counted(tables))
    assert len(study.usable(own)) == 21


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({}, "time is None; expected a number"),
        ({"time": "group"}, "time is 'group'"),
        ({"time": "week", "by": "week"}, "by is 'week'; expected a category"),
        ({"time": "week", "step": 0}, "step is 0"),
        ({"time": "week", "step": 1e-5}, "steps of 1e-05 are too many"),
    ],
)
def test_survival_rejects_invalid_options(tables, options, message):
    with pytest.raises(StudyError) as refused:
        Survival("survival", {"organisations": 3} | options, counted(tables))
    assert message in refused.value.message
