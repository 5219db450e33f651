"""The guard under masks: what a trainer publishes, its verdict, and the shortened update, worked out by hand."""

from dataclasses import replace

import numpy as np
import pytest

from fabric_fl.aggregation import Tensors
from fabric_fl.aggregation.errors import NotFiniteError
from fabric_fl.aggregation.magnitudes import MaskedGuard, MeasuredUpdate, first_lengths
from fl_chaincode.records import Lengths
from fl_chaincode.specification import GuardSpec, QuantisationSpec

GUARD, STEPS = GuardSpec(3, first=(100, 100), statistics=(1,)), QuantisationSpec(0, 1000, wide="all")
JOINED = {"A": (9, 9), "B": (9, 9), "C": (9, 9), "D": (7, 7)}
"""Magnitudes of 7, 9, 13 and 15 stand for lengths of 8, 16, 64 and 128."""


def update(trained, running=0.0):
    return Tensors.in_order([("w", np.float32(trained)), ("running_var", np.float32([running]))])


def guard(spec=GUARD, before=None, **examples):
    return MaskedGuard(spec, 0, dict.fromkeys(JOINED, 10) | examples, before or first_lengths(spec, JOINED))


@pytest.mark.parametrize(
    ("delta", "quantisation", "norm", "magnitudes"),
    [
        (update([0, 0]), STEPS, None, (0, 0)),
        (update([3, 4], 12), STEPS, None, (8, 5)),  # 169 and 25
        (update([3, 4], 12), replace(STEPS, f=2), None, (12, 9)),
        (update([300, 400]), QuantisationSpec(0, 1000), "5", (5, 5)),
        (update([300, 400]), QuantisationSpec(0, 4), None, (6, 6)),  # It is clipped to 4 and 4.
    ],
)
def test_magnitudes_are_the_bit_lengths_of_the_sums_of_squares_within_the_bounds(delta, quantisation, norm, magnitudes):
    assert MeasuredUpdate(delta, GUARD, quantisation, norm).magnitudes == magnitudes


def test_an_update_is_shortened_beyond_three_usual_lengths_of_all_trainers():
    assert guard().verdict("A", (12, 12)) is None  # 45
    assert guard().verdict("A", (13, 13)) == ((16, 16), 400)
    assert guard(A=20).verdict("A", (13, 13)) is None


def test_one_factor_brings_both_lengths_down_to_the_limit():
    measured = MeasuredUpdate(update([30, 40], 120), GUARD, STEPS, None)

    assert measured.shortened((13, 25)).flat().tolist() == pytest.approx([3, 4, 12])
    assert measured.shortened((65, 5)).flat().tolist() == pytest.approx([3, 4, 12])


def test_no_magnitude_of_the_present_round_changes_anothers_verdict_but_all_count_for_the_next_model():
    raised = guard().after(dict.fromkeys("ABC", (15, 15)))

    assert raised == Lengths((128, 128), {}, {}, JOINED | dict.fromkeys("ABC", (15, 15)), dict.fromkeys("ABC", 800))
    assert guard(before=raised).after(dict.fromkeys("ABC", (15, 15))).shortened is None


def test_a_task_from_zeros_shortens_only_an_update_with_a_value_beyond_the_ordinary_bound():
    spec = GuardSpec(3, first=(0, 0), only="wide")
    within, beyond = (MeasuredUpdate(update([size, 0]), spec, STEPS, None).magnitudes for size in (1000, 1001))

    assert (within, beyond) == ((20, 20), (20, 20, 1))
    assert guard(spec).verdict("A", within) is None
    assert guard(spec).verdict("A", beyond).limit == (16, 16)


@pytest.mark.parametrize("value", [np.nan, np.inf, -np.inf])
def test_an_update_that_is_not_finite_is_neither_measured_nor_shortened(value):
    with pytest.raises(NotFiniteError, match="w holds NaN or infinity"):
        MeasuredUpdate(update([1, value]), GUARD, STEPS, None)
