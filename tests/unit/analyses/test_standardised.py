"""Risks, curves and predictions beside other programs, and how much one patient can move each of their totals."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from studies import lifelines, run, schema, statsmodels, tables_of, told_in_threes

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.studies import new_study
from fabric_fl.data.plan import Plan
from fabric_fl.data.threes import chance_of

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
SUBGROUPS = ["therapy", "male", "age", "therapy:male"]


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
    terms = replace(told_in_threes(tables), plan=Plan("Does it help?", about="therapy", at=at))
    study = new_study(kind, {"organisations": 3, **options}, terms)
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
        assert group.estimate.value == pytest.approx(1 - np.average(alive, weights=weights), abs=9 / sum(weights))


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
    with pytest.raises(StudyError, match="overlaps an earlier one of the same patient in row 201"):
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


STEPS = {"reach": 3, "events": 3, "at risk": 3, "weight": 3, "curves": 3, "logits": 3, "subgroup risks": 3}
STEPS |= {"subgroup weights": 3, "curve squares": 10, "adjusted squares": 10, "subgroup squares": 10}


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("logistic", {"columns": SUBGROUPS, "robust": True}),
        ("cox", {"columns": SUBGROUPS, "time": "days", "at": 365}),
        ("cox", {"columns": ["therapy"], "time": "days", "at": 365}),
    ],
)
def test_totals_are_rounded_and_one_patient_moves_each_by_a_few_steps(kind, options):
    """A reader who knows all other patients compares an organisation's totals with and without one patient."""
    frames = hospitals()
    study, model = analysed(kind, frames, **options)
    known, (course, opened) = study.known(model), study.read(model)

    def totals(frame):
        (table,), earlier, own = tables_of([frame], schema(SCHEMA)), {}, {}
        for stage in study.stages.stages:
            added = study.at_home(table, chance_of(b"key"))._staged(table, course, earlier, opened)
            own |= {name: np.asarray(added[name], float).ravel() for name in stage if name in added}
            earlier |= {name: known[name] for name in stage}
        return own

    whole, moved = totals(frames[1]), {}
    for patient in range(0, 200, 25):
        for name, total in totals(frames[1].drop(patient)).items():
            assert not (total % (1 if name == "reach" else STEPS.get(name, 1))).any(), name
            change = np.abs(total - whole[name]) / STEPS.get(name, 1)
            moved[name] = max(moved.get(name, 0), change.max(initial=0))

    assert len(moved) > 8
    assert moved.pop("robust squares", 0) <= 20  # An average patient adds 1, and an unusual one the square of more.
    # The AUC counts pairs, and the calibration has tenths and joins small ranges, so their steps are not patients.
    assert {name: most for name, most in moved.items() if most > 6 and name not in ("auc", "calibration")} == {}
    if kind == "logistic":
        pairs, correct, _ = whole["auc"]
        assert (float(f"{pairs:.1e}"), correct % pairs) == (pairs, 0)
        assert min(filter(None, whole["calibration"][2::3])) >= 10
