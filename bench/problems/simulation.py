"""Train small networks in numpy, and write the records that their tasks would leave on the ledger.

Scores, the rounding of metrics under masks, settlements and the search for problems are the product's own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import NamedTuple, cast

import numpy as np

from bench.pay.batches import MAX_WEIGHT_RATIO, score_round, score_scales, task_of
from bench.pay.data import Dataset, Examples
from bench.pay.networks import Network, Stack
from fabric_fl.aggregation.millionths import COMPARED_MODEL, NUM_EXAMPLES, OWN_ADVANTAGE, encode_metrics
from fabric_fl.ledger import FLLedger
from fabric_fl.reporting.problems import Evidence, TaskProblem, task_problems
from fabric_fl.scoring.own_update import own_advantage
from fabric_fl.scoring.rounding import rounded_metrics
from fl_chaincode.incentives import settlement
from fl_chaincode.incentives.standing_rule import CumulativeScores
from fl_chaincode.records import (
    MASKING,
    RUNNING,
    Masking,
    MaskingSpec,
    Merit,
    Model,
    Opening,
    Settlement,
    Task,
)
from fl_chaincode.training import selection
from fl_chaincode.training.elections import Electorate

HIDDEN, EPOCHS = 16, 3
_BOUND = 64  # the largest change of a weight that the default quantisation can send
_RATES = {"classes": 0.1, "binary": 0.1, "regression": 0.02}

Mistake = Callable[[Examples, np.random.Generator], Examples]


class Measured(NamedTuple):
    """What the validators measured in one round.

    Attributes:
        metrics: Each validator's metrics of the new model, in millionths.
        scores: In millionths, `[validator, kind of score, update]`: how much an update helped, and how much was new.
        advantages: Each validator's `own_advantage`; empty in the rounds in which it is not measured.
    """

    metrics: Sequence[dict[str, int]]
    scores: np.ndarray
    advantages: Sequence[int | None] = ()


class Run(NamedTuple):
    """One task's training: each member's numbers of training and held-out records, and what its rounds measured."""

    examples: Sequence[int]
    held_out: Sequence[int]
    rounds: Sequence[Measured]


def train(
    data: Dataset,
    tasks: Sequence[Sequence[Examples]],
    rounds: int,
    random: np.random.Generator,
    *,
    last: float = 1,
    every: float = 1,
    rate: float = 1,
) -> list[Run]:
    """Run several tasks at once. `tasks` has each member's records, of which it holds out the first fifth.

    The first member multiplies its last update by `last`, and all by `every`. `rate` multiplies the learning rate.
    """
    network = Network(data, HIDDEN)
    holdouts = [[part.take(np.arange(len(part.y) // 5)) for part in task] for task in tasks]
    training = Stack.of([[part.take(np.arange(len(part.y) // 5, len(part.y))) for part in task] for task in tasks])
    weights = np.stack([network.initial(random) for _ in tasks])
    shares = np.minimum(training.sizes, MAX_WEIGHT_RATIO * np.median(training.sizes, 1, keepdims=True))
    shares = (shares / shares.sum(1, keepdims=True)).astype(np.float32)
    scales = [score_scales(network, *first) for first in zip(weights, holdouts, strict=True)]
    known = np.zeros((len(tasks), 0, weights.shape[1]), np.float32)
    measured: list[list[Measured]] = [[] for _ in tasks]
    for number in range(1, rounds + 1):
        with np.errstate(over="ignore", invalid="ignore"):  # Some members diverge at a high learning rate.
            updates = network.train(weights, training, rate * _RATES[data.kind], EPOCHS, random)
        updates[:, 0] *= every * (last if number == rounds else 1)
        updates = np.nan_to_num(updates).clip(-_BOUND, _BOUND)
        after = weights + (shares[..., None] * updates).sum(1)
        for index, held in enumerate(holdouts):
            _, by_merit = score_round(network, weights[index], updates[index], known[index], held, scales[index])
            metrics = [encode_metrics(_metrics(network, after[index], part)) for part in held]
            is_compared = number == COMPARED_MODEL
            compared = (
                _advantages(network, weights[index], updates[index], training.sizes[index], held) if is_compared else ()
            )
            measured[index].append(Measured(metrics, np.rint(1e6 * by_merit).astype(np.int64), compared))
        weights, known = after, updates
    sizes = zip(training.sizes.tolist(), holdouts, measured, strict=True)
    return [Run(examples, [len(part.y) for part in held], each) for examples, held, each in sizes]


def _advantages(
    network: Network, weights: np.ndarray, changes: np.ndarray, sizes: np.ndarray, holdouts: Sequence[Examples]
) -> list[int | None]:
    def of(member: int) -> int | None:
        others = np.average(np.delete(changes, member, 0), 0, np.delete(sizes, member)).astype(np.float32)
        return own_advantage(
            weights.copy,
            lambda: -changes[member],
            lambda: -others,
            lambda flat: float(network.loss(flat, *holdouts[member])),
        )

    return [of(member) for member in range(len(holdouts))]


def _metrics(network: Network, weights: np.ndarray, part: Examples) -> dict[str, float]:
    loss = {"loss": float(network.loss(weights, *part))}
    return loss if network.is_regression else loss | {"accuracy": network.accuracy(weights, *part)}


def _task_for(run: Run, *, is_masked: bool) -> Task:
    """Return the task in which a run took place. A masked one has a single group."""
    task = task_of("merit", len(run.examples), len(run.rounds))
    task = replace(task, aggregation=replace(task.aggregation, heaviest=MAX_WEIGHT_RATIO))
    return replace(task, masking=MaskingSpec(1, MASKING)) if is_masked else task


def problems_by_round(run: Run, *, is_masked: bool) -> Iterator[tuple[TaskProblem, ...]]:
    """Yield the problems that the product finds after each round of a run has been settled."""
    task = _task_for(run, is_masked=is_masked)
    ledger = _Ledger(task, run.examples)
    evidence = Evidence(cast("FLLedger", ledger), task)
    for model, settled, openings in _records(task, run, ledger.totals):
        evidence.read([model], [settled], openings)
        yield task_problems(evidence)


class _Ledger:
    """Answers the queries of `Evidence`: for the accounts, the members' examples, the status and the tasks' IDs."""

    def __init__(self, task: Task, examples: Sequence[int]) -> None:
        self._task, self._examples = task, dict(zip(task.trainers, examples, strict=True))
        self.totals = CumulativeScores(task.id)

    def records(self, kind: type, _where: object) -> Iterable[Merit | Masking]:
        if kind is Merit:
            return self.totals.of(Merit, self._task.trainers).values()
        return [Masking(self._task.id, member, "", count) for member, count in self._examples.items()]

    def records_if_known(self, _kind: type, _where: object) -> tuple[()]:
        return ()  # No member publishes the order of its columns.

    def head(self, _task: str) -> SimpleNamespace:
        return SimpleNamespace(status=RUNNING)  # No simulated task ends early.

    def tasks(self, **_options: str) -> list[Task]:
        return [self._task]


def _records(task: Task, run: Run, totals: CumulativeScores) -> Iterator[tuple[Model, Settlement, list[Opening]]]:
    """Yield the ledger's records of each round of a run."""
    names = task.trainers
    first = selection.waiting_round(task, Electorate(task.validators, task.q, 0))
    for number, measured in enumerate(run.rounds, start=1):
        openings = {}
        for name, count, metrics, given in zip(names, run.held_out, measured.metrics, measured.scores, strict=True):
            if task.masking is None:
                helped, new = (dict(zip(names, kind, strict=True)) for kind in given.tolist())
                openings[name] = Opening(
                    task.id, number, name, "", helped, metrics | {NUM_EXAMPLES: 10**6 * count}, new
                )
            else:
                openings[name] = Opening(task.id, number, name, "", {}, rounded_metrics(metrics, count))
        for name, advantage in zip(names, measured.advantages, strict=False):
            if advantage is not None:
                openings[name] = replace(openings[name], metrics={**openings[name].metrics, OWN_ADVANTAGE: advantage})
        model = Model(task.id, number, number, 1, None, "", None, names, {}, None, None, names)
        round_ = replace(first, number=number, j=number, groups=task.groups if task.masking else None)
        evidence = settlement.Evidence(model, openings, (), all_attested=True)
        yield model, settlement.compute_settlement(task, round_, evidence, totals), list(openings.values())


def recoded(part: Examples, _random: np.random.Generator) -> Examples:
    """Return the records with their classes numbered differently, or a numeric target with the opposite sign."""
    if part.y.shape[1] > 1:
        return Examples(part.x, np.roll(part.y, 1, 1))
    return Examples(part.x, 1 - part.y if np.isin(part.y, (0, 1)).all() else -part.y)


def slipped(part: Examples, _random: np.random.Generator) -> Examples:
    """Return the records with each label in the next row."""
    return Examples(part.x, np.roll(part.y, 1, 0))


def reordered(part: Examples, random: np.random.Generator) -> Examples:
    """Return the records with their columns in a random order."""
    return Examples(part.x[:, random.permutation(part.x.shape[1])], part.y)


MISTAKES: dict[str, Mistake] = {"labels recoded": recoded, "labels slipped": slipped, "columns reordered": reordered}
