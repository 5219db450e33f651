"""Solve normal equations with the same bytes on every machine.

References:
    Goodnight 1979, A Tutorial on the Sweep Operator.
"""

from __future__ import annotations

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.regression.design_matrix import Float64

DEPENDENT = 1e-12
"""What remains of a column that follows from the others, as a share of its own square."""
NOTHING = 1e-8
"""What rounding can leave of such a column, however small its square is."""
FOLLOWS = "follows from the others"
"""Why such a column has no coefficient."""


def sweep(
    information: Float64, moved: Float64, squares: float, wanted: npt.NDArray[np.bool_] | None = None
) -> tuple[Float64, Float64, float, npt.NDArray[np.bool_]]:
    """Solve A·β = b, without the columns that follow from those before them.

    Each operation is elementwise float64, rounded by itself, so that every machine gets the same bytes.

    Args:
        information: A, `[columns, columns]`.
        moved: b, `[columns]`.
        squares: The sum of squared answers.
        wanted: Which columns to use, `[columns]`; all if None.

    Returns:
        A⁻¹, β, the sum of squares that is left, and which columns were kept; the others have zeros.
    """
    columns = len(moved)
    m = np.zeros((columns + 1, columns + 1))
    m[:columns, :columns], m[:columns, -1], m[-1, :columns], m[-1, -1] = information, moved, moved, squares
    kept = np.zeros(columns, np.bool_)
    for j in range(columns):
        d = m[j, j]
        if d <= max(NOTHING, DEPENDENT * information[j, j]) or (wanted is not None and not wanted[j]):
            continue
        kept[j] = True
        column, row = m[:, j].copy(), m[j] / d
        m -= column[:, np.newaxis] * row
        m[j] = row
        m[:, j] = -column / d
        m[j, j] = 1 / d
    both = kept[:, np.newaxis] & kept
    return np.where(both, m[:columns, :columns], 0.0), np.where(kept, m[:columns, -1], 0.0), float(m[-1, -1]), kept
