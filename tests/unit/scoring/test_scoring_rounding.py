"""The rounding of holdout metrics that validators of a masked task publish."""

import pytest

from fabric_fl.scoring.rounding import rounded_metrics

EXACT = {"loss": 693_147, "accuracy": 925_000, "recall.1": 800_000, "num_examples": 40_000_000}


@pytest.mark.parametrize(
    ("examples", "accuracy", "recall"),
    [
        (10, 1_000_000, 800_000),  # steps of 0.2
        (40, 900_000, 800_000),  # 0.1, as 1/(2√40) is 0.079
        (100, 900_000, 800_000),  # 0.05, and halves to even
        (101, 900_000, 800_000),
        (2_500, 920_000, 800_000),  # 0.01: 92.5 is a half
        (1_000_000, 925_000, 800_000),
        (None, 1_000_000, 800_000),  # a trainer that does not tell
    ],
)
def test_proportions_are_rounded_to_their_sampling_precision(examples, accuracy, recall):
    assert rounded_metrics(EXACT, examples) == {"accuracy": accuracy, "loss": 693_000, "recall.1": recall}


def test_proportions_of_fewer_than_ten_examples_are_withheld():
    assert rounded_metrics(EXACT, 9) == {"loss": 693_000}


def test_metric_of_the_stop_rule_is_not_rounded():
    assert rounded_metrics(EXACT, 40, "accuracy")["accuracy"] == 925_000
    assert rounded_metrics(EXACT, 9, "recall.1") == {"loss": 693_000, "recall.1": 800_000}


def test_losses_are_rounded_to_three_significant_digits():
    assert rounded_metrics({"loss": 999, "mae": 1_234_567, "rmse": 10**12}, 100) == {
        "loss": 999,
        "mae": 1_230_000,
        "rmse": 10**12,
    }
    assert rounded_metrics({"loss": -693_147}, 100) == {"loss": -693_000}


def test_rounded_proportion_never_exceeds_one():
    assert rounded_metrics({"accuracy": 999_999}, 30) == {"accuracy": 1_000_000}


def test_a_negative_rank_statistic_has_the_steps_of_a_proportion_and_larger_values_three_digits():
    measured = {"gini": -213_400, "r2": -987_000, "mse": 14_837_000, "gain": -1_234_567}

    assert rounded_metrics(measured, 40) == {"gini": -200_000, "r2": -1_000_000, "mse": 14_800_000, "gain": -1_230_000}
