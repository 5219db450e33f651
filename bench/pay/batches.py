"""Simulate ten training runs at once with vectorised code, then score the updates and compute the payments.

Scoring and settlement are the product's own.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

import numpy as np

from bench.pay.data import Dataset, Examples, dataset, skewed_equally
from bench.pay.networks import Network, Stack, l2_norm
from bench.pay.simulation import BUDGET, TASK, F, specification
from fabric_fl.aggregation import BlobFile, ModelBlob, Tensors
from fabric_fl.aggregation.millionths import NUM_EXAMPLES, unrelated_key
from fabric_fl.learning import describe_mlp
from fabric_fl.scoring.continuity import Continuity
from fabric_fl.scoring.gains import Movements
from fabric_fl.scoring.leave_one_out import score_scale
from fabric_fl.scoring.updates import Updates
from fl_chaincode.incentives import settlement
from fl_chaincode.incentives.standing_rule import AVERAGE, CumulativeScores
from fl_chaincode.records import Model, Opening, Settlement, Task
from fl_chaincode.specification import MaskingSpec
from fl_chaincode.training import selection, spec_parser
from fl_chaincode.training.elections import Electorate

RUNS = 10
NORM_BOUND, MAX_WEIGHT_RATIO = 4, 3  # a task's defaults


class Setting(NamedTuple):
    """The data set and hyperparameters; `hidden` is the width of the hidden layer, 0 for a linear model."""

    data: str
    hidden: int
    rate: float
    epochs: int
    rounds: int


class View(NamedTuple):
    """The information from which a simulated cheat, the first organisation, can forge its update in a round.

    Each array has the axes `[run, weight]`, where a run is one of the simulations that train at once.

    Attributes:
        number: The round's number.
        model: The global model's weights at the start of the round.
        own: The cheat's honest update.
        noise: Gaussian noise with the median L2 norm of the honest updates.
        last: The global model's change in the previous round; zeros in the first round.
        theirs: Another organisation's update in the previous round; zeros in the first round.
    """

    number: int
    model: np.ndarray
    own: np.ndarray
    noise: np.ndarray
    last: np.ndarray
    theirs: np.ndarray


@dataclass(frozen=True)
class Case:
    """A scenario of the payment simulations: how the organisations' data differ, and whether any of them cheat.

    Attributes:
        sizes: The organisations' relative numbers of records.
        is_trained: Whether the initial model is pre-trained on other records.
        skew: Which distribution differs between organisations: "labels" or "features"; "" for neither.
        is_shuffled: Whether the first organisation's labels are shuffled, also in its held-out records.
        wrong: The share of wrong labels in each organisation's training data.
        send: Function that forges the first organisation's update; None if it trains honestly.
        lie: Function that falsifies the validators' scores, `[..., validator, update]`, in place.
        group: The size of each secure aggregation group; 1 means that there is no secure aggregation.
        selected: How many organisations train in each round; None if all do.
    """

    sizes: tuple[int, ...] = (1, 1, 1, 1)
    is_trained: bool = False
    skew: str = ""
    is_shuffled: bool = False
    wrong: tuple[float, ...] = ()
    send: Callable[[View], np.ndarray] | None = None
    lie: Callable[[np.ndarray], None] | None = None
    group: int = 1
    selected: int | None = None


class Scored(NamedTuple):
    """The validators' scores of all updates, in every round of several simulated training runs.

    Attributes:
        units: The index of the organisation that sent each update, or of the first member of its secure aggregation
            group, `[run, round, update]`.
        scores: For each scoring rule, an array `[run, round, kind of score, validator, update]` in millionths of the
            loss. The two kinds are how much the update lowered the loss, and how much its novel component did.
        records: The number of each validator's held-out records, `[run, validator]`.
    """

    units: np.ndarray
    scores: Mapping[str, np.ndarray]
    records: np.ndarray


class Outcome(NamedTuple):
    """The payments and contributions in several simulated training runs, under one scoring rule; 1 is average.

    Attributes:
        pay: Each organisation's payment, divided by what it would get if each round's trainers were paid equally,
            `[run, organisation]`.
        grades: The cumulative contribution that the ledger records for each update's sender, `[run, round, update]`.
    """

    pay: np.ndarray
    grades: np.ndarray


class Played(NamedTuple):
    """One round of several simulated training runs. The first axis of each array is the run.

    Attributes:
        model: The weights from which the round starts.
        units: The index of each update's sender, or of its group's first member.
        rows: The updates, or the groups' means, as changes of the weights.
        shares: Each selected organisation's part in the mean.
    """

    model: np.ndarray
    units: np.ndarray
    rows: np.ndarray
    shares: np.ndarray


class Trained(NamedTuple):
    """Several simulated training runs, with each run's held-out records by organisation."""

    network: Network
    holdouts: Sequence[Sequence[Examples]]
    rounds: Sequence[Played]


def score(setting: Setting, case: Case, seed: int, runs: int = RUNS) -> Scored:
    """Simulate federated training in a scenario `runs` times, and return the validators' scores of every update."""
    return score_plainly(train(setting, case, seed, runs))


def score_plainly(trained: Trained) -> Scored:
    """Return the scores under both cumulative rules, `standing` and `merit`, from validators that read the updates."""
    network, holdouts, rounds = trained
    scales = [score_scales(network, *first) for first in zip(rounds[0].model, holdouts, strict=True)]
    known, scores = rounds[0].rows[:, :0], []
    for played in rounds:
        states = zip(played.model, played.rows, known, holdouts, scales, strict=True)
        scores.append([score_round(network, *state) for state in states])
        known = played.rows
    by_rule = np.rint(1e6 * np.array(scores, np.float64)).astype(np.int64).transpose(2, 1, 0, 4, 3, 5)
    units = np.stack([played.units for played in rounds], 1)
    return Scored(units, {"standing": by_rule[0], "merit": by_rule[1]}, Stack.of(holdouts).sizes)


def train(setting: Setting, case: Case, seed: int, runs: int = RUNS) -> Trained:
    """Simulate federated training in a scenario `runs` times. Scores and payments do not affect it."""
    data, count = dataset(setting.data), len(case.sizes)
    network, random = (
        Network(data, setting.hidden),
        np.random.default_rng([seed, count, setting.hidden, setting.rounds]),
    )
    parts, holdouts, earlier = zip(*(_split_among_organisations(data, case, random) for _ in range(runs)), strict=True)
    training = Stack.of(parts)
    weights = np.stack([network.initial(random) for _ in range(runs)])
    if case.is_trained:
        rate = 0.03 if data.kind == "regression" else 0.1
        weights = weights + network.train(weights, Stack.of(earlier), rate, 30, random)[:, 0]
    shares = np.minimum(training.sizes, MAX_WEIGHT_RATIO * np.median(training.sizes, 1, keepdims=True))
    run, turns = np.arange(runs)[:, None], np.zeros((runs, count))
    last = theirs = np.zeros_like(weights)
    rounds = []
    for number in range(1, setting.rounds + 1):
        updates = network.train(weights, training, setting.rate, setting.epochs, random)
        noise = random.standard_normal(weights.shape, np.float32)
        if case.send:
            noise *= np.median(l2_norm(updates[:, 1:]), 1) / l2_norm(noise)
            updates[:, 0] = case.send(View(number, weights, updates[:, 0], noise, last, theirs))
        updates *= np.minimum(1, NORM_BOUND / l2_norm(updates))
        chosen = np.tile(np.arange(count), (runs, 1))
        if case.selected:  # the least often selected come first
            chosen = np.sort(np.argsort(turns + random.random(turns.shape))[:, : case.selected])
            turns[run, chosen] += 1
        rows = updates[run, chosen].reshape(runs, -1, case.group, weights.shape[1]).mean(2)
        share = (shares[run, chosen] / shares[run, chosen].sum(1, keepdims=True)).astype(np.float32)
        rounds.append(Played(weights, chosen[:, :: case.group], rows, share))
        last, theirs = (share[..., None] * updates[run, chosen]).sum(1), updates[:, 1]
        weights = weights + last
    return Trained(network, holdouts, rounds)


def settle(rule: str, case: Case, scored: Scored) -> Outcome:
    """Return the payments and contributions in a scenario's simulated runs, computed with the contract's code.

    Any dishonest scoring in the scenario is applied first. All tokens pay for training, and 1 is an equal share.
    """
    scores = scored.scores[rule].copy()
    if case.lie:
        case.lie(scores)
    runs, rounds, _ = scored.units.shape
    task = task_of(rule, len(case.sizes), rounds)
    names = task.trainers
    pay, grades = np.zeros((runs, len(names))), np.zeros(scored.units.shape)
    for run in range(runs):
        equal = np.zeros(len(names))
        settled = settlements(task, scored.units[run], scores[run], scored.records[run], case.group)
        for index, (paid, _) in enumerate(settled):
            trained = (scored.units[run, index][:, None] + np.arange(case.group)).ravel()
            equal[trained] += BUDGET / rounds / len(trained)
            pay[run] += [paid.payments.get(name, 0) for name in names]
            grades[run, index] = [grade / AVERAGE for grade in (paid.grades or {}).values()]
        pay[run] /= equal
    return Outcome(pay, grades)


def task_of(rule: str, members: int, rounds: int) -> Task:
    """Return a task specification with the scoring rule `rule`, in which all members train and score."""
    names = [f"Org{number:02}MSP" for number in range(1, members + 1)]
    model = describe_mlp([1, 1]).to_spec(BlobFile(Path(), "0" * 64, 100))  # a settlement does not look at it
    return spec_parser.specification("task", json.dumps(specification(names, rounds, model, scoring=rule)))


def settlements(
    task: Task,
    units: np.ndarray,
    scores: np.ndarray,
    records: np.ndarray,
    group_size: int = 1,
    unrelated: Sequence[Sequence[int]] = (),
) -> Iterator[tuple[Settlement, list[Opening]]]:
    """Compute the payments of one simulated task with the contract's code, and yield them round by round.

    Each item is the round's `Settlement` (its record of payments) and the validators' revealed scores.
    `unrelated` has, for each round, the members whose updates all validators report as unrelated.
    """
    if group_size > 1:
        members = tuple(task.trainers[at : at + group_size] for at in range(0, len(task.trainers), group_size))
        task = replace(task, masking=MaskingSpec(len(members), members=members))
    cumulative, first = CumulativeScores(TASK), selection.waiting_round(task, Electorate(task.validators, task.q, 0))
    for number, (scored, (helped, new)) in enumerate(zip(units.tolist(), scores.tolist(), strict=True), start=1):
        groups = tuple(task.trainers[unit : unit + group_size] for unit in scored)
        names, included = [group[0] for group in groups], tuple(member for group in groups for member in group)
        reported = [task.trainers[member] for member in unrelated[number - 1]] if unrelated else []
        openings = {}
        for scorer, count, *given in zip(task.validators, records.tolist(), helped, new, strict=True):
            by_helped, by_new = (dict(zip(names, kind, strict=True)) for kind in given)
            metrics = {NUM_EXAMPLES: 10**6 * count} | {unrelated_key(task.trainers, each): 10**6 for each in reported}
            both = (by_helped, metrics, by_new) if task.scoring.by_merit else (by_new, metrics)
            openings[scorer] = Opening(TASK, number, scorer, "", *both)
        model = Model(TASK, number, number, 1, None, "", None, included, {}, None, None, task.validators)
        round_ = replace(first, number=number, j=number)
        evidence = settlement.Evidence(model, openings, (), all_attested=True)
        yield settlement.compute_settlement(task, round_, evidence, cumulative), list(openings.values())


def unrelated_members(models: np.ndarray, selected: np.ndarray, updates: np.ndarray) -> list[list[int]]:
    """Return for each round the members whose updates the product finds unrelated to their earlier ones.

    Args:
        models: The first model and that after each round.
        selected: The members that trained, `[round, update]`.
        updates: Their changes of the weights, `[round, update, weight]`.
    """
    continuity, by_round = Continuity(), []
    for j, change in enumerate(np.diff(models.astype(np.float64), axis=0)):
        by_member = dict(zip(map(str, selected[j]), updates[j].astype(np.float64), strict=True))
        by_round.append([int(member) for member in continuity.unrelated(str(j), str(j + 1), by_member, change)])
    return by_round


def score_scales(network: Network, first: np.ndarray, holdouts: Sequence[Examples]) -> np.ndarray:
    """Return the factor by which each validator multiplies its scores, given the first model's weights."""
    others = {} if network.is_regression else {"accuracy": 0.0}  # Only the name matters.
    return np.array([score_scale({"loss": float(network.loss(first, *part)), **others}) for part in holdouts])


def score_round(
    network: Network,
    weights: np.ndarray,
    rows: np.ndarray,
    known: np.ndarray,
    holdouts: Sequence[Examples],
    scales: np.ndarray,
) -> np.ndarray:
    """Score one simulated round's updates (`rows`) on each validator's held-out data, with its factor in `scales`.

    The result's axes are `[scoring rule, validator, kind of score, update]`. The rules are `standing` and `merit`. The
    two kinds of score are how much an update lowers the loss, and how much its novel component does. That component is
    what remains after projecting out the previous round's updates (`known`) and, under `merit`, the model's weights.
    """
    updates = Updates([(0, np.rint(np.concatenate([rows, known]) * -(2.0**F)))])
    base = ModelBlob(Tensors.in_order([("weights", weights)]))
    rules = [Movements(updates, len(rows), F, base, model_is_known=is_merit) for is_merit in (False, True)]
    halfway = rules[0].halfway().tensors.flat()
    gradients = [network.gradient(halfway, x, y, np.full(len(y), 1 / len(y), np.float32)) for x, y in holdouts]
    scores = np.array([[movements.scores_by_slope(gradient) for gradient in gradients] for movements in rules], float)
    return scores * scales[:, None, None]


def _split_among_organisations(
    data: Dataset, case: Case, random: np.random.Generator
) -> tuple[list[Examples], list[Examples], list[Examples]]:
    """Split a data set into each organisation's training data and held-out fifth, and records for pre-training."""
    order, sizes = random.permutation(len(data.x)), np.array(case.sizes)
    earlier, order = np.split(order, [len(order) // 3 if case.is_trained else 0])
    if case.skew == "labels":
        parts = skewed_equally(data.classes, len(sizes), random)
    else:
        parts = [list(part) for part in np.split(order, np.cumsum(sizes * len(order) // sizes.sum()))[:-1]]
    training, holdouts = [], []
    for index, part in enumerate(map(random.permutation, parts)):
        x, y, held = data.x[part], data.y[part], max(1, len(part) // 5)
        if case.skew == "features":  # each organisation measures with other scales and offsets
            x = x * random.uniform(0.7, 1.3, x.shape[1]) + 0.5 * data.x.std(0) * random.normal(size=x.shape[1])
        if case.is_shuffled and index == 0:
            y = random.permutation(y)
        if case.wrong:
            spoilt = held + random.permutation(len(part) - held)[: round(case.wrong[index] * (len(part) - held))]
            y[spoilt] = data.wrong_labels(part[spoilt], random)
        training.append(Examples(x[held:].astype(np.float32), y[held:]))
        holdouts.append(Examples(x[:held].astype(np.float32), y[:held]))
    return training, holdouts, [Examples(data.x[earlier], data.y[earlier])]
