"""Estimate each member's contribution score from a random projection (sketch) of its masked update.

The scores are those of the rule `merit`.

A scorer knows b vectors in full, the rows of B: this round's mean update, the last one, and the model. Of a member's
update u it knows only the sketch R u. It fits R u = c (R B) + r by least squares, and estimates the product with any
vector v as

    u.v = c (B v) + k / (k - b) * r.(R v)

The error is about |v| * |u - mean| / sqrt(k). The part of an update that lies in B has no error, so an exact copy of
the last mean update has nothing new. The gradient is measured halfway along the mean update.
The rest follows `fabric_fl.scoring.gains`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain

import numpy as np
from scipy import sparse
from scipy.linalg import block_diag

from fabric_fl.aggregation import ModelBlob
from fabric_fl.aggregation.tensors import Array
from fabric_fl.scoring.gains import Loss, Measured, clipped_movements, finite_scores, without_known
from fabric_fl.scoring.updates import Float32, Float64, Updates

_STEP = 0.02
"""The distance between the two ends of a finite difference, as a fraction of the median update's L2 norm."""

_RANK_TOLERANCE = 1e-4
"""Singular values below this fraction of the largest are rounding errors from linearly dependent vectors."""


class SketchedMovements:
    """Estimates how much each of a round's updates lowers the loss, from random projections (sketches) of the updates.

    Each clipped update, and its novel component, is estimated as a linear combination of a few vectors. Of these, a
    validator knows b in full: the mean updates and the model's weights. The others are one residual per member,
    k / (k - b) * R^T r. Here k is a sketch's length, and r is what remains of the member's sketch after a least-squares
    fit to the sketches of the b known vectors.

    Args:
        matrix: The round's projection matrix R.
        sketches: R u for each member's update u, the initial minus the final weights, `[members, k]`.
        means: This round's mean update, and then the previous round's if there is one, each `[weights]`.
        base: The model from which this round's training started.
    """

    def __init__(self, matrix: sparse.csc_matrix, sketches: Float64, means: Sequence[Float32], base: ModelBlob) -> None:
        self._matrix, self._layout = matrix, base.layout
        self._rows = np.stack([*means, base.tensors.flat()], dtype=np.float32)
        self._middle = self._rows[-1] - np.float32(0.5) * self._rows[0]
        (count, k), rows = sketches.shape, len(self._rows)
        fitted, rests, rank = _fit(sketches, np.array([matrix @ row.astype(np.float64) for row in self._rows]))
        self._rests = rests * k / (k - rank)

        # Least squares leaves each rest orthogonal to B, so the estimated products between the two are zero.
        among_directions = block_diag(Updates.of(self._rows).products(), self._rests @ rests.T)
        updates, known = np.hstack([fitted, np.eye(count)]), np.eye(rows, rows + count)[1:]
        vectors = np.vstack([updates, known])
        products = vectors @ among_directions @ vectors.T
        whole = clipped_movements(products, count)[:count]
        self._whole = whole @ vectors
        self._new = without_known(whole, products, range(count, len(vectors))) @ vectors
        self._step = _STEP * float(np.median(np.sqrt(products.diagonal()[:count])))

    def halfway(self) -> ModelBlob:
        """Return the model with half of the round's mean update applied; validators measure the gradient there."""
        return self._model(self._middle)

    def scores_by_slope(self, gradient: Array) -> Measured | None:
        """Estimate how much each update, and its novel component, lowers the loss, from the loss's gradient.

        `gradient` is a flat vector, taken at the model to which half of the round's mean update has been applied.
        """
        along_rests = self._rests @ (self._matrix @ gradient.astype(np.float64))
        return self._scores(np.append(Updates.of(self._rows).along(gradient), along_rests))

    def scores_by_losses(self, loss: Loss) -> Measured | None:
        """Estimate how much each update lowers the loss, using only evaluations of the function `loss` and no gradient.

        Finite differences replace the gradient. Each update gets the two scores that `_scores` describes.
        """
        return self._scores(np.array([self._difference(loss, direction) for direction in self._directions()]))

    def _scores(self, slopes: Float64) -> Measured | None:
        """Estimate two scores per update from `slopes`, the loss's directional derivatives along `_directions`.

        The first is how much the update lowers the loss. The second is the same for only the component of the update
        that neither the previous round's mean update nor the model's weights explain, so a copied update scores nothing
        there.
        """
        return finite_scores(-(self._whole @ slopes), -(self._new @ slopes))

    def _directions(self) -> Iterator[Float32]:
        """Return the vectors, each of the model's size, that span the space in which the updates are estimated.

        They are this round's mean update, the previous round's, the model's weights, and one residual per member. A
        residual is the part of the member's sketch (random projection) that the first three do not explain, projected
        back to the model's size.
        """
        return chain(self._rows, (self._matrix.T @ rest.astype(np.float32) for rest in self._rests))

    def _difference(self, loss: Loss, direction: Float32) -> float:
        """Return the directional derivative of `loss` along `direction`, estimated by a central finite difference.

        The step is small because some directions are very long. A vector that is projected back from a sketch (random
        projection) of k numbers to all weights is about sqrt(weights / k) times as long as the update that it
        estimates.
        """
        length = float(np.sqrt(np.einsum("i,i", direction, direction, dtype=np.float64)))
        if not length:
            return 0.0
        half = direction * np.float32(0.5 * self._step / length)
        return (loss(self._model(self._middle + half)) - loss(self._model(self._middle - half))) * length / self._step

    def _model(self, weights: Float32) -> ModelBlob:
        """Convert a flat vector of weights to a `ModelBlob` with the trained model's tensor names and shapes."""
        return ModelBlob(self._layout.split(weights))


def _fit(sketches: Float64, basis: Float64) -> tuple[Float64, Float64, int]:
    """Fit each sketch (a random projection of an update) as a combination of the rows of `basis`, by least squares.

    Return the coefficients, the residuals and the rank of `basis`.
    """
    lengths = np.linalg.norm(basis, axis=1)
    scale = np.divide(1.0, lengths, out=np.zeros(len(lengths)), where=lengths > 0)
    solution, _, rank, _ = np.linalg.lstsq(basis.T * scale, sketches.T, rcond=_RANK_TOLERANCE)
    coefficients = solution.T * scale
    return coefficients, sketches - coefficients @ basis, int(rank)
