"""Write a network with tasks of the built-in trainers: one that all have freed, and half-done ones with Keras.

    python tests/released/leave_built_in.py tests/released/VERSION

runs it with the version on PYTHONPATH, which needs TensorFlow Federated. What is expected of the half-done tasks comes
from a copy, in which that version finishes them. All records are made up.
"""

from __future__ import annotations

import json
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

from leave import Stopped, pack
from leave_own_code import NAMES, PAID, ROUNDS, SIZES, STOPPED_IN, records, register, steps
from leave_unfinished import command, outcome, patient_validators

import fabric_fl as fl
from fabric_fl import audit
from fabric_fl.learning import describe_mlp
from fabric_fl.testing import Network

KERAS_TASKS = ("keras-plain", "keras-masked", "keras-normalised", "keras-compiled", "keras-own-fit")
COMMON = {
    **PAID,
    "rounds": ROUNDS,
    "seed": 1,
    "min_updates": len(NAMES),
    "training": {"optimizer": "sgd", "learning_rate": 0.02, "epochs": 2, "batch_size": 5},
}


def keras_model(*, is_normalised: bool = False) -> Any:
    import tensorflow as tf

    layers = tf.keras.layers
    base = layers.Dense(3, "tanh", input_shape=(2,), name="base")
    between = [layers.BatchNormalization(momentum=0.9, name="norm")] if is_normalised else []
    head = layers.Dense(1, name="head")
    model = tf.keras.Sequential([base, *between, head], name="line")
    for layer in (base, head):
        layer.set_weights([steps(*weight.shape) for weight in layer.weights])
    return model


def compiled_model() -> Any:
    import tensorflow as tf

    model = keras_model()
    model.compile(tf.keras.optimizers.SGD(0.03, momentum=0.5), "mse", metrics=["mae"])
    return model


def create_keras(home: Path, task: str) -> dict:
    """Create a task, or find it as a creator's program does after a restart; return its record."""
    if task == "keras-compiled":  # The task takes its loss and its optimizer from the model.
        model = compiled_model()
        fields = {"training": {"epochs": 2, "batch_size": 5}}
    elif task == "keras-own-fit":  # With a single batch, the result does not depend on how Keras shuffles.
        model = fl.weights_of(compiled_model())
        fields = {"training": {"epochs": 2, "batch_size": 2 * max(SIZES)}}
    else:
        model = keras_model(is_normalised=task == "keras-normalised")
        fields = {"loss": "mean_squared_error"} | ({"masking": {"groups": 1}} if task == "keras-masked" else {})
    with fl.connect(home / "org1") as me:
        plain = {} if me.ledger.find_task(task) else {"masking": False}  # Calls for earlier releases did not say it.
        return me.create_task(task, model, **COMMON | plain | fields).to_json()


def train(home: Path, task: str, stopped_in: int | None = None) -> Any:
    """Run all organisations' jobs, and return North's result; None if they stop after their update of one round."""

    def on_step(step: str, _task: str, number: int) -> None:
        if (step, number) == ("submitted", stopped_in):
            raise Stopped

    def take_part(site: int) -> Any:
        own = {"model": compiled_model} if task == "keras-own-fit" else {}
        with fl.Participant.connect(home / f"org{site + 1}", on_step=on_step) as me, suppress(Stopped):
            return me.train(
                task, records(site, 2 * SIZES[site]), holdout=records(site, 12, 100), accept="plain-updates", **own
            )
        return None

    with patient_validators(), ThreadPoolExecutor(len(NAMES)) as pool:
        north, *_ = pool.map(take_part, range(len(NAMES)))
    return north


def flat_weights(result: Any) -> list[float]:
    return [float(value) for array in result.model.get_weights() for value in array.flat]


def export_and_free(home: Path) -> dict:
    """Write ``early.tar``, let all organisations free the task, and write ``freed.tar``; return their blocks."""
    with fl.connect(home / "org1") as me:
        me.export_audit("freed", home / "early.tar", until_task_end=True)
        for site in range(len(NAMES)):
            command(home, "store", "free", "freed", "--yes", organisation=f"org{site + 1}")
        me.export_audit("freed", home / "freed.tar")
    return {name: audit.verify(home / name).blocks for name in ("early.tar", "freed.tar")}


def leave(folder: Path) -> None:
    """Write ``built-in.tar.xz`` and ``built-in.json`` into a folder."""
    with tempfile.TemporaryDirectory() as temporary:
        home, copy = Path(temporary, "home"), Path(temporary, "copy")
        with Network(len(NAMES), directory=home, command=None):
            register(home)
            with fl.connect(home / "org1") as me:
                me.create_task("freed", describe_mlp([2, 1], "mean_squared_error"), masking=False, **COMMON)
            train(home, "freed")
            expected = {task: {"record": create_keras(home, task)} for task in KERAS_TASKS}
            for task in KERAS_TASKS:
                train(home, task, STOPPED_IN)
            expected["freed"] = {"outcome": outcome(home, "freed"), "blocks": export_and_free(home)}
        shutil.rmtree(home / "logs")
        shutil.copytree(home, copy)
        with Network(len(NAMES), directory=copy, command=None):
            for task in KERAS_TASKS:
                result = train(copy, task)
                expected[task] |= {"outcome": outcome(copy, task), "weights": flat_weights(result)}
        pack(home, folder / "built-in.tar.xz")
        lines = (f"{json.dumps(task)}: {json.dumps(stored)}" for task, stored in expected.items())
        (folder / "built-in.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    leave(Path(sys.argv[1]))
