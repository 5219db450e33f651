"""The App for Flower's SuperLink and SuperNodes.

A SuperNode starts a process for each message. So one message both evaluates the last model and trains the next.
"""

from __future__ import annotations

import time
from typing import Any

from flwr.app import ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import Grid, ServerApp

from bench.fashion.deployed import site
from bench.fashion.flower_app import StrictFedAvg
from bench.fashion.runs import Run

clients, server = ClientApp(), ServerApp()


@clients.evaluate()
def evaluate(message: Message, context: Context) -> Message:
    """Reply with the loss and accuracy of the model in a message."""
    metrics, count = site.evaluate(*_number_and_weights(message, context))
    return Message(RecordDict({"metrics": MetricRecord({**metrics, "num-examples": count})}), reply_to=message)


@clients.train()
def evaluate_and_train(message: Message, context: Context) -> Message:
    """Reply with the metrics of the model in a message, and with its weights after one more epoch."""
    number, weights = _number_and_weights(message, context)
    metrics, _ = site.evaluate(number, weights)
    trained, count = site.train(number, weights)
    content = {"arrays": ArrayRecord(trained), "metrics": MetricRecord({**metrics, "num-examples": count})}
    return Message(RecordDict(content), reply_to=message)


def _number_and_weights(message: Message, context: Context) -> tuple[int, Any]:
    return int(context.node_config["partition-id"]), message.content["arrays"].to_numpy_ndarrays()


class _Strategy(StrictFedAvg):
    """FedAvg that reports each model, and sends a separate message to evaluate only after the last round."""

    def aggregate_train(self, server_round: int, replies: Any) -> Any:
        aggregated = super().aggregate_train(server_round, replies)
        site.report(site.AGGREGATED)
        return aggregated

    def configure_evaluate(self, server_round: int, *others: Any) -> Any:
        is_last = server_round == Run.from_environment().rounds
        return super().configure_evaluate(server_round, *others) if is_last else []


@server.main()
def main(grid: Grid, _: Context) -> None:
    """Wait for all clients, and train with FedAvg."""
    run = Run.from_environment()
    count = run.organisations
    while len(list(grid.get_node_ids())) < count:
        time.sleep(0.05)
    strategy = _Strategy(min_train_nodes=count, min_evaluate_nodes=count, min_available_nodes=count)
    site.finish(strategy.start(grid, ArrayRecord(site.arrays()), run.rounds).arrays.to_numpy_ndarrays())
