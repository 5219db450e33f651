"""Which sentence states a result, and how its numbers are rounded. All findings are written by hand."""

import re
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scipy.stats import norm
from studies import schema

from fabric_fl.analyses.findings import (
    ColumnFindings,
    Comparison,
    Curves,
    Effect,
    Estimate,
    Findings,
    LevelOutcome,
    Prediction,
    Subgroups,
    Time,
)
from fabric_fl.analyses.kinds.sentences import with_level
from fabric_fl.analyses.presentation import Context
from fabric_fl.analyses.registry import analysis_of
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.sequential_testing import pocock
from fabric_fl.data import DataSpec
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.participant_flow import MISSING, Exclusion, Flow

SCHEMA = """columns:
- {name: died, kind: yes-no}
- {name: therapy, kind: yes-no}
- {name: sex, kind: category, levels: [female, male]}
- {name: stage, kind: category, levels: ["1", "2", "3"]}
- {name: age, kind: number, low: 0, high: 120, unit: years}
- {name: days, kind: number, low: 0, high: 5000, unit: days}
- {name: weight_gain, kind: number, low: -50, high: 50, decimals: 1, unit: kg}
- {name: relapse, kind: yes-no}
target: %s
"""
YEARS, MONTHS = Time(1096, 3, "years"), Time(61, 2, "months")
ALL = Flow(1000, 1000, 3)


def pair(with_it, without, low=None, high=None, time=None):
    groups = LevelOutcome("no", None, Estimate(without)), LevelOutcome("yes", None, Estimate(with_it))
    return Comparison(groups, 1000, Estimate(with_it - without, low, high), time=time)


def column(name="therapy", ratio=0.5, p=0.004, level="yes", **more):
    effect = Effect(name, level, "no" if level else "", estimate=Estimate(ratio, ratio / 1.5, ratio * 1.5), p=p)
    return ColumnFindings(name, (effect,), p, **more)


def said(*columns, kind="logistic", target="died", plan=None, flow=ALL, context=None, options=None, **findings):
    columns = columns or (column(),)
    findings = {"records": 1000, "outcomes": 300, "about": columns[0].name, "coefficients": len(columns), **findings}
    plan = AnalysisPlan("?", about=findings["about"], **(plan or {}))
    options = {"v": 4, "columns": [each.name for each in columns], **(options or {})}
    options |= {"time": "days"} if kind == "cox" else {}
    report = Report("Title", (), (), ({},), flow=flow, findings=Findings(kind, 3, columns=columns, **findings))
    analysis = analysis_of(kind, options, DataSpec(schema(SCHEMA % target), plan=plan))
    return analysis.answer(report, context or Context())


TRIAL = {"comparison": pair(0.092, 0.174, -0.136, -0.029), "plan": {"trial": True}}


def test_randomised_trial_uses_causal_wording():
    comparison = replace(TRIAL["comparison"], ratio=Estimate(0.53, 0.345, 0.81))

    answer = said(**TRIAL | {"comparison": comparison})

    assert answer.sentence == "Therapy lowered the risk of death: 9 in 100 with therapy, 17 in 100 without therapy."
    assert answer.people == "That is 8 fewer per 100 (95% interval: 3 to 14 fewer)."
    assert answer.numbers == (
        "Title. Risk ratio 0.53 (95% interval 0.34 to 0.81; the other way round 1.89, 1.23 to 2.90). "
        "Odds ratio 0.50 (95% interval 0.33 to 0.75; the other way round 2.00, 1.33 to 3.00), p = 0.004."
    )
    assert (answer.cautions, answer.claims) == ((), True)


def test_trial_with_many_exclusions_does_not_use_causal_wording():
    answer = said(**TRIAL, flow=Flow(876, 876, 3, (Exclusion(MISSING, 124, "age"),), 31))

    assert answer.sentence.startswith("The risk of death was lower with therapy: 9 in 100, compared with 17 in 100")
    assert "more than 5 in 100 records were excluded" in answer.cautions[0]
    assert answer.cautions[1].startswith("About 124 of 1,000 people were excluded; death occurred in about 31 of them.")


@pytest.mark.parametrize(("known", "begins"), [({"before-randomisation": True}, "Therapy lowered"), ({}, "The risk")])
def test_an_adjusted_trial_names_a_cause_only_if_its_other_columns_were_known_before(known, begins):
    answer = said(column(), column("age"), **TRIAL | {"plan": {"trial": True, "design": known}})

    assert answer.sentence.startswith(begins)


def test_an_observation_describes_a_difference_and_lists_only_columns_with_a_coefficient():
    unused = ColumnFindings("sex", (Effect("sex", why="too few"),))

    answer = said(column(), column("age"), unused, kind="cox", comparison=pair(0.43, 0.55, -0.22, -0.02, YEARS))

    assert answer.lead == (
        "The risk of death within three years was lower with therapy: 43 in 100, compared with 55 in 100 without "
        "therapy. That is 12 fewer per 100 (95% interval: 2 to 22 fewer)."
    )
    assert answer.cautions[0] == (
        "The plan does not say that therapy was randomised. "
        "The result is adjusted only for age and organisation; other differences may "
        "explain it."
    )


@pytest.mark.parametrize(
    ("kind", "ratio", "p", "comparison", "expected"),
    [
        (
            "cox",
            0.8,
            0.02,
            pair(0.43, 0.50, -0.15, 0.01, YEARS),
            "Death tended to occur later with therapy (p = 0.020). Risk within three years: 43 in 100 with therapy, 50 "
            "in 100 without therapy. Per 100 records with therapy, the data at this one time point are compatible with "
            "anything from 15 fewer to 1 more.",
        ),
        (
            "logistic",
            0.7,
            0.0496,
            pair(0.43, 0.52, -0.181, 0.001),
            "The evidence for a difference in the risk of death is borderline (p = 0.0496): 43 in 100 with therapy, 52 "
            "in 100 without therapy. Per 100 records with therapy, the data are compatible with anything from 18 fewer "
            "to no difference.",
        ),
        (
            "logistic",
            0.9,
            0.4,
            pair(0.43, 0.45, -0.08, 0.04),
            "The data do not show a difference in the risk of death: 43 in 100 with therapy, 45 in 100 without "
            "therapy. Per 100 records with therapy, the data are compatible with anything from 8 fewer to 4 more.",
        ),
        (
            "logistic",
            2.6,
            0.01,
            pair(0.0031, 0.0012, 0.0004, 0.0034),
            "The risk of death was higher with therapy: 31 in 10,000, compared with 12 in 10,000 without therapy. That "
            "is 19 more per 10,000 (95% interval: 4 to 34 more).",
        ),
        (
            "logistic",
            0.5,
            0.01,
            pair(0.124, 0.206, -0.14, -0.02),
            "The risk of death was lower with therapy: 124 in 1,000, compared with 206 in 1,000 without therapy. That "
            "is 82 fewer per 1,000 (95% interval: 20 to 140 fewer).",
        ),
    ],
    ids=["later", "border", "none", "rare", "21 less 12 is not 8"],
)
def test_sentence_for_two_risks_depends_on_significance_and_scale(kind, ratio, p, comparison, expected):
    assert said(column(ratio=ratio, p=p), kind=kind, comparison=comparison).lead == expected


def test_a_hazard_ratio_is_not_shown_beside_risks_that_point_the_other_way():
    answer = said(column(ratio=0.8, p=0.02), kind="cox", comparison=pair(0.51, 0.50, -0.05, 0.07, YEARS))

    assert "borderline" in answer.sentence
    assert (answer.shows_ratio, answer.numbers) == (False, "Title.")


def test_sentence_for_two_means_states_the_difference_and_its_interval():
    mean = {"kind": "linear", "target": "weight_gain", "outcomes": None}

    assert said(column(ratio=3.3), **mean, comparison=pair(5.2, 1.9, 2.4, 4.2)).lead == (
        "The mean of weight gain was higher with therapy: 5.2 kg, compared with 1.9 kg without therapy. That is 3.3 kg "
        "more (95% interval: 2.4 to 4.2 kg more)."
    )
    assert said(column(p=0.6), **mean, comparison=pair(-0.1, 0.1, -0.9, 0.5)).lead == (
        "The data do not show a difference in the mean of weight gain: -0.1 kg with therapy, 0.1 kg without therapy. "
        "The data are compatible with anything from 0.9 kg less to 0.5 kg more with therapy."
    )


def test_a_ratio_that_changes_over_time_gives_way_to_risks_at_two_times():
    curves = Curves((), (), early=pair(0.24, 0.07, time=MONTHS), mean_time=pair(800, 739, 12, 110))
    changing = column(hazards_p=1e-4, changes_p=1e-4)

    answer = said(changing, kind="cox", comparison=pair(0.4, 0.6, -0.3, -0.1, YEARS), curves=curves)

    assert answer.lead == (
        "The association between therapy and the risk of death changes over time (p < 0.001). After two months: 24 in "
        "100 with therapy, 7 in 100 without therapy. After three years: 40 in 100 with therapy, 60 in 100 without "
        "therapy. Until then, the mean time without death was 61 days longer with therapy (95% interval: 12 to 110 "
        "days longer)."
    )
    assert "ratio" not in answer.numbers


def test_a_change_over_time_that_chance_explains_is_not_claimed():
    unclear = column(p=0.5, hazards_p=0.03, changes_p=0.08)

    answer = said(unclear, kind="cox", comparison=pair(0.43, 0.45, -0.08, 0.04, YEARS))

    assert answer.sentence.startswith("The data do not show a difference")
    assert not answer.shows_ratio


def test_subgroups_differ_only_if_their_differences_in_risk_do():
    subgroups = Subgroups("sex", (("female", pair(0.3, 0.14)), ("male", pair(0.1, 0.22))), 1e-5, 1e-5)
    overall = {"comparison": pair(0.2, 0.18, -0.02, 0.06)}

    assert said(column(p=0.4), **overall, subgroups=subgroups).lead == (
        "The association between therapy and the risk of death depends on sex (p < 0.001). With sex female: 30 in 100 "
        "with therapy, 14 in 100 without therapy. With sex male: 10 in 100 with therapy, 22 in 100 without therapy."
    )
    for weaker in (replace(subgroups, differences_p=0.6), replace(subgroups, interaction_p=0.04)):
        answer = said(column(p=0.4), **overall, subgroups=weaker)
        assert not answer.claims
        assert any("may depend on sex" in check and not holds for check, holds in answer.checks)


def test_levels_and_squares_are_listed_and_no_two_are_compared():
    stages = Comparison(
        tuple(LevelOutcome(s, None, Estimate(r)) for s, r in (("1", 0.12), ("2", 0.2), ("3", 0.45))), 1000
    )
    ages = Comparison(tuple(LevelOutcome("", n, Estimate(r)) for n, r in ((40, 0.3), (60, 0.1), (80, 0.3))), 1000)

    assert said(column("stage", level="2", p=1e-5), comparison=stages).lead == (
        "The risk of death differs by stage (p < 0.001): 12 in 100 with stage 1, 20 in 100 with stage 2, 45 in 100 "
        "with stage 3."
    )
    assert said(column("age", level="", p=0.3, has_square=True), comparison=ages).lead == (
        "The data do not show a difference in the risk of death by age (p = 0.30): 30 in 100 with age 40 years, 10 in "
        "100 with age 60 years, 30 in 100 with age 80 years."
    )


def test_a_number_has_a_direction_only_if_the_association_may_be_linear():
    groups = LevelOutcome("", 45, Estimate(0.2)), LevelOutcome("", 75, Estimate(0.4))
    age = {"comparison": Comparison(groups, 1000, Estimate(0.2, 0.1, 0.3))}

    assert said(column("age", 1.5, level=""), **age, link_p=0.5).sentence == (
        "The risk of death was higher with a higher age: 40 in 100 with age 75 years, compared with 20 in 100 with age "
        "45 years."
    )
    assert said(column("age", 1.5, level=""), **age, link_p=0.001).lead == (
        "The association between age and the risk of death may not be linear (p = 0.001)."
    )


@pytest.mark.parametrize(
    ("joint", "holm", "expected"),
    [
        (0.73, (0.01, 1, 1), "The data do not show that any of the three columns is associated with death (joint t"),
        (1e-9, (0.2, 0.2, 1), "The three columns together are associated with death (p < 0.001). The data do not show"),
        (1e-5, (0.04, 0.06, 1), "Of three columns, one is associated with death: age."),
        (1e-5, (0.04, 0.01, 1), "Of three columns, two are associated with death: stage and age."),
    ],
)
def test_columns_are_named_only_after_the_joint_test_and_holms_correction(joint, holm, expected):
    columns = (column(name, p=0.01, holm_p=p) for name, p in zip(("age", "stage", "sex"), holm, strict=True))

    assert said(*columns, about="", joint_p=joint).lead.startswith(expected)


def test_prediction_is_described_only_with_a_significant_model_and_enough_outcomes():
    prediction = Prediction(0.06, 0.41, Estimate(0.73))
    asked = {"about": "", "plan": {"predicts": True}, "overall": 0.14, "prediction": prediction}
    columns = column("stage"), column("age")

    assert said(*columns, **asked, joint_p=1e-4).lead == (
        "Overall, the risk of death was 14 in 100. For eight in ten records, the model predicts a risk of 6 to 41 in "
        "100, depending on stage and age. In 73 of 100 pairs from one organisation, one person with death and one "
        "without, the model gives the one with death the higher risk; by chance, it would be 50. The model was fitted "
        "to these same records, so it is likely to do worse for others."
    )
    for weak in ({"joint_p": 0.3}, {"joint_p": 1e-4, "outcomes": 19}):
        assert said(*columns, **asked, **weak).people.startswith("The data do not support a more specific prediction")


def test_no_estimate_is_given_for_few_outcomes_equal_outcomes_or_equal_columns():
    never = ColumnFindings("therapy", (Effect("therapy", "yes", "no", same_outcome=(0, 60)),))

    assert (
        said(records=4000, outcomes=9).lead == "Death occurred in fewer than 20 of 4,000 records: too few to compare."
    )
    assert said(outcomes=995).sentence.startswith("In fewer than 20 of 1,000 records, death did not occur")
    assert said(never, records=132, outcomes=12).sentence == (
        "Death occurred in none of about 60 records with therapy, and in about 12 of 72 without therapy."
    )
    assert said(column("age", vif=100), column("days", vif=100), most_alike=("age", "days")).lead == (
        "Age and days contain almost the same information. Which one should stay?"
    )


@pytest.mark.parametrize(
    ("arguments", "caution"),
    [
        ({"columns": [column(organisations_p=0.01)]}, "The organisations' results differ (p = 0.010). This is their"),
        ({"columns": [column("age", organisations_p=0.01)]}, "The organisations' results differ, or the association"),
        ({"outcomes": 50, "coefficients": 6}, "There are few records for 1 column, so any difference may be exagger"),
        ({"context": Context(earlier=3)}, "This is question 4 about death. Even if nothing differed, so many quest"),
        (
            {"options": {"level": "common"}},
            "The plan does not say that therapy was randomised. The result is not adjusted for anything",
        ),
        ({"kind": "cox"}, "The result holds only if therapy was known for everyone on the first day."),
        ({"kind": "cox", "target": "relapse"}, "If death can end the observation, the result is as if nobody died"),
        ({"kind": "cox", "plan": {"design": {"competing-events": True}}}, "Something else can end the observation"),
    ],
)
def test_each_caution_is_added_when_it_applies(arguments, caution):
    answer = said(*arguments.get("columns", ()), **{key: value for key, value in arguments.items() if key != "columns"})

    assert any(each.startswith(caution) for each in answer.cautions)
    assert not any(each.startswith(caution) for each in said().cautions)


def test_the_limits_for_repeated_analyses_are_pococks():
    published = {2: 2.178, 3: 2.289, 4: 2.361, 5: 2.413, 10: 2.555, 20: 2.672}

    assert {looks: norm.isf(pocock(looks) / 2) for looks in published} == pytest.approx(published, abs=0.001)


def test_a_repeated_analysis_needs_a_smaller_p():
    asked = {"comparison": pair(0.43, 0.55, -0.22, -0.02)}

    again = said(column(p=0.02), **asked, context=Context(look=3))

    assert said(column(p=0.02), **asked).claims
    assert not again.claims
    assert again.cautions[-1] == "Analysis 3 of 8: a difference counts only if p is below 0.012."
    assert said(column(p=0.02), **asked, plan={"looks": 2}).claims  # the limit is 0.029


@settings(max_examples=150, derandomize=True, deadline=None)
@given(st.floats(1e-3, 0.999), st.floats(1e-3, 0.999), st.floats(0.01, 0.95))
def test_the_difference_is_always_that_of_the_risks_shown_and_its_interval_never_reaches_zero(first, second, width):
    difference = first - second
    if abs(difference) < 1e-3:
        return
    low, high = sorted((difference * (1 - width), difference * (1 + width)))

    answer = said(column(ratio=first / second), comparison=pair(first, second, low, high))

    one, _, other, _ = (int(number.replace(",", "")) for number in re.findall(r"\d[\d,]*\d|\d", answer.sentence))
    gap, _, _, near, far = (int(number.replace(",", "")) for number in re.findall(r"\d[\d,]*\d|\d", answer.people))
    assert gap == abs(one - other)
    assert 0 < near <= gap <= far


@pytest.mark.parametrize(
    ("name", "level", "expected"),
    [
        ("Gargle", "licorice", "with licorice gargle"),
        ("therapy", "Standard", "with standard therapy"),
        ("therapy", "new therapy", "with new therapy"),
        ("treatment", "none", "without treatment"),
        ("treatment", "B", "with treatment B"),
        ("stage", "III", "with stage III"),
    ],
)
def test_with_level_puts_the_kind_of_an_intervention_before_its_name(name, level, expected):
    columns = f"[{{name: {name}, kind: category, levels: ['{level}', other]}}, {{name: y, kind: yes-no}}]"
    column = schema(f"{{columns: {columns}, target: y}}").column(name)

    assert with_level(column, level) == expected
