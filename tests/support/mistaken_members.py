"""A small classifier that North, South and East train with their own code, and mistakes that East can make."""

import numpy as np
from network_in_memory import NAMES

import fabric_fl as fl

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


def create(network, **fields):
    network["North"].create_task(
        "t", fl.weights_of(initial()), **{"rounds": 4, "min_updates": 3, "masking": False} | fields
    )


def train(network, task="t", *, east=None, east_fit=fit, **options):
    data = {name: records(seed) for seed, name in enumerate(NAMES)} | ({"East": east} if east else {})
    fits = {"North": fit, "South": fit, "East": east_fit}
    if "Org3MSP" not in network["North"].ledger.task(task).trainers:
        del data["East"], fits["East"]
    return network.train(task, data, model=initial, fit=fits, evaluate=evaluate, **{"holdout": 0.25} | options)


def renumbered():
    """Return records for East whose classes are numbered differently."""
    x, y = records(2)
    return x, (y + 1) % CLASSES


def reversing_in(number):
    """Return a `fit` that ruins the model in this round."""
    return lambda model, job: [-8 * model[0]] if job.round == number else fit(model, job)
