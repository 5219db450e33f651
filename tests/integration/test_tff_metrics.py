"""Every metric beside Keras's own, over all losses."""

import numpy as np
import pytest
from tff_tasks import task_of

from fabric_fl.learning import TFFTrainer, describe_keras_model
from fabric_fl.learning.tff.model import LOSSES, make_loss
from fabric_fl.learning.tff.runtime import libraries

pytestmark = pytest.mark.tff

N = 200


def answering_model(outputs):
    """A model that gives its features as they are."""
    keras = libraries().tf.keras
    once = keras.layers.Dense(outputs, use_bias=False, kernel_initializer="identity")
    return keras.Sequential([keras.layers.InputLayer((outputs,)), once])


def examples(loss, outputs):
    """What a model answers to 200 examples, and what is true: mostly the same."""
    random = np.random.default_rng(outputs)
    logits = random.normal(size=(N, outputs)).astype(np.float32) * 2
    if "crossentropy" not in loss:
        return logits, logits + random.normal(size=(N, outputs)).astype(np.float32)
    if loss.startswith("binary_"):
        true = (logits + random.normal(size=logits.shape) > 0).astype(np.float32)
        return (logits if loss.endswith("logits") else 1 / (1 + np.exp(-logits))), true
    classes = (logits + random.normal(size=logits.shape)).argmax(axis=1)
    true = classes if loss.startswith("sparse") else np.eye(outputs, dtype=np.float32)[classes]
    chances = np.exp(logits) / np.exp(logits).sum(axis=1, keepdims=True)
    return (logits if loss.endswith("logits") else chances), true


def keras_says(loss, answers, true):
    """Keras's metrics, told what it cannot guess: that 0 parts logits, and which output belongs to which class."""
    metrics = libraries().tf.keras.metrics

    def value(metric, *pair):
        metric.update_state(*pair)
        return pytest.approx(float(metric.result()), abs=2e-3 if isinstance(metric, metrics.AUC) else 1e-6)

    if "crossentropy" not in loss:
        pair = (true, answers)
        return {"rmse": value(metrics.RootMeanSquaredError(), *pair), "mae": value(metrics.MeanAbsoluteError(), *pair)}
    logits, outputs = loss.endswith("logits"), answers.shape[1]
    if loss.startswith("binary_"):
        threshold = 0.0 if logits else 0.5
        results = {"accuracy": value(metrics.BinaryAccuracy(threshold=threshold), true, answers)}
        columns = (
            {1: (true[:, 0], answers[:, 0])}
            if outputs == 1
            else {c: (true[:, c], answers[:, c]) for c in range(outputs)}
        )
        chances = {c: (t, 1 / (1 + np.exp(-a)) if logits else a) for c, (t, a) in columns.items()}
        chosen = {c: (t, (a > threshold).astype(np.float32)) for c, (t, a) in columns.items()}
    else:
        sparse = loss.startswith("sparse")
        kind = metrics.SparseCategoricalAccuracy if sparse else metrics.CategoricalAccuracy
        results = {"accuracy": value(kind(), true, answers)}
        classes = true if sparse else true.argmax(axis=1)
        shares = np.exp(answers) / np.exp(answers).sum(axis=1, keepdims=True) if logits else answers
        chances = {c: (classes == c, shares[:, c]) for c in range(outputs)}
        chosen = {c: (classes == c, answers.argmax(axis=1) == c) for c in range(outputs)}
    for c in chances:
        results[f"auc.{c}"] = value(metrics.AUC(num_thresholds=5000), *chances[c])
        results[f"recall.{c}"] = value(metrics.Recall(), *chosen[c])
        results[f"precision.{c}"] = value(metrics.Precision(), *chosen[c])
    return results


@pytest.mark.parametrize(
    ("loss", "outputs"),
    [(loss, outputs) for loss in LOSSES for outputs in (1, 2, 3) if outputs > 1 or "categorical" not in loss],
)
def test_every_metric_is_that_of_keras(loss, outputs):
    answers, true = examples(loss, outputs)
    description = describe_keras_model(answering_model(outputs), loss)
    wanted = ("auc.each", "recall.each", "precision.each", "rmse", "mae")
    trainer = TFFTrainer((answers, true), holdout=(answers, true), path="in-process")
    metrics = trainer.evaluate(task_of(description, metrics=wanted), description.initial)
    expected = keras_says(loss, answers, true)
    expected["loss"] = pytest.approx(float(make_loss(loss)(true, answers)), rel=1e-5)
    assert {name: metrics[name] for name in expected} == expected
    assert set(metrics) - set(expected) <= {
        "auc.0",
        "recall.0",
        "precision.0",
    }  # of class 0, which Keras has no output for
