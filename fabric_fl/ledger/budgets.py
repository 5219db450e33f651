"""What is spent of a privacy budget, as people read and write it."""

from __future__ import annotations

from fl_chaincode.governance import privacy_accountant
from fl_chaincode.records import Budget


def spent_of(budget: Budget) -> str:
    """Return the epsilon of what is spent, with two decimals, rounded up."""
    whole = -(-budget.used // 10_000)
    return f"{whole // 100}.{whole % 100:02}"


def as_told(budget: Budget, epsilon: float) -> tuple[int, ...]:
    """Return what is spent of a budget if somebody names its epsilon: as one long training over all records has it.

    It is never less than the ledger says.
    """
    wanted = round(epsilon * 10**6)
    if wanted <= -(-budget.used // 10_000) * 10_000:
        return budget.spent
    low, high = 0, privacy_accountant.UNIT * 100
    while high - low > 1:
        middle = (low + high) // 2
        enough = privacy_accountant.used(budget.delta, _evenly(middle)) >= wanted
        low, high = (low, middle) if enough else (middle, high)
    return tuple(map(max, budget.spent, _evenly(high)))


def _evenly(divergence: int) -> tuple[int, ...]:
    return tuple(order * divergence for order in privacy_accountant.ORDERS)
