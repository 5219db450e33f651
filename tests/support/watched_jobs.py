"""Users' programs for a `WatchedMachine`: `python -m watched_jobs FUNCTION…`. Each record contains `MARK`."""

import os
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache
from pathlib import Path

import numpy as np
from agreeing import Agreeing
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.learning import describe_mlp

MARK = float(np.float32(0.73128943))
NAMES = ("Bank", "Insurer", "Telecom", "University")
SCHEMA = """
columns:
- {name: dose, kind: number, low: -1, high: 1, decimals: 6}
- {name: ill, kind: yes-no}
target: ill
"""
CONNECTIONS = ExitStack()
CLASSES = "sparse_categorical_crossentropy"


def records(seed=0):
    x = np.random.default_rng(seed).uniform(-1, 1, (120, 2)).astype(np.float32)
    x[:, 1] = MARK
    return x, (x[:, 0] > 0).astype(np.int64)


def table(seed=0):
    random = np.random.default_rng(seed)
    doses = [*random.uniform(-1, 1, 200).round(2), MARK]
    return "dose,ill,mark\n" + "".join(f"{dose},{random.choice(['yes', 'no'])},{MARK}\n" for dose in doses)


def own_file(path):
    """Return the path of a new file for the user's own data, which the user keeps private."""
    Path(path).touch(0o600)
    return Path(path)


def be_seen(*_):
    """Wait until the machine has looked at its sockets and files."""
    request = Path(os.environ["WATCHED_NOTES"], f"look-{uuid.uuid4()}")
    request.touch()
    wait_for(lambda: not request.exists())


@cache
def members():
    return [CONNECTIONS.enter_context(Agreeing.connect(path)) for path in sorted(Path(".network").glob("org[0-9]"))]


def create(task, model, **fields):
    plain = {} if len(members()) >= 3 else {"masking": False}
    members()[0].create_task(task, model, patience_s=600, **plain | fields)


def train(task, data=records, **options):
    """Run each organisation's job, with the data that a function returns for its position."""

    def job(position, me):
        me.train(task, data(position), on_round=be_seen, wait=True, **options)

    with ThreadPoolExecutor(len(members())) as pool:
        list(pool.map(job, range(len(members())), members()))


def with_numpy():
    create("numpy", describe_mlp([2, 1]), rounds=1)
    train("numpy", holdout=0.2)


def with_masks():
    create("masked", describe_mlp([2, 1]), rounds=1, masking=True)
    train("masked", holdout=0.2)


class Client:
    def get_parameters(self, config):
        return [np.zeros(2, np.float32)]

    def fit(self, parameters, config):
        be_seen()
        return [parameters[0] + 0.1], 120, {}


def with_own_code():
    def build():
        return {"w": np.zeros(2, np.float32)}

    def fit(model, job):
        be_seen()
        model["w"] += 0.1

    create("fit", fl.weights_of(build), rounds=1)
    train("fit", model=build, fit=fit)
    create("client", fl.weights_of(Client().get_parameters({})), rounds=1)
    train("client", lambda _: None, client=Client())


def with_a_log():
    def log(seed):
        state, action = records(seed)
        return state, action, state[:, 0], state[::-1]

    policy = {"actions": ["work", "service"], "state": ["wear", "mark"]}
    create("rule", describe_mlp([2, 2], "mean_squared_error"), policy=policy, rounds=1)
    train("rule", log)


def with_tables():
    def file(seed):
        own_file(f"{seed}.csv").write_text(table(seed))
        return f"{seed}.csv"

    Path("schema.yaml").write_text(SCHEMA)
    create("summary", {"kind": "summary"}, data="schema.yaml")
    train("summary", file)
    create("table", {"kind": "numpy-mlp"}, data="schema.yaml", rounds=1)
    train("table", lambda position: file(position + 10), holdout=0.2)


def with_linked_tables():
    train("joint", lambda position: f"tables/{NAMES[position]}.csv" if position < 3 else None)


def keras_model(dropout=False):
    import keras

    layers = [keras.layers.Dropout(0.1)] if dropout else []
    return keras.Sequential([keras.Input((2,)), *layers, keras.layers.Dense(2, "softmax")])


def with_keras():
    """Train with TensorFlow Federated or with Keras 3, whichever is installed."""
    create("keras", keras_model(), loss=CLASSES, rounds=2)
    train("keras", holdout=0.2)


def with_other_steps_of_tff():
    create("dropout", keras_model(dropout=True), loss=CLASSES, rounds=1)
    train("dropout")
    create("executor", keras_model(), loss=CLASSES, rounds=1)
    train("executor", path="executor")
    members()[0].declare("care", records(), epsilon=3)
    create("noise", keras_model(), loss=CLASSES, rounds=1, purpose="care", privacy={"epsilon": 3})
    train("noise", accept=True)


def in_workers():
    data = {name: records(seed) for seed, name in enumerate(NAMES[:2])}
    with fl.local_network(list(data), processes=2) as network:
        network[NAMES[0]].create_task("workers", describe_mlp([2, 1]), rounds=2)
        network.train("workers", data, holdout=0.2, on_round=be_seen)


def torch_model():
    from torch import nn

    return nn.Linear(2, 2)


def create_for_torch(task="ranks"):
    from torch import nn

    create(task, torch_model(), loss=nn.CrossEntropyLoss(), input=(2,), rounds=1)


def with_torch():
    create_for_torch("torch")
    train("torch", holdout=0.2)


def with_loader():
    import torch

    def fit(net, job):
        dataset = torch.utils.data.TensorDataset(*map(torch.as_tensor, job.data))
        for x, y in torch.utils.data.DataLoader(dataset, 60, num_workers=1):
            be_seen()
            torch.nn.functional.cross_entropy(net(x), y).backward()
        torch.optim.SGD(net.parameters(), 0.1).step()

    create("loader", fl.weights_of(torch_model), rounds=1)
    train("loader", model=torch_model, fit=fit)


def as_rank():
    train("ranks", model=torch_model())


if __name__ == "__main__":
    with CONNECTIONS:
        for name in sys.argv[1:]:
            globals()[name]()
