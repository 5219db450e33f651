"""Server steps, from quantised updates to weights: the exact oracle's bits, and TFF's own aggregator and optimizers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from fractions import Fraction
from functools import cache
from pathlib import Path
from typing import Any

import exact_steps
import numpy as np
import pytest
from tff_rounds import STEPS, F, fields, flat, slot

from fabric_fl.aggregation import (
    ModelBlob,
    RoundInputs,
    StateBlob,
    Tensors,
    UpdateBlob,
    UpdateHeader,
    UpdateInput,
    aggregate,
    read_state,
    server_step,
    write,
)
from fabric_fl.aggregation.server_optimizers import tff_optimizer
from fabric_fl.learning import ModelError
from fabric_fl.learning.models import export
from fabric_fl.learning.tff.runtime import libraries
from fl_chaincode import specification

pytestmark = [pytest.mark.tff, pytest.mark.usefixtures("tff_executor")]

# An epsilon whose place (below the root in TFF's Adagrad, beside it in the paper) shows far above what float32 rounds.
SPECS = {step: {"step": step} | numbers for step, numbers in STEPS.items()}
SPECS["fedadagrad"] |= {"epsilon": "0.001"}
COUNTS = {"Org1MSP": 50, "Org2MSP": 23, "Org3MSP": 8}
ROUNDS, SHAPES, U = 4, {"000:kernel": (4, 3), "001:bias": (3,)}, 2.0**-24
Arrays = dict[str, np.ndarray]


@dataclass(frozen=True)
class Round:
    """What the organisations sent in a round, and the state that the exact step left."""

    updates: Mapping[str, Arrays]
    state: StateBlob

    def total(self, sign: Any = np.asarray) -> np.ndarray:
        """The weighted sum of the quantised updates, int64."""
        sums = [sum(COUNTS[org] * sign(q[name]) for org, q in self.updates.items()) for name in SHAPES]
        return np.concatenate([array.ravel() for array in sums])


def initial() -> ModelBlob:
    generator = np.random.default_rng(1)
    return ModelBlob(Tensors({name: generator.uniform(-1, 1, s).astype(np.float32) for name, s in SHAPES.items()}))


def run(spec: Mapping[str, str], folder: Path) -> list[Round]:
    generator, base = np.random.default_rng(2), "ab" * 32
    model, state, rounds = write(initial(), folder / "initial"), None, []
    for number in range(1, ROUNDS + 1):
        place = folder / str(number)
        place.mkdir()
        updates, files = {}, []
        for org, count in COUNTS.items():
            # Updates as training gives them: some of 0.1, most of less; every integer is a float32 as well.
            q = {
                name: np.rint(0.05 * 2**F * generator.standard_normal(s)).astype(np.int32) for name, s in SHAPES.items()
            }
            blob = UpdateBlob(UpdateHeader("steps", number, org, base, count, F), Tensors(q))
            file = write(blob, place / org)
            files.append(UpdateInput(org, file.path, file.digest, file.size, count))
            updates[org] = q
        inputs = RoundInputs(
            task="steps",
            round=number,
            attempt=1,
            base=base,
            model=model,
            state=state,
            updates=tuple(files),
            f=F,
            bound=2**30,
            max_examples=100,
            server=spec,
        )
        result = aggregate(inputs, place)
        model, state, base = result.model, result.state, result.model.digest
        rounds.append(Round(updates, read_state(*fields(state))))
    return rounds


@cache
def tffs_mean() -> Any:
    tff = libraries().tff
    values = tff.types.to_type([(np.float32, shape) for shape in SHAPES.values()])
    return tff.aggregators.MeanFactory().create(values, tff.TensorType(np.float32))


def tffs_means(rounds: list[Round]) -> list[list[np.ndarray]]:
    """What TFF's aggregator makes of the dequantised updates."""
    process, means = tffs_mean(), []
    for round_ in rounds:
        deltas = [[np.float32(q[name] * 2.0**-F) for name in SHAPES] for q in round_.updates.values()]
        weights = [np.float32(count) for count in COUNTS.values()]
        means.append(list(process.next(process.initialize(), deltas, weights).result))
    return means


def tffs_optimizer(spec: Mapping[str, str]) -> Any:
    optimizers = libraries().tff.learning.optimizers
    numbers = {name: float(value) for name, value in spec.items() if name != "step"}
    kind = {"fedavg": "sgdm", "fedavgm": "sgdm", "fedadagrad": "adagrad", "fedadam": "adam", "fedyogi": "yogi"}
    if spec["step"] == "fedadam":
        del numbers["initial_preconditioner_value"]  # TFF's begins with 0; its state is set below
    return getattr(optimizers, f"build_{kind[spec['step']]}")(**numbers)


def tffs_weights(spec: Mapping[str, str], means: list[list[np.ndarray]]) -> list[np.ndarray]:
    """Weights after each round, TFF going on from its own float32 state."""
    tf = libraries().tf
    optimizer, after = tffs_optimizer(spec), []
    weights = tuple(map(tf.constant, initial().tensors.arrays()))
    state = optimizer.initialize(tuple(tf.TensorSpec(w.shape, w.dtype) for w in weights))
    if spec["step"] == "fedadam":
        state["preconditioner"] = tuple(
            tf.fill(w.shape, np.float32(spec["initial_preconditioner_value"])) for w in weights
        )
    for mean in means:
        state, weights = optimizer.next(state, weights, tuple(map(tf.constant, mean)))
        after.append(flat([w.numpy() for w in weights]))
    return after


@pytest.mark.parametrize("step", SPECS)
def test_rounds_are_the_exact_oracles_bit_by_bit(step: str, tmp_path: Path) -> None:
    spec, count = SPECS[step], sum(COUNTS.values())
    states = [exact_steps.start(spec, Fraction(float(weight))) for weight in flat(initial().tensors.arrays())]
    for committed in run(spec, tmp_path):
        mean = [exact_steps.nearest(Fraction(int(s), count)) / 2**F for s in committed.total()]
        states = [exact_steps.step(spec, state, d) for state, d in zip(states, mean, strict=True)]
        for name in committed.state.slots:
            assert [Fraction(value) for value in slot(committed.state, name)] == [state[name] for state in states]


@pytest.mark.parametrize("step", SPECS)
def test_tff_with_the_same_quantised_updates_differs_only_as_documented(step: str, tmp_path: Path) -> None:
    """TFF's weights are w0 - sum of c * (a move of ours), and c is all that its formulas have otherwise.

    c = sqrt(1 - beta_2^t) / (1 - beta_1^t) in Adam and Yogi, (sqrt(v) + epsilon) / sqrt(v + epsilon) in Adagrad, or 1.
    Held to it within what float32 rounds, u = 2^-24 an operation. With B the sum of the |updates|, which no mean or
    momentum exceeds: the mean is off by 5 u B (a product, three additions, a division), the momentum by 8 u B, v by
    8 u v + 10 u B^2, and a move lr m / sqrt(v) by its slopes in m and v times that. c is off by 3 u, divided by what
    remains of 1 - beta^t; and each round rounds the weight once.
    """
    spec = SPECS[step]
    lr, rounds = float(spec["learning_rate"]), run(spec, tmp_path)
    theirs = tffs_weights(spec, tffs_means(rounds))
    before = expected = flat(initial().tensors.arrays())
    slack, largest = np.zeros_like(before), np.zeros_like(before)
    for t, (committed, weights) in enumerate(zip(rounds, theirs, strict=True), 1):
        move = before - slot(committed.state, "w")
        largest = largest + committed.total(np.abs) / sum(COUNTS.values()) * 2.0**-F
        c, rounded, answer = 1.0, 0.0, 8 * largest
        if "v" in committed.state.slots:
            v, epsilon = slot(committed.state, "v"), float(spec["epsilon"])
            answer = largest / np.sqrt(v) * (8 + (8 * v + 10 * largest**2) / (2 * v))
            if step == "fedadagrad":
                c = (np.sqrt(v) + epsilon) / np.sqrt(v + epsilon)
            else:
                left_1, left_2 = (1 - float(spec[beta]) ** t for beta in ("beta_1", "beta_2"))
                c, rounded = np.sqrt(left_2) / left_1, 3 * U * (1 / left_1 + 0.5 / left_2)
        expected = expected - c * move
        slack = slack + c * (lr * U * answer + rounded * np.abs(move)) + 2 * U * np.abs(expected)
        assert np.all(np.abs(weights - expected) <= slack), (t, np.abs(weights - expected).max(), slack.max())
        before = slot(committed.state, "w")
    assert np.abs(before - flat(initial().tensors.arrays())).max() > 0.005
    differs = np.abs(before - theirs[-1]).max()  # the documented difference is seen, where there is one
    assert bool(differs > 20 * slack.max()) is (step in ("fedadagrad", "fedadam", "fedyogi"))


@pytest.mark.parametrize("name", specification.STEPS)
def test_each_step_is_exported_as_an_optimizer_that_moves_alike_or_not_at_all(name):
    settings = {"epsilon": "0.000000001", "beta_2": "0.9"}
    step = server_step(
        {"step": name, "learning_rate": "0.1"} | {key: settings.get(key, "0.5") for key in specification.STEPS[name]}
    )
    if (optimizer := tff_optimizer(step, libraries().tff.learning.optimizers)) is None:
        with pytest.raises(ModelError, match="TFF has no server optimizer like"):
            export._server_optimizer(step)
        return
    tf, ours = libraries().tf, step.init(np.array([1.0, -2.0]))
    weights, theirs = tf.constant([1.0, -2.0]), optimizer.initialize(tf.TensorSpec([2]))
    if "v" in ours:
        theirs["preconditioner"] = tf.constant(ours["v"], tf.float32)
    if "step" in theirs:
        theirs["step"] = 10**6  # TFF's bias correction has then faded.

    for d in ([0.3, 2.0], [-0.1, 0.5], [0.7, -1.0]):
        ours = step.apply(ours, np.array(d))
        theirs, weights = optimizer.next(theirs, weights, tf.constant(d))
        assert weights.numpy() == pytest.approx(ours["w"], rel=1e-5)
