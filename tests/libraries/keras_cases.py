"""Keras 3 in tasks."""

import dataclasses
import json
import os
import platform
import subprocess
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import keras
import keras_steps
import numpy as np
import pytest
from keras_2_models import UNLIKE, WORDS

from fabric_fl.aggregation import ModelBlob, Tensors, decode_model
from fabric_fl.learning import (
    KerasTrainer,
    ModelError,
    NumpyTrainer,
    TrainingTask,
    describe_keras_model,
    describe_mlp,
)
from fabric_fl.learning.keras.fingerprint import require_same_outputs
from fabric_fl.learning.keras.model import build_keras_3_model
from fabric_fl.learning.models.export import save_keras
from fl_chaincode.records import PrivacySpec

LOSS = "sparse_categorical_crossentropy_from_logits"
TESTS = Path(__file__).parents[1]


@pytest.fixture(scope="module")
def by_tff(tmp_path_factory):
    """A folder with the results of TensorFlow Federated, which cannot be installed beside Keras 3."""
    if platform.machine() != "x86_64":
        pytest.skip("TensorFlow Federated needs Python 3.11 on Linux x86-64")
    folder = tmp_path_factory.mktemp("tff")
    python = os.environ.get("TFF_PYTHON", TESTS.parent / ".venv/bin/python")
    variables = os.environ | {"PYTHONPATH": str(TESTS / "support")}
    subprocess.run([python, TESTS / "libraries/keras_2_results.py", folder], env=variables, check=True)
    return folder


def task_of(architecture, optimizer="sgd", loss=LOSS):
    return TrainingTask("keras", architecture, loss, optimizer, "0.05", 2, 8, 10_000)


def examples(seed=3, count=42):
    random = np.random.default_rng(seed)
    return random.normal(size=(count, 10, 10, 1)).astype(np.float32), random.integers(0, 3, count)


def network():
    keras.utils.set_random_seed(1)
    images = keras.Input((10, 10, 1))
    convolved = keras.layers.Conv2D(4, 3)(images)
    both = keras.layers.Add()([convolved, keras.layers.LeakyReLU()(keras.layers.GroupNormalization(2)(convolved))])
    rows = keras.layers.Reshape((4, 64))(both)
    attended = keras.layers.MultiHeadAttention(2, 3)(rows, rows)
    read = keras.layers.Bidirectional(keras.layers.GRU(3))(keras.layers.LayerNormalization()(attended))
    return keras.Model(images, keras.layers.Dense(3)(read))


def test_a_keras_3_update_equals_that_of_tensorflow_federated(by_tff):
    facts = json.loads((by_tff / "facts.json").read_text())
    model = decode_model((by_tff / "initial.safetensors").read_bytes())
    x, y = examples()
    trainer = KerasTrainer((x[:20], y[:20]), holdout=(x[20:], y[20:]))
    task = task_of(facts["architecture"], loss=facts["task_loss"])
    trainer.check(task, model)
    update = trainer.train(task, model, 7).delta.flat()
    expected = np.load(by_tff / "update.npy")
    assert np.abs(expected).max() > 1e-3
    np.testing.assert_allclose(update, expected, atol=1e-6)
    assert trainer.evaluate(task, model)["loss"] == pytest.approx(facts["loss"], abs=1e-5)
    again = KerasTrainer((x[:20], y[:20])).train(task, model, 7).delta.flat()
    assert np.array_equal(again, update)


def test_a_keras_3_model_is_described_in_keras_2_format_and_rebuilt():
    mine = network()
    described = describe_keras_model(mine, LOSS)
    x, _ = examples()
    assert json.loads(described.architecture)["keras_version"] == "2.14.0"
    built = build_keras_3_model(described.architecture, described.initial)
    np.testing.assert_allclose(built(x), mine(x), atol=1e-6)


def test_an_architecture_that_does_not_match_its_weights_is_rejected():
    described = describe_keras_model(network(), LOSS)
    huge = described.architecture.replace('"units": 3', '"units": 1000000000')
    with pytest.raises(ModelError, match="no weight has the shape"):
        build_keras_3_model(huge, described.initial)
    lacking = ModelBlob(Tensors.in_order([("a", np.zeros(3, np.float32))]))
    with pytest.raises(ModelError, match="shape"):
        build_keras_3_model(described.architecture, lacking)


def test_dp_sgd_matches_numpy_trainer_and_draws_fresh_noise():
    random = np.random.default_rng(1)
    x, y = (random.normal(size=(50, 4)) * 3).astype(np.float32), random.integers(0, 3, 50)
    written = describe_mlp([4, 5, 3], loss="sparse_categorical_crossentropy", seed=3)
    layers = [keras.Input((4,)), keras.layers.Dense(5, "tanh"), keras.layers.Dense(3)]
    network = keras.Sequential(layers)
    network.set_weights(written.initial.tensors.arrays())
    described = describe_keras_model(network, LOSS)
    privacy = PrivacySpec(batches=1, clip="1", noise="0.000001")
    task = dataclasses.replace(task_of(described.architecture), epochs=3, privacy=privacy)
    trainer = KerasTrainer((x, y))
    trainer.check(task, described.initial)
    update = trainer.train(task, described.initial, 1).delta.flat()
    theirs = dataclasses.replace(task, kind="numpy-mlp", architecture=written.architecture, loss=written.loss)
    expected = NumpyTrainer((x, y)).train(theirs, written.initial, 1).delta.flat()
    assert np.abs(expected).max() > 0.01
    np.testing.assert_allclose(update, expected, atol=1e-5)

    loud = dataclasses.replace(task, epochs=1, privacy=PrivacySpec(batches=2, clip="1", noise="50"))
    first, second = (trainer.train(loud, described.initial, 1).delta.flat() for _ in range(2))
    assert np.abs(first - second).max() > 0.1  # drawn anew: two steps of 0.05 * 50 / 25 each
    with pytest.raises(ModelError, match="optimizer sgd"):
        trainer.check(dataclasses.replace(task, optimizer="adam"), described.initial)


@pytest.mark.parametrize(
    "name",
    [
        "hard sigmoid",
        "hard sigmoid in gates",
        "mask",
        "mask through several layers",
        "frozen normalisation",
        "attention",
        "model inside",
    ],
)
def test_a_keras_2_task_gives_the_same_predictions_in_keras_3(name, by_tff):
    built, architecture = task_of_keras_2(by_tff / name)
    np.testing.assert_allclose(built(WORDS), np.load(by_tff / name / "answers.npy"), atol=1e-5)
    require_same_outputs(architecture, built)


def test_check_rejects_a_model_that_keras_3_computes_differently(by_tff):
    _, architecture = task_of_keras_2(by_tff / UNLIKE)
    initial = decode_model((by_tff / UNLIKE / "initial.safetensors").read_bytes())
    trainer = KerasTrainer((WORDS, np.zeros((3, 2), np.float32)))
    with pytest.raises(
        ModelError, match=r"Keras 3\S* computes the task's model differently than Keras 2\.14"
    ) as refused:
        trainer.check(task_of(architecture, loss="mean_squared_error"), initial)
    assert "TFFTrainer and Keras 2.14" in refused.value.remedy
    without = {key: value for key, value in json.loads(architecture).items() if key != "probe"}  # as earlier versions
    trainer.check(task_of(json.dumps(without), loss="mean_squared_error"), initial)


@pytest.mark.parametrize("name", ["mask", "frozen normalisation"])
def test_an_export_of_keras_2_opens(name, by_tff):
    opened = keras.models.load_model(by_tff / name / "export.keras")
    np.testing.assert_allclose(opened(WORDS), np.load(by_tff / name / "answers.npy"), atol=1e-5)


def test_an_export_with_attention_opens_in_the_library_that_wrote_it(tmp_path):
    described = describe_keras_model(network(), LOSS)
    task = SimpleNamespace(model=SimpleNamespace(kind="keras", architecture=described.architecture), data=None)
    opened = keras.models.load_model(save_keras(tmp_path / "model.keras", task, 1, described.initial, None))
    x, _ = examples()
    built = build_keras_3_model(described.architecture, described.initial)
    np.testing.assert_allclose(opened(x[:3]), built(x[:3]), rtol=1e-5)


def test_describing_a_model_warns_of_layers_that_differ_in_keras_2(caplog):
    network = keras.Sequential([keras.Input((4,)), keras.layers.Dense(3, "hard_sigmoid")])
    network.set_weights([np.eye(4, 3, dtype=np.float32), np.zeros(3, np.float32)])
    described = describe_keras_model(network, "mean_squared_error")
    assert "`hard_sigmoid` and masks follow Keras 2.14" in caplog.text
    built = build_keras_3_model(described.architecture, described.initial)
    np.testing.assert_allclose(built(np.array([[1, -1, 5, 0]])), [[0.7, 0.3, 1]], atol=1e-6)  # x/5 + 1/2, cut


def task_of_keras_2(folder):
    architecture = (folder / "architecture.json").read_text()
    return build_keras_3_model(architecture, decode_model((folder / "initial.safetensors").read_bytes())), architecture


@pytest.mark.parametrize("algorithm", ["fedprox", "scaffold"])
def test_fedprox_and_scaffold_change_the_steps_as_they_do_with_numpy(algorithm):
    x, y = np.random.default_rng(0).normal(size=(8, 3)).astype(np.float32), np.arange(8.0)
    line = keras.Sequential([keras.Input((3,)), keras.layers.Dense(1)])
    updates = []
    for described, trainer in (
        (describe_keras_model(line, "mean_squared_error"), KerasTrainer((x, y))),
        (describe_mlp([3, 1], "mean_squared_error"), NumpyTrainer((x, y))),
    ):
        model = ModelBlob(Tensors(dict(zip(described.initial.tensors.names, line.get_weights(), strict=True))))
        facts = (described.kind, described.architecture, described.loss, "sgd", "0.1", 4, 8, 100)
        task = TrainingTask(*facts, algorithm=algorithm, mu=2.0 * (algorithm == "fedprox"), decay="0.5")
        if described.kind == "keras" and algorithm == "scaffold":  # Four steps are the same as four epochs here.
            task = replace(task, epochs=1, steps=4)
        for number in (1, 2):
            correction = Tensors({name: np.full_like(array, 0.3 * number) for name, array in model.tensors.items()})
            this_round = task.for_round(number, correction if algorithm == "scaffold" else None)
            updates.append(trainer.train(this_round, model, 1).delta.flat())

    np.testing.assert_allclose(updates[:2], updates[2:], atol=1e-5)


@pytest.mark.parametrize("case", keras_steps.LOST)
def test_step_check_rejects_lost_settings_and_names_the_weights_that_differ(case):
    model, fields, names = case(keras)

    with pytest.raises(ModelError, match=f"would lose.*{names}"):
        keras_steps.drafted(model, **fields)


def test_step_check_compares_and_accepts_supported_settings(caplog):
    caplog.set_level("INFO", "fabric_fl")
    for model, fields in keras_steps.kept(keras):
        keras_steps.drafted(model, **fields)

    assert "not compared" not in caplog.text


def test_a_sequential_model_that_repeats_a_layer_is_rejected():
    squash, dense = keras.layers.Activation("tanh", name="squash"), keras.layers.Dense
    model = keras.Sequential([keras.Input((3,)), dense(4), squash, dense(1), squash])

    with pytest.raises(ModelError, match="uses the layer squash more than once"):
        describe_keras_model(model, "mean_squared_error")
