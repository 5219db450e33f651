"""The answer in one sentence, beside what other programs find in the same records."""

import re
from functools import cache
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import scenes
from studies import lifelines, run, schema, settled, statsmodels, tables_of, told_in_threes

from fabric_fl.analyses.report import Report
from fabric_fl.analyses.studies import new_study
from fabric_fl.data import Terms
from fabric_fl.explain.headline import _time, headline
from fabric_fl.explain.outcome import outcome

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


@cache
def answer(kind, target="relapse", **options):
    """Return the terms and what a study has found."""
    people, sites = patients()
    options = {name: list(value) if isinstance(value, tuple) else value for name, value in options.items()}
    tables = tables_of([people[sites == site] for site in range(3)], schema(SCHEMA % target))
    terms = told_in_threes(tables)
    study = new_study(kind, {"organisations": 3, **options}, terms)
    model, _ = (settled if study.iterates else run)(study, tables)
    return terms, study.report(model)


def hazards(*names):
    """Return the Cox model of all records, with a baseline for each hospital."""
    people, sites = patients()
    model = statsmodels.PHReg(people.days, people[[*names]].astype(float), people.relapse, strata=sites, ties="efron")
    return model.fit()


def test_a_cause_is_told_only_after_a_trial():
    terms, report = answer("cox", time="days", columns=("therapy", "age"))
    rarer = 100 * (1 - np.exp(hazards("therapy", "age").params[0]))

    trial = headline("cox", terms, report, about="therapy", trial=True)
    assert trial.sentence == f"Therapy makes relapse {rarer:.0f} % rarer."
    assert trial.limits == ""
    seen = headline("cox", terms, report, about="therapy")
    assert seen.sentence == f"At any time, relapse was {rarer:.0f} % rarer with therapy."
    assert seen.limits == "Therapy was not given by lot: this does not prove that it is the cause."


def test_no_difference_is_told_that_the_interval_does_not_show():
    terms, report = answer("cox", time="days", columns=("therapy", "age", "drugs"))
    pool = hazards("therapy", "age", "drugs")
    low, high = np.exp(pool.conf_int()[2])
    shown = 100 * (1 - np.exp(-(1.959964 + 0.841621) * pool.bse[2] / np.sqrt(2)))

    assert low < 1 < high
    told = headline("cox", terms, report, about="drugs", trial=True)
    assert told.sentence == (
        f"No difference in relapse can be told with drugs: between {100 * (1 - low):.0f} % rarer and "
        f"{100 * (high - 1):.1f} % more frequent. With twice as many people, one of {shown:.0f} % would show in 4 of 5 "
        "cases."
    )
    assert "because" not in told.sentence
    assert "makes" not in told.sentence


def test_of_several_columns_those_are_counted_that_go_along():
    names = ("therapy", "age", "drugs", "symptom")
    terms, report = answer("cox", time="days", columns=names)
    p = dict(zip(names, hazards(*names).pvalues, strict=True))

    assert [name for name in sorted(p, key=p.get) if p[name] < 0.05] == ["therapy", "symptom", "age"]
    told = headline("cox", terms, report)
    assert told.sentence == "Three of four columns go along with relapse, therapy most clearly."


def test_levels_of_a_category_are_judged_together():
    terms, report = answer("cox", time="days", columns=("arm",))
    people, _ = patients()
    arms = pd.get_dummies(people.arm).drop(columns=0).astype(float)
    largest = min(hazards_of(arms).params)

    told = headline("cox", terms, report, about="arm", trial=True)
    assert told.sentence == f"Arm 1 instead of 0 makes relapse {100 * (1 - np.exp(largest)):.0f} % rarer."


def hazards_of(columns):
    people, sites = patients()
    return statsmodels.PHReg(people.days, columns, people.relapse, strata=sites, ties="efron").fit()


def levels():
    """Return a column for each hospital."""
    return pd.get_dummies(patients()[1]).astype(float)


def test_of_a_logistic_regression_the_odds_are_told():
    terms, report = answer("logistic", columns=("therapy", "symptom"))
    people, _ = patients()
    design = np.column_stack([people[["therapy", "symptom"]], levels()]).astype(float)
    pool = statsmodels.GLM(people.relapse, design, statsmodels.families.Binomial()).fit()

    told = headline("logistic", terms, report, about="symptom")
    assert told.sentence == f"The odds of relapse were {np.exp(pool.params[1]):.1f} times as high with symptom."


def test_of_a_number_the_difference_is_told_in_its_unit():
    terms, report = answer("linear", "cells", columns=("therapy", "age"))
    people, _ = patients()
    pool = statsmodels.OLS(people.cells, np.column_stack([people[["therapy", "age"]], levels()]).astype(float)).fit()

    told = headline("linear", terms, report, about="therapy", trial=True)
    assert told.sentence == f"Therapy makes cells {pool.params[0]:.1f} higher."
    older = headline("linear", terms, report, about="age").sentence
    assert older == f"Cells was {-pool.params[1]:.2f} lower for each year more of age."


def test_curves_tell_how_many_of_100_had_no_event():
    terms, report = answer("survival", time="days", by="therapy", step=1)
    people, _ = patients()
    curves = [
        statsmodels.SurvfuncRight(group.days, group.relapse)
        for _, group in people.assign(order=-people.therapy).groupby("order")
    ]
    after = 3 * 365.25
    left = [100 * curve.surv_prob[np.searchsorted(curve.surv_times, after, "right") - 1] for curve in curves]

    told = headline("survival", terms, report)
    assert told.sentence == "How soon relapse came differed by therapy."
    assert told.people == (
        f"After three years, {left[0]:.0f} of 100 with therapy and {left[1]:.0f} of 100 without therapy had no relapse."
    )
    assert headline("survival", terms, report, trial=True).sentence == "Therapy changes how soon relapse comes."


def test_a_life_table_tells_the_same_at_a_round_time():
    people, _ = patients()
    terms, report = answer("survival", time="days", by="therapy")
    groups = [people[people.therapy == therapy] for therapy in (1, 0)]
    curves = [lifelines.KaplanMeierFitter().fit(group.days, group.relapse) for group in groups]
    left = [100 * float(curve.predict(2 * 365.25)) for curve in curves]
    told = re.fullmatch(
        r"After two years, (\d+) of 100 with therapy and (\d+) of 100 without therapy had no relapse.",
        headline("survival", terms, report).people,
    )
    assert [float(number) for number in told.groups()] == pytest.approx(left, abs=1)


@pytest.mark.parametrize(
    ("unit", "last", "said", "time"),
    [
        ("days", 187, "After six months", 182.625),
        ("days", 40, "After one month", 30.4375),
        ("days", 29, "After 20 days", 20),
        ("weeks", 52, "After eleven months", 52.18 * 11 / 12),
        ("months", 25, "After two years", 24),
        ("km", 187, "After 100 km", 100),
    ],
)
def test_a_time_is_told_as_people_say_it(unit, last, said, time):
    told, beginning = _time([[{"time": float(last), "at_risk": 20}]], unit)
    assert (pytest.approx(told), beginning) == (time, said)


def test_one_curve_is_told_without_the_table():
    terms, report = answer("survival", time="days")
    told = headline("survival", terms, report)
    assert told.sentence == "After two years, 83 of 100 had no relapse."
    assert told.numbers == "2,139 records of 3 organisations, 521 yes."


def test_a_description_begins_with_what_was_asked_about():
    terms, report = answer("summary")
    people, _ = patients()
    relapsed, treated = (100 * people[name].mean() for name in ("relapse", "therapy"))

    told = headline("summary", terms, report).sentence
    assert told.startswith(f"Of 2,139 records, {relapsed:.0f} of 100 have relapse, the mean days is ")
    assert told.endswith(f" days and {treated:.0f} of 100 have therapy.")


def told_of(accuracy, examples):
    """Return what is told of a model where 74 of 100 have no relapse."""
    columns = "columns:\n- {name: age, kind: number, low: 0, high: 120}\n- {name: relapse, kind: yes-no}\n"
    counts = {"age": (0, 100, *[0] * 63), "relapse": (0, 74, 26)}
    terms = Terms(schema(f"{columns}target: relapse\n"), counts, "data")
    metrics = {"accuracy": accuracy * 10**4, "loss": 500_000, "num_examples": examples * 10**6}
    result = outcome("binary_crossentropy", terms.to_text(), {1: metrics})
    return headline("keras", terms, outcome=result).sentence


def test_a_prediction_stands_beside_always_giving_the_same_answer():
    both = "Of 100 records the model is right about {}, and always saying “no” about 74."

    assert told_of(76, 250) == both.format(76) + " No difference can be told."
    assert told_of(90, 250) == both.format(90)


def test_there_is_no_answer_before_the_first_result():
    people, sites = patients()
    tables = tables_of([people[sites == site] for site in range(3)], schema(SCHEMA % "relapse"))
    terms = told_in_threes(tables)
    study = new_study("cox", {"organisations": 3, "time": "days"}, terms)
    model, _ = run(study, tables, lambda _: True)

    assert headline("cox", terms, study.report(model)) is None
    assert headline("cox", terms) is None


def test_model_and_simplest_guess_are_judged_on_the_same_records_where_all_have_added_them_up():
    terms = Terms(scenes.SCHEMA, scenes.COUNTS, "heart-data")
    result = outcome("binary_crossentropy", terms.to_text(), {1: {"accuracy": 800_000, "loss": 400_000}})
    facts = {"records": 1000.0, "right_common": 760.0, "right_guess": 740.0}
    worth = Report("1,000 held-out records of 3 organisations: 18 % smaller.", (), (), ({"model": "common"},), facts)
    told = headline("keras", terms, outcome=result, worth=worth)

    assert told.sentence == (
        "Of 100 records the model is right about 76, and always saying “no” about 74. No difference can be told."
    )
    assert told.people == worth.title
    assert told.numbers == "Measured on 1,000 records of which nobody's model has learnt."
