"""Copies of records in a task with noise, with Keras 3."""

from functools import partial

import keras
import pytest
from copied_data import CopyChecks, train_with_noise


@pytest.fixture
def train(tmp_path):
    model = keras.Sequential([keras.Input((4,)), keras.layers.Dense(2, "softmax")])
    return partial(train_with_noise, tmp_path, model, fields={"loss": "sparse_categorical_crossentropy"})


@pytest.mark.release
class TestKeras(CopyChecks):
    pass


def test_tiled_data_are_refused(train):
    CopyChecks().test_copies_beyond_the_declaration_are_refused(train, "tiled")
