"""A restart draws new values like the first model's, and keeps what must not be drawn."""

from dataclasses import replace

import numpy as np
import pytest
from specifications import specification

from fabric_fl.aggregation import ModelBlob, Tensors, decode_model, encode
from fabric_fl.tasks.restart import redrawn_model
from fl_chaincode.records import Task


def redrawn(first, newest, name="next", architecture="{}"):
    task = Task.from_json(specification() | {"sponsor": "Org1MSP", "scoring": {"rule": "none", "cap_percent": 200}})
    task = replace(task, model=replace(task.model, kind="weights", architecture=architecture))
    blobs = (
        encode(ModelBlob(Tensors({f"{n:03}:w": np.float32(each) for n, each in enumerate(arrays)})))
        for arrays in (first, newest)
    )
    return decode_model(redrawn_model(task, *blobs, name)).tensors.arrays()


def test_each_trained_array_keeps_its_mean_and_deviation_and_the_others_their_values():
    random = np.random.default_rng(0)
    kernel, frozen, variance = random.normal(3, 0.5, 5000), random.normal(size=4), random.random(4)
    first = [kernel, np.zeros(4), frozen, variance]
    newest = [kernel * 9, np.ones(4), frozen, variance * 2]

    drawn, *kept = redrawn(first, newest, architecture='{"statistics":[3]}')

    assert (drawn.mean(), drawn.std()) == pytest.approx((3, 0.5), abs=0.03)
    assert abs(np.corrcoef(drawn, kernel)[0, 1]) < 0.06
    np.testing.assert_array_equal(kept, np.float32(first[1:]))


def test_a_model_of_zeros_gets_small_values_that_depend_only_on_the_new_name():
    (first,), (again,), (other,) = (redrawn([np.zeros(4)], [np.ones(4)], name) for name in ("a", "a", "b"))

    assert 0 < np.abs(first).min() <= np.abs(first).max() < 0.5
    assert (first == again).all()
    assert (first != other).all()
