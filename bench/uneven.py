"""Compare FedProx, SCAFFOLD and other settings with FedAvg, on non-IID data.

    python -m bench.uneven [SEEDS]

Five organisations hold scikit-learn's digits, and train a small network in real tasks on devnet. Each seed has its own
split, initial weights and order of examples. The figure is the share of all held-out images that their own organisation
reads correctly with the last model. Prints Markdown.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from typing import Any

import numpy as np
from sklearn.datasets import load_digits

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.learning.datasets.convert import Array

NAMES = ("North", "South", "East", "West", "Centre")
TRAINING = {"learning_rate": 0.2, "epochs": 5, "batch_size": 16}
USUAL = {"rounds": 10, "aggregation": {"rule": "none"}, "scoring": {"rule": "none"}, "validators": NAMES[:1]}
SETTINGS: dict[str, dict[str, Any]] = {
    "FedAvg": {},
    "`algorithm: fedprox`, `mu: 0.1`": {"training": {"algorithm": "fedprox", "mu": 0.1}},
    "`algorithm: scaffold`": {"training": {"algorithm": "scaffold"}},
    "`decay: 0.8`": {"training": {"decay": 0.8}},
    '`own: ["dense_1/*"]`': {"own": ["dense_1/*"]},
    "`from` the FedAvg model": {"from": 0},
}
Examples = tuple[Array, Array]


def two_digits_each(labels: Array, random: np.random.Generator) -> list[Examples]:
    """Split the digits data so that each organisation has only two classes; return each one's rows and labels."""
    owner = random.permutation(10)[labels] % len(NAMES)
    return [(rows := random.permutation(np.flatnonzero(owner == n)), labels[rows]) for n in range(len(NAMES))]


def own_codes(labels: Array, random: np.random.Generator) -> list[Examples]:
    """Split the digits data equally among organisations, each of which permutes the ten labels in its own way.

    Return a pair for each organisation: the indices of its images, and their permuted labels.
    """
    shares = np.array_split(random.permutation(len(labels)), len(NAMES))
    return [(rows, random.permutation(10)[labels[rows]]) for rows in shares]


SPLITS: dict[str, Callable[[Array, np.random.Generator], list[Examples]]] = {
    "two digits each": two_digits_each,
    "own codes for the digits": own_codes,
}


def accuracies(network: fl.LocalNetwork, name: str, images: Array, shares: list[Examples], seed: int) -> list[float]:
    """Return the held-out accuracy of each federated algorithm in `SETTINGS`, such as FedProx, on handwritten digits.

    `shares` has each organisation's image indices and labels.
    """
    data, held_out = {}, {}
    for organisation, (rows, labels) in zip(NAMES, shares, strict=True):
        cut = len(rows) // 4
        held_out[organisation], data[organisation] = (
            (images[rows[:cut]], labels[:cut]),
            (images[rows[cut:]], labels[cut:]),
        )
    measured = []
    for number, setting in enumerate(SETTINGS.values()):
        fields: dict[str, Any] = USUAL | setting | {"training": TRAINING | setting.get("training", {}), "seed": seed}
        described = describe_mlp([64, 32, 10], "sparse_categorical_crossentropy", seed)
        model = {"from": f"{name}-{fields.pop('from')}"} if "from" in fields else described
        network[NAMES[0]].create_task(f"{name}-{number}", model, masking=False, **fields)
        committed = network.train(f"{name}-{number}", data).committed
        right = [network[each].predict(committed, x).argmax(axis=1) == y for each, (x, y) in held_out.items()]
        measured.append(float(np.concatenate(right).mean()))
    return measured


def main(seeds: int) -> None:
    """Print a table of each federated algorithm's accuracy on each non-IID split, over `seeds` seeds."""
    digits, columns = load_digits(), []
    with fl.local_network(NAMES) as network:
        for number, split in enumerate(SPLITS.values()):
            trials = [
                accuracies(
                    network, f"split{number}-{n}", digits.data / 16, split(digits.target, np.random.default_rng(n)), n
                )
                for n in range(seeds)
            ]
            columns.append(
                [f"{row.mean():.0f} % ({row.min():.0f} to {row.max():.0f})" for row in 100 * np.array(trials).T]
            )
    print(f"| setting | {' | '.join(SPLITS)} |\n|---|{'--:|' * len(SPLITS)}")
    for setting, *cells in zip(SETTINGS, *columns, strict=True):
        print(f"| {setting} | {' | '.join(cells)} |")


if __name__ == "__main__":
    logging.disable(logging.WARNING)  # Each task would say that it is not masked.
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 3)
