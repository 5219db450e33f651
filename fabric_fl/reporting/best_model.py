"""Find a task's best model by held-out loss or another metric, and detect divergence."""

from __future__ import annotations

import logging
import math
from collections.abc import Mapping
from dataclasses import dataclass

from fabric_fl.aggregation.metric_direction import direction_of
from fabric_fl.aggregation.millionths import is_capped, loss_limit, metric_values
from fabric_fl.learning.errors import OptionError
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import in_words, listed
from fabric_fl.ledger.status import ScoreBoard
from fabric_fl.notices import warn
from fl_chaincode.records import Task

logger = logging.getLogger(__name__)

_DIVERGENCE_FACTOR = 3
"""A model has diverged if its loss is more than this many times the best earlier loss."""


@dataclass(frozen=True)
class BestModel:
    """The model of a task that has the lowest held-out loss, as measured by the validators.

    Attributes:
        number: The model's number in its task.
        loss: `value` in millionths, rounded to an integer.
        after: How many later models were measured; all of them are worse.
        value: The median of the validators' losses.
    """

    number: int
    loss: int
    after: int
    value: float

    def __str__(self) -> str:
        text = f"best: model {self.number} (loss {self.value:.4g})"
        if not self.after:
            return text
        return f"{text}; the {in_words(self.after)} after it {'was' if self.after == 1 else 'were'} worse"


def best_model(board: ScoreBoard) -> BestModel | None:
    """Return the task's model with the lowest held-out loss; None if no validator has measured a loss."""
    return best_of(_losses(board))


def best_of(losses: Mapping[int, float]) -> BestModel | None:
    """Return the best model, given the losses by the models' numbers; None if there are none.

    Of models with the same loss, the newest is the best: rounding hides small gains.
    """
    if not losses:
        return None
    number = min(losses, key=lambda j: (losses[j], -j))
    return BestModel(number, round(losses[number] * 1e6), sum(j > number for j in losses), losses[number])


def number_to_use(ledger: FLLedger, task: str, metric: str | None = None, direction: str | None = None) -> int:
    """Return the number of a task's recommended model: the one with the lowest held-out loss.

    For an analysis, or if no validator has measured a loss, it is the newest model. With a `metric`, it is the one
    that `best_by` chooses.

    Raises:
        LedgerRefused: There is no such task.
        OptionError: As `best_by`.
    """
    if metric is not None or direction is not None:
        return best_by(ledger.task(task), ledger.scores(task), metric or "loss", direction)
    best = None if kind_of(ledger.task(task).model.kind).is_analysis else best_model(ledger.scores(task))
    return ledger.latest_model(task).j if best is None else best.number


def best_by(task: Task, board: ScoreBoard, metric: str, direction: str | None = None) -> int:
    """Return the number of the model with the best median of a metric. The loss breaks ties, which rounding causes.

    Raises:
        OptionError: No model has the metric, or it is not known whether "min" or "max" is its `direction`.
    """
    settled = [scored.settlement for scored in board.rounds if scored.settlement is not None]
    medians = {each.j: metric_values(each.metrics) for each in settled}
    measured = {number: metrics for number, metrics in medians.items() if metric in metrics}
    if not measured:
        known = sorted({name for metrics in medians.values() for name in metrics})
        raise OptionError(
            f"no validator has published {metric} for a model of {task.id}",
            remedy=(f"Choose among {listed(known)}. " if known else "")
            + "Validators with a holdout publish the loss, the accuracy and the task's `metrics`.",
        )
    direction = direction or _usual_direction(task, metric)
    if direction not in ("min", "max"):
        raise OptionError(
            f"it is not known whether a lower or a higher {metric} is better",
            remedy='Give the `direction` "min" or "max".',
        )
    return _best_number(measured, metric, direction)


def best_by_each_metric(task: Task, medians: Mapping[int, Mapping[str, float]]) -> list[int]:
    """Return the numbers of the models that are the best by any metric, the one with the lowest loss first.

    `medians` has the metrics by the model's number. If a metric's direction is unknown, both extremes count.
    """
    numbers = []
    for metric in sorted({name for each in medians.values() for name in each}, key=lambda name: (name != "loss", name)):
        measured = {number: metrics for number, metrics in medians.items() if metric in metrics}
        usual = direction_of(metric)
        directions: list[str] = [usual] if usual else ["min", "max"]
        if task.stop is not None and task.stop.metric == metric:
            directions.append(task.stop.direction)
        numbers += [_best_number(measured, metric, direction) for direction in directions]
    return list(dict.fromkeys(numbers))


def _best_number(measured: Mapping[int, Mapping[str, float]], metric: str, direction: str) -> int:
    sign = 1 if direction == "min" else -1

    def rank(number: int) -> tuple[bool, float, float, int]:
        value = measured[number][metric]  # NaN is stored as the highest value, and is never the best.
        return value > 0 and is_capped(value), sign * value, measured[number].get("loss", math.inf), -number

    return min(measured, key=rank)


def is_higher_better(metric: str) -> bool:
    """Return whether more of a metric is better."""
    return direction_of(metric) == "max"


def _usual_direction(task: Task, metric: str) -> str | None:
    usual = direction_of(metric)
    if task.stop is None or task.stop.metric != metric:
        return usual
    if usual not in (None, task.stop.direction):
        text = 'The best %s is taken as its "%s", as in the `stop` of %s. If that is wrong, pass direction="%s".'
        warn(logger, "FL-WARN-DIRECTION", text, metric, task.stop.direction, task.id, usual)
    return task.stop.direction


def diverges(board: ScoreBoard) -> bool:
    """Return whether training diverges: the newest loss has hit its cap, or is far above the best earlier loss."""
    return has_diverged(_losses(board))


def has_diverged(losses: Mapping[int, float]) -> bool:
    """Return whether the newest of these losses, which are keyed by the model's number, shows divergence."""
    if not losses:
        return False
    *before, newest = (losses[number] for number in sorted(losses))
    return is_far_worse(newest, min(before, default=None))


def is_far_worse(loss: float, best: float | None) -> bool:
    """Return whether a model's loss has hit its cap, or is far above `best`, the lowest earlier loss, if any."""
    if is_capped(loss):
        return loss > 0  # A loss at the negative cap does not count as divergence.
    return best is not None and loss > loss_limit(best or 1e-6, _DIVERGENCE_FACTOR)


def _losses(board: ScoreBoard) -> dict[int, float]:
    """Return the median loss of each model that was measured, by its number."""
    settled = [scored.settlement for scored in board.rounds if scored.settlement is not None]
    return {each.j: metric_values(each.metrics)["loss"] for each in settled if "loss" in each.metrics}
