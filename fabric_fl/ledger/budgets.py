"""Convert a spent privacy budget between Rényi divergences and the epsilon that users read and enter."""

from __future__ import annotations

from fl_chaincode.governance import privacy_accountant
from fl_chaincode.records import Budget


def spent_of(budget: Budget) -> str:
    """Return the epsilon that has been spent of a privacy budget, as text with two decimals, rounded up."""
    whole = -(-budget.used // 10_000)  # `used` is an epsilon in millionths, so these are hundredths.
    return f"{whole // 100}.{whole % 100:02}"


def spent_at(budget: Budget, epsilon: float) -> tuple[int, ...]:
    """Return the Rényi divergences that correspond to having spent `epsilon` of a differential privacy budget.

    There is one divergence for each order that the accountant tracks. The conversion assumes a Gaussian mechanism
    without subsampling. No value is lower than the one that the ledger has already recorded in `budget`.
    """
    wanted = round(epsilon * 10**6)
    if wanted <= -(-budget.used // 10_000) * 10_000:  # It is at most the rounded value that `spent_of` shows.
        return budget.spent
    low, high = 0, privacy_accountant.UNIT * 100
    while high - low > 1:  # Bisect for the smallest divergence per unit of order that reaches `wanted`.
        middle = (low + high) // 2
        enough = privacy_accountant.spent_epsilon(budget.delta, _gaussian_divergences(middle)) >= wanted
        low, high = (low, middle) if enough else (middle, high)
    return tuple(map(max, budget.spent, _gaussian_divergences(high)))


def _gaussian_divergences(divergence: int) -> tuple[int, ...]:
    """Return a Gaussian mechanism's Rényi divergence, alpha * `divergence`, for each order alpha that is tracked.

    The orders are those of the privacy accountant. `divergence` is the divergence per unit of order, in fixed point.
    """
    return tuple(order * divergence for order in privacy_accountant.ORDERS)
