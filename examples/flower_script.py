"""A script with Flower's classic API. Only its last call belongs to fabric-fl, in place of `start_simulation`."""

import numpy as np
from flwr.client import ClientApp, NumPyClient
from flwr.common import ndarrays_to_parameters
from flwr.server import ServerApp, ServerAppComponents, ServerConfig
from flwr.server.strategy import FedAvg

import fabric_fl as fl


class Site(NumPyClient):
    """Fits a line to its own records."""

    def __init__(self, context):
        self.x = np.random.default_rng(context.node_config["partition-id"]).normal(size=(100, 2))
        self.y = self.x @ [2.0, -1.0]

    def fit(self, parameters, config):
        gradient = self.x.T @ (self.x @ parameters[0] - self.y) / len(self.y)
        return [parameters[0] - 0.8 * gradient], len(self.y), {}

    def evaluate(self, parameters, config):
        return float(np.mean((self.x @ parameters[0] - self.y) ** 2)), len(self.y), {}


def server_fn(context):
    strategy = FedAvg(initial_parameters=ndarrays_to_parameters([np.zeros(2)]))
    return ServerAppComponents(strategy=strategy, config=ServerConfig(num_rounds=5))


server, client = ServerApp(server_fn=server_fn), ClientApp(lambda context: Site(context).to_client())
result = fl.flower.run((server, client), nodes=3)
print(result.model[0].round(2), result.differences)
