"""Sums of devices' updates: exact, independent of order, and robust to a few outliers."""

from __future__ import annotations

import math

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from fabric_fl.devices.sums import ClippedSums, norm_class

LARGEST = 2**31 - 1


def test_the_mean_is_that_of_weighted_updates() -> None:
    sums = ClippedSums(2)
    sums.add(np.array([3, -4], np.int32), 2)
    sums.add(np.array([4, 4], np.int32), 1)

    assert sums.total().tolist() == [10, -4]  # 2·3 + 4 and 2·(-4) + 4
    assert sums.mean().tolist() == [10 / 3, -4 / 3]


def test_wide_updates_are_summed_exactly_beyond_int64_also_beside_ordinary_ones() -> None:
    sums = ClippedSums(2)
    sums.add(np.array([2**44, -1], np.int64), 2**21)
    sums.add(np.array([2**44 - 6, 3], np.int64), 2**21)
    sums.add(np.array([5, 7], np.int32), 2**22)

    assert sums.total().tolist() == [2**66 + 2**23, 2**25]
    assert sums.mean().tolist() == [2**43 + 1, 4]


@given(st.lists(st.integers(-LARGEST, LARGEST), min_size=1, max_size=6))
def test_norm_class_is_the_exact_bit_length_of_the_norm(values: list[int]) -> None:
    squares = sum(value * value for value in values)

    class_ = norm_class(np.array(values, np.int32))

    assert class_ == (0 if not squares else math.isqrt(squares).bit_length())


@given(st.permutations(range(12)), st.integers(0, 5))
def test_the_order_of_arrival_changes_no_bit(order: list[int], seed: int) -> None:
    random = np.random.default_rng(seed)
    updates = [(random.normal(scale=10.0**power, size=5) * 1000).astype(np.int32) for power in np.arange(12) % 5]
    means = []
    for arrival in (range(12), order):
        sums = ClippedSums(5)
        for number in arrival:
            sums.add(updates[number], number + 1)
        means.append(sums.mean().tobytes())

    assert means[0] == means[1]


def test_update_with_an_outlying_norm_is_clipped() -> None:
    sums = ClippedSums(1)
    for value in (5, 6, 7):  # lengths below 8
        sums.add(np.array([value], np.int32), 1)
    sums.add(np.array([-5 * 1024], np.int32), 1)  # below 8192: shortened by 8192 / 16

    assert sums.total().tolist() == [18 - 5120]
    assert sums.mean().tolist() == [(18 - 10) / 4]


def test_fifth_of_malicious_devices_does_not_flip_the_mean() -> None:
    random = np.random.default_rng(3)
    honest = random.normal(1.0, 0.5, size=(80, 50)) * 2**20
    sums = ClippedSums(50)
    for update in honest:
        sums.add(update.astype(np.int32), 1)
    for update in honest[:20]:
        sums.add((-50 * update).astype(np.int32), 1)

    assert (sums.mean() > 0).mean() > 0.95  # the plain mean is below 0 everywhere
    assert (sums.total() < 0).all()
