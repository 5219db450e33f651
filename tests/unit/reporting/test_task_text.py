"""What a task's page and an approval say of how a task goes, and when it ends."""

from __future__ import annotations

from typing import Any

import pytest
import specifications

from fabric_fl.reporting.task_text import sentences


def told(kind: str, **fields: Any) -> list[str]:
    task = specifications.specification(id="t") | fields
    return sentences(task | {"model": {**task["model"], "kind": kind}}, readers=False)


def test_a_study_says_in_plain_words_when_its_answer_counts_and_when_it_ends() -> None:
    stop = {"metric": "step", "target": 10, "patience": None}
    said = told("cox", rounds=11, stop=stop)

    assert said[0] == "All 3 organisations take part in each round."
    assert said[1] == "The result is accepted when 2 of 3 organisations have each computed the same one."
    assert "It ends when the numbers no longer change, after 11 rounds at most." in said


def test_a_study_of_fixed_length_names_its_rounds() -> None:
    assert "It ends after 2 rounds." in told("survival", rounds=2, stop=None)


@pytest.mark.parametrize(
    ("percent", "earned"),
    [(25, "75 tokens for training, and a validator 25"), (100, "0 tokens for training, and a validator 100")],
)
def test_a_budget_is_told_as_what_a_round_pays_and_who_keeps_the_rest(percent: int, earned: str) -> None:
    said = told("numpy-mlp", budget=900, rounds=3, k=3, scoring={"rule": "merit", "checking_percent": percent})

    assert said[-2:] == [
        f"It pays up to 900 tokens. In a round, an average trainer earns {earned} for checking.",
        "Its creator can cancel it at any time, and gets back what was not earned.",
    ]


def test_a_budget_without_a_scoring_rule_is_not_promised() -> None:
    assert told("numpy-mlp", budget=900, scoring={"rule": "none"})[-1].startswith("It pays nothing")


def test_a_model_that_learns_says_at_which_measure_it_ends() -> None:
    stop = {"metric": "loss", "target": 500_000, "patience": 3}
    ends = "It ends after 9 models, or earlier: when loss reaches 0.5 or when loss has not improved for 3 models."
    assert ends in told("numpy-mlp", rounds=9, stop=stop)
