"""The robust (sandwich) covariance matrix of a regression's coefficients, which joint tests need.

The covariance is A⁻¹·(Σ u·uᵀ)·A⁻¹, where A is the information matrix and u a patient's score. An organisation rounds
its part of the middle sum to whole numbers, to reveal less. To stay precise, it first multiplies u by Lᵀ, where
A⁻¹ = L·Lᵀ, and scales it so that a record adds about 1 to the diagonal. `robust_covariance` undoes both steps.

References:
    White 1980; Liang and Zeger 1986; Lin and Wei 1989.
"""

from __future__ import annotations

from contextlib import suppress

import numpy as np

from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.likelihood import LINEAR
from fabric_fl.analyses.regression.local_sums import OwnFit, by_person
from fabric_fl.analyses.regression.newton import NewtonState
from fabric_fl.analyses.regression.stages import symmetric, triangle


def own_squares(own: OwnFit, state: NewtonState) -> Float64:
    """Return an organisation's rounded part of the middle matrix of the sandwich covariance estimator.

    The result is the upper triangle of Σ (Lᵀ·u)·(Lᵀ·u)ᵀ over the organisation's patients, where u is a patient's score
    vector and L is the Cholesky factor of the inverse information matrix.
    """
    directions = _root(own.inverse) * np.sqrt(_units(own.records.family, state))
    influence = by_person(own.records.table.by_group(), own.scores(directions))
    return np.rint(triangle(influence.T @ influence))


def robust_covariance(squares: Float64, inverse: Float64, family: str, state: NewtonState) -> Float64 | None:
    """Return the sandwich (HC0) covariance of the coefficients, from all organisations' summed score products.

    The result is None if the summed products are all 0.
    """
    root = _root(inverse)
    covariance = root @ symmetric(squares, root.shape[1]) @ root.T / _units(family, state)
    return covariance if covariance.any() else None


def _units(family: str, state: NewtonState) -> float:
    """Return the factor that scales the sandwich estimator's score products before they are rounded to integers."""
    if family != LINEAR:
        return state.records
    # The divisor is the residual sum of squares: -2 times `log_likelihood`, minus what the last Newton step removed.
    return state.records**2 / max(-2 * state.log_likelihood - state.step_length**2, 1e-9 * state.records)


def _root(inverse: Float64) -> Float64:
    """Return the Cholesky factor of the inverse information matrix; zeros if the predictors are too collinear.

    The factor has the shape `[columns, coefficients]`.
    """
    has_coefficient = inverse.diagonal() > 0
    root, inner = np.zeros((len(inverse), has_coefficient.sum())), inverse[np.ix_(has_coefficient, has_coefficient)]
    with suppress(np.linalg.LinAlgError):
        root[has_coefficient] = np.linalg.cholesky(inner)
    return root
