"""A saved first model gets a warning for its constants' digits. `own_keras.py` has adapted layers."""

import json
from pathlib import Path

import numpy as np
import pytest
from network_in_memory import network_in_memory

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.learning.keras.normalisation import are_computed
from fabric_fl.tasks.create import checked_draft
from fabric_fl.tasks.taskfile import read_task_file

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


def task_file(folder, mean):
    """Write a task whose saved architecture has a `Normalization` with this mean."""
    layer = {"class_name": "Normalization", "config": {"name": "scale", "mean": [*map(float, mean)], "variance": 4}}
    (folder / "model.json").write_text(json.dumps({"class_name": "Sequential", "config": {"layers": [layer]}}))
    (folder / "initial.safetensors").write_bytes(describe_mlp([2, 1]).encoded()[1])
    model = "{kind: keras, architecture: model.json, loss: binary_crossentropy, initial: initial.safetensors}"
    (folder / "task.yaml").write_text(f"id: study\ntrainers: [North]\nmasking: false\nmodel: {model}\n")
    return str(folder / "task.yaml")


@pytest.mark.parametrize(("accept", "codes"), [(False, ["FL-WARN-FIRST-MODEL"]), ("adapted-layer", [])])
def test_constants_with_all_digits_of_float32_get_a_warning_because_they_may_be_agreed(tmp_path, accept, codes):
    with network_in_memory(tmp_path, []) as network:
        north, file = network["North"], Path(task_file(tmp_path, X.mean(0, "f4")))

        _, notices = checked_draft(north.ledger, north.msp_id, read_task_file(file), accept=accept)

    assert [notice.code for notice in notices] == codes


@pytest.mark.parametrize("mean", [X.mean(0), IMAGENET[0]], ids=["combined figures", "published constants"])
def test_a_task_file_with_other_constants_passes(tmp_path, mean):
    with network_in_memory(tmp_path, []) as network:
        north = network["North"]

        _, notices = checked_draft(north.ledger, north.msp_id, read_task_file(Path(task_file(tmp_path, mean))))

    assert not notices
