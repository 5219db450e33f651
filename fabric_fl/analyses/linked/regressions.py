"""Fit a linked logistic regression by BFGS, and check that it covers enough people to protect them.

The parties reveal sums of products of their columns. To keep these sums from disclosing individuals, each column needs
enough linked people, and no 0/1 column may single out a small group.

The sums are integers, and all further arithmetic is elementwise float64 in a fixed order. So all parties get
bit-identical results.
"""

from __future__ import annotations

import math
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.linked.errors import CrossingError
from fabric_fl.analyses.linked.mpc import UInt64
from fabric_fl.analyses.linked.sigmoid import logarithm
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.stats.sweep import sweep

Int64 = npt.NDArray[np.int64]

MIN_PEOPLE = 1000
PEOPLE_PER_SUM = 50
"""The linked people required per revealed sum of a party's columns, so that it cannot solve for their values."""
STEPS = 30
_BFGS_TOLERANCE, _NEWTON_TOLERANCE = 0.005, 0.05  # step lengths, in standard errors
_SEPARATION_REMEDY = "Leave out the column that separates the outcomes or has extreme values, or take its logarithm."


def sums_of(columns: int) -> int:
    """Return the number of distinct entries in Σ x·xᵀ, where x consists of the constant 1 and `columns` columns."""
    return (columns + 1) * (columns + 2) // 2


def people_for(columns: int) -> int:
    """Return how many people a linked regression needs if one organisation contributes this many columns.

    With too few people, the organisation could solve the revealed sums of products for individuals' values.
    """
    return max(MIN_PEOPLE, PEOPLE_PER_SUM * sums_of(columns))


def columns_with(people: int) -> int:
    """Return how many columns one organisation may contribute with this many linked people; see `people_for`."""
    columns = 0
    while people_for(columns + 1) <= people:
        columns += 1
    return columns


def singles_out(counts: Int64, least: int) -> bool:
    """Return whether an organisation's 0/1 columns could isolate a group of people that is too small to be safe.

    The check is conservative, and also covers linear combinations of the columns.

    Args:
        counts: Σ z·zᵀ of the constant 1 and these columns.
        least: Minimum number of people with each value of an indicator.
    """
    people, yes = int(counts[0, 0]), counts[0, 1:]
    if (yes < least).any() or (people - yes < least).any():
        return True
    matrix = counts.astype(np.float64)
    inverse, _, _, kept = sweep(matrix, np.zeros(len(matrix)), 0.0)
    # If both tests pass, no person has more than 1/least of the sum of squares of any combination of the columns.
    return not kept.all() or float(np.abs(inverse).sum()) > 1 / least


def signed(numbers: UInt64) -> Int64:
    """Return revealed sums modulo 2^64 as signed integers."""
    return numbers.view(np.int64)


@dataclass(frozen=True)
class Products:
    """Σ x·xᵀ of all columns: the constant 1 first, the target last.

    Attributes:
        numbers: The revealed fixed-point sums, `[columns, columns]`.
        bits: Number of fractional bits of each column.
    """

    numbers: Int64
    bits: tuple[int, ...]

    @property
    def people(self) -> int:
        """Return the number of linked people. It is the first entry of Σ x·xᵀ, because each x starts with 1."""
        return int(self.numbers[0, 0])

    @property
    def real(self) -> Float64:
        """Return the matrix of the columns' cross-product sums, Σ x·xᵀ, converted from fixed point to floats."""
        return self.numbers.astype(np.float64) / _powers(self.bits, self.bits)

    @property
    def points(self) -> tuple[int, int]:
        """Return how many fractional bits the predicted probabilities, and their derivatives, get in fixed point.

        Both numbers are chosen so that the gradient and information matrix, summed over all people, fit in 62 bits.
        """
        largest = max(int(number) for number in self.numbers.diagonal()[:-1])
        squares, people = _bits_of(largest), _bits_of(self.people)
        return min(18, (62 - -(-(squares + people) // 2)) // 2), min(18, (63 - squares) // 2)


class SumRequest(NamedTuple):
    """A request from a linked logistic regression's optimiser to compute the score or information matrix securely.

    Attributes:
        beta: Coefficients at which to compute the sum.
        weighed: Whether the sum is the information matrix; otherwise it gives the score.
        step: Number of the iteration, from 1.
    """

    beta: Float64
    weighed: bool
    step: int


Path = Generator[SumRequest, Int64, Float64]


def logistic(products: Products) -> Path:
    """Fit a logistic regression by BFGS on secret-shared data, as a generator that returns the coefficients.

    The generator yields a `SumRequest` whenever it needs the gradient or the information matrix at some coefficients.
    The caller computes these sums over all people securely, and sends them back. The returned coefficients are those at
    which the last sums were computed. `products` holds Σ x·xᵀ of all columns, which gives the starting values.

    References:
        Broyden 1970, Fletcher 1970, Goldfarb 1970 and Shanno 1970: the update of the inverse Hessian.

    Raises:
        CrossingError: The fit does not converge (FL-CROSS-APART).
    """
    real, people = products.real, products.people
    yes = int(products.numbers[0, -1])
    if not 0 < yes < people:
        raise cannot_fit_error("all answer alike")
    mean = float(yes) / float(people)
    spread = mean * (1.0 - mean)
    inverse, fit, _, _ = sweep(real[:-1, :-1], real[:-1, -1], float(yes))
    fit[0] -= mean
    beta = fit / spread
    beta[0] += logarithm(yes, people - yes)
    inverse = inverse / spread
    accepted: Float64 | None = None
    previous_score, step, fresh = beta, beta, True
    for number in range(1, STEPS + 1):
        slope = yield SumRequest(beta, weighed=False, step=number)
        g = score_at(products, slope)
        if accepted is not None:
            moved = beta - accepted
            if _dot(moved, g) < -0.5 * _dot(moved, previous_score):  # The step overshot.
                step = step * 0.5
                beta = accepted + step
                continue
            d = previous_score - g
            change = _dot(moved, d)
            if change > 0:
                if fresh:
                    inverse = inverse * max(1.0, change / _dot(d, _matrix_vector_product(inverse, d)))
                    fresh = False
                v = _matrix_vector_product(inverse, d)
                grown = (1.0 + _dot(d, v) / change) * np.multiply.outer(moved, moved)
                inverse = inverse + (grown - (np.multiply.outer(moved, v) + np.multiply.outer(v, moved))) / change
        accepted, previous_score = beta, g
        step = _matrix_vector_product(inverse, g)
        if math.sqrt(max(0.0, _dot(g, step))) < _BFGS_TOLERANCE:
            weight = yield SumRequest(beta, weighed=True, step=number)
            inverse, step, _, _ = sweep(information_at(products, weight), g, 0.0)
            fresh = False
            if math.sqrt(max(0.0, _dot(g, step))) < _NEWTON_TOLERANCE:
                return beta
        beta = accepted + step
    raise cannot_fit_error(f"the regression did not converge in {STEPS} steps")


def score_at(products: Products, opened: Int64) -> Float64:
    """Return the gradient of the logistic log-likelihood, Σ x·(y - μ), where μ is the predicted probability.

    `opened` holds the fixed-point sums Σ x·(μ - ½), which the parties have computed on secret shares and revealed.
    """
    real, (bits, _) = products.real, products.points
    scale = _powers(products.bits[:-1], (2 * bits,))[:, 0]
    half: Float64 = 0.5 * real[:-1, 0]
    return np.asarray((real[:-1, -1] - half) - opened.astype(np.float64) / scale)


def information_at(products: Products, opened: Int64) -> Float64:
    """Return the information matrix, Σ w·x·xᵀ, from its revealed fixed-point sums."""
    bits = products.bits[:-1]
    return np.asarray(opened.astype(np.float64) / (_powers(bits, bits) * 4.0 ** products.points[1]))


def cannot_fit_error(why: str) -> CrossingError:
    """Return the error for data that cannot be fitted, because of separation or extreme values."""
    return CrossingError(why, code="FL-CROSS-APART", remedy=_SEPARATION_REMEDY)


def _powers(rows: Sequence[int], columns: Sequence[int]) -> Float64:
    """Return the matrix of 2^(rows[i] + columns[j]), the fixed-point scale of each product of two columns."""
    return np.asarray(2.0 ** np.add.outer(np.array(rows, np.float64), np.array(columns, np.float64)))


def _bits_of(number: int) -> int:
    """Return the smallest T with number <= 2^T."""
    return max(0, number - 1).bit_length()


def _dot(a: Float64, b: Float64) -> float:
    """Return the dot product, added from first to last, because a matrix library may add in any order."""
    total = 0.0
    for product in (a * b).tolist():
        total += product
    return total


def _matrix_vector_product(matrix: Float64, vector: Float64) -> Float64:
    """Multiply a matrix by a vector, adding in a fixed order so that every machine gets the same bits."""
    total = np.zeros(len(matrix))
    for column, factor in zip(matrix.T, vector, strict=True):
        total = total + column * factor
    return total
