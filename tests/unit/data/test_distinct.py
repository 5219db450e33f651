"""Counting finds the same values as sorting."""

import numpy as np
import pytest

from fabric_fl.data.distinct import distinct


def columns(kind):
    lowest, highest = np.iinfo(kind).min, np.iinfo(kind).max
    random = np.random.default_rng(1)
    yield from ([], [lowest], [lowest, lowest], [highest, lowest], [lowest + 1, lowest], [lowest + 1, highest])
    for low, high in (-5, 5), (-127, 127), (highest - 9, highest), (lowest, lowest + 9), (lowest, highest):
        column = random.integers(low, high, 300, endpoint=True)
        yield column
        yield np.where(random.random(300) < 0.2, lowest, column)


@pytest.mark.parametrize("kind", [np.int8, np.int16, np.int32, np.int64])
def test_counting_agrees_with_sorting_also_with_missing_and_extreme_values(kind):
    for given in columns(kind):
        column = np.array(given, kind)
        values, places, counts = np.unique(column, return_inverse=True, return_counts=True)
        counted = distinct(column)
        assert counted.values.dtype == kind
        assert counted.values.tolist() == column[counted.rows].tolist() == values.tolist()
        assert counted.counts.tolist() == counts.tolist()
        assert counted.places.tolist() == places.tolist()
