"""Train a network by federated averaging and keep every update, so that scoring methods can be compared on them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from bench.fashion import data
from bench.fashion.data import Examples

if TYPE_CHECKING:
    from bench.sketches.networks import Network

ROUNDS = 20
CHEATS = ("shuffled labels", "noise", "copy", "noisy copy")
"""What the first members do if they cheat. A copy is the last mean update; noise is as long as the median update."""


class Scenario(NamedTuple):
    """The settings of a simulated consortium that trains on Fashion-MNIST.

    Attributes:
        network: The neural network: "convolutional" or "dense".
        members: The number of organisations.
        images: The total number of images that are divided among the organisations.
        is_skewed: Whether each class is divided in Dirichlet(0.5) proportions (non-IID), rather than evenly.
        cheats: How many members cheat. The first shuffles its labels, the second sends noise, the third copies the last
            mean update, and the fourth copies it and adds noise.
    """

    network: str
    members: int = 10
    images: int = 60_000
    is_skewed: bool = True
    cheats: int = 0


@dataclass(frozen=True)
class Run:
    """The data, models and updates of a simulated training task.

    Attributes:
        training: Each member's training images.
        held_out: Each member's held-out images.
        models: The weights that each round started from, `[rounds, weights]`.
        updates: The initial minus the final weights, `[rounds, members, weights]`.
        means: The updates' means, weighted by the numbers of images, `[rounds, weights]`.
    """

    training: list[Examples]
    held_out: list[Examples]
    models: np.ndarray
    updates: np.ndarray
    means: np.ndarray

    @property
    def sizes(self) -> list[int]:
        """Each member's number of training images."""
        return [len(part.y) for part in self.training]


def train(scenario: Scenario, network: Network, seed: int, rounds: int = ROUNDS) -> Run:
    """Simulate federated averaging, with any cheating members, and return every round's model and updates."""
    random = np.random.default_rng(seed)
    training, held_out = _divide(scenario, seed, random)
    shares = np.array([len(part.y) for part in training], np.float32) / sum(len(part.y) for part in training)
    size, weights = network.initial.size, network.initial
    models, means = np.zeros((2, rounds, size), np.float32)
    updates = np.zeros((rounds, scenario.members, size), np.float32)
    forgers = range(1, scenario.cheats)
    for number, sent in enumerate(updates):
        for member, part in enumerate(training):
            if member not in forgers:
                sent[member] = network.update(weights, part, random)
        usual = np.median(np.linalg.norm(sent[scenario.cheats :], axis=1))
        last = means[number - 1] if number else np.zeros_like(weights)
        for member in forgers:
            noise = random.standard_normal(size, np.float32) * (usual / size**0.5)
            sent[member] = {"noise": noise, "copy": last, "noisy copy": last + noise}[CHEATS[member]]
        models[number], means[number] = weights, shares @ sent
        weights = weights - means[number]
    return Run(training, held_out, models, updates, means)


def _divide(scenario: Scenario, seed: int, random: np.random.Generator) -> tuple[list[Examples], list[Examples]]:
    """Divide Fashion-MNIST among the simulated members, and return their training sets and their held-out sets.

    In a scenario with cheating members, the first member's labels are shuffled.
    """
    examples = Examples(*(array[: scenario.images] for array in data.load()))
    if scenario.is_skewed:
        parts = data.dirichlet(examples.y, scenario.members, seed)
    else:
        parts = np.array_split(random.permutation(scenario.images), scenario.members)
    if scenario.cheats:
        examples.y[parts[0]] = random.permutation(examples.y[parts[0]])
    training, held_out = data.organisations(examples, parts)
    return list(training.values()), list(held_out.values())
