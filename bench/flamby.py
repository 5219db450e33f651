"""Reproduce FLamby's results on the heart disease data of four hospitals: `python -m bench.flamby FOLDER`.

FOLDER has the four files `processed.*.data` of the UCI data set Heart Disease. It needs PyTorch, pandas and
scikit-learn. Each strategy is a task on a local network, with FLamby's split, initial weights and settings.

References:
    Ogier du Terrail et al. 2022, FLamby: Datasets and Benchmarks for Cross-Silo Federated Learning in Realistic
        Healthcare Settings. The settings and the published results are those of github.com/owkin/FLamby at edacf54.
"""

from __future__ import annotations

import argparse
import hashlib
import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import torch
from sklearn.model_selection import train_test_split

import fabric_fl as fl

HOSPITALS = {
    "cleveland": "2d91a8ff69cfd9616aa47b59d6f843db",
    "hungarian": "22e96bee155b5973568101c93b3705f6",
    "switzerland": "9a87f7577310b3917730d06ba9349e20",
    "va": "4249d03ca7711e84f4444768c9426170",
}
"""The MD5 sum of each file, as FLamby requires it. Several public copies have been altered."""
COLUMNS = (
    "age",
    "sex",
    "cp",
    "trestbps",
    "chol",
    "fbs",
    "restecg",
    "thalach",
    "exang",
    "oldpeak",
    "slope",
    "ca",
    "thal",
    "diagnosis",
)
SEEDS = (42, 43, 44, 45, 46)
ROUNDS, STEPS, BATCH_SIZE = 15, 100, 4
_ADAPTIVE = {"learning_rate": 0.01, "beta_1": 0.9, "beta_2": 0.999, "epsilon": 1e-8, "initial_preconditioner_value": 0}

Records = tuple[Any, Any]


class Strategy(NamedTuple):
    """A strategy's settings, and FLamby's mean accuracy for each of `SEEDS`."""

    training: Mapping[str, Any]
    server: Mapping[str, Any]
    published: tuple[float, ...]


STRATEGIES = {
    "FedAvg": Strategy({"learning_rate": 0.001}, {}, (0.6915, 0.7198, 0.6427, 0.6943, 0.6765)),
    "FedProx": Strategy(
        {"learning_rate": 0.001, "algorithm": "fedprox", "mu": 0.01}, {}, (0.6915, 0.7198, 0.6427, 0.6943, 0.6765)
    ),
    "FedAdam": Strategy(
        {"learning_rate": 0.01}, {"step": "fedadam", **_ADAPTIVE}, (0.7212, 0.7115, 0.7461, 0.7322, 0.7167)
    ),
    "FedYogi": Strategy(
        {"learning_rate": 0.003162}, {"step": "fedyogi", **_ADAPTIVE}, (0.7240, 0.7194, 0.7513, 0.7350, 0.7271)
    ),
    "SCAFFOLD": Strategy(
        {"learning_rate": 0.001, "algorithm": "scaffold"}, {}, (0.6891, 0.7198, 0.6427, 0.6919, 0.6765)
    ),
}


def read(folder: Path) -> tuple[dict[str, Records], dict[str, Records]]:
    """Return each hospital's training and test records, which it standardises by its own training records."""
    tables = {}
    for name, checksum in HOSPITALS.items():
        file = folder / f"processed.{name}.data"
        if not file.is_file() or hashlib.md5(file.read_bytes(), usedforsecurity=False).hexdigest() != checksum:
            raise SystemExit(f"{file} is missing or altered. Get it from the UCI data set Heart Disease.")
        tables[name] = pd.read_csv(file, names=COLUMNS, na_values="?").drop(columns=["slope", "ca", "thal"]).dropna()
    pooled = pd.get_dummies(pd.concat(tables), columns=["cp", "restecg"], drop_first=True)
    train, test = {}, {}
    for name in HOSPITALS:
        x = torch.tensor(pooled.loc[name].drop(columns="diagnosis").to_numpy(np.float32))
        sick = pooled.loc[name]["diagnosis"].to_numpy() > 0
        strata = sick if np.bincount(sick, minlength=2).min() > 2 else None
        parts = train_test_split(
            np.arange(len(x)), train_size=0.66, test_size=1 - 0.66, random_state=43, stratify=strata
        )
        first, second = map(np.sort, parts)
        x, y = (x - x[first].mean(0)) / (x[first].std(0) + 1e-9), torch.tensor(sick).float()[:, None]
        train[name], test[name] = (x[first], y[first]), (x[second], y[second])
    return train, test


def fit(net: Any, job: Any) -> None:
    """Take the round's steps of plain SGD, with FedProx's or SCAFFOLD's term if the task has one."""
    (x, y), optimizer = job.data, torch.optim.SGD(net.parameters(), job.learning_rate)
    for rows in job.batches():
        optimizer.zero_grad()
        (torch.nn.functional.binary_cross_entropy(net(x[rows]).sigmoid(), y[rows]) + job.penalty()).backward()
        optimizer.step()


def accuracy(network: fl.LocalNetwork, name: str, seed: int, data: tuple[dict[str, Records], ...]) -> float:
    """Train with a strategy, and return the plain mean of the four hospitals' test accuracies."""
    (train, test), strategy, task = data, STRATEGIES[name], f"{name.lower()}-{seed}"
    torch.manual_seed(seed)
    net = torch.nn.Linear(13, 1)
    network["cleveland"].create_task(
        task,
        fl.weights_of(net),
        rounds=ROUNDS,
        min_updates=len(HOSPITALS),
        training={"steps": STEPS, "batch_size": BATCH_SIZE, **strategy.training},
        server=strategy.server,
        aggregation={"rule": "none"},
        scoring={"rule": "none"},
        masking=False,
        seed=seed,
    )
    trained = network.train(task, train, model=net, fit=fit, progress=False).model
    return float(np.mean([((trained(x) > 0) == y.bool()).float().mean().item() for x, y in test.values()]))


def main() -> None:
    """Print FLamby's mean accuracies beside ours, as a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    data = read(parser.parse_args().folder)
    torch.set_num_threads(1)
    logging.disable(logging.WARNING)  # Each task would warn that it is not masked, and that its seeds are public.
    print("| strategy | FLamby | fabric-fl | largest difference for one seed |\n|---|--:|--:|--:|")
    with fl.local_network(list(HOSPITALS)) as network:
        for name, strategy in STRATEGIES.items():
            ours, theirs = np.array([accuracy(network, name, seed, data) for seed in SEEDS]), strategy.published
            print(
                f"| {name} | {np.mean(theirs):.3f} | {ours.mean():.3f} | {abs(ours - theirs).max():.3f} |", flush=True
            )


if __name__ == "__main__":
    main()
