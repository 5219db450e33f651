"""The sweep operator: solve normal equations with bit-identical results on every machine.

References:
    Goodnight 1979, A Tutorial on the Sweep Operator.
"""

from __future__ import annotations

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.regression.design_matrix import Float64

DEPENDENT = 1e-12
"""A column is collinear if its pivot has shrunk to this fraction of its original diagonal element."""
MIN_PIVOT = 1e-8
"""A pivot up to this size is treated as rounding error, however small the diagonal element was."""
FOLLOWS = "follows from the others"
"""The reason that is shown for a collinear column without a coefficient."""


def sweep(
    information: Float64, right_side: Float64, squares: float, wanted: npt.NDArray[np.bool_] | None = None
) -> tuple[Float64, Float64, float, npt.NDArray[np.bool_]]:
    """Solve A·β = b, dropping each column that is linearly dependent on earlier ones.

    Each operation is elementwise float64 and rounded separately, so that every machine gets the same bytes.

    Args:
        information: A, `[columns, columns]`.
        right_side: b, `[columns]`.
        squares: The sum of squared outcomes.
        wanted: Which columns to use, `[columns]`; all if None.

    Returns:
        A⁻¹, β, the residual sum of squares, and a mask of the kept columns. Dropped columns have zeros.
    """
    columns = len(right_side)
    m = np.zeros((columns + 1, columns + 1))
    m[:columns, :columns], m[:columns, -1], m[-1, :columns], m[-1, -1] = information, right_side, right_side, squares
    kept = np.zeros(columns, np.bool_)
    for j in range(columns):
        d = m[j, j]
        if d <= max(MIN_PIVOT, DEPENDENT * information[j, j]) or (wanted is not None and not wanted[j]):
            continue
        kept[j] = True
        column, row = m[:, j].copy(), m[j] / d
        m -= column[:, np.newaxis] * row
        m[j] = row
        m[:, j] = -column / d
        m[j, j] = 1 / d
    both = kept[:, np.newaxis] & kept
    return np.where(both, m[:columns, :columns], 0.0), np.where(kept, m[:columns, -1], 0.0), float(m[-1, -1]), kept
