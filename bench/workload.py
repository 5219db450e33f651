"""The workload of the round benchmarks: one Keras model in four sizes, and each organisation's examples."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import numpy as np

ORGANISATIONS = 3
FEATURES, CLASSES = 64, 10
EXAMPLES, HOLDOUT = 256, 128  # per organisation
LOSS = "sparse_categorical_crossentropy_from_logits"
TRAINING = {"optimizer": "sgd", "learning_rate": "0.05", "epochs": 1, "batch_size": 32}


@dataclass(frozen=True)
class Size:
    """One model size in the round benchmarks, with the settings for timing it against TensorFlow Federated (TFF).

    Attributes:
        label: The approximate size of the weights, such as "1 MB".
        width: Units in each of the two hidden layers.
        target: The longest acceptable duration of a round, as a multiple of that of an in-memory TFF round.
        rounds: Number of rounds to measure. As many TFF rounds run before and after, to even out the machine's other
            load.
        scored: Whether rounds in which validators score the updates are also timed.
    """

    label: str
    width: int
    target: float
    rounds: int = 9
    scored: bool = True

    @property
    def bytes(self) -> int:
        """The size of the model's float32 weights in bytes."""
        elements = (FEATURES + 1) * self.width + (self.width + 1) * self.width + (self.width + 1) * CLASSES
        return 4 * elements


SIZES = (
    Size("0.1 MB", 125, 1.1),
    Size("1 MB", 464, 1.3),
    Size("10 MB", 1544, 0.9),
    Size("100 MB", 4962, 0.5, rounds=7, scored=False),
)


def keras_model(size: Size) -> Any:
    """Build the benchmark's Keras network, with two hidden layers of `size.width` units and a fixed seed."""
    from fabric_fl.learning.tff.runtime import tensorflow

    keras = tensorflow().keras
    keras.utils.set_random_seed(0)
    return keras.Sequential(
        [
            keras.layers.InputLayer((FEATURES,)),
            keras.layers.Dense(size.width, activation="relu"),
            keras.layers.Dense(size.width, activation="relu"),
            keras.layers.Dense(CLASSES),
        ]
    )


def examples(seed: int, count: int) -> tuple[np.ndarray, np.ndarray]:
    """Generate `count` synthetic examples of ten overlapping Gaussian classes, and return `(features, labels)`.

    The features are float32[count, 64], and the labels int32[count].
    """
    generator = np.random.default_rng(seed)
    y = generator.integers(0, CLASSES, count)
    centres = np.random.default_rng(99).standard_normal((CLASSES, FEATURES))
    x = generator.standard_normal((count, FEATURES)) + 0.5 * centres[y]
    return x.astype(np.float32), y.astype(np.int32)
