"""The Fashion-MNIST benchmark as a Flower App, which runs unchanged in Flower's simulation and under fabric-fl.

It is what a careful user would write: each process keeps its images and its model, and the server loads
neither the images nor the library that trains.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import cache
from types import ModuleType
from typing import Any

import numpy as np
from flwr.app import ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg

from bench.fashion.runs import FIRST_WEIGHTS, Run

clients, server = ClientApp(), ServerApp()
models: list[list[np.ndarray]] = []
"""The first weights, and those after each round."""
on_last_model: list[Callable[[], None]] = []


@cache
def actor() -> tuple[ModuleType, Any, list[Any], list[Any]]:
    """Return the training code, the model, and all organisations' training and held-out images, for a Flower client.

    They are loaded once in each worker process.
    """
    run = Run.from_environment()
    training, held_out = run.prepared()
    return run.own_code, run.own_code.build(run.seed), list(training.values()), list(held_out.values())


@clients.train()
def train(message: Message, context: Context) -> Message:
    """Train the model in a Flower message for one epoch on this client's images, and reply with the new weights."""
    code, model, training, _ = actor()
    examples = training[int(context.node_config["partition-id"])]
    code.set_weights(model, message.content["arrays"].to_numpy_ndarrays())
    code.fit(model, examples)
    metrics = MetricRecord({"num-examples": code.count(examples)})
    return Message(RecordDict({"arrays": ArrayRecord(code.get_weights(model)), "metrics": metrics}), reply_to=message)


@clients.evaluate()
def evaluate(message: Message, context: Context) -> Message:
    """Evaluate the model in a Flower message on this client's held-out images, and reply with loss and accuracy."""
    code, model, _, held_out = actor()
    examples = held_out[int(context.node_config["partition-id"])]
    code.set_weights(model, message.content["arrays"].to_numpy_ndarrays())
    metrics = MetricRecord({**code.evaluate(model, examples), "num-examples": code.count(examples)})
    return Message(RecordDict({"metrics": metrics}), reply_to=message)


class StrictFedAvg(FedAvg):
    """FedAvg that fails if a client does. Flower would continue with the others, and so do less work."""

    def aggregate_train(self, server_round: int, replies: Any) -> Any:
        """Average the clients' weights as FedAvg does, but raise if a client has failed."""
        return super().aggregate_train(server_round, _without_errors(replies))

    def aggregate_evaluate(self, server_round: int, replies: Any) -> Any:
        """Average the clients' metrics as FedAvg does, but raise if a client has failed."""
        return super().aggregate_evaluate(server_round, _without_errors(replies))


def _without_errors(replies: Any) -> list[Message]:
    """Return the Flower clients' replies as a list; raise RuntimeError if one of them reports an error."""
    replies = list(replies)
    if failed := [reply.error.reason for reply in replies if reply.has_error()]:
        raise RuntimeError(f"a client failed: {failed[0]}")
    return replies


def first_weights(grid: Grid, count: int) -> list[np.ndarray]:
    """Wait until so many clients have connected, and return the first weights."""
    while len(list(grid.get_node_ids())) < count:
        time.sleep(0.05)
    with np.load(FIRST_WEIGHTS) as first:
        return list(first.values())


@server.main()
def main(grid: Grid, _: Context) -> None:
    """Wait for all clients, train with FedAvg, and end the measurement."""
    run = Run.from_environment()
    count = run.organisations
    initial = ArrayRecord(first_weights(grid, count))
    strategy = StrictFedAvg(min_train_nodes=count, min_evaluate_nodes=count, min_available_nodes=count)
    strategy.start(grid, initial, run.rounds, evaluate_fn=lambda _, arrays: models.append(arrays.to_numpy_ndarrays()))
    for callback in on_last_model:
        callback()
