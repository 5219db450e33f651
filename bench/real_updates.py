"""Updates from real training, which jobs then only replay, so that the time of a round includes no training.

How far an update can be packed depends on its values. Each organisation trains a network of 2.5 million weights from
scratch, for five epochs on a tenth of scikit-learn's handwritten digits. A larger model repeats these weights, at a
distance from which packing gains nothing.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

import numpy as np

_HIDDEN = (1544, 1544)
_SHARES = 10
_EPOCHS = 5
_BATCH = 32
_RATE = 0.05


def record(folder: Path, number: int) -> None:
    """Save the initial weights, and the change that an organisation, by its number from 1, makes to them."""
    before, after = _train(number)
    np.save(folder / "initial.npy", before)
    np.save(folder / "change.npy", after - before)


def initial(folder: Path, weights: int) -> list[np.ndarray]:
    """Return float32 tensors with so many weights in all, each of which is the recorded network or its beginning."""
    recorded = np.load(folder / "initial.npy")
    return [recorded[: weights - start].copy() for start in range(0, weights, len(recorded))]


def replay(folder: Path, model: list[np.ndarray]) -> None:
    """Add the recorded change to a model in place."""
    change = np.load(folder / "change.npy")
    for tensor in model:
        np.add(tensor, change[: len(tensor)], out=tensor)


@cache
def _train(number: int) -> tuple[np.ndarray, np.ndarray]:
    """Return the flat weights before and after an organisation's training."""
    from sklearn.datasets import load_digits
    from sklearn.neural_network import MLPClassifier
    from threadpoolctl import threadpool_limits

    pixels, labels = load_digits(return_X_y=True)
    pixels = (pixels / 16).astype(np.float32)
    network = MLPClassifier(
        _HIDDEN, solver="sgd", learning_rate_init=_RATE, momentum=0, batch_size=_BATCH, random_state=0
    )

    def weights() -> np.ndarray:
        return np.concatenate([array.ravel() for array in (*network.coefs_, *network.intercepts_)])

    with threadpool_limits(1):
        network.partial_fit(pixels[:_BATCH], labels[:_BATCH], classes=range(10))  # This step creates the weights.
        before = weights()
        for _ in range(_EPOCHS):
            network.partial_fit(pixels[number - 1 :: _SHARES], labels[number - 1 :: _SHARES])
    return before, weights()
