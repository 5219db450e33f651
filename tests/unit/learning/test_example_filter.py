"""Masked training and each earlier study differ in at least ten of an organisation's examples, or in none."""

import numpy as np
import pandas as pd
import pytest
from logged import warning_texts
from ownstudies import Organisation

from fabric_fl.data import DataSpec
from fabric_fl.disclosure.records.example_filter import ExampleFilter
from fabric_fl.learning import NumpyTrainer, TrainingTask, describe_mlp

SCHEMA = """
columns:
- {name: age, kind: number, low: 0, high: 120, usual: [40, 70]}
- {name: smoker, kind: yes-no}
- {name: ill, kind: yes-no}
target: ill
group: {name: patient}
"""


def task(name, data=None):
    described = describe_mlp([2, 1])
    fields = ("binary_crossentropy", "sgd", "0.1", 1, 100, 1_000_000)
    return TrainingTask("numpy-mlp", described.architecture, *fields, data=data, id=name)


@pytest.fixture
def examples():
    rng = np.random.default_rng(1)
    x = rng.normal(size=(200, 2)).astype(np.float32)
    return x, (x[:, :1] > 0).astype(np.float32)


def train(folder, name, trainer, data=None):
    """Go on as an organisation does that starts its program, up to its first update; return how many trained."""
    selection, said = ExampleFilter(task(name, data), trainer, folder), task(name, data)
    initial = describe_mlp([2, 1]).initial
    trainer.check(said, initial)
    selection.choose()
    selection.begin()
    return trainer.train(said, initial, 1).num_examples


def test_new_examples_are_excluded_until_there_are_ten(tmp_path, examples, caplog):
    x, y = examples
    assert train(tmp_path, "monday", NumpyTrainer((x[:150], y[:150]))) == 150
    assert train(tmp_path, "tuesday", NumpyTrainer((x[:151], y[:151]))) == 150
    assert warning_texts(caplog) == [
        "150 of 151 records take part. 1 new record waits until there are ten, to protect them."
    ]
    assert train(tmp_path, "friday", NumpyTrainer((x[:160], y[:160]))) == 160


def test_excluded_example_does_not_affect_the_update(tmp_path, examples):
    x, y = examples
    train(tmp_path, "monday", NumpyTrainer((x[:150], y[:150])))
    more, same = NumpyTrainer((x[:151], y[:151])), NumpyTrainer((x[:150], y[:150]))
    train(tmp_path, "tuesday", more)
    initial = describe_mlp([2, 1]).initial
    deltas = [trainer.train(task("tuesday"), initial, 7).delta.flat() for trainer in (more, same)]
    assert np.array_equal(*deltas)


def test_examples_are_selected_again_for_each_task(tmp_path, examples):
    x, y = examples
    train(tmp_path, "first", NumpyTrainer((x[:150], y[:150])))
    trainer = NumpyTrainer((x[:149], y[:149]))
    assert train(tmp_path, "second", trainer) == 140
    assert train(tmp_path, "third", trainer) == 140
    assert len(trainer._selected[0]) == 149


def test_restarted_task_continues_with_the_same_examples(tmp_path, examples):
    x, y = examples
    train(tmp_path, "first", NumpyTrainer((x[:150], y[:150])))
    assert train(tmp_path, "second", NumpyTrainer((x[:155], y[:155]))) == 150
    assert train(tmp_path, "second", NumpyTrainer((x[:158], y[:158]))) == 150
    assert train(tmp_path, "second", NumpyTrainer((x[:170], y[:170]))) == 150
    assert train(tmp_path, "second", NumpyTrainer((x[1:150], y[1:150]))) == 140  # one is gone, and nine more leave


def test_training_on_a_table_and_analyses_share_one_differencing_guard(tmp_path):
    hospital = Organisation(tmp_path, SCHEMA)
    rng = np.random.default_rng(1)
    columns = {"age": rng.integers(30, 90, 60), "smoker": rng.integers(0, 2, 60), "ill": rng.integers(0, 2, 60)}
    table = pd.DataFrame({"patient": [f"P{number}" for number in range(60)], **columns})
    assert len(hospital.send(table[:50], hospital.task("study"))) == 50
    data = DataSpec(hospital.terms.schema).to_text()
    assert train(tmp_path, "model", NumpyTrainer(table[:53]), data) == 50
    assert len(hospital.send(table[:54], hospital.task("another study"))) == 50


def test_tff_clients_can_be_restricted_to_selected_examples(tmp_path, examples):
    from fabric_fl.learning.tff.clients import Clients

    x, y = examples
    clients = Clients({"ward a": (x[:50], y[:50]), "ward b": (x[50:60], y[50:60])})
    assert sum(len(part) for part, _ in clients.parts()) == 60
    some = clients.only(np.arange(60) < 45)
    assert some.count == 45
    assert list(some.fit((2,), None)) == ["ward a"]
