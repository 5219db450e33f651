"""Train the gardens' global model with TensorFlow Federated or numpy, and audit the ledger and two forgeries."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import numpy as np

import fabric_fl as fl
from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.audit import verify
from fabric_fl.extras import install_command, tff_platform_problem, tff_system_problem
from fabric_fl.learning import ModelDescription, describe_mlp
from fabric_fl.network import status

from . import forgery, interrupt, leaves
from .leaves import CARELESS, GARDENS, SPECIES
from .report import DemoRun, ledger_facts

TASK, ROUNDS, BUDGET = "leaves", 6, 12_000
_LOSS = "sparse_categorical_crossentropy"


def run(home: Path, *, masked: bool, seed: int) -> DemoRun:
    """Start a local network in `home`, train the gardens' global model on it, audit it, and return the results."""
    gardens, others = leaves.divide(seed)
    columns = others.x.shape[1]
    has_tff = find_spec("tensorflow_federated") is not None
    if not has_tff:
        print(f"The gardens train in numpy. {_how_to_get_tff()}", flush=True)
    os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "3")  # TensorFlow would report every GPU library that it lacks.
    with ExitStack() as resources:
        with ThreadPoolExecutor(1) as loader:
            if has_tff:
                loader.submit(import_module, "tensorflow")  # TensorFlow starts while the network does.
            engine = os.environ.get("ENGINE") or "auto"
            network = resources.enter_context(
                fl.local_network(list(GARDENS), tokens=BUDGET, engine=engine, directory=home / ".network")
            )
        interrupt.check()
        engine = status(home / ".network").plan.engine
        ledger = "Hyperledger Fabric" if engine == "fabric" else "devnet, the embedded ledger"
        print(f"The network runs on {ledger}.", flush=True)

        north, careless = network["North"], network[CARELESS].msp_id
        north.create_task(
            TASK,
            _keras_regression(columns) if has_tff else _numpy_regression(columns),
            loss=_LOSS,
            training={"epochs": 4, "batch_size": 16, "learning_rate": 0.6},
            rounds=ROUNDS,
            budget=BUDGET,
            masking=masked,
            seed=seed,
        )
        result = network.train(TASK, {name: tuple(own) for name, own in gardens.items()}, holdout=0.25)
        export = home / "true.tar"
        facts = ledger_facts(north, result, north.export_audit(TASK, export).blocks)
        payment, update = _payment_to_raise(north, careless), _last_update(north, result)

    probabilities = result.model(others.x).numpy() if has_tff else result.model.predict(others.x)
    return DemoRun(
        engine,
        result,
        alone={name: leaves.accuracy_alone(own, others) for name, own in gardens.items()},
        together=leaves.accuracy(probabilities, others),
        tested=len(others.y),
        facts=facts,
        audit=verify(export),
        forgeries={
            "one payment raised": verify(forgery.raise_payment(export, home / "payment.tar", payment, careless)),
            "one bit flipped": verify(forgery.flip_bit(export, home / "bit.tar", update)),
        },
    )


def _how_to_get_tff() -> str:
    if problem := tff_system_problem():
        return problem
    if tff_platform_problem():
        return "For TensorFlow Federated, install Python 3.11, and run `make clean demo`."
    return f"For TensorFlow Federated, run `{install_command('tff')}`."


def _payment_to_raise(me: fl.Participant, msp_id: str) -> str:
    """Return the ID of the first transaction that has paid an organisation an amount that does not begin with 9."""
    settlements = (scored.settlement for scored in me.ledger.scores(TASK).rounds if scored.settlement)
    paid = next(each for each in settlements if not str(each.payments.get(msp_id, 9)).startswith("9"))
    return next(me.ledger.history(paid.key)).transaction


def _last_update(me: fl.Participant, result: fl.Result) -> str:
    """Return the digest of an update of the last round."""
    return next(reveal.digest for _, reveal in me.ledger.updates(TASK, result.history[-1]["round"]) if reveal)


def _keras_regression(columns: int) -> Any:
    keras = import_module("tensorflow").keras
    layer = keras.layers.Dense(SPECIES, "softmax", kernel_initializer="zeros", input_shape=(columns,))
    return keras.Sequential([layer])


def _numpy_regression(columns: int) -> ModelDescription:
    """Return the same softmax regression as in Keras, which also starts from zeros."""
    model = describe_mlp([columns, SPECIES], _LOSS)
    zeros = Tensors.in_order((name, np.zeros_like(array)) for name, array in model.initial.tensors.items())
    return replace(model, initial=ModelBlob(zeros))
