"""Measure what a member earns that stops working, how often it is reported, and how often honest members are."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from itertools import product
from statistics import fmean
from typing import NamedTuple

import numpy as np

from bench.pay.batches import (
    MAX_WEIGHT_RATIO,
    NORM_BOUND,
    score_round,
    score_scales,
    settlements,
    task_of,
    unrelated_members,
)
from bench.pay.data import Examples
from bench.pay.networks import Network, Stack, l2_norm
from bench.pay.public_tables import TABLES, Table, divide, load
from bench.pay.shapley import HONEST, markdown_table_lines
from fabric_fl.aggregation.server_optimizers import FedAdam, FedAvg, FedAvgM, ServerStep
from fabric_fl.reporting.score_findings import ScoreFindings, score_findings
from fl_chaincode.records import Settlement

SEED, ROUNDS = 2028, 20

UNSEEN = (
    Table("modeldata", "leaf_id_flavia", "species", "apex"),
    Table("modeldata", "credit_data", "Status", "Job"),
    Table("modeldata", "mlc_churn", "churn", "area_code", dropped=("state",)),
    Table("modeldata", "cells", "class", "case"),
    Table("modeldata", "concrete", "compressive_strength", "age", is_regression=True),
    Table("ISLR", "Wage", "logwage", "education", is_regression=True, dropped=("wage",)),
)
"""Tables on which the limits of the test for unrelated updates were not chosen."""


class Setting(NamedTuple):
    """How a task trains.

    Attributes:
        sizes: The numbers of members that are simulated.
        has_turns: Whether only just over half of the members train in each round.
        idlers: How many members stop working, if any do.
    """

    server: ServerStep = FedAvg(1)
    sizes: tuple[int, int] = (3, 5)
    is_trained: bool = False
    has_turns: bool = False
    idlers: int = 1


MOMENTUM = "server momentum of 0.9"
SETTINGS = {
    "defaults": Setting(),
    "FedAdam": Setting(FedAdam(0.03, 0.9, 0.99, 1e-3, 1e-6)),
    "trained first model": Setting(is_trained=True),
    "members take turns": Setting(sizes=(6, 8), has_turns=True),
    "two members idle": Setting(sizes=(4, 6), idlers=2),
    MOMENTUM: Setting(FedAvgM(1, 0.9)),
}

Forge = Callable[[np.ndarray, np.ndarray, np.ndarray], np.ndarray]
"""A function that forges an update from noise, the model's last change and another member's latest update."""

REPLAY = "the model's last change, with noise"
FORGED: Mapping[str, Forge] = {
    "zeros": lambda noise, _last, _theirs: 0 * noise,
    "noise": lambda noise, _last, _theirs: noise,
    REPLAY: lambda noise, last, _theirs: last + 0.3 * noise,
    "another's last update, with noise": lambda noise, _last, theirs: theirs + 0.3 * noise,
}


class Run(NamedTuple):
    """A simulated task.

    Attributes:
        models: The first model and that after each round.
        selected: The members that trained, `[round, update]`.
        updates: Their changes of the weights, `[round, update, weight]`.
    """

    network: Network
    holdouts: Sequence[Examples]
    models: np.ndarray
    selected: np.ndarray
    updates: np.ndarray

    def unrelated(self) -> list[list[int]]:
        """Return for each round the members whose updates the product's test finds unrelated."""
        return unrelated_members(self.models, self.selected, self.updates)


class Result(NamedTuple):
    """What became of one simulated task. `sent` is a key of `FORGED`, or None if all members are honest.

    Attributes:
        is_reported: Whether all idle members are named; in an honest task, whether any updates are reported unrelated.
        paid: An idle member's pay for training, divided by an honest one's.
    """

    table: Table
    setting: str
    sent: str | None
    is_reported: bool
    paid: float = 1.0


def train(table: Table, setting: Setting, how: str, forge: Forge | None, index: int, rounds: int = ROUNDS) -> Run:
    """Simulate a task whose records are divided as `how` says; after one honest update, the idlers use `forge`.

    `index` seeds it, and selects the number of members, 0 or 16 hidden units, and 1 or 2 epochs.
    """
    random = np.random.default_rng([SEED, index, zlib.crc32(f"{table.name} {setting} {how}".encode())])
    data, (parts, holdouts, _) = load(table)[0], divide(table, how, setting.sizes[index % 2], random)
    network, rate = Network(data, 16 * (index // 2 % 2), is_tanh=True), 0.02 if table.is_regression else 0.1
    weights = network.initial(random)
    if setting.is_trained:
        earlier = Examples(data.x, data.y).take(random.integers(len(data.y), size=160))
        weights += network.train(weights[None], Stack.of([[earlier]]), rate, 30, random)[0, 0]
    return federate(network, weights, parts, holdouts, rate, random, setting=setting, forge=forge, rounds=rounds)


def federate(
    network: Network,
    weights: np.ndarray,
    parts: Sequence[Examples],
    holdouts: Sequence[Examples],
    rate: float,
    random: np.random.Generator,
    *,
    setting: Setting = SETTINGS["defaults"],
    forge: Forge | None = None,
    rounds: int = ROUNDS,
) -> Run:
    """Simulate a task from the first model `weights`, in which each member trains on its part for 1 or 2 epochs."""
    training, count = Stack.of([parts]), len(parts)
    shares = np.minimum(training.sizes[0], MAX_WEIGHT_RATIO * np.median(training.sizes))
    state, epochs = setting.server.init(weights.astype(np.float64)), int(random.integers(1, 3))
    models, selected, sent = [weights], [], []
    turns, latest = np.zeros(count), np.zeros((count, len(weights)), np.float32)
    for _ in range(rounds):
        chosen = np.sort(np.argsort(turns + random.random(count))[: count // 2 + 1 if setting.has_turns else count])
        updates = network.train(models[-1][None], training, rate, epochs, random)[0]
        for idler in np.flatnonzero(turns[: setting.idlers]) if forge else ():
            noise = random.standard_normal(len(weights), np.float32)
            noise *= np.median(l2_norm(updates[setting.idlers :])) / l2_norm(noise)
            updates[idler] = forge(noise, models[-1] - models[-2], latest[-1 - idler])  # type: ignore[misc]
        latest[chosen] = (updates * np.minimum(1, NORM_BOUND / l2_norm(updates)))[chosen]
        turns[chosen] += 1
        state = setting.server.apply(state, -np.average(latest[chosen], 0, shares[chosen]))
        models.append(state["w"].astype(np.float32))
        selected.append(chosen)
        sent.append(latest[chosen])
    return Run(network, holdouts, np.stack(models), np.stack(selected), np.stack(sent))


def settle(run: Run) -> tuple[Sequence[Settlement], ScoreFindings]:
    """Score a simulated task with the product's code, and return the contract's payments and the findings."""
    known, scales = [run.updates[0, :0], *run.updates[:-1]], score_scales(run.network, run.models[0], run.holdouts)
    rounds = zip(run.models[:-1], run.updates, known, strict=True)
    by_merit = np.array([score_round(run.network, *round_, run.holdouts, scales)[1] for round_ in rounds])
    scores = np.rint(1e6 * by_merit).astype(np.int64).swapaxes(1, 2)
    task, records = task_of("merit", len(run.holdouts), len(scores)), np.array([len(part.y) for part in run.holdouts])
    settled, opened = zip(*settlements(task, run.selected, scores, records, unrelated=run.unrelated()), strict=True)
    return settled, score_findings(task, settled, (each for round_ in opened for each in round_))


def has_false_alarm(run: Run) -> bool:
    """Return whether any member of an honest task would be reported for unrelated updates, without scoring the task.

    As in `score_findings`, an unrelated update adds a strike, any other removes one, and three lead to a report.
    """
    strikes = np.zeros(len(run.holdouts), int)
    for selected, unrelated in zip(run.selected, run.unrelated(), strict=True):
        strikes[selected] = np.maximum(0, strikes[selected] + np.where(np.isin(selected, unrelated), 1, -1))
        if strikes.max() >= 3:
            return True
    return False


def measure(table: Table) -> list[Result]:
    """Simulate all settings on one table: four tasks for each honest division, and two for each forgery."""
    results = []
    for name, setting in SETTINGS.items():
        for case, index in product(HONEST if setting.idlers == 1 else (), range(4)):
            run = train(table, setting, case.division, None, index)
            results.append(Result(table, name, None, has_false_alarm(run)))
        for (place, (sent, forge)), index in product(enumerate(FORGED.items()), (0, 3)):
            run = train(table, setting, "same", forge, index + place + len(table.name))
            settled, findings = settle(run)
            members = task_of("merit", len(run.holdouts), ROUNDS).trainers
            paid = np.array([[each.payments.get(member, 0) for member in members] for each in settled])
            idle, honest = slice(setting.idlers), paid[:, setting.idlers :].mean()
            ratio = float(paid[:, idle].mean() / honest)
            results.append(Result(table, name, sent, {*members[idle]} <= {*findings.reasons}, ratio))
    return results


def comparison(processes: Executor) -> Iterator[str]:
    """Simulate all tasks in parallel, and return the Markdown tables about idle members and false alarms."""
    return tables([result for results in processes.map(measure, (*TABLES, *UNSEEN)) for result in results])


def tables(results: Sequence[Result]) -> Iterator[str]:
    """Yield a table of what idle members are paid, and one with the false alarms of each setting."""
    tested = [each for each in results if each.setting != MOMENTUM]
    rows = {f"trains once, then sends {sent}": [each for each in tested if each.sent == sent] for sent in FORGED}
    rows["is honest, as are all others"] = [each for each in tested if each.sent is None]
    yield from markdown_table_lines(
        "Pay for training, divided by an honest member's, and the share of tasks with a report:",
        ("a member that", "tasks", "paid", "reported"),
        (
            (name, str(len(some)), _mean([each.paid for each in some if each.sent]), _reported(some))
            for name, some in rows.items()
        ),
    )
    yield from markdown_table_lines(
        "Honest tasks with a false alarm, on known and unseen tables:",
        ("setting", "known", "unseen"),
        (
            (name, *_false_alarms([each for each in results if each.setting == name and each.sent is None]))
            for name, setting in SETTINGS.items()
            if setting.idlers == 1
        ),
    )


def _mean(payments: Sequence[float]) -> str:
    return f"{fmean(payments):.2f}" if payments else ""


def _reported(results: Sequence[Result]) -> str:
    return f"{fmean(each.is_reported for each in results):.1%}" if results else ""


def _false_alarms(honest: Sequence[Result]) -> Iterator[str]:
    return (_reported([each for each in honest if each.table in some]) for some in (TABLES, UNSEEN))
