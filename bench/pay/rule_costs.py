"""Measure the accuracy that robust aggregation rules cost if all members are honest, with the product's own rules."""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor
from pathlib import Path
from statistics import fmean

import numpy as np

from bench import sites
from bench.pay import natural
from bench.pay.data import Dataset, Examples, dataset, skewed_by_class
from bench.pay.networks import Network, Stack
from bench.pay.public_tables import Table, load
from bench.pay.shapley import markdown_table_lines
from bench.pay.simulation import BOUND, TASK, F, scratch_folder
from fabric_fl.aggregation import ModelBlob, RoundInputs, Tensors, UpdateInput, aggregate, read_model, write
from fabric_fl.learning import TrainResult, make_update

SEED, ROUNDS, RATE, EPOCHS, HIDDEN = 2031, 20, 0.1, 2, 16
Spec = Mapping[str, str | int]
PLAIN: Spec = {"rule": "none", "heaviest": 3}
RULES: Mapping[str, Spec] = {"`median`": {"rule": "median"}, "`multi-krum`": {"rule": "multi-krum", "byzantine": 1}}

DIGITS = "digits"
TABLES = {
    "leaves": Table("modeldata", "leaf_id_flavia", "species", "apex"),
    "hpc_data": Table("modeldata", "hpc_data", "class", "protocol"),
}
EQUAL, SKEWED, VERY_SKEWED, SIZES = "equal", "skewed labels", "very skewed labels", "sizes from 1 to 50"
_CONCENTRATIONS = {SKEWED: 0.5, VERY_SKEWED: 0.1}
_MEMBERS, _SEEDS, _SITE_SEEDS, _RECORDS = (3, 5, 10), 2, 10, 1500


def losses_of_division(name: str, how: str, members: int, seed: int) -> list[float]:
    """Return the points of accuracy that each of `RULES` loses, if a data set is divided as `how` says."""
    random = np.random.default_rng([SEED, members, seed, zlib.crc32(f"{name} {how}".encode())])
    data = dataset(name) if name == DIGITS else load(TABLES[name])[0]
    unseen, order = np.split(random.permutation(len(data.y)), [len(data.y) // 5])
    order, records = order[:_RECORDS], Examples(data.x, data.y)
    if how in _CONCENTRATIONS:
        parts = list(map(np.array, skewed_by_class(data.classes, order, members, random, _CONCENTRATIONS[how])))
    else:
        sizes = np.geomspace(1, 50 if how == SIZES else 1, members)
        parts = np.split(order, (np.cumsum(sizes)[:-1] / sizes.sum() * len(order)).astype(int))
    return _losses(data, [records.take(part) for part in parts], records.take(unseen), seed)


def losses_of_sites(name: str, heart: Path | None, seed: int) -> list[float]:
    """Return the points of accuracy that each of `RULES` loses on the held-out records of real hospitals."""
    data, training, holdouts = natural.divided(name, heart, np.random.default_rng([SEED, seed]))
    return _losses(data, training, Examples(*(np.concatenate(arrays) for arrays in zip(*holdouts, strict=True))), seed)


def _losses(data: Dataset, training: Sequence[Examples], unseen: Examples, seed: int) -> list[float]:
    network = Network(data, HIDDEN, is_tanh=True)
    plain, *robust = (
        network.accuracy(train(network, training, rule, seed), *unseen) for rule in (PLAIN, *RULES.values())
    )
    return [100 * (plain - accuracy) for accuracy in robust]


def train(network: Network, parts: Sequence[Examples], rule: Spec, seed: int, rounds: int = ROUNDS) -> np.ndarray:
    """Return the weights after a task whose updates the product aggregates by `rule`."""
    random, stack, base = np.random.default_rng([SEED, seed]), Stack.of([parts]), "0" * 64
    weights = network.initial(random)
    with scratch_folder() as name:
        model, state = write(ModelBlob(Tensors.in_order([("weights", weights)])), Path(name, "initial")), None
        for number in range(1, rounds + 1):
            folder = Path(name, f"round-{number}")
            folder.mkdir()
            changes, updates = network.train(weights[None], stack, RATE, EPOCHS, random)[0], []
            for member, (change, part) in enumerate(zip(changes, parts, strict=True)):
                sender, trained = (
                    f"Org{member:02}MSP",
                    TrainResult(Tensors.in_order([("weights", -change)]), len(part.y)),
                )
                update = make_update(trained, task=TASK, round=number, participant=sender, base=base, f=F, bound=BOUND)
                file = write(update, folder / sender)
                updates.append(UpdateInput(sender, file.path, file.digest, file.size, len(part.y)))
            server = {"step": "fedavg", "learning_rate": "1"}
            inputs = RoundInputs(TASK, number, 1, base, model, state, tuple(updates), F, BOUND, 100_000, server, rule)
            result = aggregate(inputs, folder)
            model, state = result.model, result.state
            weights = read_model(model.path, model.digest, model.size).tensors.flat()
    return weights


def comparison(processes: Executor, heart: Path | None) -> Iterator[str]:
    """Simulate all tasks in parallel, and yield the Markdown table of what each rule costs."""
    tasks = [(name, members, seed) for name in (DIGITS, *TABLES) for members in _MEMBERS for seed in range(_SEEDS)]
    jobs = {
        how: [processes.submit(losses_of_division, name, how, members, seed) for name, members, seed in tasks]
        for how in (EQUAL, SKEWED, VERY_SKEWED, SIZES)
    }
    for name in sites.names(heart):
        jobs[f"hospitals: {name}"] = [
            processes.submit(losses_of_sites, name, heart, seed) for seed in range(_SITE_SEEDS)
        ]
    yield from markdown_table_lines(
        "Points of accuracy that a rule loses against the weighted mean: on average, and in brackets at worst.",
        ("data", "tasks", *RULES),
        (
            (how, str(len(some)), *map(_cell, zip(*(job.result() for job in some), strict=True)))
            for how, some in jobs.items()
        ),
    )


def _cell(losses: Sequence[float]) -> str:
    return f"{fmean(losses):z.1f} ({max(losses):z.1f})"
