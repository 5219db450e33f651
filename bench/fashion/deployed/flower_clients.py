"""Flower's deprecated `start_server` and `start_client`, whose processes last for all rounds.

python -m bench.fashion.deployed.flower_clients server|NUMBER
"""

from __future__ import annotations

import sys
import time
from typing import Any

from bench.fashion import keras_training
from bench.fashion.deployed import site
from bench.fashion.deployed.workspace import is_listening
from bench.fashion.runs import Run

_PORT = 8080
_ADDRESS = f"{site.HOST}:{_PORT}"


def serve(run: Run) -> None:
    """Run FedAvg with all clients, each of which also evaluates each model. The server does not load TensorFlow."""
    from flwr.common import ndarrays_to_parameters
    from flwr.server import ServerConfig, start_server
    from flwr.server.strategy import FedAvg

    models, count = [], run.organisations

    def keep(number: int, weights: Any, _: Any) -> None:
        models.append(weights)
        if number:
            site.report(site.AGGREGATED)

    strategy = FedAvg(
        min_fit_clients=count,
        min_evaluate_clients=count,
        min_available_clients=count,
        accept_failures=False,
        initial_parameters=ndarrays_to_parameters(site.arrays()),
        evaluate_fn=keep,
    )
    certificates = tuple(site.path(name).read_bytes() for name in ("ca.crt", "server.crt", "server.key"))
    config = ServerConfig(num_rounds=run.rounds)
    start_server(server_address=_ADDRESS, config=config, strategy=strategy, certificates=certificates)
    site.finish(models[-1])


def take_part(run: Run, number: int) -> None:
    """Train and evaluate for the server, until it ends."""
    from flwr.client import NumPyClient, start_client

    class Client(NumPyClient):
        def fit(self, parameters: Any, config: Any) -> Any:
            return *site.train(number, parameters), {}

        def evaluate(self, parameters: Any, config: Any) -> Any:
            metrics, count = site.evaluate(number, parameters)
            return metrics["loss"], count, metrics

    keras_training.build(run.seed)
    while not is_listening(_PORT):  # `start_client` does not wait for the server.
        time.sleep(0.1)
    authority = site.path("ca.crt").read_bytes()
    start_client(server_address=_ADDRESS, client=Client().to_client(), root_certificates=authority, insecure=False)


if __name__ == "__main__":
    if sys.argv[1] == "server":
        serve(Run.from_environment())
    else:
        take_part(Run.from_environment(), int(sys.argv[1]))
