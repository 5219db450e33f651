"""Write a network with half-done tasks that organisations train with their own code.

    python tests/released/leave_own_code.py tests/released/VERSION

runs it with the version on PYTHONPATH, which needs Keras 2 and PyTorch. The digests and payments come from a copy, in
which that version finishes the tasks. No `fit` draws a random number, so the digests do not depend on seeds. All
records are made up.
"""

from __future__ import annotations

import json
import lzma
import math
import shutil
import sys
import tempfile
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from leave import Stopped, pack
from leave_unfinished import outcome, patient_validators

import fabric_fl as fl
from fabric_fl.testing import Network

NAMES = ("North", "South", "East")
SIZES = (24, 8, 16)
ROUNDS, STOPPED_IN = 4, 2
GRID = 64
"""A library's last bits depend on its version and on the processor, so its results are rounded to 1 / GRID."""

Records = tuple[np.ndarray, np.ndarray]


def records(site: int, count: int, first: int = 0) -> Records:
    """Return features `[count, 2]` and targets `[count]`, whose line differs from the other organisations'."""
    number = np.arange(first, first + count)
    x = np.stack([(number * 7 + site) % 11 - 5, (number * 5) % 13 - 6 + site], axis=1) / 4
    return x, (1 + site) * x[:, 0] - x[:, 1] + site / 2 + (number % 3 - 1) / 8


def mean(values: np.ndarray) -> float:
    """Return the mean, with the same bits on every processor."""
    return math.fsum(values) / len(values)


def residuals(slopes: np.ndarray, intercept: np.ndarray, data: Records) -> np.ndarray:
    x, y = data
    return x[:, 0] * float(slopes[0]) + x[:, 1] * float(slopes[1]) + float(intercept[0]) - y


def squared_error(slopes: np.ndarray, intercept: np.ndarray, data: Records) -> float:
    errors = residuals(slopes, intercept, data)
    return mean(errors * errors)


def descend(slopes: np.ndarray, intercept: np.ndarray, data: Records, rate: float) -> list[np.ndarray]:
    """Return the slopes and the intercept after one step of gradient descent."""
    errors = residuals(slopes, intercept, data)
    gradient = np.array([mean(errors * column) for column in data[0].T])
    return [slopes.astype(np.float64) - rate * gradient, intercept.astype(np.float64) - rate * mean(errors)]


def line() -> dict[str, np.ndarray]:
    return {"slopes": np.zeros(2, np.float32), "intercept": np.zeros(1)}


def fit_line(model: dict, job: Any) -> dict:
    slopes, intercept = descend(model["slopes"], model["intercept"], job.data, 0.25)
    return {"slopes": slopes, "intercept": intercept}


def evaluate_line(model: dict, data: Records) -> dict[str, float]:
    return {"loss": squared_error(model["slopes"], model["intercept"], data)}


def normalised_line() -> dict:
    statistics = {"running_mean": np.zeros(2, np.float32), "running_var": np.ones(2, np.float32)}
    return {"norm": {**statistics, "batches": np.array(0)}, "line": line()}


def normalised(norm: dict, data: Records) -> Records:
    return (data[0] - norm["running_mean"]) / np.sqrt(norm["running_var"].astype(np.float64)), data[1]


def fit_normalised_line(model: dict, job: Any) -> dict:
    columns, old = job.data[0].T, model["norm"]
    means = np.array([mean(column) for column in columns])
    variances = np.array([mean(column * column) for column in columns]) - means * means
    norm = {
        "running_mean": (old["running_mean"] + means) / 2,
        "running_var": (old["running_var"] + variances) / 2,
        "batches": old["batches"] + 1,
    }
    slopes, intercept = descend(model["line"]["slopes"], model["line"]["intercept"], normalised(norm, job.data), 0.25)
    return {"norm": norm, "line": {"slopes": slopes, "intercept": intercept}}


def evaluate_normalised_line(model: dict, data: Records) -> dict[str, float]:
    return evaluate_line(model["line"], normalised(model["norm"], data))


def client_parameters() -> list[np.ndarray]:
    return [np.zeros(2, np.float32), np.array(3), np.zeros(1)]


class Client:
    """A Flower-style client whose learning rate falls with a counter, which grows differently in each organisation."""

    def __init__(self, site: int) -> None:
        self._site, self._data, self._holdout = site, records(site, SIZES[site]), records(site, 12, 100)

    def fit(self, parameters: list[np.ndarray], _config: dict) -> tuple[list[np.ndarray], int, dict]:
        slopes, counter, intercept = parameters
        slopes, intercept = descend(slopes, intercept, self._data, 1 / int(counter))
        return [slopes, counter + 1 + self._site, intercept], SIZES[self._site], {}

    def evaluate(self, parameters: list[np.ndarray], _config: dict) -> tuple[float, int, dict]:
        return squared_error(parameters[0], parameters[2], self._holdout), len(self._holdout[1]), {}


def steps(*shape: int) -> np.ndarray:
    """Return initial weights that are not random."""
    return ((np.arange(math.prod(shape)) * 3 % 7 - 2) / 4).reshape(shape).astype(np.float32)


def rounded(values: np.ndarray) -> np.ndarray:
    """Return multiples of 1 / GRID. They change at 0.618, not at 0.5, which simple fractions would hit exactly."""
    return np.floor(values * GRID + 0.382) / GRID


def torch_module() -> Any:
    """Return a module with a frozen layer, BatchNorm, and an integer buffer that is equal in all organisations."""
    import torch

    class Module(torch.nn.Module):
        def __init__(self) -> None:
            super().__init__()
            self.base, self.norm, self.head = torch.nn.Linear(2, 3), torch.nn.BatchNorm1d(3), torch.nn.Linear(3, 1)
            self.register_buffer("order", torch.tensor([2, 0, 1]))
            for parameter in (*self.base.parameters(), *self.head.parameters()):
                parameter.data = torch.from_numpy(steps(*parameter.shape))
            self.base.requires_grad_(False)

        def forward(self, x: Any) -> Any:
            return self.head(self.norm(self.base(x)[:, self.order]))[:, 0]

    return Module()


def fit_torch_module(model: Any, job: Any) -> None:
    import torch

    x, y = (torch.tensor(part, dtype=torch.float32) for part in job.data)
    trained = [parameter for parameter in model.parameters() if parameter.requires_grad]
    optimizer = torch.optim.SGD(trained, lr=0.1)
    optimizer.zero_grad()
    torch.nn.functional.mse_loss(model(x), y).backward()
    optimizer.step()
    for tensor in (*trained, model.norm.running_mean, model.norm.running_var):
        tensor.data.copy_(torch.from_numpy(rounded(tensor.detach().numpy())))


def keras_model() -> Any:
    """Return a model of Keras 2 with a frozen layer and batch normalisation."""
    import tensorflow as tf

    layers = tf.keras.layers
    base, head = layers.Dense(3, input_shape=(2,), trainable=False, name="base"), layers.Dense(1, name="head")
    model = tf.keras.Sequential([base, layers.BatchNormalization(momentum=0.9, name="norm"), head])
    for layer in (base, head):
        layer.set_weights([steps(*weight.shape) for weight in layer.weights])
    model.compile(tf.keras.optimizers.SGD(0.1), "mse", run_eagerly=True)
    return model


def fit_keras_model(model: Any, job: Any) -> None:
    model.train_on_batch(*job.data)
    for layer in model.layers[1:]:
        layer.set_weights([rounded(values) for values in layer.get_weights()])


def tilted_line() -> dict[str, np.ndarray]:
    """Return a first model that is not all zeros, so that its task has the guard."""
    return line() | {"slopes": np.float32([0.5, -0.25])}


def tilted_normalised_line() -> dict:
    return normalised_line() | {"line": tilted_line()}


def lengthened(factor: int, rounds: Collection[int]) -> Callable[[dict, Any], dict]:
    """Return a `fit` for a line, whose update is `factor` times as long in these rounds."""

    def fit(model: dict, job: Any) -> dict:
        times = factor if job.round in rounds else 1
        return {name: model[name] + times * (array - model[name]) for name, array in fit_line(model, job).items()}

    return fit


def fit_line_and_report(model: dict, job: Any) -> dict:
    job.log(steps=job.round + len(job.data[1]) // 8)
    return fit_line(model, job)


@fl.rule(reports=["steps"])
def by_steps(r: Any) -> np.ndarray:
    """Weight each update by all steps that its trainer has reported so far, and halve the longest one."""
    for trainer, count in zip(r.trainers, r.reports["steps"], strict=True):
        r.memory[trainer] = r.memory.get(trainer, 0) + count
    weights = np.array([r.memory[trainer] for trainer in r.trainers])
    weights[r.products.diagonal().argmax()] /= 2
    return weights / weights.sum()


class Program(NamedTuple):
    """A task's model, its other fields, and the organisations' code. Without `fit`, they have a `Client`.

    `east_fit` replaces East's `fit`, and `examples` has the numbers that they claim instead of the true ones.
    """

    build: Callable[[], Any]
    fields: dict[str, Any]
    fit: Callable[..., Any] | None = None
    evaluate: Callable[..., Any] | None = None
    east_fit: Callable[..., Any] | None = None
    examples: tuple[int | None, ...] = (None,) * len(NAMES)


PAID = {"budget": 1000}
UNSCORED = {"scoring": {"rule": "none"}}
FIXED_STEPS = {**PAID, "training": {"steps": 1}}
GUARDED = {
    "guard-honest": Program(tilted_normalised_line, PAID, fit_normalised_line, evaluate_normalised_line),
    "guard-corrected": Program(tilted_line, PAID, fit_line, evaluate_line, lengthened(20, (1, 2))),
    "guard-equal-weights": Program(tilted_line, PAID, fit_line, evaluate_line, lengthened(20, (1, 3)), (1, 1, 1)),
    "guard-fixed-steps": Program(tilted_line, FIXED_STEPS, fit_line, evaluate_line, lengthened(4, (3,)), (24, 8, 480)),
}
RULED = {"own-rule": Program(tilted_line, {**PAID, "aggregation": by_steps}, fit_line_and_report, evaluate_line)}
PROGRAMS = {
    **GUARDED,
    **RULED,
    "plain": Program(line, PAID, fit_line, evaluate_line),
    "masked": Program(line, {**PAID, "masking": {"groups": 1}}, fit_line, evaluate_line),
    "client": Program(client_parameters, PAID),
    "fedadam": Program(line, {**PAID, "server": {"step": "fedadam", "learning_rate": 0.1}}, fit_line, evaluate_line),
    "statistics": Program(normalised_line, PAID, fit_normalised_line, evaluate_normalised_line),
    "keras": Program(keras_model, UNSCORED, fit_keras_model),
    "torch": Program(torch_module, UNSCORED, fit_torch_module),
}


def create(home: Path, task: str) -> dict:
    """Create a task, or find it as a creator's program does after a restart; return its record."""
    program = PROGRAMS[task]
    with fl.connect(home / "org1") as me:
        model = fl.weights_of(program.build())
        plain = {} if me.ledger.find_task(task) else {"masking": False}  # Calls for earlier releases did not say it.
        fields = {"rounds": ROUNDS, "seed": 1, "min_updates": len(NAMES)} | plain | program.fields
        return me.create_task(task, model, **fields).to_json()


def train(home: Path, task: str, stopped_in: int | None = None) -> Any:
    """Run all organisations' jobs, and return North's result; None if they stop after their update of one round."""
    program = PROGRAMS[task]

    def on_step(step: str, _task: str, number: int) -> None:
        if (step, number) == ("submitted", stopped_in):
            raise Stopped

    def take_part(site: int) -> Any:
        with fl.Participant.connect(home / f"org{site + 1}", on_step=on_step) as me, suppress(Stopped):
            if program.fit is None:
                return me.train(task, client=Client(site), accept="plain-updates")
            scoring = {"holdout": records(site, 12, 100), "evaluate": program.evaluate} if program.evaluate else {}
            fit = (NAMES[site] == "East" and program.east_fit) or program.fit
            data, examples = records(site, SIZES[site]), program.examples[site]
            rule = program.fields.get("aggregation")
            return me.train(
                task,
                data,
                model=program.build,
                fit=fit,
                examples=examples,
                rule=rule,
                accept="plain-updates",
                **scoring,
            )
        return None

    with patient_validators(), ThreadPoolExecutor(len(NAMES)) as pool:
        north, *_ = pool.map(take_part, range(len(NAMES)))
    return north


def register(home: Path) -> None:
    """Found the consortium, register all organisations, and issue tokens to North."""
    for number, name in enumerate(NAMES, 1):
        with fl.connect(home / f"org{number}") as me:
            if number == 1:
                me.ledger.init_consortium()
            me.register(name)
            me.ledger.issue("budget", "Org1MSP", 20_000)


def leave(folder: Path) -> None:
    """Write ``own-code.tar.xz``, ``own-code.json`` and ``guard-export.tar.xz`` into a folder."""
    with tempfile.TemporaryDirectory() as temporary:
        home, copy, export = Path(temporary, "home"), Path(temporary, "copy"), Path(temporary, "export.tar")
        with Network(len(NAMES), directory=home, command=None):
            register(home)
            created = {task: create(home, task) for task in PROGRAMS}
            for task in PROGRAMS:
                train(home, task, STOPPED_IN)
        shutil.rmtree(home / "logs")
        shutil.copytree(home, copy)
        with Network(len(NAMES), directory=copy, command=None):
            for task in PROGRAMS:
                assert create(copy, task) == created[task]
                train(copy, task)
            expected = {task: {"record": created[task], "outcome": outcome(copy, task)} for task in PROGRAMS}
            with fl.connect(copy / "org1") as me:
                me.export_audit("guard-corrected", export)
        (folder / "guard-export.tar.xz").write_bytes(lzma.compress(export.read_bytes(), preset=9))
        pack(home, folder / "own-code.tar.xz")
        lines = (f"{json.dumps(task)}: {json.dumps(stored)}" for task, stored in expected.items())
        (folder / "own-code.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    leave(Path(sys.argv[1]))
