"""The ClientApp: each organisation trains and evaluates on its own data."""

from flwr.app import ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp

from . import task

app = ClientApp()


@app.train()
def train(message: Message, context: Context) -> Message:
    """Reply with the trained weights."""
    data, _ = task.load_data(context.node_config["partition-id"], context.node_config["num-partitions"])
    weights = message.content["arrays"].to_numpy_ndarrays()
    weights = task.train(weights, data, context.run_config["local-epochs"], message.content["config"]["learning-rate"])
    metrics = MetricRecord({"num-examples": len(data[1])})
    return Message(RecordDict({"arrays": ArrayRecord(weights), "metrics": metrics}), reply_to=message)


@app.evaluate()
def evaluate(message: Message, context: Context) -> Message:
    """Reply with the loss on the held-out data, by which the others' updates are scored."""
    _, held_out = task.load_data(context.node_config["partition-id"], context.node_config["num-partitions"])
    measured = task.evaluate(message.content["arrays"].to_numpy_ndarrays(), held_out)
    metrics = MetricRecord({**measured, "num-examples": len(held_out[1])})
    return Message(RecordDict({"metrics": metrics}), reply_to=message)
