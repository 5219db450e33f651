"""A task's training history: one row per committed model, with its validation metrics and its trainers.

Decisions, pages, commands and tables all use the median of the validators' figures, which one liar cannot move. With
uneven organisations the median describes only one of them, so tables and charts also show how the figures differ.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from fabric_fl.aggregation.millionths import examples_in, metric_values
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import distinct
from fl_chaincode.records import Model, Opening, Settlement
from fl_chaincode.responses import ScoredRound


@dataclass(frozen=True)
class Figures:
    """The metrics that one validator measured for a model on its held-out records.

    Attributes:
        metrics: Each metric's value as a float, by name.
        examples: Number of the validator's held-out records; None if the task does not reveal it.
    """

    metrics: Mapping[str, float]
    examples: int | None


@dataclass(frozen=True)
class RoundMetrics:
    """The metrics, such as loss and accuracy, that the validators measured for one round's model, as floats.

    Attributes:
        median: Each metric's lower median over the validators, as recorded on the ledger with the round's payments.
        validators: The metrics of each validator that counted towards those medians, by MSP ID.
    """

    median: Mapping[str, float]
    validators: Mapping[str, Figures]

    @property
    def examples(self) -> int | None:
        """The total number of held-out records of all validators; None unless each has revealed its number."""
        counts = [figures.examples or 0 for figures in self.validators.values()]
        return sum(counts) if counts and min(counts) > 0 else None

    @property
    def mean(self) -> dict[str, float]:
        """Each metric's mean, weighted by held-out records. Empty if `examples` is None."""
        if self.examples is None:
            return {}
        weighted = {name: self._values_and_counts(name) for name in self.median}
        return {
            name: math.fsum(value * count for value, count in pairs) / sum(count for _, count in pairs)
            for name, pairs in weighted.items()
            if pairs
        }

    def measured_by(self, name: str) -> list[str]:
        """Return the validators that have given a metric. One whose records do not define it is not among them."""
        return [validator for validator, own in self.validators.items() if name in own.metrics]

    def range(self, name: str) -> tuple[float, float]:
        """Return the lowest and highest value of a metric among the validators; the median twice if none is known."""
        values = [value for value, _ in self._values_and_counts(name)] or [self.median[name]]
        return min(values), max(values)

    def _values_and_counts(self, name: str) -> list[tuple[float, int]]:
        return [(own.metrics[name], own.examples or 0) for own in self.validators.values() if name in own.metrics]


def single_site_metrics(measured: Iterable[RoundMetrics]) -> dict[str, str]:
    """Return the metrics that only one validator has measured in these rounds, each with that validator."""
    sites: dict[str, set[str]] = defaultdict(set)
    for metrics in measured:
        for name in metrics.median:
            sites[name].update(metrics.measured_by(name))
    return {name: min(validators) for name, validators in sites.items() if len(validators) == 1}


def round_metrics(settlements: Iterable[Settlement], openings: Iterable[Opening]) -> dict[int, RoundMetrics]:
    """Return the metrics that validators measured, by round number, for the rounds that have been paid and have any.

    Args:
        settlements: The ledger's payment records of the rounds to include.
        openings: The ledger records in which validators revealed their metrics, for at least these rounds. Metrics
            that were revealed after a round's payments were made are ignored.
    """
    opened: dict[int, dict[str, Figures]] = defaultdict(dict)
    for opening in openings:
        if values := metric_values(opening.metrics):
            opened[opening.round][opening.organisation] = Figures(values, examples_in(opening.metrics))
    return {
        settled.round: RoundMetrics(
            median, {msp_id: own for msp_id, own in opened[settled.round].items() if msp_id in settled.scorers}
        )
        for settled in settlements
        if (median := metric_values(settled.metrics))
    }


def read_round_metrics(ledger: FLLedger, task: str, settlements: Iterable[Settlement]) -> dict[int, RoundMetrics]:
    """Read the validators' revealed metrics of a task from the ledger, and return them by settled round."""
    measured = [settled for settled in settlements if settled.metrics]
    return round_metrics(measured, ledger.records(Opening, {"task": task}) if measured else ())


def history_rows(ledger: FLLedger, task: str) -> list[dict[str, Any]]:
    """Return a task's training history: a dict per committed round, with its model, trainers and metrics.

    The keys `model` and `round` give their numbers, `trainers` the trainers' names, and `digest` the model's hash. Once
    validators have evaluated the model, there is a key for each metric and for the number of `examples`, with the
    median over the validators. `validators` then has each validator's values by its name, and `mean` the metrics'
    means, weighted by the validators' numbers of held-out records.

    Raises:
        LedgerRefused: There is no such task.
    """
    ledger = ledger.tolerant()
    scored_rounds = ledger.scores(task).rounds
    measured = read_round_metrics(ledger, task, (scored.settlement for scored in scored_rounds if scored.settlement))
    return rows_of(ledger, scored_rounds, stored_models(ledger, task), measured)


def history_row(ledger: FLLedger, task: str, number: int) -> dict[str, Any]:
    """Return one committed model's row of the training history, without reading other rounds from the ledger.

    Raises:
        LedgerRefused: There is no such task or model.
    """
    ledger = ledger.tolerant()
    model = ledger.stored(Model, task, number)  # After a revocation, `ledger.model` would read all earlier models, too.
    settlement = ledger.find_settlement(task, model.round)
    scored = ScoredRound(model.round, number, ledger.round(task, model.round).included, settlement)
    openings = ledger.records(Opening, {"task": task, "round": model.round})
    return rows_of(ledger, [scored], [model], round_metrics([settlement] if settlement else [], openings))[0]


def stored_models(ledger: FLLedger, task: str) -> Iterator[Model]:
    """Yield the records of a task's models as they are stored, with the field `revoked` left empty."""
    return ledger.records(Model, {"task": task})


def rows_of(
    ledger: FLLedger,
    scored_rounds: Sequence[ScoredRound],
    models: Iterable[Model],
    measured: Mapping[int, RoundMetrics],
) -> list[dict[str, Any]]:
    """Build the training history's rows from rounds, models and metrics that were already read from the ledger."""
    names = {member.msp_id: member.name for member in ledger.participants()}
    keys = distinct(names)  # Two organisations may have registered the same name.
    digests = {model.j: model.digest for model in models}
    rows = []
    for scored in scored_rounds:
        row: dict[str, Any] = {"model": scored.j, "round": scored.round}
        if scored.settlement is not None and (metrics := measured.get(scored.round)):
            row |= _figures_as_dict(Figures(metrics.median, examples_in(scored.settlement.metrics)))
            row["mean"] = metrics.mean
            row["validators"] = {
                keys.get(msp_id, msp_id): _figures_as_dict(own) for msp_id, own in metrics.validators.items()
            }
        row["trainers"] = tuple(names.get(msp_id, msp_id) for msp_id in scored.included or ())
        rows.append(row | {"digest": digests[scored.j]})
    return rows


def metrics_of_row(row: Mapping[str, Any]) -> RoundMetrics:
    """Convert a row of the training history back to `RoundMetrics`, with the validators keyed by name."""
    validators = {
        name: Figures({key: value for key, value in own.items() if key != "examples"}, own.get("examples"))
        for name, own in row.get("validators", {}).items()
    }
    names = sorted({name for own in validators.values() for name in own.metrics})
    return RoundMetrics({name: row[name] for name in names}, validators)


def metric_text(value: float) -> str:
    """Write a metric with four decimals, or with four digits and an exponent if it is very large or very small."""
    return f"{value:.4f}" if value == 0 or 1e-3 <= abs(value) < 1e5 else f"{value:.3e}"


def _figures_as_dict(figures: Figures) -> dict[str, float]:
    return {**figures.metrics} | ({} if figures.examples is None else {"examples": figures.examples})
