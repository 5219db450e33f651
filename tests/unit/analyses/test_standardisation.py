"""Risks, curves and predictions beside other programs."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from studies import lifelines, run, schema, statsmodels, tables_of, told_in_threes

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.presentation import Context
from fabric_fl.analyses.registry import analysis_of, new_study
from fabric_fl.data.analysis_plan import AnalysisPlan

SCHEMA = """\
columns:
- {name: therapy, kind: yes-no}
- {name: male, kind: yes-no}
- {name: age, kind: number, low: 0, high: 110}
- {name: days, kind: number, unit: days, low: 0, high: 4000}
- {name: died, kind: yes-no}
target: died
group: {name: patient}
"""
PERIODS = SCHEMA.replace(
    "target:", "- {name: start, kind: number, unit: days, low: 0, high: 4000}\nfrom: start\ntarget:"
)


def hospitals():
    """Return three hospitals. The therapy halves the hazard in each, and most get it where most die."""
    random, frames = np.random.default_rng(7), []
    for share, days in ((0.3, 3000), (0.5, 900), (0.7, 400)):
        therapy, age = (random.random(200) < share) * 1, random.integers(40, 90, 200)
        death = random.exponential(days * (1 + therapy) * np.exp((65 - age) / 40))
        end = random.uniform(1000, 1500, 200)
        columns = {"patient": range(200), "therapy": therapy, "male": random.integers(0, 2, 200), "age": age}
        frames.append(
            pd.DataFrame(columns | {"days": np.minimum(death, end).astype(int) + 2, "died": (death < end) * 1})
        )
    return frames


def analysed(kind, frames, text=SCHEMA, at=None, **options):
    tables = tables_of(frames, schema(text))
    terms = replace(told_in_threes(tables), plan=AnalysisPlan("Does it help?", about="therapy", at=at))
    study = new_study(kind, {"organisations": len(tables), **options}, terms)
    return study, run(study, tables, lambda model: study.evaluate(model).get("step", 1) <= 1e-5)[0]


def findings(*arguments, **options):
    study, model = analysed(*arguments, **options)
    return study.report(model).findings


def test_risks_are_the_mean_predictions_of_the_pooled_regression():
    frames = hospitals()
    pooled = pd.concat(frames, keys=range(3), names=["site", "row"]).reset_index()
    fit = statsmodels.Logit.from_formula("died ~ therapy + age + C(site)", pooled).fit(disp=0)
    expected = fit.get_margeff(dummy=True)
    therapy = list(fit.params.index).index("therapy") - 1  # The intercept has no effect.

    difference = findings("logistic", frames, columns=["therapy", "age"]).comparison.difference

    assert difference.value == pytest.approx(expected.margeff[therapy], abs=3 / 600)
    assert difference.error == pytest.approx(expected.margeff_se[therapy], rel=0.03)


def test_curves_give_both_groups_the_same_mix_of_hospitals_at_the_planned_time():
    frames = hospitals()
    comparison = findings("survival", frames, at=500, time="days", by="therapy").comparison

    assert comparison.time.value == 500
    weights = [min(201, 3 * frame.therapy.value_counts().min()) for frame in frames]
    for therapy, group in enumerate(comparison.groups):
        own = [frame[frame.therapy == therapy] for frame in frames]
        alive = [lifelines.KaplanMeierFitter().fit(each.days, each.died).predict(500) for each in own]
        assert group.estimate.value == pytest.approx(1 - np.average(alive, weights=weights), abs=1.5 / sum(weights))


def test_risks_are_not_given_for_a_planned_time_at_which_nobody_is_observed():
    frames = [frame.assign(died=1) for frame in hospitals()]

    assert findings("cox", frames, at=3000, time="days", columns=["therapy", "age"]).horizon.value < 1500


def test_median_time_is_reported_as_the_step_that_contains_it():
    frames = [
        frame.assign(days=frame.days.where(frame.died == 0, 10 + frame.days % 20)) for frame in hospitals()[2:] * 3
    ]
    study, model = analysed("survival", frames, at=365, time="days")

    first, last = map(float, study.report(model).lines[0][-1].split(" to "))

    assert first <= lifelines.KaplanMeierFitter().fit(frames[0].days, frames[0].died).median_survival_time_ <= last


def in_periods(frame):
    first = frame.assign(start=0, days=frame.days // 2, died=0)
    return pd.concat([first, frame.assign(start=frame.days // 2)], ignore_index=True)


def test_cutting_each_patients_time_into_two_periods_changes_nothing():
    options = {"time": "days", "columns": ["therapy", "age"], "robust": True, "at": 365}
    whole = findings("cox", hospitals(), **options)
    cut = findings("cox", list(map(in_periods, hospitals())), PERIODS, **options)

    assert (cut.people, cut.records) == (600, 1200)
    assert (cut.column.p, cut.column.hazards_p) == pytest.approx((whole.column.p, whole.column.hazards_p), rel=1e-6)
    assert cut.comparison.difference.high == pytest.approx(whole.comparison.difference.high)


def test_periods_that_overlap_are_rejected_with_their_row():
    frames = list(map(in_periods, hospitals()))
    frames[0].loc[200, "start"] = 0
    with pytest.raises(StudyError, match="overlaps an earlier one of the same person in row 201"):
        analysed("cox", frames, PERIODS, time="days", columns=["therapy"])


def test_table_1_counts_a_patient_once_and_finds_the_median_of_a_skewed_number():
    frames = [
        pd.concat([frame.assign(days=frame.days**2 // 20_000)] * 3).reset_index(drop=True) for frame in hospitals()
    ]
    frames = [frame.assign(age=frame.age + frame.index // 200) for frame in frames]
    study, model = analysed("summary", frames, by="therapy", columns=["days"])
    patients = pd.concat([frame[:200] for frame in frames]).query("therapy == 0")

    row = study.report(model).records[0]

    assert row["people"] == len(patients)
    assert row["lower_quartile"] == pytest.approx(patients.days.quantile(0.25), abs=1)


@pytest.mark.filterwarnings("ignore")  # of statsmodels
@pytest.mark.parametrize(("kind", "family"), [("linear", "Gaussian"), ("poisson", "Poisson")])
def test_the_link_test_allows_for_how_much_the_outcome_varies(kind, family):
    frames = hospitals()
    pooled = pd.concat(frames, keys=range(3), names=["site", "row"]).reset_index()
    model = statsmodels.GLM.from_formula("days ~ age + C(site)", pooled, family=getattr(statsmodels.families, family)())
    fit = model.fit(scale="X2")
    expected = fit.score_test(exog_extra=(model.exog @ fit.params.to_numpy())[:, np.newaxis] ** 2)[1].item()

    text = SCHEMA.replace("target: died", "target: days")
    assert findings(kind, frames, text, columns=["age"]).link_p == pytest.approx(expected, rel=1e-4)


def test_a_result_says_if_its_risks_leave_out_an_organisation_whose_observation_ends_early():
    frames = hospitals()
    frames.append(frames[1][:45].assign(died=lambda own: own.died * (own.days < 200), days=lambda own: own.days % 200))
    study, model = analysed("survival", frames, time="days", by="therapy")

    cautions = analysis_of("survival", study.architecture, study.terms).answer(study.report(model), Context()).limits

    assert "The risks are those of about 603 of the 645 people." in cautions  # Three organisations round 200 to 201.
