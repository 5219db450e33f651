"""The scoring rule `merit`: a worked example, and dishonest scorers."""

from __future__ import annotations

from typing import Any

import pytest
from contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario, examples
from hypothesis import given
from hypothesis import strategies as st

from fabric_fl.aggregation.millionths import NUM_EXAMPLES
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.errors import FLError
from fl_chaincode.incentives.merit_rule import Assessment, assess
from fl_chaincode.records import Account, Merit, Opening

A, B, C = ORG1, ORG2, ORG3
Scores = dict[str, dict[str, int]]


def points(*rows: tuple[int, ...]) -> Scores:
    """What each organisation gives to each; a point is 1000 millionths."""
    names = [f"Org{number}MSP" for number in range(1, len(rows) + 1)]
    return {
        scorer: dict(zip(names, (1000 * score for score in row), strict=True))
        for scorer, row in zip(names, rows, strict=True)
    }


LEARNS = points((170, 150, 120), (160, 170, 110), (150, 140, 130))  # A gets 160 and 150, B 150 and 140, C 120 and 110


def hospitals(rule: str = "merit") -> Scenario:
    scenario = Scenario()
    scenario.create(budget=900, rounds=3, scoring={"rule": rule})
    return scenario


def commit(scenario: Scenario, number: int, helped: Scores, new: Scores) -> None:
    scenario.submit_and_reveal(number)
    for scorer in helped:
        scenario.attest(scorer, number, scores=helped[scorer], new=new.get(scorer))
    scenario.call(A, "rounds:Commit", TASK, number, scenario.aggregate(number))


def open_scores(scenario: Scenario, scorer: str, number: int, helped: Scores, new: Scores) -> dict[str, Any]:
    opening = scenario.score_opening(scorer, number, helped[scorer]) | ({"new": new[scorer]} if scorer in new else {})
    return scenario.call(scorer, "scores:Open", TASK, number, opening)


def play(scenario: Scenario, number: int, helped: Scores, new: Scores) -> dict[str, Any]:
    commit(scenario, number, helped, new)
    for scorer in helped:
        open_scores(scenario, scorer, number, helped, new)
    return scenario.call(A, "rounds:Settle", TASK, number)


def refusal(call: Any) -> str:
    with pytest.raises(FLError) as refused:
        call()
    return refused.value.code


def test_merit_matches_the_worked_example_exactly():
    scenario = hospitals()
    first = play(scenario, 1, LEARNS, LEARNS)
    assert first["scores"] == {A: 160_000, B: 150_000, C: 120_000}
    assert "gain" not in first
    # 120² / (150 + 40 / 4) = 90 neutral points, so the results are 250, 240 and 210 of 240: 15/14, 36/35 and 9/10.
    assert first["grades"] == {A: 1_071_428, B: 1_028_571, C: 900_000}
    assert first["payments"] == {A: 25 + 80, B: 25 + 77, C: 25 + 68}
    page = scenario.read("records:Page", {"kind": "merit", "size": 9, "where": {"task": TASK, "participant": C}})
    (stored,) = (Merit.from_json(item["record"]) for item in page["records"])
    assert stored == Merit(
        TASK, C, Account(120_000, 150_000, 120_000, 40_000), Account(120_000, 150_000, 40_000, 40_000)
    )


def test_a_copy_that_helps_and_is_not_new_earns_nothing_for_training():
    copied = {scorer: scores | {C: 0} for scorer, scores in LEARNS.items()}
    assert play(hospitals(), 1, LEARNS, copied)["payments"] == {A: 25 + 115, B: 25 + 110, C: 25}


def test_harm_lowers_a_contribution():
    scenario = hospitals()
    play(scenario, 1, LEARNS, LEARNS)
    harms = points((9, 10, -70), (10, 9, -70), (10, 10, -70))
    # C has 50 points of 160, with 120² / 170 = 84.7 neutral ones: 0.55, beside 1.04 and 1.
    assert play(scenario, 2, harms, harms)["grades"][C] == pytest.approx(637_300, abs=100)


def test_equal_harm_by_all_trainers_leaves_contributions_unchanged():
    scenario = hospitals()
    first = play(scenario, 1, LEARNS, LEARNS)
    overfits = points(*[(-50, -50, -50)] * 3)
    assert play(scenario, 2, overfits, overfits)["grades"] == pytest.approx(first["grades"], abs=10)


def test_a_commit_settles_the_rounds_before_it_in_their_order():
    scenario = hospitals()
    for number in (1, 2):
        commit(scenario, number, LEARNS, LEARNS)
    for scorer in LEARNS:
        open_scores(scenario, scorer, 2, LEARNS, LEARNS)
    assert refusal(lambda: scenario.call(A, "rounds:Settle", TASK, 2)) == "FL-SETTLE-ORDER"
    for scorer in LEARNS:
        open_scores(scenario, scorer, 1, LEARNS, LEARNS)
    commit(scenario, 3, LEARNS, LEARNS)
    stored = scenario.read("records:Page", {"kind": "merit", "size": 9})["records"]
    assert [item["record"]["helped"]["own"] for item in stored] == [320_000, 300_000, 240_000]


def test_a_scorer_that_omits_novelty_scores_is_neither_counted_nor_paid_for_checking():
    first = play(hospitals(), 1, LEARNS, {A: LEARNS[A], B: LEARNS[B]})
    assert first["scores"] == {A: 0, B: 0, C: 120_000}  # only C has two scorers
    assert first["payments"] == {A: 25 + 75, B: 25 + 75, C: 75}


@pytest.mark.parametrize("opened", [{}, points((1, 2, 3), (1, 2, 3), (1, 2, 3))])
def test_novelty_scores_are_part_of_the_commitment(opened):
    scenario = hospitals()
    commit(scenario, 1, LEARNS, LEARNS)
    assert refusal(lambda: open_scores(scenario, A, 1, LEARNS, opened)) == "FL-SCORE-OPENING"


@pytest.mark.parametrize(("rule", "new"), [("standing", LEARNS), ("merit", {A: {"Org9MSP": 1}})])
def test_novelty_scores_are_rejected_under_another_rule_and_for_an_outsider(rule, new):
    scenario = hospitals(rule)
    commit(scenario, 1, LEARNS, new)
    assert refusal(lambda: open_scores(scenario, A, 1, LEARNS, new)) == "FL-SCORE-OPENING"


def assessed(helped: Scores, new: Scores, held: dict[str, Merit], records: dict[str, int] | None = None) -> Assessment:
    metrics = {scorer: {NUM_EXAMPLES: count} for scorer, count in (records or {}).items()}
    openings = {name: Opening(TASK, 1, name, "", helped[name], metrics.get(name, {}), new[name]) for name in helped}
    before = {name: held.get(name) or Merit.empty(TASK, name) for name in helped}
    return assess({name: (name,) for name in helped}, openings, before)


def test_one_colluding_scorer_cannot_lift_a_useless_update():
    honest = points(*[(0, 100, 100, 100)] * 4)
    wild = honest | {B: honest[B] | {A: MAX_INTEGER}}
    assert assessed(wild, wild, {}).grades[A] == 0


def test_a_scorer_with_very_few_records_adds_no_uncertainty():
    scores = points((0, 80, 80, 2), (-14, 80, 80, 2), (-15, 80, 80, 2), (-290, 300, -90, 9))
    records = {A: 90, B: 90, C: 90}
    assert assessed(scores, scores, {}, records | {"Org4MSP": 23}).grades[A] > 10**6
    assert assessed(scores, scores, {}, records | {"Org4MSP": 22}).grades[A] == 0


@st.composite
def rounds(draw: Any, largest: int = 10**7) -> tuple[Scores, Scores]:
    names = [f"Org{number}MSP" for number in range(1, draw(st.integers(2, 7)) + 1)]
    scores = st.fixed_dictionaries(dict.fromkeys(names, st.integers(-largest, largest)))
    return draw(st.tuples(*[st.fixed_dictionaries(dict.fromkeys(names, scores))] * 2))


@given(rounds(MAX_INTEGER))
@examples(60)
def test_any_scores_make_grades_that_average_one_and_accounts_that_a_record_can_hold(scores):
    full = Account(*[MAX_INTEGER] * 4)
    for held in ({}, {name: Merit(TASK, name, full, full) for name in scores[0]}):
        assessment = assessed(*scores, held)
        assert 0 <= len(assessment.grades) * 10**6 - sum(assessment.grades.values()) < len(assessment.grades)
        assert all(Merit.decode(merit.encode()) == merit for merit in assessment.merits.values())
