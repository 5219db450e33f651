"""Rounds at real proportions: each job has its own process and folder, and `fit` takes longer than the patience."""

import subprocess
import sys

import numpy as np
import pytest
from click.testing import CliRunner
from processor import patience_s

import fabric_fl as fl
from fabric_fl.cli import main
from fl_chaincode.records import Opening

NAMES = ["North", "South", "East"]
ALL = ("Org1MSP", "Org2MSP", "Org3MSP")

# The program of one organisation. It takes part in all tasks in turn, and three minutes of silence last `seconds`.
JOB = """
import os, sys, time
import numpy as np
import fabric_fl as fl
from fabric_fl.jobs.waiting import signs_of_life
from fabric_fl.jobs.waiting import patience

profile, place, seconds, *tasks = sys.argv[1:]
is_slow, seconds = place == "2", float(seconds)
patience.SILENCE_S, patience._SILENCE_AGAIN_S, signs_of_life.INTERVAL_S = seconds, seconds / 3, seconds / 18

def fit(weights, job):
    if task == "deadline":
        time.sleep(1.2 * seconds)
    while is_slow and len(me.ledger.status(task).submitted) < 2:
        time.sleep(0.1)
    if is_slow and task == "off":
        time.sleep(seconds / 3)
        os._exit(0)
    if is_slow and (task != "plain" or job.round == 2):
        time.sleep(0.1 * seconds if task == "deadline" else 1.5 * seconds)
    return weights + 0.1

def evaluate(weights, data):
    return {"loss": float(((weights - 1) ** 2).sum())}

with fl.connect(profile) as me:
    for task in tasks:
        code = dict(model=np.zeros(3), fit=fit, evaluate=evaluate)
        me.train(task, list(range(100)), holdout=list(range(50)), accept="plain-updates", **code)
"""


@pytest.fixture(scope="module")
def network():
    seconds = patience_s(5)
    tasks = {
        "plain": {"rounds": 2, "budget": 600},
        "sealed": {"rounds": 1, "sending": "sealed"},
        "masked": {"rounds": 1, "masking": {"groups": 1}, "guard": False},  # With it, jobs train before they join.
        "deadline": {"rounds": 1, "patience_s": seconds},
        "off": {"rounds": 1, "budget": 300},
    }
    with fl.local_network(NAMES, tokens=900) as started:
        for task, fields in tasks.items():
            started["North"].create_task(task, fl.weights_of(np.zeros(3)), **{"masking": False} | fields)
        jobs = [
            subprocess.Popen([sys.executable, "-c", JOB, str(started[name].profile), str(place), str(seconds), *tasks])
            for place, name in enumerate(NAMES)
        ]
        try:
            assert [job.wait(280) for job in jobs] == [0, 0, 0]  # less than the five minutes of a member without signs
        finally:
            for job in jobs:
                job.kill()
                job.wait()
        yield started


@pytest.mark.parametrize(("task", "rounds"), [("plain", 2), ("sealed", 1), ("masked", 1), ("deadline", 1)])
def test_every_model_has_the_slowest_members_update(network, task, rounds):
    ledger = network["North"].ledger

    assert [(model.round, model.included) for model in ledger.models(task)[1:]] == [(n + 1, ALL) for n in range(rounds)]


def test_a_round_is_not_settled_without_the_scores_of_a_member_that_trains_for_the_next(network):
    openings = network["North"].ledger.records(Opening, {"task": "plain"})

    assert sorted(opening.organisation for opening in openings if opening.round == 1) == list(ALL)


def test_the_others_finish_without_a_member_that_is_switched_off_and_the_creator_sees_it(network):
    result = network["North"].result("off")
    printed = CliRunner().invoke(main, ["scores", "off", "--profile", str(network["North"].profile)]).output

    assert result.left_out == {"East": 1}
    assert [result.scores[name].payment > 0 for name in NAMES] == [True, True, False]
    assert "was missing in 1 of 1 round that selected it." in printed
