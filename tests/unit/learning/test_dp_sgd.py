"""DP-SGD: Poisson sampling, per-example clipping, and Gaussian noise that no seed reproduces."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

import numpy as np
import pytest

from fabric_fl.learning import NumpyTrainer, TrainingTask, describe_mlp
from fabric_fl.learning.numpy_trainer import clipped_gradients
from fabric_fl.learning.privacy.dp_sgd import DPSGD, normal
from fl_chaincode.records import PrivacySpec
from fl_device.network import gradients

LOSSES = {"binary_crossentropy": 1, "sparse_categorical_crossentropy": 3, "mean_squared_error": 2}


def seeded(seed: int = 0) -> Callable[[int], bytes]:
    return np.random.default_rng(seed).bytes


def records(loss: str, count: int = 40) -> tuple[np.ndarray, np.ndarray]:
    random = np.random.default_rng(1)
    x = random.normal(size=(count, 4)) * 3
    if loss == "mean_squared_error":
        return x, random.normal(size=(count, 2))
    return x, random.integers(0, max(2, LOSSES[loss]), size=count)


@pytest.mark.parametrize("loss", LOSSES)
def test_clipped_gradients_equal_the_sum_of_per_example_clipped_gradients(loss: str) -> None:
    described = describe_mlp([4, 5, LOSSES[loss]], loss=loss, seed=3)
    weights = [array.astype(np.float64) for array in described.initial.tensors.arrays()]
    x, y = records(loss)
    expected = [np.zeros_like(array) for array in weights]
    lengths = []
    for example in range(len(x)):
        gradient = gradients(weights, x[example : example + 1], y[example : example + 1], loss)
        length = np.sqrt(sum((part**2).sum() for part in gradient))  # of all layers together
        lengths.append(length)
        expected = [total + part * min(1, 1.5 / length) for total, part in zip(expected, gradient, strict=True)]
    assert min(lengths) < 1.5 < max(lengths)
    clipped = clipped_gradients(weights, x, y, loss, DPSGD(0, 1.5, 1))
    assert all(np.allclose(a, b, rtol=0, atol=1e-10) for a, b in zip(clipped, expected, strict=True))


def test_one_record_changes_the_sum_by_at_most_the_clipping_norm() -> None:
    described = describe_mlp([4, 5, 1], seed=3)
    weights = [array.astype(np.float64) for array in described.initial.tensors.arrays()]
    x, y = records("binary_crossentropy")
    x[7], noise = 1e300, DPSGD(0, 0.5, 1)
    with np.errstate(all="ignore"):
        whole = clipped_gradients(weights, x, y, "binary_crossentropy", noise)
        for left_out in range(len(x)):
            rest = np.delete(np.arange(len(x)), left_out)
            others = clipped_gradients(weights, x[rest], y[rest], "binary_crossentropy", noise)
            moved = np.sqrt(sum(((a - b) ** 2).sum() for a, b in zip(whole, others, strict=True)))
            assert moved <= 0.5 + 1e-12


def test_noise_is_normal_and_of_the_deviation_that_was_asked_for() -> None:
    numbers = normal(200_001, seeded())
    assert len(numbers) == 200_001
    assert abs(numbers.mean()) < 0.01
    assert abs(numbers.std() - 1) < 0.01
    assert abs((numbers**4).mean() - 3) < 0.1
    assert np.isfinite(normal(2, lambda count: b"\xff" * count)).all()
    noise = DPSGD.of(PrivacySpec(batches=4, clip="0.5", noise="2"))
    (step,) = noise.step([np.zeros(100_000)], 400, seeded())
    assert abs(step.std() - 2 * 0.5 * 4 / 400) < 1e-4, "divided by how many records a step has on average"


def test_poisson_sampling_draws_records_independently_and_can_be_empty() -> None:
    random = seeded()
    noise = DPSGD(1, 1, 10)
    sizes = [len(noise.poisson_sample(20, random)) for _ in range(2_000)]
    assert abs(np.mean(sizes) - 2) < 0.1
    assert abs(np.var(sizes) - 20 * 0.1 * 0.9) < 0.2, "as many coins would fall, and no shuffled batches"
    assert min(sizes) == 0
    assert list(DPSGD(1, 1, 1).poisson_sample(3)) == [0, 1, 2]


def test_training_with_noise_is_not_reproducible_from_the_seed(monkeypatch: pytest.MonkeyPatch) -> None:
    described = describe_mlp([4, 5, 1], seed=3)
    spec = PrivacySpec(batches=2, clip="1", noise="1")
    task = TrainingTask("numpy-mlp", described.architecture, described.loss, "sgd", "0.1", 3, 16, 1000, privacy=spec)
    trainer = NumpyTrainer(records("binary_crossentropy"))
    first, second = (trainer.train(task, described.initial, 1).delta.flat() for _ in range(2))
    assert np.median(np.abs(first - second)) > 0.001
    plain = dataclasses.replace(task, privacy=None)
    assert (
        trainer.train(plain, described.initial, 1).delta.flat()
        == trainer.train(plain, described.initial, 1).delta.flat()
    ).all()
