"""Flower's server and clients for the rounds over slow lines, with its FedAvg and its gRPC transport.

    PYTHON -m bench.flower_rounds server PORT WEIGHTS CLIENTS ROUNDS
    PYTHON -m bench.flower_rounds client PORT SEED

PYTHON is the interpreter of a separate environment with `flwr`. At the end, the server prints Flower's version and
the time at which each model was complete, as JSON.
"""

from __future__ import annotations

import json
import os
import sys
import time
from importlib.metadata import version
from typing import Any

from bench import line_model

os.environ["FLWR_TELEMETRY_ENABLED"] = "0"  # before flwr is imported, which reads it then
os.environ["FLWR_LOG_LEVEL"] = "ERROR"

_MAX_MESSAGE = (1 << 31) - 1


def server(port: int, weights: int, clients: int, rounds: int) -> None:
    """Average the clients' models in each round, without evaluating them."""
    from flwr.common import ndarrays_to_parameters  # type: ignore[import-not-found]
    from flwr.server import Server, ServerConfig, SimpleClientManager, start_server, strategy  # type: ignore[import-not-found]

    ends = []

    class Timed(strategy.FedAvg):
        def aggregate_fit(self, number: int, results: list[Any], failures: list[Any]) -> Any:
            if len(results) != clients:
                raise RuntimeError(f"round {number} lacks clients: {failures}")
            aggregated = super().aggregate_fit(number, results, failures)
            ends.append(time.monotonic())
            return aggregated

    timed = Timed(
        fraction_evaluate=0.0,
        min_fit_clients=clients,
        min_available_clients=clients,
        initial_parameters=ndarrays_to_parameters(line_model.initial(weights)),
    )
    averaging = Server(client_manager=SimpleClientManager(), strategy=timed)
    averaging.set_max_workers(clients)  # On two cores, it would otherwise serve only six clients at a time.
    start_server(
        server_address=f"127.0.0.1:{port}",
        server=averaging,
        config=ServerConfig(num_rounds=rounds),
        grpc_max_message_length=_MAX_MESSAGE,
    )
    print(json.dumps({"version": version("flwr"), "ends": ends}))


def client(port: int, seed: int) -> None:
    """Train whenever the server asks."""
    from flwr.client import NumPyClient, start_client  # type: ignore[import-not-found]

    class Client(NumPyClient):
        def fit(self, parameters: list[Any], _config: Any) -> Any:
            line_model.train(parameters, seed)
            return parameters, 100, {}

    start_client(server_address=f"127.0.0.1:{port}", client=Client().to_client(), grpc_max_message_length=_MAX_MESSAGE)


if __name__ == "__main__":
    {"server": server, "client": client}[sys.argv[1]](*map(int, sys.argv[2:]))
