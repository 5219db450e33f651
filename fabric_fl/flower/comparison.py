"""Find the task's rule that gives the same models as a Flower strategy, by running both on made-up replies."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, Self

import numpy as np
from flwr.app import ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.serverapp.strategy import Strategy

from fabric_fl.aggregation.quantisation import Int32
from fabric_fl.aggregation.rule_table import robust_rule
from fabric_fl.aggregation.server_optimizers import server_step, step_for_model
from fabric_fl.flower.base_grid import BaseGrid
from fabric_fl.flower.errors import FlowerAppError
from fabric_fl.flower.hooks import setting_of
from fabric_fl.flower.messages import arrays_of, common_message, record_of
from fabric_fl.flower.trial_copy import trial_copy
from fabric_fl.learning.datasets.convert import Array
from fl_chaincode.records import Task
from hlf.osutil.atomic_write import PRIVATE, write_atomically

_LEAST_ROUNDS = 30
_MOST_ARRAYS = 50_000
"""A trial has all of a task's rounds, unless these are more than `_LEAST_ROUNDS` and need more made-up arrays."""
_SIDE = 3  # The made-up model's arrays are at most so long on each axis.
_USUAL_F, _HUGE_F = 20, 8  # Made-up updates are multiples of 2^-f. Huge ones exceed any limit on their norm.
_TOLERANCE = 1e-4  # as a share of the model's largest change in a round
_WHAT_WORKS = (
    "Validators recompute every round, so use FedAvg, FedProx, FedAvgM, FedAdagrad, FedAdam, FedYogi, FedMedian, "
    "FedTrimmedAvg or Krum, or a class that gives the same arrays. For noise, use a mod or Opacus in the ClientApp; "
    "for trees, `fabric-fl docs statistics`."
)


@dataclass(frozen=True)
class Equivalent:
    """The settings of a task that does what a strategy does.

    Attributes:
        server, aggregation: These fields of the task.
        k: How many nodes the strategy samples for a round.
        is_weighted: False if all updates count the same, which the rule `none` gives if each reports one example.
        evaluation: The strategy's first message for evaluation, packed; None if it sends none.
    """

    server: Mapping[str, Any]
    aggregation: Mapping[str, Any]
    k: int
    is_weighted: bool
    evaluation: bytes | None

    def save(self, file: Path) -> None:
        """Write these settings as JSON."""
        file.parent.mkdir(parents=True, exist_ok=True)
        evaluation = self.evaluation and self.evaluation.hex()
        write_atomically(file, json.dumps(vars(self) | {"evaluation": evaluation}), mode=PRIVATE, durable=True)

    @classmethod
    def load(cls, file: Path) -> Self:
        """Read what `save` has written."""
        saved = json.loads(file.read_text(encoding="utf-8"))
        return cls(**saved | {"evaluation": saved["evaluation"] and bytes.fromhex(saved["evaluation"])})


class _Round(NamedTuple):
    """What a strategy has made of a round's replies. Models are flat, and updates are initial minus final weights."""

    number: int
    before: Array
    updates: Int32
    f: int
    counts: tuple[int, ...]
    after: Array


def equivalent_of(
    strategy: Strategy,
    call: Mapping[str, Any],
    nodes: Sequence[int],
    task: Task | None = None,
    *,
    is_weighted: bool | None = None,
) -> Equivalent:
    """Return the settings of a task that gives the same models as a strategy. The strategy itself is not changed.

    Args:
        strategy: The app's strategy, before its first aggregation.
        call: The arguments of its `start`, by name.
        nodes: The IDs of all nodes.
        task: The task, if it exists. Then only its rule is compared.
        is_weighted: Whether that task weights updates by their examples.

    Raises:
        FlowerAppError: No rule gives the same models, or the strategy sends what a task cannot.
    """
    name = type(strategy).__name__
    rounds, evaluation = _run_on_made_up_replies(strategy, call, nodes)
    k = len(rounds[0].counts)
    if any(len(round_.counts) != k for round_ in rounds):
        remedy = "Sample the same number of nodes in every round."
        raise FlowerAppError(f"{name} changes the number of nodes that train, and a task has one", remedy=remedy)
    steps = list(_server_steps(strategy)) if task is None else [task.server.to_json()]
    rules = list(_rules(strategy, k)) if task is None else [task.aggregation.to_json()]
    for rule in rules:
        for weighting in (True, False) if is_weighted is None else (is_weighted,):
            for step in steps:
                if _gives_the_same(rounds, step, rule, is_weighted=weighting):
                    return Equivalent(step, rule, k, weighting, evaluation)
    if task is not None:
        remedy = f"Use the creator's strategy and settings. `fabric-fl task show {task.id}` has the task's rule."
        raise FlowerAppError(f"your app's {name} gives other models than the rule of {task.id}", remedy=remedy)
    raise FlowerAppError(f"on made-up replies, {name} gives other models than any rule of a task", remedy=_WHAT_WORKS)


def _server_steps(strategy: Strategy) -> Iterator[dict[str, Any]]:
    """Yield the server steps that a strategy's attributes suggest, with decimals as the ledger keeps them."""
    adaptive = {"learning_rate": "eta", "epsilon": "tau"}
    moments = adaptive | {"beta_1": "beta_1", "beta_2": "beta_2"}
    from_zero = {"initial_preconditioner_value": "0"}
    yield {"step": "fedavg", "learning_rate": "1"}
    for step, attributes, fixed in (
        ("fedavgm", {"learning_rate": "server_learning_rate", "momentum": "server_momentum"}, {}),
        ("fedadagrad", adaptive, from_zero),
        ("fedyogi", moments, from_zero),
        ("fedadam", moments, from_zero | {"bias_correction": 2}),
        ("fedadam", moments, from_zero | {"bias_correction": 1}),
        ("fedadam", moments, from_zero),
    ):
        values = {name: setting_of(strategy, attribute) for name, attribute in attributes.items()}
        if all(isinstance(value, int | float) for value in values.values()):
            decimals = {name: np.format_float_positional(value, 12, trim="-") for name, value in values.items()}
            yield {"step": step, **decimals, **fixed}


def _rules(strategy: Strategy, k: int) -> Iterator[dict[str, Any]]:
    yield {"rule": "none"}
    yield {"rule": "median"}
    for byzantine in range(1, (k + 1) // 2):
        yield {"rule": "trimmed-mean", "byzantine": byzantine}
        # Flower's Krum counts one neighbour fewer. Other numbers would often select the same update by chance.
        if setting_of(strategy, "num_malicious_nodes") == byzantine - 1:
            yield {"rule": "krum", "byzantine": byzantine}


def _gives_the_same(
    rounds: Sequence[_Round], server: Mapping[str, Any], aggregation: Mapping[str, Any], *, is_weighted: bool
) -> bool:
    state = server_step(server).init(rounds[0].before)
    for round_ in rounds:
        counts = round_.counts if is_weighted else (1,) * len(round_.counts)
        mean = _mean_update(aggregation, round_.updates, round_.f, counts)
        state = server_step(step_for_model(server, round_.number)).apply({**state, "w": round_.before}, mean)
        rounding = np.abs(round_.after) * np.finfo(np.float32).eps * len(round_.counts)
        allowed = _TOLERANCE * np.abs(round_.after - round_.before).max() + rounding
        if not (np.abs(state["w"] - round_.after) <= allowed).all():
            return False
    return True


def _mean_update(aggregation: Mapping[str, Any], updates: Int32, f: int, counts: Sequence[int]) -> Array:
    """Return what the validators' rule makes of these updates; NaN if it leaves too few."""
    rule, kept = robust_rule(aggregation), list(range(len(counts)))
    if len(kept) >= rule.least and rule.selection is not None:
        products = rule.selection.products(len(kept))
        products.add(updates)
        kept = sorted(set(kept) - rule.selection.left_out(products, f).keys())
    if len(counts) < rule.least or not kept:
        return np.full(updates.shape[1], np.nan)
    counts = [counts[row] for row in kept]
    total = np.array(rule.weights(counts)) @ updates[kept] if rule.trim is None else rule.trim.total(updates[kept])
    mean: Array = total / rule.divisor(counts) * 2.0**-f
    return mean


def _run_on_made_up_replies(
    strategy: Strategy, call: Mapping[str, Any], nodes: Sequence[int]
) -> tuple[list[_Round], bytes | None]:
    """Run a copy of a strategy; return its rounds, and its first message for evaluation.

    A small part of each array is tried first, which is quick. A strategy that needs the real shapes then gets those.
    """
    whole = arrays_of(call["initial_arrays"])
    small = {name: np.array(array[(slice(_SIDE),) * array.ndim]) for name, array in whole.items()}

    def run(arrays: dict[str, Array]) -> tuple[list[_Round], bytes | None]:
        model = record_of(arrays)
        with trial_copy(strategy, {id(call["initial_arrays"]): model}) as trial:
            return _run_trial(trial, model, call, BaseGrid(nodes))

    with contextlib.suppress(Exception):
        return run(small)
    try:
        return run(whole)
    except FlowerAppError:
        raise
    except Exception as error:
        raise FlowerAppError(
            f"{type(strategy).__name__} cannot be compared with a task's rules, because on replies that have only "
            f"arrays and metrics it raises {error!r:.200}",
            remedy=_WHAT_WORKS,
        ) from error


def _run_trial(
    trial: Strategy, model: ArrayRecord, call: Mapping[str, Any], grid: BaseGrid
) -> tuple[list[_Round], bytes | None]:
    train, evaluate = (ConfigRecord(dict(call.get(name) or {})) for name in ("train_config", "evaluate_config"))
    rounds, evaluation, random = [], None, np.random.default_rng(0)
    arrays = len(grid.nodes) * (len(model) + model.count_bytes() // 10_000)  # A large array counts as several.
    last = min(call["num_rounds"], max(_LEAST_ROUNDS, _MOST_ARRAYS // arrays))
    numbers = [1, 1] if last == 1 else range(1, last + 1)  # The last one has huge updates, so one must precede it.
    for place, number in enumerate(numbers, 1):
        if not (messages := list(trial.configure_train(number, model, train, grid))):
            remedy = "Let nodes train, with a `fraction_train` above 0."
            raise FlowerAppError(f"{type(trial).__name__} lets no node train in round {number}", remedy=remedy)
        common_message(messages, model)
        before, f = arrays_of(model), _HUGE_F if place == len(numbers) else _USUAL_F
        # Short and long updates, of small and large nodes, so that any limit or other weighting shows.
        lengths = random.permutation(np.geomspace(0.01, 2, len(messages)))[:, None] * 2**_USUAL_F
        updates = np.rint(lengths * random.normal(size=(len(messages), _flat(before).size))).astype(np.int32)
        counts = tuple(random.permutation(np.geomspace(7, 5000, len(messages))).astype(int).tolist())
        replies = [
            _reply(trial, message, before, update * 2.0**-f, count, random)
            for message, update, count in zip(messages, updates, counts, strict=True)
        ]
        aggregated = arrays_of(trial.aggregate_train(number, replies)[0] or record_of(before))
        after = before | {name: aggregated[name] for name in _real(before)}
        rounds.append(_Round(number, _flat(before), updates, f, counts, _flat(after)))
        model = record_of(after)
        if asked := list(trial.configure_evaluate(number, model, evaluate, grid)):
            message = common_message(asked, model)
            evaluation = evaluation or message
    return rounds, evaluation


def _reply(
    strategy: Strategy,
    message: Message,
    before: Mapping[str, Array],
    update: Array,
    count: int,
    random: np.random.Generator,
) -> Message:
    trained, start = dict(before), 0
    for name in _real(before):
        array = before[name]
        trained[name] = array - update[start : start + array.size].reshape(array.shape)  # float64, so it is exact
        start += array.size
    metrics = _AnyMetrics({setting_of(strategy, "weighted_by_key", "num-examples"): count})
    metrics.made_up = 10 ** random.uniform(-3, 3)
    content: dict[str, ArrayRecord | MetricRecord | ConfigRecord] = {"arrays": record_of(trained), "metrics": metrics}
    return Message(RecordDict(content), reply_to=message)


class _AnyMetrics(MetricRecord):
    """A reply's metrics, with a value for every name. A strategy may log one, and differs if it computes with one."""

    made_up: float

    def __getitem__(self, name: str) -> Any:
        return super().__getitem__(name) if name in self else self.made_up


def _real(arrays: Mapping[str, Array]) -> list[str]:
    return [name for name, array in arrays.items() if array.dtype.kind == "f"]


def _flat(arrays: Mapping[str, Array]) -> Array:
    return np.concatenate([np.ravel(arrays[name]) for name in _real(arrays)], dtype=np.float64)
