"""A masked task takes any metric, keeps counts local, and prefers the newest of equally good models."""

import numpy as np
from network_in_memory import NAMES, network_in_memory

import fabric_fl as fl
from fabric_fl.aggregation.millionths import metric_values

DATA = {name: np.random.default_rng(seed).normal(size=(200, 2)) for seed, name in enumerate(NAMES)}
FIRST = {"w": np.ones(1)}


def fit(model, job):
    return {"w": model["w"] + 0.001 * job.data.std()}


def evaluate(model, data):
    return {"loss": 13.7 - model["w"][0] / 100, "gini": -0.21, "mse": 14.83, "missed": int((data[:, 0] > 1).sum())}


def test_negative_and_large_metrics_are_published_and_counts_are_not(tmp_path):
    code = {"model": FIRST, "evaluate": evaluate}
    with network_in_memory(tmp_path, []) as network:
        me = network["North"]
        me.create_task("t", fl.weights_of(FIRST), rounds=3, masking=True, metrics=["gini", "mse", "missed"])
        result = network.train("t", DATA, holdout=0.2, fit=fit, **code)
        tests = {name: rows + 1 for name, rows in DATA.items()}
        tested = network.evaluate_everywhere("test", result.committed, tests, **code)

        rounds = [each for task in ("t", "test") for each in me.ledger.scores(task).rounds]
        published = [metric_values(each.settlement.metrics) for each in rounds]
        assert published == [{"gini": -0.2, "loss": 13.7, "mse": 14.8}] * 4
        assert "missed" not in str(tested)
        assert "missed" in me.evaluate(result.committed, DATA["North"], evaluate=evaluate, build=FIRST)
        assert (me.best("t").number, me.best("t", metric="gini", direction="max").number) == (3, 3)


def test_own_evaluations_have_counts_too_and_keep_the_order_of_the_metrics(tmp_path):
    with network_in_memory(tmp_path, []) as network:
        me = network["North"]
        me.create_task("t", fl.weights_of(FIRST), rounds=1, metrics=["mse", "missed"])
        result = network.train("t", DATA, holdout=0.2, model=FIRST, fit=fit, evaluate=evaluate)

        assert list(me.evaluate(result.committed)) == ["mse", "missed", "loss"]
        assert list(me.evaluate(result.committed, DATA["North"])) == ["gini", "mse", "missed", "loss"]
