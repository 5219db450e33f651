"""The privacy cost that the contract charges for noisy training, compared with an independent implementation."""

from __future__ import annotations

import pytest

from fl_chaincode.governance import privacy_accountant

CASES = [
    ("8.198", 1, 5), ("1", 1, 1), ("0.01", 1, 1), ("0.5", 2, 2), ("1.1", 20, 20), ("1.1", 20, 2_000), ("0.8", 100, 100),
    ("2", 3, 6), ("3.5", 50, 500), ("0.3", 10, 10), ("20", 1, 1_000), ("10", 200, 4_000), ("1.5", 1_000, 1_000),
]  # fmt: skip


@pytest.mark.parametrize(("noise", "batches", "steps"), CASES)
def test_costs_are_never_below_those_of_dp_accounting_and_hardly_above(noise: str, batches: int, steps: int) -> None:
    pytest.importorskip("dp_accounting")
    from dp_accounting import GaussianDpEvent, PoissonSampledDpEvent, SelfComposedDpEvent
    from dp_accounting.rdp import RdpAccountant

    accountant = RdpAccountant(privacy_accountant.ORDERS)
    step = GaussianDpEvent(float(noise))
    accountant.compose(SelfComposedDpEvent(step if batches == 1 else PoissonSampledDpEvent(1 / batches, step), steps))
    for cost, expected in zip(privacy_accountant.cost(noise, batches, steps), accountant._rdp, strict=True):
        if cost < privacy_accountant.MAX_INTEGER:
            assert 1e9 * expected * (1 - 1e-12) <= cost <= 1e9 * expected * (1 + 1e-6) + 1


@pytest.mark.parametrize(
    ("epsilon", "delta"), [("3", "0.00001"), ("1", "0.00001"), ("8", "0.001"), ("0.5", "0.000001")]
)
def test_a_budget_promises_no_more_than_dp_accounting_finds(epsilon: str, delta: str) -> None:
    pytest.importorskip("dp_accounting")
    from dp_accounting.rdp import RdpAccountant

    place, limit = privacy_accountant.limit(epsilon, delta)
    accountant = RdpAccountant([privacy_accountant.ORDERS[place]])
    accountant._rdp = accountant._rdp + limit * 1e-9
    assert accountant.get_epsilon(float(delta)) <= float(epsilon) * (1 + 1e-9)
