"""What an organisation's process does in every deployment: read its own images, train, evaluate and report progress."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Sequence
from functools import cache
from pathlib import Path

import numpy as np

from bench.fashion import keras_training
from bench.fashion.data import Examples
from bench.fashion.runs import FIRST_WEIGHTS, Run

FOLDER_VARIABLE = "FASHION_FOLDER"
EVENTS, LAST_WEIGHTS = "events.jsonl", "last.npz"
TRAINED, AGGREGATED, ENDED = "trained", "aggregated", "ended"
HOST = "127.0.0.1"


def path(name: str) -> Path:
    """Return the path of a file in the folder that all processes of the run share."""
    return Path(os.environ[FOLDER_VARIABLE], name)


def report(event: str) -> None:
    """Note an event with its time. On Linux, all processes have the same monotonic clock."""
    with path(EVENTS).open("a") as events:
        events.write(json.dumps([event, time.monotonic()]) + "\n")


def arrays(name: str = FIRST_WEIGHTS) -> list[np.ndarray]:
    """Return the arrays of an .npz file in the run's folder; by default, the first weights."""
    with np.load(path(name)) as saved:
        return list(saved.values())


@cache
def images(number: int) -> tuple[Examples, Examples]:
    """Return one organisation's training images and held-out images."""
    x, y, held_x, held_y = arrays(f"{number}.npz")
    return Examples(x, y), Examples(held_x, held_y)


def train(number: int, weights: Sequence[np.ndarray]) -> tuple[list[np.ndarray], int]:
    """Train for one epoch from these weights; return the new ones, and the number of images."""
    model, examples = keras_training.build(Run.from_environment().seed), images(number)[0]
    model.set_weights(weights)
    keras_training.fit(model, examples)
    report(TRAINED)
    return model.get_weights(), len(examples.y)


def evaluate(number: int, weights: Sequence[np.ndarray]) -> tuple[dict[str, float], int]:
    """Return the loss and accuracy of these weights on an organisation's held-out images, and their number."""
    model, examples = keras_training.build(Run.from_environment().seed), images(number)[1]
    model.set_weights(weights)
    return keras_training.evaluate(model, examples), len(examples.y)


def finish(weights: Sequence[np.ndarray]) -> None:
    """Save the last model, and end the measurement."""
    np.savez(path(LAST_WEIGHTS), *weights)
    report(ENDED)
