"""What the totals for risks, curves, predictions and Table 1 reveal about one patient: each one, and all together.

The readers here are stronger than a member of the network: they read one organisation's totals without masks, and they
know how it rounds. The exact totals of a fit are not tested; docs/reference/privacy-details.md says what those reveal.
"""

from dataclasses import replace
from functools import cache

import numpy as np
import pandas as pd
import pytest
from studies import run, schema, tables_of, told_in_threes

from fabric_fl.analyses.registry import new_study
from fabric_fl.analyses.stats.min_cell_size import GroupCounts
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.random_rounding import keyed_uniform

SCHEMA = """\
columns:
- {name: therapy, kind: yes-no}
- {name: male, kind: yes-no}
- {name: age, kind: number, low: 0, high: 110}
- {name: visits, kind: number, low: 0, high: 50}
- {name: days, kind: number, unit: days, low: 0, high: 4000}
- {name: died, kind: yes-no}
target: """
SUBGROUPS = {"columns": ["therapy", "male", "age", "therapy:male"]}
ANALYSES = {
    "risks": ("logistic", "therapy", SUBGROUPS | {"robust": True}),
    "columns": ("logistic", "", {"columns": ["therapy", "age"]}),
    "rates": ("poisson", "therapy", SUBGROUPS),
    "adjusted curves": ("cox", "therapy", SUBGROUPS | {"time": "days"}),
    "curves": ("survival", "therapy", {"by": "therapy", "time": "days"}),
    "table 1": ("summary", "therapy", {"by": "therapy", "columns": ["age", "died"]}),
}
LIMITS = {
    # Counts move by one step.
    **dict.fromkeys(("people", "outcomes", "risk people"), (1, 1)),
    **dict.fromkeys(("outcome sizes", "group sizes", "changing", "subgroup reach"), (1, 1)),
    **dict.fromkeys(("groups", "first cells", "cells", "logits", "events", "at risk"), (3, 3)),
    **dict.fromkeys(("reach", "weight", "subgroup weights"), (1, 3)),
    # A risk moves by the patient's own, by what the intercept then changes, and by the rounding.
    **dict.fromkeys(("risks", "column risks", "predicted", "gradients"), (1, 3)),
    "calibration": (1, 11),  # in tenths of a risk
    # In a curve of one group, a patient stands for two or more of the organisation's people.
    **dict.fromkeys(("curves", "subgroup risks", "mean times", "curve gradients"), (1, 4)),
    **dict.fromkeys(("intercept squares", "risk squares", "curve squares", "subgroup squares"), (1, 4)),
    **dict.fromkeys(("adjusted squares", "mean time squares"), (1, 4)),
    "robust squares": (1, 20),  # An average patient adds 1, and an unusual one the square of more.
    # These two are exact, as in earlier versions.
    "log-rank": (0, 1),
    "ranks": (0, 1),
}
"""For each total, the step to which it is rounded and the most by which one of 200 patients moves it."""


@cache
def hospitals():
    random, frames = np.random.default_rng(7), []
    for days in (2000, 900, 600):
        therapy, age = random.integers(0, 2, 200), random.integers(40, 90, 200)
        death = random.exponential(days * (1 + therapy) * np.exp((65 - age) / 40))
        end = random.uniform(1000, 1500, 200)
        columns = {"therapy": therapy, "male": random.integers(0, 2, 200), "age": age, "visits": random.poisson(3, 200)}
        frames.append(pd.DataFrame(columns | {"days": np.minimum(death, end).astype(int), "died": (death < end) * 1}))
    return frames


@cache
def analysed(name):
    kind, about, options = ANALYSES[name]
    tables = tables_of(hospitals(), schema(SCHEMA + ("visits" if kind == "poisson" else "died")))
    terms = replace(told_in_threes(tables), plan=AnalysisPlan("?", about=about, at=730))
    study = new_study(kind, {"organisations": 3, **options}, terms)
    return study, run(study, tables, lambda model: study.evaluate(model).get("step", 1) <= 1e-5)[0]


def totals(name, frame):
    """Return by name what an organisation with these records adds, if the earlier rounds stay as they are."""
    study, model = analysed(name)
    (table,) = tables_of([frame], study.terms.schema)
    study = study.at_home(table, keyed_uniform(b"key"))
    if study.kind == "summary":
        return of_table_1(study, model, table)
    known, earlier, own = study.known(model), {}, {}
    for stage in study.stages.stages:
        if study.kind == "survival":
            added = study._local_totals(table, earlier)
        else:
            course, opened = study.read(model)
            added = study._staged(table, course, earlier, opened)
        own |= {total: np.asarray(added.get(total, ()), float).ravel() for total in stage}
        earlier |= {total: known[total] for total in stage}
    if "groups" in own:
        own["groups"] = GroupCounts.of(own["groups"][1:]).sizes
    return own


def of_table_1(study, model, table):
    alike = study.unpack_model(model)[0]
    counted, there = study._first_round_counts(table), study._publishable(alike)
    return {
        "groups": GroupCounts.of(counted[: study._group_count_totals]).sizes,
        "first cells": counted[study._group_count_totals : -1].astype(float),
        "cells": study._second_round_sums(table, there, alike)[-2 * 64 :],
        "ranks": study._rank_sums(table, there, alike),
    }


def unusual(frame):
    """Return the patients with the highest and the lowest value of each number, by therapy and outcome."""
    groups = frame.groupby(["therapy", "died"])[["age", "visits", "days"]]
    return sorted({*groups.idxmin().to_numpy().ravel(), *groups.idxmax().to_numpy().ravel()})


@pytest.mark.parametrize("name", ANALYSES)
def test_each_total_is_rounded_and_has_a_bounded_sensitivity_to_one_patient(name):
    frame = hospitals()[1]
    whole = totals(name, frame)
    highest = frame.visits.max() if name == "rates" else 1  # A count weighs as much as so many outcomes.

    assert whole.keys() <= {*LIMITS, "auc"}
    for patient in unusual(frame):
        for total, numbers in totals(name, frame.drop(patient)).items():
            if total == "auc":  # Pairs have two digits, and the organisation's AUC is in hundredths.
                assert (float(f"{numbers[0]:.1e}"), numbers[1] % numbers[0]) == (numbers[0], 0)
                assert abs(numbers[1] / numbers[0] - whole[total][1] / whole[total][0]) <= 2
                continue
            step, most = LIMITS[total]
            assert not step or not (numbers % step).any(), total
            assert np.abs(numbers - whole[total]).max(initial=0) <= most * highest ** (1 + ("squares" in total)), total


def rounded(name, frame):
    """Return all rounded totals together, without those that only count the outcomes."""
    own = totals(name, frame)
    return {total: own[total].tolist() for total in own.keys() - {"log-rank", "ranks", "outcomes"}}


@pytest.mark.parametrize("name", ["risks", "rates", "adjusted curves", "curves"])
def test_a_reader_who_knows_all_other_patients_finds_the_outcome_from_all_totals_together(name):
    frame = hospitals()[1]
    patient = frame.query("died == 1 and days < 730 and visits > 0").index[0]
    other = frame.copy()
    other.loc[patient, ["died", "visits"]] = 0

    assert rounded(name, other) != rounded(name, frame)


@pytest.mark.parametrize("name", ["adjusted curves", "curves"])
def test_reader_who_knows_all_other_patients_cannot_find_the_day_of_the_event(name):
    frame = hospitals()[1]
    seen = rounded(name, frame)

    def fits(patient, days):
        return rounded(name, frame.assign(days=frame.days + days * (frame.index == patient))) == seen

    assert all(fits(patient, -1) or fits(patient, 1) for patient in frame.query("died == 1").index[:8])


@pytest.mark.parametrize("name", ["risks", "columns", "rates", "adjusted curves", "curves"])
def test_all_totals_together_often_leave_open_which_of_two_similar_patients_had_the_outcome(name):
    frame, outcome = hospitals()[1], ["died", "days", "visits"]
    seen = rounded(name, frame)
    pairs = frame.reset_index().merge(frame.reset_index(), on=["therapy", "male"])
    pairs = pairs.query("died_x > died_y and visits_x != visits_y and age_y == age_x + 1")

    def fits(pair):
        exchanged = frame.copy()
        exchanged.loc[list(pair), outcome] = frame.loc[list(pair[::-1]), outcome].to_numpy()
        return rounded(name, exchanged) == seen

    assert sum(fits(pair) for pair in zip(pairs.index_x[:9], pairs.index_y[:9], strict=True)) >= 3


@pytest.mark.parametrize("name", ["adjusted curves", "curves"])
def test_the_difference_of_any_two_steps_of_a_curve_has_ten_events_in_each_group(name):
    study, model = analysed(name)
    times = [time.value for time in study.report(model).findings.curves.times]
    died = pd.concat(hospitals()).query("died == 1")

    assert len(times) > 4
    assert died.groupby(["therapy", pd.cut(died.days, times)], observed=False).size().min() >= 10


def test_the_totals_show_about_when_the_last_patient_of_a_group_left():
    frame = hospitals()[1].assign(days=lambda own: own.days.where(own.therapy == 1, own.days % 500))
    last = frame.query("therapy == 0 and died == 0").index[0]
    longer = frame.assign(days=frame.days.mask(frame.index == last, 900))
    times = np.array([time.value for time in analysed("curves")[0].timeline.times])

    reached = totals("curves", longer)["reach"][: len(times)] > 0

    assert times[reached].max() == 882  # 29 months
