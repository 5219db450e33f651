"""The scoring rule `standing`: a worked example, and the limits of what a dishonest minority can do."""

from __future__ import annotations

from typing import Any

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORGANISATIONS, TASK, Scenario, examples, specification
from hypothesis import given
from hypothesis import strategies as st

from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.incentives.rewards import payments
from fl_chaincode.incentives.standing_rule import AVERAGE, assess, grade
from fl_chaincode.records import Standing

A, B, C = ORG1, ORG2, ORG3
Marks = dict[str, dict[str, int]]
STANDING = {"rule": "standing", "checking_percent": 25, "cap_percent": 200}


def points(*given: tuple[int, int, int]) -> Marks:
    """What A, B and C give to A, B and C; a point is 1000 millionths."""
    return {
        who: dict(zip((A, B, C), (1000 * mark for mark in marks), strict=True))
        for who, marks in zip((A, B, C), given, strict=True)
    }


LEARNS = points((170, 150, 120), (160, 170, 110), (150, 140, 130))  # A gets 160 and 150, B 150 and 140, C 120 and 110
GAINS_LITTLE = points((11, 9, 7), (10, 10, 7), (10, 10, 6))
GAINS_NOTHING = points((-3, -4, -6), (0, -7, -8), (-6, -5, -9))


def hospitals(**changes: Any) -> Scenario:
    scenario = Scenario()
    scenario.create(**{"budget": 900, "rounds": 3, "scoring": STANDING} | changes)
    return scenario


def commit(scenario: Scenario, number: int, marks: Marks, late: tuple[str, ...] = ()) -> None:
    """Play a round up to its commit, in which these scores are committed to; the late attest after it."""
    scenario.submit_and_reveal(number)
    for who in marks:
        if who not in late:
            scenario.attest(who, number, scores=marks[who])
    scenario.call(ORG1, "rounds:Commit", TASK, number, scenario.aggregate(number))
    for who in late:
        scenario.attest(who, number, scores=marks[who])


def reveal(scenario: Scenario, number: int, marks: Marks) -> None:
    for who in marks:
        scenario.open(who, number, marks[who])


def play(scenario: Scenario, number: int, marks: Marks, late: tuple[str, ...] = ()) -> dict[str, Any]:
    commit(scenario, number, marks, late)
    reveal(scenario, number, marks)
    return scenario.call(ORG1, "rounds:Settle", TASK, number)


def standings(scenario: Scenario) -> dict[str, tuple[int, int, int]]:
    standings = scenario.read("records:Page", {"kind": "standing", "size": 9, "where": {"task": TASK}})["records"]
    return {
        standing["record"]["participant"]: tuple(standing["record"][name] for name in ("credit", "mean", "doubt"))
        for standing in standings
    }


# The worked example


def test_standing_matches_the_first_round_of_the_worked_example_exactly():
    scenario = hospitals()
    first = play(scenario, 1, LEARNS)
    assert first["scores"] == {A: 160_000, B: 150_000, C: 120_000}  # the higher of the others' marks
    assert first["gain"] == 440_000
    assert standings(scenario) == {
        A: (160_000, 146_666, 10_000),
        B: (150_000, 146_666, 10_000),
        C: (120_000, 146_666, 10_000),
    }
    assert first["grades"] == {A: 1_080_004, B: 1_020_004, C: 840_003}
    assert first["payments"] == {A: 25 + 83, B: 25 + 78, C: 25 + 64}


def honest(marks: Marks) -> Marks:
    return marks


def c_sends_nothing(marks: Marks) -> Marks:
    return {who: given | {C: 0} for who, given in marks.items()}


def b_gives_the_worst_marks(marks: Marks) -> Marks:
    return marks | {B: marks[B] | {A: -MAX_INTEGER, C: -MAX_INTEGER}}


@pytest.mark.parametrize(
    ("case", "paid"),
    [(honest, (324, 309, 267)), (c_sends_nothing, (422, 403, 75)), (b_gives_the_worst_marks, (297, 309, 294))],
    ids=lambda case: getattr(case, "__name__", ""),
)
def test_standing_matches_the_worked_examples_total_payments(case, paid):
    scenario = hospitals()
    for number, marks in enumerate((LEARNS, GAINS_LITTLE, GAINS_NOTHING), start=1):
        play(scenario, number, case(marks))
    assert tuple(scenario.balance(participant) for participant in (A, B, C)) == paid
    assert scenario.all_tokens() == (900, 900)


# Who is paid for checking


def test_a_late_attester_counts_as_a_scorer_but_is_not_paid_for_checking():
    scenario = hospitals()
    first = play(scenario, 1, LEARNS, late=(C,))
    assert first["scorers"] == [A, B, C]
    assert first["grades"] == {A: 1_080_004, B: 1_020_004, C: 840_003}
    assert first["payments"] == {A: 25 + 83, B: 25 + 78, C: 64}
    assert scenario.escrow() == 600 + 25


def test_a_scorer_that_omits_an_update_counts_only_for_the_metrics():
    scenario = hospitals()
    scenario.losses = {1: {A: 5, B: 6, C: 1}}
    partial = LEARNS | {C: {A: LEARNS[C][A], B: LEARNS[C][B]}}
    first = play(scenario, 1, partial)
    assert first["metrics"] == {"loss": 5}
    assert first["scores"] == {A: 0, B: 0, C: 120_000}, "one voice decides nothing"
    assert first["payments"] == {A: 25 + 79, B: 25 + 79, C: 67}  # two average grades and C's 0.84; C has not scored
    assert standings(scenario) == {C: (120_000, 146_666, 10_000)}


def test_a_round_without_opened_scores_pays_by_the_previous_grades():
    scenario = hospitals(rounds=3)
    grades = play(scenario, 1, LEARNS)["grades"]
    before = standings(scenario)
    commit(scenario, 2, LEARNS)
    scenario.vote("settle", 2, 1, A, B)
    second = scenario.call(A, "rounds:Settle", TASK, 2)
    assert (second["gain"], second["scores"], second["grades"]) == (0, dict.fromkeys((A, B, C), 0), grades)
    assert second["payments"] == {A: 83, B: 78, C: 64}
    assert standings(scenario) == before


def test_a_trainer_that_was_never_scored_has_the_average_grade():
    scenario = hospitals()
    commit(scenario, 1, LEARNS)
    scenario.vote("settle", 1, 1, A, B)
    first = scenario.call(A, "rounds:Settle", TASK, 1)
    assert first["grades"] == dict.fromkeys((A, B, C), AVERAGE)
    assert first["payments"] == dict.fromkeys((A, B, C), 75)
    assert standings(scenario) == {}


# In the order of the rounds


def test_a_later_round_is_not_settled_before_an_earlier_one():
    scenario = hospitals()
    commit(scenario, 1, LEARNS)
    commit(scenario, 2, GAINS_LITTLE)
    reveal(scenario, 2, GAINS_LITTLE)
    scenario.refused("FL-SETTLE-ORDER", A, "rounds:Settle", TASK, 2)
    reveal(scenario, 1, LEARNS)
    scenario.call(A, "rounds:Settle", TASK, 1)
    scenario.call(A, "rounds:Settle", TASK, 2)
    scenario.call(A, "rounds:Settle", TASK, 1)
    assert not scenario.wrote


def test_a_commit_hands_the_standings_on_from_one_settlement_to_the_next():
    apart, together = hospitals(rounds=4), hospitals(rounds=4)
    for number, marks in enumerate((LEARNS, GAINS_LITTLE), start=1):
        play(apart, number, marks)
        commit(together, number, marks)
        if number == 2:
            reveal(together, 1, LEARNS)
            reveal(together, 2, GAINS_LITTLE)
    for scenario in (apart, together):
        commit(scenario, 3, GAINS_NOTHING)
        assert scenario.head()["unsettled"] == [3]
    assert standings(together) == standings(apart)
    assert together.read("scores:List", TASK) == apart.read("scores:List", TASK)


def test_a_commit_settles_up_to_the_first_round_that_is_not_ready():
    scenario = hospitals(rounds=4)
    for number, marks in enumerate((LEARNS, GAINS_LITTLE), start=1):
        commit(scenario, number, marks)
    reveal(scenario, 2, GAINS_LITTLE)
    commit(scenario, 3, GAINS_NOTHING)
    assert scenario.head()["unsettled"] == [1, 2, 3]


# What no minority can do

SCORES = st.integers(-10, 10) | st.integers(-(10**6), 10**6) | st.sampled_from([-MAX_INTEGER, MAX_INTEGER])


@st.composite
def rounds_with_liars(draw: st.DrawFn) -> tuple[Marks, tuple[str, ...]]:
    """The marks of 2 to 5 organisations, and which of them lie: fewer than half."""
    everybody = ORGANISATIONS[: draw(st.integers(2, 5))]
    marks = {who: {member: draw(SCORES) for member in everybody} for who in everybody}
    liars = draw(st.permutations(everybody))[: draw(st.integers(0, (len(everybody) - 1) // 2))]
    return marks, tuple(liars)


def untouched(names: Any) -> dict[str, Standing]:
    return {name: Standing(TASK, name, credit=0, mean=0, doubt=0) for name in names}


def limited(score: int) -> int:
    return max(-(10**12), min(10**12, score))


@given(rounds_with_liars())
@examples(300)
def test_a_colluding_minority_cannot_lower_others_scores_or_raise_its_own(case):
    marks, liars = case
    assessment = assess({mark: (mark,) for mark in marks}, marks, untouched(marks))
    honest = {
        who: {participant: limited(mark) for participant, mark in given.items()}
        for who, given in marks.items()
        if who not in liars
    }
    gains = [sum(given.values()) for given in honest.values()]
    assert min(gains) <= assessment.gain <= max(gains)
    room = max(0, assessment.gain)  # no mark counts beyond what the whole round gained
    for member in marks:
        said = [given[member] for who, given in honest.items() if who != member]
        if len(marks) < 3:
            assert assessment.scores[member] == 0
        elif member in liars:
            assert assessment.scores[member] <= max((*said, -room))
        else:
            assert assessment.scores[member] >= min((*said, room))


@given(st.lists(rounds_with_liars(), min_size=1, max_size=12), st.integers(0, 10**6), st.integers(100, 400))
@examples(200)
def test_grades_stay_in_their_range_and_payments_within_the_share(history, share, cap):
    held = untouched(ORGANISATIONS)
    for marks, _ in history:
        assessment = assess({mark: (mark,) for mark in marks}, marks, held)
        held |= assessment.standings
        grades = {mark: grade(held[mark]) for mark in marks}
        assert all(0 <= grade <= 2 * AVERAGE for grade in grades.values())
        assert sum(payments(share, grades, cap).values()) <= share
        for standing in held.values():
            assert Standing.decode(standing.encode()) == standing, "no record can hold this"


def test_extreme_scores_give_standings_that_a_record_can_hold():
    everybody = ORGANISATIONS[:3]
    full = {
        member: Standing(TASK, member, credit=MAX_INTEGER, mean=MAX_INTEGER, doubt=MAX_INTEGER) for member in everybody
    }
    units = {member: (member,) for member in everybody}
    for sign in (1, -1):
        marks = {who: dict.fromkeys(everybody, sign * MAX_INTEGER) for who in everybody}
        for standing in assess(units, marks, full).standings.values():
            assert Standing.decode(standing.encode()) == standing


# Other tasks


def test_a_leave_one_out_task_reads_and_writes_no_standing():
    scenario = hospitals(scoring={"rule": "leave-one-out", "cap_percent": 200})
    settled = play(scenario, 1, LEARNS)
    assert {"gain", "grades"}.isdisjoint(settled)
    assert scenario.last is not None
    assert not any("standing/" in key for key in (*scenario.last.state.reads, *scenario.last.state.writes))


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ({"rule": "standing"}, STANDING),
        ({"rule": "standing", "checking_percent": 0}, STANDING | {"checking_percent": 0}),
        ({"rule": "leave-one-out"}, {"rule": "leave-one-out", "cap_percent": 200}),
    ],
)
def test_scoring_settings_are_completed_with_defaults(given, stored):
    assert hospitals(scoring=given).read("tasks:Read", TASK)["scoring"] == stored


@pytest.mark.parametrize(
    ("code", "given"),
    [
        ("FL-ARGUMENT-INVALID", {"rule": "standing", "checking_percent": 101}),
        ("FL-JSON-FIELD", {"rule": "leave-one-out", "checking_percent": 25}),
    ],
)
def test_an_invalid_checking_percentage_is_rejected(code, given):
    Scenario().refused(code, ORG1, "tasks:Create", specification(scoring=given))
