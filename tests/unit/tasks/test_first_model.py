"""The creator of a task with masks or noise is warned of statistics in its first model."""

import json

import numpy as np
import pytest
from network_in_memory import network_in_memory

import fabric_fl as fl
from fabric_fl.tasks.first_model import first_model_warning

X = np.random.default_rng(0).normal(50, 10, (30, 2))


@pytest.mark.parametrize(
    ("name", "values", "masking", "is_warned"),
    [
        ("norm.running_mean", X.mean(0), True, True),
        ("norm.running_mean", X.mean(0), False, False),
        ("norm.running_var", np.ones(2), True, False),
        ("mean.weight", X.mean(0), True, False),
    ],
)
def test_filled_statistics_are_named_if_the_task_promises_privacy(tmp_path, name, values, masking, is_warned):
    with network_in_memory(tmp_path, said := []) as network:
        network["North"].create_task("study", fl.weights_of({"w": np.ones(2), name: values}), masking=masking)
    assert any(name in each and "column_statistics" in each for each in said) == is_warned


@pytest.mark.parametrize(("mean", "is_warned"), [(X.mean(0, "f4"), True), (X.mean(0), False), ([50, 0.5], False)])
def test_an_adapted_normalization_is_named_and_agreed_constants_are_not(clients, mean, is_warned):
    layer = {"class_name": "Normalization", "config": {"name": "scale", "mean": [*map(float, mean)], "variance": 4}}
    model = {"kind": "keras", "architecture": json.dumps({"layers": [layer]}), "initial": "ab" * 32}
    warning = first_model_warning(clients["Org1MSP"], {"id": "study", "model": model, "privacy": {"noise": "1"}}, b"")
    assert ("the Normalization layer scale" in warning) == is_warned
