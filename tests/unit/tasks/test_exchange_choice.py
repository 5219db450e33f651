"""A masked task makes the score exchange only if somebody wants scores and nothing forbids it, and says why not."""

import numpy as np
import pytest
from separate_jobs import NAMES, separate_jobs

import fabric_fl as fl
from fabric_fl.ledger import FLLedger
from fabric_fl.reporting.masking_notice import privacy, readers
from fabric_fl.reporting.score_exchange import obstacle_to_exchange
from hlf.profile import ParticipantFile

MERIT = {"rule": "merit"}


@pytest.fixture
def jobs(tmp_path):
    with separate_jobs(tmp_path) as jobs:
        yield jobs


def created(jobs, weights=100, task="t", **fields):
    return jobs.creator.create_task(task, fl.weights_of({"w": np.zeros(weights)}), **{"rounds": 4} | fields)


@pytest.mark.parametrize(
    "fields", [{"budget": 800}, {"scoring": MERIT}, {"scoring": {"exchange": True}}, {"scoring": {"cap_percent": 300}}]
)
def test_a_reward_budget_or_named_scoring_asks_for_it_and_the_same_call_matches(jobs, fields):
    task = created(jobs, **fields)
    assert task.scoring.exchange == 1
    assert created(jobs, **fields) == task
    assert not jobs.said("paid equally")
    assert "learns two numbers of its choice" in readers(task, task.trainers[0])


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ({"budget": 0}, "needs a reward budget or `scoring: {rule: merit}`"),
        ({"weights": 3}, "fewer than 25 weights for each round"),
        ({"weights": 99}, "fewer than 25 weights for each round"),
        ({"validators": NAMES[:2], "scoring": {"checking_percent": 0}}, "fewer than three of its trainers validate"),
        ({"scoring": {"rule": "standing"}, "masking": True}, "its scoring rule is standing"),
        ({"scoring": {"exchange": False}}, "created without `scoring.exchange`"),
    ],
)
def test_a_task_without_it_says_why_and_warns_only_if_it_pays(jobs, fields, why):
    task = created(jobs, **{"budget": 800} | fields)
    assert task.scoring.exchange is None
    assert why in privacy(task)
    assert "two numbers" not in readers(task, task.trainers[0])
    assert [why in warning for warning in jobs.said("paid equally")] == [True] * bool(task.budget)


def test_noise_forbids_it(jobs):
    spec = created(jobs, budget=800).to_json()
    assert "noise" in obstacle_to_exchange(spec | {"privacy": {"epsilon": "3"}}, 100)
    assert obstacle_to_exchange(spec, 100) == ""


def test_a_creator_that_requires_it_is_told_the_obstacle(jobs):
    with pytest.raises(fl.FabricFLError, match="can make no score exchange, because its updates are not masked"):
        created(jobs, masking=False, scoring={"exchange": True})
    assert created(jobs, masking=False, budget=800).scoring.exchange is None


@pytest.mark.parametrize("fields", [{}, {"scoring": MERIT}])
def test_a_stored_task_keeps_its_rule_and_its_call_still_matches(jobs, monkeypatch, fields):
    create_task = FLLedger.create_task
    with monkeypatch.context() as earlier_release:
        without = {"scoring": MERIT}
        earlier_release.setattr(FLLedger, "create_task", lambda it, spec, *rest: create_task(it, spec | without, *rest))
        stored = created(jobs, budget=800, **fields)
    assert stored.scoring.exchange is None
    assert created(jobs, budget=800, **fields) == stored


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ({"budget": 800, "scoring": {"exchange": False}}, {"budget": 800}, None),
        ({"budget": 800, "masking": False}, {"budget": 800}, 1),
        ({"scoring": MERIT}, {}, 1),
        ({"scoring": MERIT}, {"rounds": 5}, None),
        ({"budget": 800}, {"budget": 0}, None),
    ],
    ids=["turned off", "plain before", "named", "too many rounds", "no longer paid"],
)
def test_a_task_that_continues_another_decides_again(jobs, first, second, expected):
    created(jobs, **first)
    assert jobs.creator.create_task("next", {"from": "t"}, **{"rounds": 2} | second).scoring.exchange == expected


def test_an_organisation_refuses_it_in_its_settings(tmp_path):
    fields = '"schema": 1, "msp_id": "A", "channel": "c", "chaincode": "c", "private": "p", "store": "s", "stores": {}'
    for setting, expected in (("", True), (', "score_exchange": false', False)):
        (tmp_path / "participant.json").write_text(f"{{{fields}{setting}}}")
        assert ParticipantFile.load(tmp_path / "participant.json").score_exchange is expected
