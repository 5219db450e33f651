"""The noise trial: before any budget is spent, the creator checks on its own records that a noisy task can learn."""

from __future__ import annotations

import math

import numpy as np
import pytest

from fabric_fl.learning import NumpyTrainer, TrainingTask, describe_mlp
from fabric_fl.learning.privacy.noise_trial import compare_with_baseline, run_noise_trial
from fl_chaincode.records import PrivacySpec


def task(noise: str, loss: str = "binary_crossentropy") -> tuple[TrainingTask, NumpyTrainer]:
    """Records of which the first number says the answer, and a task with noise for them."""
    random = np.random.default_rng(1)
    x = random.normal(size=(500, 3)).astype(np.float32)
    y = (x[:, 0] > 0.3).astype(np.float32) if "cross" in loss else x[:, 0]
    architecture = describe_mlp([3, 1], loss).architecture
    asked = TrainingTask("numpy-mlp", architecture, loss, "sgd", "1", 5, 400, 400)
    trainer = NumpyTrainer((x[:400], y[:400]), holdout=(x[400:], y[400:]))
    return TrainingTask(**{**vars(asked), "privacy": PrivacySpec(1, "1", noise)}), trainer


@pytest.mark.parametrize("loss", ["binary_crossentropy", "mean_squared_error"])
@pytest.mark.parametrize(("noise", "learns"), [("8.198", True), ("100000", False)])
def test_noise_trial_beats_the_baseline_only_with_moderate_noise(loss: str, noise: str, learns: bool) -> None:
    asked, trainer = task(noise, loss)
    worth = run_noise_trial(
        trainer, asked, "heart", "Org1MSP", describe_mlp([3, 1], loss).initial, rounds=6, organisations=3
    )
    assert worth is not None
    assert worth.is_better == learns


def test_baseline_loss_is_the_entropy_of_the_class_frequencies() -> None:
    asked, trainer = task("8.198")
    worth = compare_with_baseline(trainer, asked, describe_mlp([3, 1]).initial)
    _, labels = trainer.holdout_answers(asked, describe_mlp([3, 1]).initial)
    share = float(labels.mean())
    assert worth is not None
    assert worth.records == 100
    assert worth.guess == pytest.approx(-share * math.log(share) - (1 - share) * math.log(1 - share))


def test_noise_trial_is_skipped_without_a_holdout() -> None:
    asked, _ = task("8.198")
    trainer = NumpyTrainer((np.ones((4, 3), np.float32), np.ones(4, np.float32)))
    initial = describe_mlp([3, 1]).initial
    assert run_noise_trial(trainer, asked, "heart", "Org1MSP", initial, rounds=6, organisations=3) is None
