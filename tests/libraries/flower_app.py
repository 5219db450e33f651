"""A Flower App in each of Flower's APIs, and an oracle that runs them with Flower's own code and none of ours."""

import importlib.util
from contextlib import chdir, suppress
from types import SimpleNamespace
from uuid import uuid4

import numpy as np
from flwr.app import Context, RecordDict

PROJECT = """
[project]
name = "lines"
version = "1.0.0"
dependencies = ["flwr[simulation]>=1.20"]
[tool.flwr.app.components]
serverapp = "lines:server"
clientapp = "lines:client"
[tool.flwr.app.config]
rounds = 4
lr = 0.2
data.noise = 0.1
"""
APP = '''
import os, pathlib, time
import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import *


def halving(message, context, call):
    """A mod, which halves the learning rate of the last node."""
    if context.node_config["partition-id"] == 2 and "lr" in message.content["config"]:
        config = message.content["config"]
        message.content["config"] = ConfigRecord({**config, "lr": config["lr"] / 2})
    return call(message, context)


client, server = ClientApp(mods=[halving]), ServerApp()


def data(context, count=None):
    part = context.node_config["partition-id"]
    random = np.random.default_rng(part + 100 * bool(count))
    x = random.normal(size=(count or (40, 60, 400, 9, 70)[part % 5], 4))
    return x, x @ [1, -2, 3, 0.5] + part + context.run_config["data.noise"] * random.normal(size=len(x))


@client.train()
def train(message, context):
    """Gradient descent with a momentum that is kept in `context.state`."""
    (x, y), config = data(context), message.content["config"]
    w, steps, b = (message.content["arrays"][name].numpy() for name in ("w", "steps", "b"))
    assert (w.dtype, steps.dtype.kind in "if", b.shape) == (np.float32, True, ()) or "oracle" in context.node_config
    gradient = x.T @ (x @ w + b - y) / len(y)
    if "momentum" in context.state:
        gradient += 0.5 * context.state["momentum"]["0"].numpy()
    context.state["momentum"] = ArrayRecord([gradient])
    seen = context.state["seen"]["evaluations"] if "seen" in context.state else 0
    if (flag := pathlib.Path(f"hang-in-{config['server-round']}")).exists():
        flag.rename("hanging")
        time.sleep(600)
    b = b - config["lr"] * (np.mean(x @ w + b - y) + 0.1 * seen)
    arrays = {"w": np.float32(w - config["lr"] * gradient), "steps": steps + 1, "b": np.asarray(b)}
    metrics = MetricRecord({"num-examples": len(y), "train_loss": float(np.sum(gradient**2))})
    content = {"arrays": ArrayRecord({name: Array(np.asarray(a)) for name, a in arrays.items()}), "metrics": metrics}
    return Message(RecordDict(content), reply_to=message)


@client.evaluate()
def evaluate(message, context):
    """It counts its calls in `context.state`, so calls for scores would change the training if they were kept."""
    x, y = data(context, 30)
    assert context.state["momentum"]  # It fails before the first training, and if the state is lost.
    seen = context.state["seen"]["evaluations"] if "seen" in context.state else 0
    context.state["seen"] = MetricRecord({"evaluations": seen + 1})
    errors = x @ message.content["arrays"]["w"].numpy() + message.content["arrays"]["b"].numpy() - y
    metrics = {"eval_loss": float(np.mean(errors**2)), "eval_acc": float(np.mean(abs(errors) < 2)), "num-examples": 30}
    return Message(RecordDict({"metrics": MetricRecord(metrics)}), reply_to=message)


class Mine(BASE):
    """A schedule for the learning rate, and a checkpoint of each model."""

    def configure_train(self, server_round, arrays, config, grid):
        config["lr"] *= 0.9
        return super().configure_train(server_round, arrays, config, grid)

    def aggregate_train(self, server_round, replies):
        losses = [reply.content["metrics"]["train_loss"] for reply in replies]
        arrays, metrics = super().aggregate_train(server_round, replies)
        np.save(f"checkpoint-{server_round}.npy", arrays["w"].numpy())
        return arrays, metrics


@server.main()
def main(grid, context):
    initial = {"w": np.zeros(4, np.float32), "steps": np.array(0), "b": np.array(0.0)}
    result = Mine(OPTIONS).start(
        grid=grid,
        initial_arrays=ArrayRecord({name: Array(array) for name, array in initial.items()}),
        num_rounds=context.run_config["rounds"],
        train_config=ConfigRecord({"lr": context.run_config["lr"]}),
        evaluate_fn=lambda number, arrays: MetricRecord({"b": float(arrays["b"].numpy())}),
    )
    np.savez(
        "final.npz",
        w=result.arrays["w"].numpy(),
        b=[metrics["b"] for metrics in result.evaluate_metrics_serverapp.values()],
        train=[metrics["train_loss"] for metrics in result.train_metrics_clientapp.values()],
        evaluate=[metrics["eval_loss"] for metrics in result.evaluate_metrics_clientapp.values()],
    )
'''
CLASSIC = '''
import os, pathlib, time
import numpy as np
from flwr.app import ArrayRecord
from flwr.client import ClientApp, NumPyClient
from flwr.common import ndarrays_to_parameters, parameters_to_ndarrays
from flwr.server import History, Server, ServerApp, ServerAppComponents, ServerConfig, SimpleClientManager
from flwr.server.strategy import *

LOSSES, MODELS = [], []


def first():
    """The initial model. Each organisation's differs if it has the file `other`, and only the creator's counts."""
    return [np.full(4, 9 * os.path.exists("other"), np.float32), np.zeros(1)]


class Site(NumPyClient):
    """Gradient descent with a momentum that is kept in `context.state`."""

    def __init__(self, context):
        self.part, self.state = context.node_config["partition-id"], context.state
        random = np.random.default_rng(self.part)
        self.x = random.normal(size=((40, 60, 400, 9, 70)[self.part], 4))
        noise = context.run_config["data.noise"] * random.normal(size=len(self.x))
        self.y = self.x @ [1, -2, 3, 0.5] + self.part + noise

    def get_parameters(self, config):
        return first()

    def fit(self, parameters, config):
        (w, b), x, y = parameters, self.x, self.y
        gradient = x.T @ (x @ w + b - y) / len(y)
        if "momentum" in self.state:
            gradient += 0.5 * self.state["momentum"]["0"].numpy()
        self.state["momentum"] = ArrayRecord([gradient])
        if (flag := pathlib.Path(f"hang-in-{config['round']}")).exists():
            flag.rename("hanging")
            time.sleep(600)
        arrays = [np.float32(w - config["lr"] * gradient), b - config["lr"] * np.mean(x @ w + b - y)]
        return arrays, len(y), {"train_loss": float(np.sum(gradient**2)), "site": "ABCDE"[self.part], "late": False}

    def evaluate(self, parameters, config):
        errors = self.x @ parameters[0] + parameters[1] - self.y
        return float(np.mean(errors**2)), 30, {"accuracy": float(np.mean(abs(errors) < 2))}


class Mine(BASE):
    """It drops late replies, collects the losses in its module, and saves a checkpoint of each model."""

    def aggregate_fit(self, server_round, results, failures):
        LOSSES.append(max(fit.metrics["train_loss"] for _, fit in results))
        results = [(proxy, fit) for proxy, fit in results if not fit.metrics["late"]]
        parameters, metrics = super().aggregate_fit(server_round=server_round, results=results, failures=failures)
        if parameters is not None:
            np.save(f"checkpoint-{server_round}.npy", parameters_to_ndarrays(parameters)[0])
        return parameters, metrics


class Saving(Server):
    def fit(self, num_rounds, timeout):
        history, seconds = super().fit(num_rounds, timeout)
        b, evaluate = ([loss for _, loss in each] for each in (history.losses_centralized, history.losses_distributed))
        np.savez("final.npz", w=MODELS[-1], b=b, train=LOSSES, evaluate=evaluate)
        return history, seconds


def server_fn(context):
    rounds = context.run_config["rounds"]

    def evaluate(number, arrays, config):
        if number == rounds:
            MODELS.append(arrays[0])
        return arrays[1].item(), {}

    strategy = Mine(
        on_fit_config_fn=lambda number: {"round": number, "lr": context.run_config["lr"] * 0.9**number},
        fit_metrics_aggregation_fn=lambda replies: {"sites": "".join(sorted(each["site"] for _, each in replies))},
        evaluate_fn=evaluate,
        OPTIONS
    )
    saving = Saving(client_manager=SimpleClientManager(), strategy=strategy)
    return ServerAppComponents(server=saving, config=ServerConfig(num_rounds=rounds))


client, server = ClientApp(lambda context: Site(context).to_client()), ServerApp(server_fn=server_fn)
'''
INITIAL = "initial_parameters=ndarrays_to_parameters(first())"
CONFIG = {"rounds": 4, "lr": 0.2, "data.noise": 0.1}


def write_app(folder, base="FedAvg", options="", changes=(), source=APP):
    """Write the app with a strategy, and with pairs of a text and its replacement; return the folder."""
    texts = {"pyproject.toml": PROJECT, "lines.py": source.replace("BASE", base).replace("OPTIONS", options)}
    for old, new in changes:
        assert any(old in text for text in texts.values()), old
        texts = {name: text.replace(old, new) for name, text in texts.items()}
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in texts.items():
        (folder / name).write_text(text)
    return folder


class PlainGrid:
    """A grid that calls each node's ClientApp, with copies of the messages."""

    run = SimpleNamespace(run_id=1)

    def __init__(self, client, count, config):
        self.client = client
        configs = {part + 10: {"partition-id": part, "oracle": True} for part in range(count)}
        self.contexts = {node: Context(1, node, own, RecordDict(), config) for node, own in configs.items()}

    def get_node_ids(self):
        return list(self.contexts)

    def send_and_receive(self, messages, timeout=None):
        copies = [type(each)(metadata=each.metadata, content=RecordDict(dict(each.content))) for each in messages]
        return [self.client(each, self.contexts[each.metadata.dst_node_id]) for each in copies]

    def push_messages(self, messages):
        for each in messages:
            vars(each.metadata)["_message_id"] = uuid4().hex  # as Flower's own grids do
        self.replies = self.send_and_receive(messages)
        return [each.metadata.message_id for each in messages]

    def pull_messages(self, message_ids):
        return [each for each in self.replies if each.metadata.reply_to_message_id in message_ids]


def as_script(app):
    """Return the app's module, which cannot be imported by its name, like a script or a notebook."""
    spec = importlib.util.spec_from_file_location("script", app / "lines.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def flowers(app, nodes, **changes):
    """Return what the app saves under Flower, in a new folder beside it."""
    (folder := app.parent / "flowers").mkdir()
    with chdir(folder):
        return run_with_flower(app, nodes, **changes)


def run_with_flower(app, nodes, **changes):
    """Run the app in the working directory, as Flower's server would; return what it has saved."""
    with suppress(ImportError):
        from flwr.supercore.task_identity import TaskIdentity

        TaskIdentity.run_id = TaskIdentity.node_id = TaskIdentity.task_id = 1
    module, config = as_script(app), CONFIG | changes
    module.server(PlainGrid(module.client, nodes, config), Context(1, 1, {}, RecordDict(), config))
    return saved(app.cwd())


def saved(folder):
    """Return the app's checkpoints and results in a folder."""
    with np.load(folder / "final.npz") as final:
        return dict(final) | {file.stem: np.load(file) for file in sorted(folder.glob("checkpoint-*.npy"))}


def assert_same(ours, flowers, names=None):
    assert ours.keys() == flowers.keys()
    for name in names or flowers:
        np.testing.assert_allclose(ours[name], flowers[name], rtol=1e-5, atol=1e-5, err_msg=name)
