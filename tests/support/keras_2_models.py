"""Models of Keras 2.14 that Keras 3 by itself reads differently: as tasks have them, and as exports."""

import json
from pathlib import Path

import numpy as np

from fabric_fl.aggregation import encode
from fabric_fl.learning import describe_keras_model
from fabric_fl.learning.models.export import make_portable
from fabric_fl.learning.tff.runtime import tensorflow

UNLIKE = "one side masked"
"""Keras 2.14 masks what a concatenation has of such sides, and Keras 3 does not."""

WORDS = np.array([[3, 1, 4, 1, 5, 0], [2, 7, 0, 0, 0, 0], [8, 2, 8, 1, 8, 2]], np.float32)
"""Sentences of a padded text."""


def models():
    keras = tensorflow().keras
    layers = keras.layers
    keras.utils.set_random_seed(5)

    words = keras.Input((6,))
    padded = layers.Embedding(9, 4, mask_zero=True)(words)
    numbers = layers.Embedding(9, 4)(words)

    yield "hard sigmoid", keras.Model(words, layers.Dense(2, "hard_sigmoid")(layers.Flatten()(numbers)))
    gates = layers.Bidirectional(layers.LSTM(3, recurrent_activation="hard_sigmoid"))(numbers)
    yield "hard sigmoid in gates", keras.Model(words, layers.Dense(2)(gates))

    yield "mask", keras.Model(words, layers.Dense(2)(layers.LSTM(3)(padded)))
    read = layers.Bidirectional(layers.LSTM(3, return_sequences=True))(padded)
    again = layers.GRU(3)(layers.TimeDistributed(layers.Dense(3))(read))
    yield "mask through several layers", keras.Model(words, layers.Dense(2)(again))

    frozen = layers.BatchNormalization(trainable=False)
    normalised = frozen(layers.Flatten()(numbers))
    frozen.set_weights([np.linspace(low, high, 24) for low, high in ((0.5, 2), (-1, 1), (-0.1, 0.1), (0.1, 3))])
    yield "frozen normalisation", keras.Model(words, layers.Dense(2)(normalised))

    attended = layers.MultiHeadAttention(2, 3)(numbers, layers.Dense(4)(numbers), key=layers.Dense(4)(numbers))
    yield "attention", keras.Model(words, layers.Dense(2)(layers.Flatten()(attended)))

    one, other = layers.LSTM(3, return_sequences=True)(padded), layers.LSTM(3, return_sequences=True)(numbers)
    yield UNLIKE, keras.Model(words, layers.Dense(2)(layers.LSTM(3)(layers.Concatenate()([one, other]))))

    inner = keras.Sequential([layers.InputLayer((24,)), layers.Dense(4, "tanh"), layers.ThresholdedReLU(0.1)])
    yield "model inside", keras.Model(words, layers.Dense(2)(inner(layers.Flatten()(numbers))))


def write_models(folder: Path):
    """Write each model's architecture, weights, answers and export."""
    for name, model in models():
        described = describe_keras_model(model, "mean_squared_error")
        place = folder / name
        place.mkdir()
        (place / "architecture.json").write_text(described.architecture)
        (place / "initial.safetensors").write_bytes(encode(described.initial))
        np.save(place / "answers.npy", model(WORDS).numpy())
        model.save(place / "export.keras")
        make_portable(place / "export.keras")
        assert "probe" in json.loads(described.architecture), name
