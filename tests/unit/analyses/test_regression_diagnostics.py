"""Regression diagnostics, compared with other programs and with slow definitions on the pooled records."""

import numpy as np
import pandas as pd
import pytest
from scipy import stats
from studies import run, statsmodels
from test_regression_fit import WARDS, apart, last, study_of, wards

from fabric_fl.analyses.regression.diagnostics import area, calibration, proportional_hazards_tests
from fabric_fl.analyses.regression.fit import fit_of
from fabric_fl.analyses.regression.likelihood import schoenfeld_sums

pytestmark = pytest.mark.filterwarnings("ignore")  # of the programs that are compared with

MORE = """columns:
- {name: days, kind: number, low: 0, high: 99}
- {name: visits, kind: number, low: 0, high: 99}"""


def people():
    frames = wards(sizes=(40, 40, 40), isle=(0, 0, 0))
    for site, frame in enumerate(frames):
        frame["days"] = 1 + (7 * np.arange(160) + frame.age) % 23
        frame["visits"] = np.random.default_rng(site).poisson(np.exp(frame.shock * 0.5 + (frame.age - 60) / 30))
    return frames


def found(kind, columns, target="died", **options):
    """Return what a study has found, its report, and all records with their sites."""
    text = WARDS.replace("columns:", MORE, 1).replace("target: died", f"target: {target}")
    frames = people()
    study, tables = study_of(kind, frames, text, columns=columns, **options)
    model = run(study, tables)[0] if kind == "linear" else last(study, tables)[0]
    return study, fit_of(study, model), study.report(model), pd.concat(frames), np.repeat(np.arange(3), 160)


@pytest.mark.parametrize(
    ("kind", "target", "family"),
    [("logistic", "died", "Binomial"), ("linear", "age", "Gaussian"), ("poisson", "visits", "Poisson")],
)
def test_crude_estimate_equals_the_univariable_regression(kind, target, family):
    _, _, report, pooled, sites = found(kind, ["shock", "ward"], target)
    pooled = pooled.assign(south=pooled.ward == "south", west=pooled.ward == "west")
    rows = {record["term"]: record for record in report.records}
    options = {"cov_type": "HC0"} if kind == "poisson" else {}  # whose errors are robust

    for columns, terms in ((["shock"], ["shock: yes"]), (["south", "west"], ["ward: south", "ward: west"])):
        pool = statsmodels.GLM(
            pooled[target].astype(float), apart(pooled, columns, sites), getattr(statsmodels.families, family)()
        ).fit(tol=1e-14, **options)
        told = [rows[term]["crude"] for term in terms]
        assert (told if kind == "linear" else np.log(told)) == pytest.approx(pool.params[: len(terms)], rel=1e-7)
        assert [rows[term]["crude_p"] for term in terms] == pytest.approx(pool.pvalues[: len(terms)], rel=0.02)


def test_heterogeneity_between_organisations_matches_cochrans_q():
    _, fit, report, pooled, sites = found("logistic", ["age", "shock"])
    estimates = []
    for site in range(3):
        here = pooled[sites == site]
        own = statsmodels.Logit(here.died.astype(float), statsmodels.add_constant(here[["age", "shock"]].astype(float)))
        estimates.append(own.fit(disp=False))
    for row, name in enumerate(["age", "shock"]):
        values = np.array([own.params[name] for own in estimates])
        weights = np.array([own.bse[name] ** -2 for own in estimates])
        q = weights @ (values - weights @ values / weights.sum()) ** 2
        assert fit.diagnostics.cochran_q[row] == pytest.approx(
            q, rel=0.15, abs=0.05
        )  # one step leads nearly to the own estimate
        assert fit.diagnostics.organisations[row] == 3
    assert report.header[-1] == "between organisations"


def test_proportional_hazards_score_matches_its_definition():
    """Go through every death and everybody at risk; of d at one time the l-th counts the others 1 - l/d times."""
    random = np.random.default_rng(5)
    x, time = random.normal(size=(60, 2)), random.integers(1, 12, 60).astype(float)
    event, beta = random.random(60) < 0.7, np.array([0.4, -0.2])
    slope, first, second = np.zeros(2), np.zeros((2, 2)), np.zeros((2, 2))
    for moment in np.unique(time[event]):
        dead = np.flatnonzero(event & (time == moment))
        for place, case in enumerate(dead):
            weights = np.where(time >= moment, np.exp(x @ beta), 0.0)
            weights[dead] *= 1 - place / len(dead)
            mean = weights @ x / weights.sum()
            variance = (x - mean).T @ ((x - mean) * weights[:, np.newaxis]) / weights.sum()
            slope += moment * (x[case] - mean)
            first += moment * variance
            second += moment**2 * variance
    made = schoenfeld_sums(x, time, event, x @ beta, time)
    for part, expected in zip(made, (slope, first, second), strict=True):
        assert part == pytest.approx(expected, rel=1e-10)


def test_time_varying_hazard_ratio_is_detected_and_noted():
    random = np.random.default_rng(2)
    frames = []
    for _ in range(3):  # of who is in shock nearly all who die do so in the first days
        shock = random.random(400) < 0.4
        days = np.where(shock, random.exponential(3, 400), 5 + random.exponential(8, 400)).clip(1, 60).round()
        frames.append(pd.DataFrame({"shock": shock, "days": days, "died": random.random(400) < 0.8}))
    text = "columns:\n- {name: shock, kind: yes-no}\n- {name: days, kind: number, low: 0, high: 99}\n"
    text += "- {name: died, kind: yes-no}\ntarget: died\n"
    study, tables = study_of("cox", frames, text, columns=["shock"], time="days")
    model, _ = last(study, tables)
    tests = {
        name: stats.chi2.sf(value, freedom)
        for name, value, freedom in proportional_hazards_tests(study, fit_of(study, model))
    }

    assert tests["shock"] < 0.001
    assert tests[""] == pytest.approx(tests["shock"])
    assert any("That of shock may change." in note for note in study.report(model).notes)


def test_auc_and_calibration_tenths_match_the_individual_records():
    _, fit, report, pooled, sites = found("logistic", ["age", "shock", "ward"], v=3)
    design = apart(pooled.assign(s=pooled.ward == "south", w=pooled.ward == "west"), ["age", "shock", "s", "w"], sites)
    risk = statsmodels.Logit(pooled.died.astype(float), design).fit(disp=False).predict(design)
    yes, no = risk[pooled.died], risk[~pooled.died]
    exact = stats.mannwhitneyu(yes, no).statistic / len(yes) / len(no)

    assert report.facts["auc"] == pytest.approx(exact, abs=0.01)
    assert report.facts["auc_low"] < exact < report.facts["auc_high"]
    tenths = calibration(fit.diagnostics.ranges)
    assert sum(tenth.people for tenth in tenths) == 480
    assert sum(tenth.people * tenth.observed for tenth in tenths) == pytest.approx(pooled.died.sum())
    assert all(tenth.low <= tenth.observed <= tenth.high for tenth in tenths)
    assert all(counts >= 10 or not counts for counts in fit.diagnostics.ranges.sum(axis=1))


def test_auc_matches_an_example_worked_out_by_hand():
    ranges = np.zeros((50, 2))
    ranges[10], ranges[20], ranges[30] = (1, 3), (1, 1), (2, 0)  # of 4 times 4 pairs: 1.5 + 3.5 + 8
    assert area(ranges).share == pytest.approx(13 / 16)


def test_regression_of_version_2_has_no_diagnostics():
    text, frames = WARDS, wards(sizes=(40, 40, 40))
    study, tables = study_of("logistic", frames, text, columns=["age", "shock"], v=2)
    newest, _ = study_of("logistic", frames, text, columns=["age", "shock"])
    model, _ = last(study, tables)
    report = study.report(model)

    assert (study.fields["v"], newest.fields["v"]) == (2, 4)
    assert study.size < newest.size
    assert report.header == ("", "odds ratio", "95 % interval", "p")
    assert "crude" not in report.records[1]
    assert "auc" not in report.facts
