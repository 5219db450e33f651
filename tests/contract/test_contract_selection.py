"""Trainer selection: tasks that pay by standing prefer the trainers that were selected least often."""

from __future__ import annotations

from collections import Counter
from typing import Any

from contract_scenario import ORG1, ORG2, ORG3, ORGANISATIONS, TASK, Scenario

from fl_chaincode.hashes import selection_rank


def five(**changes: Any) -> Scenario:
    scenario = Scenario(5)
    everybody = {"trainers": list(ORGANISATIONS), "validators": [ORG1, ORG2, ORG3]}
    scenario.create(**{"k": 2, "rounds": 10, "scoring": {"rule": "standing"}} | everybody | changes)
    return scenario


def by_hash(scenario: Scenario, number: int) -> list[str]:
    round_ = scenario.round(number)
    return sorted(
        ORGANISATIONS, key=lambda organisation: selection_rank(TASK, round_["j"], round_["base"], organisation)
    )


def test_five_rounds_of_two_select_each_of_five_trainers_twice():
    scenario = five()
    trained = Counter[str]()
    for number in range(1, 6):
        round_ = scenario.round(number)
        assert round_["turns"] == dict(trained)
        fewest = sorted(
            by_hash(scenario, number), key=lambda organisation: trained[organisation]
        )  # stable: the hash decides among equals
        assert round_["selected"] == fewest[:2]
        scenario.play(number)
        trained.update(round_["selected"])
    assert set(trained.values()) == {2}


def test_an_aborted_round_counts_as_a_turn_only_for_trainers_that_failed():
    scenario = five()
    present, absent = scenario.round(1)["selected"]
    scenario.submit(present, 1)
    scenario.vote("abort", 1, 0, ORG1, ORG2)
    scenario.call(ORG1, "rounds:Abort", TASK, 1)
    again = scenario.round(2)
    assert again["turns"] == {absent: 1}
    assert again["selected"] == [
        present,
        next(organisation for organisation in by_hash(scenario, 2) if organisation not in (present, absent)),
    ]


def test_a_trainer_that_failed_comes_last_however_rarely_it_was_selected():
    scenario = five(k=4, min_updates=1)
    failed = scenario.round(1)["selected"][0]
    others = [organisation for organisation in scenario.round(1)["selected"] if organisation != failed]
    for other in others:
        scenario.submit(other, 1)
    scenario.vote("abort", 1, 0, ORG1, ORG2)
    scenario.call(ORG1, "rounds:Abort", TASK, 1)
    assert failed not in scenario.round(2)["selected"]


def test_other_tasks_select_by_the_hash_alone_and_count_no_turns():
    scenario = five(scoring={"rule": "leave-one-out"})
    for number in (1, 2, 3):
        assert "turns" not in scenario.round(number)
        assert scenario.round(number)["selected"] == by_hash(scenario, number)[:2]
        scenario.play(number)


def test_a_seed_selects_the_same_trainers_under_any_name():
    scenario = Scenario(5)
    selected = {}
    for seed in (None, 7):
        for name in ("a", "b", "c"):
            fields = {"trainers": list(ORGANISATIONS), "k": 3} | ({} if seed is None else {"seed": seed})
            scenario.create(id=f"{name}-{seed or 0}", **fields)
            first = scenario.read("rounds:Read", f"{name}-{seed or 0}", 1)
            selected.setdefault(seed, set()).add(tuple(first["selected"]))

    ranked = sorted(ORGANISATIONS, key=lambda organisation: selection_rank("seed:7", 1, first["base"], organisation))
    assert selected[7] == {tuple(ranked[:3])}
    assert len(selected[None]) > 1
