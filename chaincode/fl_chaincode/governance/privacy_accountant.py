"""The Rényi differential privacy (RDP) accountant for DP-SGD, in reproducible decimal arithmetic.

A training step sums the gradients of a Poisson sample of records, each clipped to L2 norm 1, and adds Gaussian noise
with standard deviation z. Each record is sampled with probability 1/m. The step's privacy loss is its Rényi divergence,
one number for each order. Divergences add up over steps, so a budget stores their sum by order, in whole billionths.

Whether a budget covers the sum is decided at one order, which follows from the budget and not from the spending. So the
guarantee of an unchanged budget holds even if tasks are chosen after earlier results are known. Users are shown the
smallest epsilon that the sum gives at any order (`spent_epsilon`), which does not depend on the budget's epsilon.

Only correctly rounded `decimal` operations are used, so that every organisation gets the same integers. These must
never change, because `audit verify` executes old transactions again.

References:
    Mironov 2017, Rényi Differential Privacy (arXiv 1702.07476).
    Mironov, Talwar and Zhang 2019, Rényi Differential Privacy of the Sampled Gaussian Mechanism (arXiv 1908.10530).
    Canonne, Kamath and Steinke 2020, The Discrete Gaussian for Differential Privacy (arXiv 2004.00010), proposition 12:
        from divergences to epsilon and delta.
    Feldman and Zrnic 2021, Individual Privacy Accounting via a Rényi Filter (arXiv 2008.11193): budgets whose spending
        depends on earlier results.
"""

from collections.abc import Sequence
from decimal import ROUND_CEILING, ROUND_FLOOR, ROUND_HALF_EVEN, Context, Decimal
from functools import lru_cache

from fl_chaincode.canonical import MAX_INTEGER

ORDERS = (2, 3, 4, 5, 6, 8, 10, 12, 16, 20, 26, 34, 48, 72, 128, 256)
UNIT = 10**9  # Divergences and epsilon are counted in billionths.

_EXACT = Context(prec=60, rounding=ROUND_HALF_EVEN, Emin=-(10**9), Emax=10**9)
_ONE = Decimal(1)
_MAX_EPSILON, _MAX_DECIMALS, _MAX_DELTA = Decimal(100), 6, Decimal("0.001")


@lru_cache(256)
def cost(noise: str, batches: int, steps: int) -> tuple[int, ...]:
    """Return the Rényi divergence of `steps` steps of DP-SGD at each order, in billionths.

    Args:
        noise: The noise multiplier (standard deviation divided by the clipping norm), as decimal text.
        batches: The inverse of the sampling rate: a record is in a step with probability 1/batches.
        steps: The number of steps.
    """
    return tuple(
        min(MAX_INTEGER, _renyi_divergence_at_order(order, Decimal(noise), batches, steps)) for order in ORDERS
    )


def _renyi_divergence_at_order(order: int, noise: Decimal, batches: int, steps: int) -> int:
    """Return the Rényi divergence of `steps` steps of DP-SGD at one order, in billionths, rounded up.

    Each step is the sampled Gaussian mechanism, with the noise multiplier `noise` and the sampling rate 1/`batches`.
    """
    c = _EXACT
    twice_variance = c.multiply(Decimal(2), c.multiply(noise, noise))
    if batches == 1:
        return _round_to_int(c.divide(Decimal(UNIT * steps * order), twice_variance), ROUND_CEILING)
    # One step costs ln(A) / (order - 1), where A is a sum over k (Mironov, Talwar and Zhang 2019):
    # C(order, k) * (batches - 1)^(order - k) * exp(k * (k - 1) / (2 * noise^2)) / batches^order.
    # In term k of the sum, `binomial` is C(order, k), and `without` is (batches - 1)^(order - k).
    total, binomial, without = Decimal(0), 1, (batches - 1) ** order
    for k in range(order + 1):
        term = c.multiply(Decimal(binomial * without), c.exp(c.divide(Decimal(k * (k - 1)), twice_variance)))
        total = c.add(total, term)
        binomial = binomial * (order - k) // (k + 1)
        without //= batches - 1
    divergence = c.ln(c.divide(total, Decimal(batches**order)))
    return _round_to_int(c.divide(c.multiply(Decimal(UNIT * steps), divergence), Decimal(order - 1)), ROUND_CEILING)


@lru_cache(256)
def limit(epsilon: str, delta: str) -> tuple[int, int]:
    """Return the limit that an (epsilon, delta) privacy budget sets on the Rényi divergence that may be spent.

    Returns:
        The index in `ORDERS` of the one Rényi order at which the budget is checked, and the largest divergence allowed
        at that order, in billionths. It is the order with the largest ratio of allowed divergence to order.
    """
    epsilon_units = _round_to_int(_EXACT.multiply(Decimal(UNIT), Decimal(epsilon)), ROUND_FLOOR)
    limits = [epsilon_units + offset for offset in _conversion_offsets(delta)]
    # The divergence of Gaussian noise is proportional to the order, so the largest limit / order allows the most
    # steps, at least without sampling. The loop compares these ratios without dividing.
    best = 0
    for index, order in enumerate(ORDERS):
        if limits[index] * ORDERS[best] > limits[best] * order:
            best = index
    return best, max(0, limits[best])


@lru_cache(256)
def _conversion_offsets(delta: str) -> tuple[int, ...]:
    """Return, for each Rényi order, the largest allowed divergence minus epsilon, in billionths.

    These offsets convert between Rényi and (epsilon, delta) differential privacy. Most are negative.
    """
    c, offsets = _EXACT, []
    for order in ORDERS:
        first = c.divide(c.ln(c.multiply(Decimal(delta), Decimal(order))), Decimal(order - 1))
        second = c.ln(c.subtract(_ONE, c.divide(_ONE, Decimal(order))))
        offsets.append(_round_to_int(c.multiply(Decimal(UNIT), c.subtract(first, second)), ROUND_FLOOR))
    return tuple(offsets)


def is_valid_budget(epsilon: str, delta: str) -> bool:
    """Return whether 0 < epsilon <= 100 (six decimals at most), 0 < delta <= 0.001, and they allow any spending."""
    value, decimals = Decimal(epsilon), len(epsilon.partition(".")[2].rstrip("0"))
    if not 0 < value <= _MAX_EPSILON or decimals > _MAX_DECIMALS or not 0 < Decimal(delta) <= _MAX_DELTA:
        return False
    return limit(epsilon, delta)[1] > 0


def compose(spent: Sequence[int], more: Sequence[int], times: int = 1) -> tuple[int, ...]:
    """Compose privacy costs: return the Rényi divergences `spent + times * more`, one for each order."""
    return tuple(min(MAX_INTEGER, before + times * other) for before, other in zip(spent, more, strict=True))


def fits(epsilon: str, delta: str, spent: Sequence[int]) -> bool:
    """Return whether the spent Rényi divergences stay within an (epsilon, delta) privacy budget."""
    index, allowed = limit(epsilon, delta)
    return spent[index] <= allowed


def spent_epsilon(delta: str, spent: Sequence[int]) -> int:
    """Convert spent Rényi divergences, one for each order, to the smallest epsilon at this delta, in millionths.

    The result does not depend on the epsilon of the privacy budget.
    """
    if not any(spent):
        return 0
    epsilon = min(divergence - offset for divergence, offset in zip(spent, _conversion_offsets(delta), strict=True))
    return max(1, -(-epsilon * 10**6 // UNIT))


def _round_to_int(value: Decimal, rounding: str) -> int:
    return int(value.to_integral_value(rounding=rounding, context=_EXACT))
