"""A model that Keras 3 wrote is a task's model, or is refused before there is a task."""

import json

import numpy as np
import pytest

from fabric_fl.aggregation import ModelBlob, Tensors, write
from fabric_fl.learning.keras.convert import as_keras_2, as_keras_3
from fabric_fl.learning.models.defaults import describe_image_model
from fabric_fl.learning.models.layer_allowlist import check_architecture
from fabric_fl.tasks.taskfile import TaskFileError, read_task_file

FLOAT32 = {"module": "keras", "class_name": "DTypePolicy", "config": {"name": "float32"}, "registered_name": None}


def layer(kind, **config):
    return {"module": "keras.layers", "class_name": kind, "config": config, "registered_name": None}


def keras_3(*layers):
    """Return the text that `model.to_json()` gives in Keras 3."""
    first = layer("InputLayer", batch_shape=[None, 30], dtype="float32", sparse=False, name="input", optional=False)
    config = {"name": "sequential", "trainable": True, "dtype": FLOAT32, "layers": [first, *layers]}
    return json.dumps({"module": "keras", "class_name": "Sequential", "config": config, "registered_name": None})


def dense(**changes):
    settings = {"name": "dense", "dtype": FLOAT32, "units": 1, "activation": "sigmoid", "quantization_config": None}
    return layer("Dense", **settings | changes)


@pytest.fixture
def task_file(tmp_path):
    def written(architecture):
        (tmp_path / "model.json").write_text(architecture)
        weights = [("kernel", np.zeros((30, 1), np.float32)), ("bias", np.zeros(1, np.float32))]
        write(ModelBlob(Tensors.in_order(weights)), tmp_path / "initial.safetensors")
        (tmp_path / "task.yaml").write_text(
            "id: a\ntrainers: [Org1MSP]\n"
            "model: {kind: keras, architecture: model.json, loss: binary_crossentropy, initial: initial.safetensors}\n"
        )
        return tmp_path / "task.yaml"

    return written


def test_a_task_is_made_of_a_model_that_keras_3_wrote(task_file):
    text = read_task_file(task_file(keras_3(dense()))).spec["model"]["architecture"]
    first, second = check_architecture(text)["config"]["layers"]
    assert first["config"]["batch_input_shape"] == [None, 30]
    assert second["config"] == {"name": "dense", "dtype": "float32", "units": 1, "activation": "sigmoid"}
    assert json.loads(text)["keras_version"] == "2.14.0"


@pytest.mark.parametrize(
    ("unfit", "message"),
    [
        (dense(lora_rank=4), "Dense has lora_rank=4, which Keras 2.14 does not know"),
        (dense(dtype={**FLOAT32, "config": {"name": "mixed_float16"}}), "computes in 'mixed_float16'"),
        (layer("Lambda", name="lambda"), "'Lambda', which is not among the layers"),
    ],
)
def test_keras_3_feature_that_keras_2_lacks_is_rejected_in_the_task_file(task_file, unfit, message):
    with pytest.raises(TaskFileError, match=f"model.architecture: .*{message}"):
        read_task_file(task_file(keras_3(unfit)))


def test_architecture_round_trips_between_keras_2_and_keras_3():
    text = describe_image_model(12, 12).architecture
    assert as_keras_2(text) == text
    older, there_and_back = json.loads(text), json.loads(as_keras_2(json.dumps(without_version(as_keras_3(text)))))
    for before, after in zip(older["config"]["layers"], there_and_back["config"]["layers"], strict=True):
        assert after["config"] == before["config"]


def test_probe_field_of_an_architecture_is_ignored_by_check_and_conversion():
    text = describe_image_model(12, 12).architecture
    answering = json.dumps(json.loads(text) | {"probe": {"answers": [0.25, 1e-7], "library": "Keras 2.14.0"}})
    assert check_architecture(answering)["config"] == check_architecture(text)["config"]
    assert as_keras_2(answering) == answering


def test_keras_3_conversion_numbers_the_calls_of_a_nested_model_from_0():
    inner = {"class_name": "Sequential", "config": {"name": "inner", "layers": [layer("Dense", name="first")]}}
    layers = [
        layer("InputLayer", name="x", batch_input_shape=[None, 4]) | {"name": "x", "inbound_nodes": []},
        inner | {"name": "inner", "inbound_nodes": [[["x", 0, 0, {}]], [["inner", 1, 0, {}]]]},
    ]
    config = {"name": "outer", "layers": layers, "input_layers": [["x", 0, 0]], "output_layers": [["inner", 2, 0]]}
    newer = json.loads(as_keras_3(json.dumps({"class_name": "Functional", "config": config})))["config"]
    first, second = newer["layers"][1]["inbound_nodes"]
    assert first["args"][0]["config"]["keras_history"] == ["x", 0, 0]
    assert second["args"][0]["config"]["keras_history"] == ["inner", 0, 0]
    assert newer["output_layers"] == [["inner", 1, 0]]


def without_version(text):
    """Return a model as Keras 3 would write it: with a module, and no version."""
    return {name: value for name, value in json.loads(text).items() if name not in ("keras_version", "backend")}
