"""Classification and regression metrics, compared with values worked out by hand."""

import numpy as np
import pytest

from fabric_fl.learning import ModelError
from fabric_fl.learning.metrics import check_metrics, measure

EVERY = ("accuracy", "auc", "f1", "precision", "recall", "recall.each", "rmse", "mae", "unknown")


def by_pairs(scores, positive):
    """The share of pairs in the right order; equal scores count half."""
    order = [np.sign(a - b) / 2 + 0.5 for a in scores[positive] for b in scores[~positive]]
    return float(np.mean(order))


def test_binary_metrics_refer_to_class_1():
    chances, sick = np.array([[0.9], [0.8], [0.4], [0.6], [0.1]]), np.array([[1], [1], [1], [0], [0]])
    # three are sick, two of them found; three were called sick, one of them wrongly; of 6 pairs, one in the wrong order
    metrics = measure("binary_crossentropy", chances, sick, EVERY)
    third = pytest.approx(2 / 3)
    assert metrics == {
        "accuracy": 0.6,
        "auc": pytest.approx(5 / 6),
        "f1": third,
        "precision": third,
        "recall": third,
        "recall.1": third,
        "recall.0": 0.5,
    }
    both = np.hstack([1 - chances, chances])
    assert measure("sparse_categorical_crossentropy", both, sick[:, 0], EVERY) == metrics
    assert measure("categorical_crossentropy", both, np.eye(2)[sick[:, 0]], EVERY) == metrics


@pytest.mark.parametrize("loss", ["categorical_crossentropy", "categorical_crossentropy_from_logits"])
def test_the_auc_is_the_share_of_pairs_in_the_right_order(loss):
    random = np.random.default_rng(5)
    logits, labels = random.normal(size=(60, 3)).round(1), random.integers(0, 3, 60)
    chances = np.exp(logits) / np.exp(logits).sum(axis=1, keepdims=True)
    given = logits if loss.endswith("logits") else chances
    metrics = measure(loss, given, np.eye(3)[labels], ["auc", "auc.each"])
    each = [by_pairs(chances[:, class_].round(12), labels == class_) for class_ in range(3)]
    assert [metrics[f"auc.{class_}"] for class_ in range(3)] == pytest.approx(each, abs=2e-3)
    assert metrics["auc"] == pytest.approx(np.mean(each), abs=2e-3)


def test_undefined_metrics_are_omitted():
    healthy = measure("binary_crossentropy", np.array([[0.2], [0.7]]), np.zeros((2, 1)), EVERY)
    assert healthy == {"accuracy": 0.5, "recall.0": 0.5}
    assert measure("binary_crossentropy", np.array([[0.2]]), np.ones((1, 1)), ["recall.2"]) == {"accuracy": 0.0}


def test_multilabel_metrics_are_computed_per_label():
    answers, true = np.array([[2.0, -1.0], [1.0, 3.0]]), np.array([[1, 0], [0, 1]])
    metrics = measure("binary_crossentropy_from_logits", answers, true, ["precision", "precision.each"])
    assert metrics == {"accuracy": 0.75, "precision": 0.75, "precision.0": 0.5, "precision.1": 1.0}


def test_regression_metrics_are_mae_and_rmse():
    metrics = measure("huber", np.array([[1.0], [4.0]]), np.array([[1.0], [0.0]]), EVERY)
    assert metrics == {"mae": 2.0, "rmse": pytest.approx(8**0.5)}


def test_check_metrics_rejects_a_metric_that_does_not_fit_the_loss():
    check_metrics("binary_crossentropy", ["loss", "accuracy", "auc", "recall.each", "f1.12"])
    check_metrics("mean_squared_error", ["loss", "rmse"])
    for loss, name in (
        ("mean_squared_error", "accuracy"),
        ("mean_squared_error", "recall.1"),
        ("huber", "auc"),
        ("binary_crossentropy", "rmse"),
        ("binary_crossentropy", "recall.x"),
    ):
        with pytest.raises(ModelError, match=name) as refusal:
            check_metrics(loss, [name])
        assert ("rmse" in refusal.value.remedy) == ("crossentropy" not in loss)
