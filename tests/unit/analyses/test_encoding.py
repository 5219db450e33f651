"""Integers encoded as digits: the total of a round is exact, and does not reveal each member's part."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fabric_fl.analyses import encoding


@given(
    st.lists(st.integers(-(1 << 90), 1 << 90), min_size=1, max_size=32),
    st.integers(0, 1 << 32),
)
def test_the_mean_of_digits_in_float32_is_the_exact_total(parts, seed):
    generator = np.random.default_rng(seed)
    sent = [
        encoding.digits(np.array([part], object), 12, generator.integers(0, 256, (1, 11)).astype(np.uint8))
        for part in parts
    ]
    model = (sum(sent) / len(parts)).astype(np.float32)
    assert encoding.totals(model, len(parts), 12).tolist() == [sum(parts)]


@given(st.lists(st.integers(-(1 << 56), 1 << 56), min_size=1, max_size=32))
def test_totals_of_eight_digits_are_exact_in_int64(parts):
    model = (sum(encoding.digits(np.array([part]), 8) for part in parts) / len(parts)).astype(np.float32)
    assert encoding.totals(model, len(parts), 8).tolist() == [sum(parts)]


def test_secret_byte_is_added_above_a_digit_and_subtracted_from_the_next():
    # 1000 = 232 + 3 * 256
    assert encoding.digits(np.array([1000]), 3).tolist() == [232, 3, 0]
    assert encoding.digits(np.array([1000]), 3, np.array([[5, 7]], np.uint8)).tolist() == [
        232 + 256 * 5,
        (3 - 5) % 256 + 256 * 7,  # 3 - 5 is 254 and -1 above it
        -1 - 7,
    ]


def test_a_total_beyond_its_digits_is_refused():
    with pytest.raises(OverflowError, match="too large"):
        encoding.digits(np.array([1 << 40]), 3)


def test_fixed_point_steps_round_to_nearest_and_convert_back():
    values = np.array([0.1, -1e6, 3.5, 2.0**60])
    steps = encoding.steps(values, 40)
    assert steps.tolist() == [109951162778, -1000000 << 40, 7 << 39, 1 << 100]
    assert encoding.from_steps(steps, 40).tolist()[1:] == values.tolist()[1:]
