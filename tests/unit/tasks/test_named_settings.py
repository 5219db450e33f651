"""A new task records which training settings its creator has named."""

import numpy as np
import pytest
from network_in_memory import network_in_memory

import fabric_fl as fl
from fabric_fl.tasks.arguments import draft_of

MODEL = fl.weights_of({"w": np.ones(2)})


@pytest.fixture
def north(tmp_path):
    with network_in_memory(tmp_path, []) as network:
        yield network["North"]


def test_a_value_that_equals_the_default_is_named_too(north):
    assert north.create_task("none", MODEL, epochs=2).training.named is None
    task = north.create_task("two", MODEL, learning_rate=0.1, training={"batch_size": 16})

    assert task.training.named == ("batch_size", "learning_rate")
    assert north.create_task("two", MODEL, learning_rate=0.1, batch_size=16) == task


def test_a_repeated_call_matches_a_stored_task_without_the_list(north):
    draft = draft_of(MODEL, {"id": "old", "trainers": ["Org1MSP", "Org2MSP", "Org3MSP"], "learning_rate": 0.5})
    training = {name: value for name, value in draft.spec["training"].items() if name != "named"}
    stored = north.ledger.create_task(draft.spec | {"training": training})

    assert north.create_task("old", MODEL, learning_rate=0.5) == stored


def test_a_continuing_task_inherits_the_names_except_those_of_a_replaced_optimizer(north):
    north.create_task("first", MODEL, learning_rate=0.1, batch_size=16, masking=False)

    same = north.create_task("same", {"from": "first"}, training={"decay": 0.5})
    other = north.create_task("other", {"from": "first"}, optimizer="adam")

    assert same.training.named == ("batch_size", "decay", "learning_rate")
    assert other.training.named == ("batch_size", "optimizer")
