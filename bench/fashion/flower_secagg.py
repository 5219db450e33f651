"""The Fashion-MNIST benchmark with Flower's secure aggregation, SecAgg+, which only its older interface offers."""

from __future__ import annotations

from typing import Any

from flwr.app import Context
from flwr.client import NumPyClient
from flwr.client.mod import secaggplus_mod
from flwr.clientapp import ClientApp
from flwr.common import NDArrays, ndarrays_to_parameters
from flwr.server import LegacyContext, ServerConfig
from flwr.server.strategy import FedAvg
from flwr.server.workflow import DefaultWorkflow, SecAggPlusWorkflow
from flwr.serverapp import Grid, ServerApp

from bench.fashion import flower_app
from bench.fashion.runs import Run

_THRESHOLD = 0.6
"""The share of the clients that can reconstruct a key: a majority, as in fabric-fl's score exchange."""


class _Shop(NumPyClient):
    def __init__(self, number: int) -> None:
        self._number = number

    def fit(self, parameters: NDArrays, _config: Any) -> tuple[NDArrays, int, dict[str, Any]]:
        code, model, training, _ = flower_app.actor()
        code.set_weights(model, parameters)
        code.fit(model, training[self._number])
        return code.get_weights(model), code.count(training[self._number]), {}

    def evaluate(self, parameters: NDArrays, _config: Any) -> tuple[float, int, dict[str, Any]]:
        code, model, _, held_out = flower_app.actor()
        code.set_weights(model, parameters)
        examples = held_out[self._number]
        return float(code.evaluate(model, examples)["loss"]), code.count(examples), {}


def _client(context: Context) -> Any:
    return _Shop(int(context.node_config["partition-id"])).to_client()


clients, server = ClientApp(client_fn=_client, mods=[secaggplus_mod]), ServerApp()


@server.main()
def main(grid: Grid, context: Context) -> None:
    """Wait for all clients, train with FedAvg under SecAgg+, and end the measurement."""
    run = Run.from_environment()
    count = run.organisations
    strategy = FedAvg(
        min_fit_clients=count,
        min_evaluate_clients=count,
        min_available_clients=count,
        accept_failures=False,
        initial_parameters=ndarrays_to_parameters(flower_app.first_weights(grid, count)),
        evaluate_fn=lambda _, arrays, __: flower_app.models.append([array.astype("float32") for array in arrays]),
    )
    workflow = SecAggPlusWorkflow(num_shares=1.0, reconstruction_threshold=_THRESHOLD, max_weight=run.images / 3)
    DefaultWorkflow(fit_workflow=workflow)(grid, LegacyContext(context, ServerConfig(run.rounds), strategy))
    for callback in flower_app.on_last_model:
        callback()
