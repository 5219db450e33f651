"""Leave-one-out scores: how much worse the model would be without an update.

score(i) = loss(all without i) - loss(all), on the validator's holdout, in integer millionths. If a round has only one
update, the model without it is the round's starting model. Each loss is rounded to millionths before the subtraction.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fabric_fl.aggregation import AggregationResult, AggregationWorker, BlobFile, ModelBlob, RoundInputs, read_model
from fabric_fl.aggregation.millionths import encode_metrics, millionths


@dataclass(frozen=True)
class Scores:
    """The scores that a validator gives a round's updates, and the metrics that it measures for the new model.

    Attributes:
        scores: By participant, how much its update reduced the held-out loss, in millionths; negative if it did harm.
        metrics: The new model's metrics, in millionths.
        new: With the scoring rule `merit`, the part of each score that earlier updates do not explain; else None.
        unrelated: The participants whose updates do not continue their earlier ones.
    """

    scores: Mapping[str, int]
    metrics: Mapping[str, int]
    new: Mapping[str, int] | None = None
    unrelated: tuple[str, ...] = ()

    def to_record(self) -> dict[str, Any]:
        """Return the scores and metrics as a JSON-ready dict, for the validator's commit-reveal on the ledger."""
        new = {} if self.new is None else {"new": dict(self.new)}
        return {"metrics": dict(self.metrics), "scores": dict(self.scores), **new}


def score_scale(first: Mapping[str, float], *, is_relative: bool = True) -> float:
    """Return the factor by which a validator scales its scores, given the initial model's metrics on its records.

    Scores are changes of the loss, stored as whole millionths. A loss can have the unit of the target, so they are
    divided by the initial loss: payments are then the same for prices in euros and in thousands. The loss of a
    classifier, which reports `accuracy`, has no unit, and is scaled only as far as needed to lie within 0.01 to 10,000.
    So is any loss without `is_relative`, in a task that an earlier release has begun to score.
    """
    size = abs(first["loss"])
    if not 1e-50 < size < 1e50:
        return 1.0
    return (min(max(size, 0.01), 1e4) if "accuracy" in first or not is_relative else 1.0) / size


def leave_one_out(included: Iterable[str], loss: Callable[[frozenset[str]], float]) -> dict[str, int]:
    """Return, by participant, how much the loss rises if its update is left out of the model, in millionths.

    Args:
        included: The participants whose updates were aggregated.
        loss: Function that returns the loss of the model aggregated from a set of participants' updates; for the empty
            set, that of the round's starting model.
    """
    everybody = frozenset(included)
    whole = millionths(loss(everybody))
    return {who: millionths(loss(everybody - {who})) - whole for who in sorted(everybody)}


def score_round(
    inputs: RoundInputs,
    result: AggregationResult,
    worker: AggregationWorker,
    evaluate: Callable[[ModelBlob], Mapping[str, float]],
    directory: Path,
    scale: float = 1.0,
) -> Scores:
    """Return the leave-one-out scores and the metrics of a round that was just aggregated.

    Args:
        inputs: The inputs of the aggregation.
        result: The result of the aggregation, whose model file must still exist.
        worker: The aggregation worker, which builds the leave-one-out models.
        evaluate: Function that returns a model's metrics on the held-out records, including `loss`.
        directory: The folder for the temporary leave-one-out models.
        scale: The factor of all scores, from `score_scale`.

    Raises:
        AggregationError: An update's file is gone.
        BlobError: A model's file is missing or has changed.
    """
    without = worker.leave_one_out_models(inputs, result.included, directory)
    whole = evaluate(_read_model_file(result.model))
    everybody = frozenset(result.included)

    def loss(coalition: frozenset[str]) -> float:
        if coalition == everybody:
            return whole["loss"]
        if not coalition:
            return evaluate(_read_model_file(inputs.model))["loss"]
        (left_out,) = everybody - coalition
        return evaluate(_read_model_file(without[left_out]))["loss"]

    try:
        scores = leave_one_out(result.included, lambda coalition: scale * loss(coalition))
    finally:
        for file in without.values():
            file.path.unlink(missing_ok=True)
    return Scores(scores, encode_metrics(whole))


def _read_model_file(file: BlobFile) -> ModelBlob:
    return read_model(file.path, file.digest, file.size)
