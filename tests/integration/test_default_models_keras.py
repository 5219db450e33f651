"""The default models, which are described without Keras, match those that Keras itself builds."""

import json

import numpy as np
import pytest

from fabric_fl.learning.models.defaults import describe_image_model, describe_table_model

pytestmark = pytest.mark.tff


def without_names(value):
    """An architecture without the names that Keras counts through a process."""
    if isinstance(value, dict):
        return {name: without_names(item) for name, item in value.items() if name != "name"}
    return [without_names(item) for item in value] if isinstance(value, list) else value


def test_the_architecture_is_the_one_that_keras_writes_and_the_weights_fit():
    keras = pytest.importorskip("keras")
    from fabric_fl.learning import describe_keras_model
    from fabric_fl.learning.tff.model import build_keras_model

    layers = keras.layers
    table = [layers.InputLayer((30,)), layers.Dense(16, "relu"), layers.Dense(1, "sigmoid")]
    image = [
        layers.InputLayer((28, 28, 1)),
        *(layers.Conv2D(16, 3, activation="relu"), layers.MaxPooling2D(), layers.Conv2D(32, 3, activation="relu")),
        *(layers.GlobalAveragePooling2D(), layers.Dense(10, "softmax")),
    ]
    made = (describe_table_model(30, answer="yes-no"), describe_image_model(28, 28))
    for ours, theirs in zip(made, (table, image), strict=True):
        written = describe_keras_model(keras.Sequential(theirs), loss=ours.loss)
        described = json.loads(written.architecture)
        del described["probe"]  # what the model answers; layers as simple as these mean the same everywhere
        assert without_names(json.loads(ours.architecture)) == without_names(described)
        assert ours.initial.tensors.shapes == written.initial.tensors.shapes

        model = build_keras_model(ours.architecture, ours.initial)
        values = model(np.ones((2, *model.input_shape[1:]), np.float32)).numpy()
        assert np.isfinite(values).all()
