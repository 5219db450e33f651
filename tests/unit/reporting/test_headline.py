"""Results in words, also of earlier versions, beside what other programs find in the same records."""

import json
import re
from dataclasses import replace
from functools import cache
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import scenes
from studies import lifelines, run, schema, settled, statsmodels, tables_of, told_in_threes

from fabric_fl.analyses.kinds.legacy_survival import latest_time
from fabric_fl.analyses.kinds.sentences import duration
from fabric_fl.analyses.presentation import Context
from fabric_fl.analyses.registry import analysis_of, new_study, read_study
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.text.headline import prediction_headline
from fabric_fl.data import DataSpec
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.reporting.model_quality import outcome
from fabric_fl.web.charts.analysis_charts import pictures
from fabric_fl.web.rendering import environment

pytestmark = pytest.mark.filterwarnings("ignore")  # of the programs that are compared with

SCHEMA = """columns:
- {name: relapse, kind: yes-no}
- {name: days, kind: number, low: 0, high: 5000, unit: days}
- {name: therapy, kind: yes-no}
- {name: age, kind: number, low: 0, high: 120, unit: years}
- {name: drugs, kind: yes-no}
- {name: symptom, kind: yes-no}
- {name: arm, kind: category, levels: ["0", "1", "2", "3"]}
- {name: cells, kind: number, low: 0, high: 3000}
target: %s
"""


@cache
def patients():
    """2,139 patients of ACTG 175, a trial of treatments of HIV, dealt to three hospitals."""
    people = pd.read_csv(Path(lifelines.datasets.__file__).parent / "ACTG175.csv")
    names = {"cens": "relapse", "treat": "therapy", "arms": "arm", "cd420": "cells"}
    people = people.rename(columns=names)[["relapse", "days", "therapy", "age", "drugs", "symptom", "arm", "cells"]]
    return people, np.arange(len(people)) % 3


def answer(kind, target="relapse", plan=None, curves=None, **options):
    """Return the result in words. `v` names an earlier version, and None the one without a number."""
    analysis, report = analysed(kind, target, json.dumps(plan or {}), json.dumps(options))
    return analysis.answer(report, Context(curves))


@cache
def analysed(kind, target, plan, options):
    people, sites = patients()
    tables = tables_of([people[sites == site] for site in range(3)], schema(SCHEMA % target))
    terms = replace(told_in_threes(tables), plan=AnalysisPlan("?", **json.loads(plan)))
    options = {"organisations": 3, **json.loads(options)}
    if "v" in options:
        study = read_study(kind, json.dumps({name: value for name, value in options.items() if value}), terms)
    else:
        study = new_study(kind, options, terms)
    model, _ = (settled if kind in ("logistic", "cox") else run)(study, tables)
    return analysis_of(kind, study.architecture, terms), study.report(model)


def hazards(*names):
    """Return the Cox model of all records, with a baseline for each hospital."""
    people, sites = patients()
    model = statsmodels.PHReg(people.days, people[[*names]].astype(float), people.relapse, strata=sites, ties="efron")
    return model.fit()


@pytest.mark.parametrize("version", [None, 2, 3])
def test_an_earlier_cox_model_names_the_direction_and_calls_its_ratio_a_hazard_ratio(version):
    pool = hazards("therapy", "age")
    ratio, (low, high) = np.exp(pool.params[0]), np.exp(pool.conf_int()[0])

    said = answer("cox", plan={"about": "therapy"}, time="days", columns=["therapy", "age"], v=version)

    if said.shows_ratio:
        assert said.sentence == "Relapse tended to occur later with therapy (p < 0.001)."
        assert f"Hazard ratio {ratio:.2f} (95% interval {low:.2f} to {high:.2f}; the other way round " in said.numbers
    else:  # only version 3 tests it, and lifelines agrees that the hazards are not proportional
        assert version == 3
        assert said.sentence.startswith("The association between therapy and the risk of relapse changes over time")
    assert said.cautions[0] == (
        "The plan does not say that therapy was randomised. "
        "The result is adjusted only for age and organisation; other differences may "
        "explain it."
    )


def test_the_chart_keeps_the_row_of_a_ratio_that_changes_over_time():
    options = {"time": "days", "columns": ["therapy", "age"], "v": 3}
    analysis, report = analysed("cox", "relapse", json.dumps({"about": "therapy"}), json.dumps(options))
    said = analysis.answer(report, Context(None))

    assert not said.shows_ratio
    chart = environment().get_template("result_parts.html").module.forest(pictures(analysis, report, said).forest)
    assert ("Therapy" in chart, "Green" in chart) == (True, False)  # Its row has no mark.


def test_a_logistic_regression_uses_a_tenure_and_warns_that_it_may_be_the_follow_up_time():
    people, sites = patients()
    columns = "columns: [{name: relapse, kind: yes-no}, {name: tenure, kind: number, low: 0, high: 5000}]"
    people = people.rename(columns={"days": "tenure"})[["relapse", "tenure"]]
    tables = tables_of([people[sites == site] for site in range(3)], schema(f"{columns}\ntarget: relapse"))
    terms = replace(told_in_threes(tables), plan=AnalysisPlan("?"))
    study = new_study("logistic", {"organisations": 3}, terms)
    report = study.report(settled(study, tables)[0])

    said = analysis_of("logistic", study.architecture, terms).answer(report, Context(None))

    assert any("tenure" in caution.lower() and "time" in caution for caution in said.cautions)


def test_no_difference_is_claimed_that_the_interval_does_not_show():
    pool = hazards("therapy", "age", "drugs")

    said = answer("cox", plan={"about": "drugs"}, time="days", columns=["therapy", "age", "drugs"], v=2)

    assert said.sentence == (
        f"The data do not show a difference in the risk of relapse by drugs (p = {pool.pvalues[2]:.3f})."
    )
    assert not said.claims


@pytest.mark.parametrize("version", [None, 3])
def test_headline_names_the_columns_that_are_significant_after_holm_correction(version):
    from statsmodels.stats.multitest import multipletests

    names = ["therapy", "age", "drugs", "symptom"]
    p = hazards(*names).pvalues
    remain = multipletests(p, method="holm")[0]

    said = answer("cox", time="days", columns=names, v=version)

    assert set(said.associated) == {name for name, remains in zip(names, remain, strict=True) if remains}
    assert said.sentence == "Of four columns, three are associated with relapse: therapy, symptom and age."


@pytest.mark.parametrize("version", [None, 2])
def test_levels_of_a_category_are_judged_together(version):
    said = answer("cox", plan={"about": "arm", "trial": True}, time="days", columns=["arm"], v=version)

    assert said.sentence == "The risk of relapse differs by arm (p < 0.001)."


def levels():
    """Return a column for each hospital."""
    return pd.get_dummies(patients()[1]).astype(float)


def test_odds_ratio_appears_in_the_numbers_and_never_in_the_sentence():
    people, _ = patients()
    design = np.column_stack([people[["therapy", "symptom"]], levels()]).astype(float)
    pool = statsmodels.GLM(people.relapse, design, statsmodels.families.Binomial()).fit()

    said = answer("logistic", plan={"about": "symptom"}, columns=["therapy", "symptom"], v=3)

    assert said.sentence == "The risk of relapse was higher with symptom (p < 0.001)."
    assert f"Odds ratio {np.exp(pool.params[1]):.2f} (95% interval" in said.numbers


def test_an_earlier_trial_names_no_cause_because_it_did_not_count_who_was_excluded():
    said = answer("logistic", plan={"about": "therapy", "trial": True}, columns=["therapy"], v=3)

    assert said.sentence == "The risk of relapse was lower with therapy (p < 0.001)."
    assert "did not count how many people were excluded" in said.limits


def test_headline_gives_the_effect_of_a_numeric_column_per_unit():
    people, _ = patients()
    pool = statsmodels.OLS(people.cells, np.column_stack([people[["therapy", "age"]], levels()]).astype(float)).fit()

    said = answer("linear", "cells", plan={"about": "age"}, columns=["therapy", "age"], v=3)

    assert said.sentence.startswith("The mean of cells was lower with a higher age")
    assert f"Difference per year: {pool.params[1]:.2f} (95% interval" in said.numbers


def test_pooled_curves_say_how_many_in_100_had_no_event_and_that_they_are_pooled():
    people, _ = patients()
    curves = [
        statsmodels.SurvfuncRight(group.days, group.relapse)
        for _, group in people.assign(order=-people.therapy).groupby("order")
    ]
    after = 3 * 365.25
    left = [100 * curve.surv_prob[np.searchsorted(curve.surv_times, after, "right") - 1] for curve in curves]

    said = answer("survival", time="days", by="therapy", step=1)

    assert said.sentence == "The risk of relapse differs by therapy (p < 0.001)."
    assert said.people == (
        f"After three years, {left[0]:.0f} in 100 with therapy and {left[1]:.0f} in 100 without therapy had no relapse."
    )
    assert "The result is not adjusted for anything" in said.limits
    assert "The curves pool all organisations" in said.limits


def test_life_table_headline_states_survival_at_a_round_time():
    people, _ = patients()
    groups = [people[people.therapy == therapy] for therapy in (1, 0)]
    curves = [lifelines.KaplanMeierFitter().fit(group.days, group.relapse) for group in groups]
    left = [100 * float(curve.predict(2 * 365.25)) for curve in curves]
    told = re.fullmatch(
        r"After two years, (\d+) in 100 with therapy and (\d+) in 100 without therapy had no relapse.",
        answer("survival", time="days", by="therapy", v=3).people,
    )
    assert [float(number) for number in told.groups()] == pytest.approx(left, abs=1)


@pytest.mark.parametrize(
    ("unit", "last", "said", "time"),
    [
        ("days", 187, "six months", 182.625),
        ("days", 40, "one month", 30.4375),
        ("days", 29, "20 days", 20),
        ("weeks", 52, "eleven months", 52.18 * 11 / 12),
        ("months", 25, "two years", 24),
        ("km", 187, "100 km", 100),
    ],
)
def test_latest_time_is_rounded_to_a_natural_duration(unit, last, said, time):
    latest = latest_time([[{"time": float(last), "at_risk": 20}]], unit)
    assert (latest.value, duration(latest)) == (pytest.approx(time), said)


def test_single_curve_headline_states_the_survival():
    said = answer("survival", time="days", v=3)
    assert said.sentence == "After two years, 83 in 100 had no relapse."
    assert said.numbers.startswith("2,139 records of 3 organisations, 521 yes")


def test_summary_headline_begins_with_the_outcome():
    people, _ = patients()
    relapsed, treated = (100 * people[name].mean() for name in ("relapse", "therapy"))

    said = answer("summary").sentence
    assert said.startswith(f"Of 2,139 records, {relapsed:.0f} in 100 have relapse, the mean of days is ")
    assert said.endswith(f" days and {treated:.0f} in 100 have therapy.")


def test_prediction_headline_uses_the_benefit_totals_if_they_exist():
    terms = DataSpec(scenes.SCHEMA, scenes.COUNTS, "heart-data")
    result = outcome("binary_crossentropy", terms.to_text(), {1: {"accuracy": 800_000, "loss": 400_000}})
    facts = {"records": 1000.0, "right_common": 760.0, "right_guess": 740.0}
    facts |= {"people": 1000.0, "others": 260.0, "guess": 190.0, "common": 171.0}
    worth = Report("1,000 held-out records of 3 organisations: 18 % smaller.", (), (), ({"model": "common"},), facts)
    told = prediction_headline(terms, result, worth)

    assert told.sentence == (
        "The model predicts better than giving all of an organisation's records the same probability: its squared "
        "errors are 10.0% smaller."
    )
    assert told.people == (
        "The model is right for 76 in 100 records; always giving each organisation's commonest outcome is right for "
        f"74. {worth.title}"
    )
    assert told.numbers == "Measured on 1,000 held-out records."
