"""Jobs and results name a member's mistake once, with the next step."""

import pickle

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory

import fabric_fl as fl
from fabric_fl.jobs.problem_notices import ProblemWatches

CLASSES = 6


def records(seed, count=200):
    random = np.random.default_rng(seed)
    y = random.integers(CLASSES, size=count)
    return 3.5 * np.eye(12)[y] + random.normal(size=(count, 12)), y


def initial():
    return [np.random.default_rng(5).normal(0, 0.1, (12, CLASSES)).astype("float32")]


def log_probabilities(weights, x):
    z = x @ weights
    return z - np.logaddexp.reduce(z, axis=1, keepdims=True)


def fit(model, job):
    (x, y), weights = job.data, model[0]
    for _ in range(8):
        weights = weights - 0.5 * x.T @ (np.exp(log_probabilities(weights, x)) - np.eye(CLASSES)[y]) / len(y)
    return [weights.astype("float32")]


def evaluate(model, data):
    z, y = log_probabilities(model[0], data[0]), data[1]
    return {"loss": float(-z[np.arange(len(y)), y].mean()), "accuracy": float(np.mean(z.argmax(1) == y))}


@pytest.fixture
def said():
    return []


@pytest.fixture
def network(tmp_path, said):
    with network_in_memory(tmp_path, said) as started:
        yield started


def create(network, **fields):
    network["North"].create_task("t", fl.weights_of(initial()), **{"rounds": 4, "min_updates": 3} | fields)


def train(network, task="t", *, east=None, east_fit=fit, **options):
    data = {name: records(seed) for seed, name in enumerate(NAMES)} | ({"East": east} if east else {})
    fits = {"North": fit, "South": fit, "East": east_fit}
    return network.train(task, data, holdout=0.25, model=initial, fit=fits, evaluate=evaluate, **options)


def as_separate_jobs(network):
    """Give each organisation its own notices, as separate jobs have, and return them by its name."""
    said = {name: [] for name in network}
    for name, me in network.items():
        me._member.problems, me._member.notify = ProblemWatches(), said[name].append
    return said


def about(said, words):
    return [notice for notice in said if words in notice]


@pytest.fixture
def unclipped(monkeypatch):
    """Trainers do not shorten their updates to the task's norm, as a faulty program would not."""
    monkeypatch.setattr("fabric_fl.aggregation.robust.clip_norm", lambda update, *_, **__: update)


def overlong_in(*rounds):
    return lambda model, job: [model[0] + 5] if job.round in rounds else fit(model, job)


@pytest.mark.usefixtures("unclipped")
def test_each_job_reports_once_that_a_member_is_left_out(network):
    said = as_separate_jobs(network)
    create(network, min_updates=2, aggregation={"rule": "norm-bound", "norm": 10})

    result = train(network, east_fit=overlong_in(2, 3, 4))

    [notice] = about(said["North"], "left out")
    assert notice.startswith("t: The update of East was left out in round")
    assert about(said["East"], "left out")[0].startswith("t, about your organisation: The update of East")
    assert not about(said["North"] + said["East"], "refused")
    [problem] = pickle.loads(pickle.dumps(result)).problems
    assert (problem.kind, problem.members, problem.is_current) == ("left-out", ("East",), True)
    assert "in rounds 2, 3 and 4, because it is longer than the norm" in str(problem)


@pytest.mark.usefixtures("unclipped")
def test_a_simulation_reports_a_member_once_each_time_that_it_is_left_out_anew(network, said):
    create(network, rounds=5, min_updates=2, aggregation={"rule": "norm-bound", "norm": 10})

    [problem] = train(network, east_fit=overlong_in(1, 2, 4)).problems

    assert len(about(said, "left out")) == 2
    assert not problem.is_current
    assert str(problem).endswith("Round 5 used its update again.")
