"""Statistics that only look computed get a warning at most. `own_keras.py` has the layers that Keras has adapted."""

import json

import numpy as np
import pytest
from network_in_memory import network_in_memory

import fabric_fl as fl
from fabric_fl.learning.keras.normalisation import are_computed
from fabric_fl.tasks.first_model import first_model_warning
from fabric_fl.tasks.taskfile import TaskDraft

X = np.random.default_rng(0).normal(50, 10, (30, 2))
IMAGENET = np.float32([0.485, 0.456, 0.406]), np.float32([0.229, 0.224, 0.225])


def test_running_statistics_may_be_pretrained_and_get_no_warning(tmp_path):
    model = fl.weights_of({"w": np.ones(2), "norm.running_mean": X.mean(0)})
    with network_in_memory(tmp_path, said := []) as network:
        network["North"].create_task("study", model, masking=True)
    assert not any("first model" in each for each in said)


def test_published_constants_and_their_squares_do_not_look_computed():
    assert not are_computed(*IMAGENET)
    assert not are_computed(IMAGENET[0], IMAGENET[1] ** 2)
    assert not are_computed([123.675, 116.28, 103.53], np.square([58.395, 57.12, 57.375]))
    assert are_computed(X.mean(0), [1, 1])
    assert are_computed([0, 0], X.var(0))


@pytest.mark.parametrize(("mean", "is_warned"), [(X.mean(0, "f4"), True), (X.mean(0), False), (IMAGENET[0], False)])
def test_a_saved_architecture_is_warned_of_constants_that_adapt_may_have_left(clients, mean, is_warned):
    layer = {"class_name": "Normalization", "config": {"name": "scale", "mean": [*map(float, mean)], "variance": 4}}
    model = {"kind": "keras", "architecture": json.dumps({"layers": [layer]}), "initial": "ab" * 32}
    warning = first_model_warning(clients["Org1MSP"], TaskDraft({"id": "study", "model": model}, b""))
    assert ("the Normalization layer scale" in warning) == is_warned
