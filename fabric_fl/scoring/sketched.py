"""Scores of the rule `merit` for single members of a masked group, estimated from the sketches of their updates.

A scorer knows b vectors in full, the rows of B: this round's mean update, the last one, and the model. Of a member's
update u it knows only the sketch R u. It fits R u = c (R B) + r by least squares, and estimates the product with any
vector v as

    u.v = c (B v) + k / (k - b) * r.(R v)

The error is about |v| * |u - mean| / sqrt(k). The part of an update that lies in B has no error, so an exact copy of
the last mean update has nothing new. The gradient is measured halfway along the mean update, and never leaves the
scorer. The rest follows gains.py.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import chain

import numpy as np

from fabric_fl.aggregation import AggregationResult, ModelBlob, RoundInputs
from fabric_fl.aggregation.masking.sketch import Projection
from fabric_fl.aggregation.masking.sums import scale_shift
from fabric_fl.aggregation.millionths import encode_metrics, millionths
from fabric_fl.aggregation.quantisation import Int32
from fabric_fl.aggregation.tensors import Array
from fabric_fl.scoring.gains import Gradient, Loss, Measured, clipped_movements, finite_scores, without_known
from fabric_fl.scoring.leave_one_out import Scores
from fabric_fl.scoring.updates import Float32, Float64, Held, Row, Updates

_STEP = 0.02
"""The distance between the two ends of a finite difference, as a fraction of the median update's L2 norm."""

_RANK_TOLERANCE = 1e-4
"""Singular values below this fraction of the largest are rounding errors from linearly dependent vectors."""


def score_sketches(
    inputs: RoundInputs,
    result: AggregationResult,
    earlier: Sequence[Row],
    projection: Projection,
    sketches: Mapping[str, Int32],
    evaluate: Callable[[ModelBlob], Mapping[str, float]],
    gradient: Gradient | None = None,
    held: Held | None = None,
    *,
    late: Collection[str] = (),
    scale: float = 1.0,
) -> Scores:
    """Return each member's scores in an aggregated round of one masked group; only metrics if they are not finite.

    Args:
        inputs: The inputs of the aggregation.
        result: The result of the aggregation, whose model file must still exist.
        earlier: The group's masked updates of the last committed round, if there is one.
        projection: The round's matrix R.
        sketches: The sketch of each member's weighted update, without its masks.
        evaluate: Function that returns a model's metrics on the held-out records, including `loss`.
        gradient: Function that returns the gradient of that loss; None if the trainer has none.
        held: The cache of the previous round's mean update and model, which is refilled with this round's.
        late: The members that could read the others' sum in an aborted run for the same model.
        scale: The factor of all scores, from `score_scale`.

    Raises:
        BlobError: A file is missing or has changed.
    """
    held = held or Held()
    base = held.model(inputs.model)
    (row,) = inputs.rows([update for update in inputs.updates if update.participant in result.included])
    metrics = encode_metrics(evaluate(held.next_model(result.model)))
    totals = held.updates([row, *earlier], base.layout.size, inputs.bound)
    means = [totals.combined(2.0**-inputs.f * chosen) for chosen in np.eye(1 + len(earlier))]
    members = [update.participant for update in row]
    examples = [update.num_examples for update in row]
    unit = 2.0 ** (scale_shift(sum(examples), inputs.bound) - inputs.f)
    unweighted = np.array([sketches[member] * (unit / count) for member, count in zip(members, examples, strict=True)])
    movements = SketchedMovements(projection, unweighted, examples, means, base, [name in late for name in members])
    measured = movements.scores(lambda model: evaluate(model)["loss"], gradient)
    if measured is None:
        return Scores({}, metrics)
    helped, new = (
        {member: millionths(scale * gain) for member, gain in zip(members, values, strict=True)} for values in measured
    )
    return Scores(helped, metrics, new)


class SketchedMovements:
    """Estimates of the clipped updates d_i and their new parts, as coefficients of a few directions.

    The directions are the rows of B, and then each member's rest, k / (k - b) * R^T r.

    Args:
        projection: The round's matrix R.
        sketches: R u for each member's update u, the initial minus the final weights, `[members, k]`.
        examples: Each member's weight in the mean.
        means: This round's mean update, and then the last one if there is one, each `[weights]`.
        base: The model that this round's updates were made from.
        is_late: For each member, whether the sum of the others counts as known too.
    """

    def __init__(
        self,
        projection: Projection,
        sketches: Float64,
        examples: Sequence[int],
        means: Sequence[Float32],
        base: ModelBlob,
        is_late: Sequence[bool] = (),
    ) -> None:
        self._projection, self._layout = projection, base.layout
        self._rows = np.stack([*means, base.tensors.flat()], dtype=np.float32)
        with np.errstate(all="ignore"):
            among_rows = Updates.of(self._rows).products()
        self._middle = self._rows[-1] - np.float32(0.5) * self._rows[0]
        if not np.isfinite(among_rows).all():  # Weights near the largest float32 overflow, so they count as unknown.
            self._rows, among_rows = self._rows[:-1], among_rows[:-1, :-1]
        count, rows = len(sketches), len(self._rows)
        fitted, rests, rank = _fit(sketches, projection.floats(*self._rows))
        self._rests = rests * projection.k / (projection.k - rank)

        # Least squares leaves each rest orthogonal to B, so the estimated products between the two are zero.
        among_directions = np.block(
            [[among_rows, np.zeros((rows, count))], [np.zeros((count, rows)), self._rests @ rests.T]]
        )
        updates = np.hstack([fitted, np.eye(count)])
        weighted = np.array(examples)[:, np.newaxis] * updates
        vectors = np.vstack([updates, weighted.sum(axis=0) - weighted, np.eye(rows, rows + count)[1:]])
        products = vectors @ among_directions @ vectors.T
        np.fill_diagonal(products, np.maximum(products.diagonal(), 0))  # A zero can be rounded to below zero.

        whole, known = clipped_movements(products, count)[:count], range(2 * count, len(vectors))
        new = without_known(whole, products, known)
        for member in np.flatnonzero(is_late):
            new[member] = without_known(whole[[member]], products, [count + member, *known])[0]
        self._whole, self._new = whole @ vectors, new @ vectors
        self._step = _STEP * float(np.median(np.sqrt(products.diagonal()[:count])))

    def scores(self, loss: Loss, gradient: Gradient | None = None) -> Measured | None:
        """Return how much each update helped and how much of that was new; None if these are not finite.

        Args:
            loss: The loss of a model on the held-out records.
            gradient: Its gradient by the weights. Without it, the loss is measured twice along every direction.
        """
        with np.errstate(all="ignore"):  # What is not finite is found in `_scores`.
            if gradient is not None:
                return self.scores_by_slope(gradient(self.halfway()).flat())
            return self._scores(np.array([self._difference(loss, direction) for direction in self._directions()]))

    def halfway(self) -> ModelBlob:
        """Return the model at which the gradient is measured."""
        return self._model(self._middle)

    def scores_by_slope(self, gradient: Array) -> Measured | None:
        """Return the scores from the gradient at `halfway`, `[weights]`."""
        along_rests = self._rests @ self._projection.floats(gradient)[0]
        return self._scores(np.append(Updates.of(self._rows).along(gradient), along_rests))

    def _scores(self, slopes: Float64) -> Measured | None:
        return finite_scores(-(self._whole @ slopes), -(self._new @ slopes))

    def _directions(self) -> Iterator[Float32]:
        return chain(self._rows, (self._projection.transposed(rest, self._layout.size) for rest in self._rests))

    def _difference(self, loss: Loss, direction: Float32) -> float:
        """Return the loss's slope along a direction, from a central difference.

        The step is small because a rest is about sqrt(weights / k) times as long as the update that it stands for.
        """
        length = float(np.sqrt(np.einsum("i,i", direction, direction, dtype=np.float64)))
        if not length or not self._step:
            return 0.0
        half = direction * np.float32(0.5 * self._step / length)
        return (loss(self._model(self._middle + half)) - loss(self._model(self._middle - half))) * length / self._step

    def _model(self, weights: Float32) -> ModelBlob:
        return ModelBlob(self._layout.split(weights))


def _fit(sketches: Float64, basis: Float64) -> tuple[Float64, Float64, int]:
    """Return the coefficients of each sketch in the basis by least squares, the residuals, and the basis's rank."""
    lengths = np.linalg.norm(basis, axis=1)
    scale = np.divide(1.0, lengths, out=np.zeros(len(lengths)), where=lengths > 0)
    solution, _, rank, _ = np.linalg.lstsq(basis.T * scale, sketches.T, rcond=_RANK_TOLERANCE)
    coefficients = solution.T * scale
    return coefficients, sketches - coefficients @ basis, int(rank)
