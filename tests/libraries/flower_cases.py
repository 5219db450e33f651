"""Subclasses of Flower's own `NumPyClient` take part unchanged, on a local network."""

import numpy as np
import pytest
from flwr.client import NumPyClient
from flwr.server.strategy.aggregate import aggregate

import fabric_fl as fl

RECORDS = {"North": (10, [1.0, 0.0]), "South": (30, [0.0, 2.0]), "East": (40, [-1.0, 1.0])}
"""Each organisation's number of records, and their mean. The mean of all records is (-0.375, 1.25)."""


class Halfway(NumPyClient):
    """A client without `evaluate`, whose `fit` goes half of the way to its organisation's mean."""

    def __init__(self, count, mean):
        self.count, self.mean, self.rounds = count, np.array(mean), []

    def get_parameters(self, config):
        return [np.zeros(2)]

    def fit(self, parameters, config):
        self.rounds.append(config["server_round"])
        return [(parameters[0] + self.mean) / 2], self.count, {}


class Evaluating(Halfway):
    def evaluate(self, parameters, config):
        return float(np.sum((parameters[0] - self.mean) ** 2)), self.count, {}


@pytest.fixture(scope="module")
def network():
    with fl.local_network(list(RECORDS)) as network:
        yield network


def train(network, task, clients, **fields):
    network["North"].create_task(task, fl.weights_of([np.zeros(2)]), rounds=2, **fields)
    return network.train(task, client=clients)


@pytest.mark.parametrize("form", ["plain", "to-client"])
def test_numpy_clients_train_the_model_that_flowers_average_gives(network, form):
    clients = {name: Evaluating(*records) for name, records in RECORDS.items()}
    given = clients if form == "plain" else {name: client.to_client() for name, client in clients.items()}
    flowers = [np.zeros(2)]
    for number in (1, 2):
        flowers = aggregate([Halfway(*own).fit(flowers, {"server_round": number})[:2] for own in RECORDS.values()])

    result = train(network, form, given)

    np.testing.assert_allclose(result.model, flowers, atol=1e-4)
    np.testing.assert_allclose(result.model, [[-0.28125, 0.9375]], atol=1e-4)  # three quarters of the way
    assert [client.rounds for client in clients.values()] == [[1, 2]] * 3


def test_numpy_clients_that_inherit_evaluate_train_in_a_masked_task(network):
    clients = {name: Halfway(20, mean) for name, (_, mean) in RECORDS.items()}

    result = train(network, "masked", clients, masking={"groups": 1})

    np.testing.assert_allclose(result.model, [[0, 0.75]], atol=1e-4)  # three quarters of the way to (0, 1)
