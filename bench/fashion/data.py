"""Load Fashion-MNIST, divide it among organisations (Dirichlet or two classes each), and define the network.

The images are those of Debian's package dataset-fashion-mnist (Zalando, MIT licence). This module imports nothing from
fabric-fl, so that other frameworks can load it in their own environments.

References:
    Li, Diao, Chen and He, "Federated Learning on Non-IID Data Silos" (ICDE 2022): both splits, the network and the
    optimiser. The paper trains for ten local epochs in a round.
"""

from __future__ import annotations

import gzip
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

FOLDER = Path("/usr/share/datasets/fashion-mnist")
CLASSES, SIDE = 10, 28
LOSS = "sparse_categorical_crossentropy"
BATCH_SIZE, LEARNING_RATE, MOMENTUM = 64, 0.01, 0.9
CONCENTRATION = 0.5
HELD_OUT = 20  # one image in twenty


class Examples(NamedTuple):
    """Images, float32[n, 28, 28, 1] between 0 and 1, and their labels, int32[n]."""

    x: np.ndarray
    y: np.ndarray


def load(part: str = "train", folder: Path = FOLDER) -> Examples:
    """Load Fashion-MNIST's 60,000 training images ("train") or 10,000 test images ("t10k"), with their labels."""
    images = _read(folder / f"{part}-images-idx3-ubyte.gz", 16).reshape(-1, SIDE, SIDE, 1)
    return Examples(np.divide(images, 255, dtype=np.float32), load_labels(part, folder))


def load_labels(part: str = "train", folder: Path = FOLDER) -> np.ndarray:
    """Load only the labels of the training or test images."""
    return _read(folder / f"{part}-labels-idx1-ubyte.gz", 8).astype(np.int32)


def _read(file: Path, header_bytes: int) -> np.ndarray:
    """Return the bytes after the header of a gzipped IDX file as an array; exit if the file is missing."""
    if not file.exists():
        raise SystemExit(f"There is no file {file}. Install Debian's package dataset-fashion-mnist.")
    return np.frombuffer(gzip.decompress(file.read_bytes()), np.uint8, offset=header_bytes)


def dirichlet(labels: np.ndarray, organisations: int = 10, seed: int = 0) -> list[np.ndarray]:
    """Return each organisation's shuffled image indices, dividing each class in shares drawn from Dirichlet(0.5)."""
    generator = np.random.default_rng(seed)
    return _divide(labels, generator, lambda _: generator.dirichlet([CONCENTRATION] * organisations))


def two_classes(labels: np.ndarray, organisations: int = 10, seed: int = 0) -> list[np.ndarray]:
    """Return each organisation's shuffled image indices, so that each organisation has only two classes.

    A class is divided equally among the organisations that have it. The first five organisations have all ten classes
    between them, as do the next five. Fewer than five leave some classes unused.
    """
    generator = np.random.default_rng(seed)
    order = np.concatenate([generator.permutation(CLASSES) for _ in range(0, 2 * organisations, CLASSES)])
    pairs = order[: 2 * organisations].reshape(organisations, 2)

    def shares(label: int) -> np.ndarray:
        """Return each organisation's share of one class: equal among those that have the class, otherwise 0."""
        owns = (pairs == label).any(axis=1)
        return owns / max(owns.sum(), 1)

    return _divide(labels, generator, shares)


SPLITS: Mapping[str, Callable[[np.ndarray, int, int], list[np.ndarray]]] = {
    "dirichlet": dirichlet,
    "two-classes": two_classes,
}


def _divide(
    labels: np.ndarray, generator: np.random.Generator, shares: Callable[[int], np.ndarray]
) -> list[np.ndarray]:
    """Divide images among organisations class by class, and return each organisation's image indices in random order.

    `shares(label)` returns the fraction of that class's images that each organisation gets.
    """
    by_class = []
    for label in range(CLASSES):
        rows = generator.permutation(np.flatnonzero(labels == label))
        ends = (np.cumsum(shares(label)) * len(rows) + 1e-6).astype(int)  # Shares may add up to just under one.
        by_class.append(np.split(rows, ends)[:-1])
    return [generator.permutation(np.concatenate(parts)) for parts in zip(*by_class, strict=True)]


def organisations(examples: Examples, parts: Sequence[np.ndarray]) -> tuple[dict[str, Examples], dict[str, Examples]]:
    """Return each organisation's training images and its held-out images, by name ("Shop 0" and so on).

    Args:
        examples: All images.
        parts: Each organisation's image indices, from `dirichlet` or `two_classes`. The first 5% are held out.
    """
    training, held_out = {}, {}
    for number, rows in enumerate(parts):
        first, rest = np.split(rows, [len(rows) // HELD_OUT])
        held_out[f"Shop {number}"] = Examples(examples.x[first], examples.y[first])
        training[f"Shop {number}"] = Examples(examples.x[rest], examples.y[rest])
    return training, held_out


def network(seed: int | None = None) -> Any:
    """Return the convolutional Keras network of Li et al. (2022), with 44,426 weights, initialised from `seed`."""
    import tensorflow as tf

    if seed is not None:
        tf.keras.utils.set_random_seed(seed)
    layers = tf.keras.layers
    return tf.keras.Sequential(
        [
            layers.InputLayer((SIDE, SIDE, 1)),
            layers.Conv2D(6, 5, activation="relu"),
            layers.MaxPool2D(),
            layers.Conv2D(16, 5, activation="relu"),
            layers.MaxPool2D(),
            layers.Flatten(),
            layers.Dense(120, "relu"),
            layers.Dense(84, "relu"),
            layers.Dense(CLASSES, "softmax"),
        ]
    )
