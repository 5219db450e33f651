"""A program's arrays, Keras 2 models and data are treated as earlier releases treated them."""

import pytest
from objects import ROWS
from release_variants import variants
from released_objects import RELEASED, check_row, expected, recorded, rows_of

OWN = rows_of("numpy", "keras2")
IN_CI = ("numpy/list", "keras2/own fit", "keras2/fit on COO, steps", "keras2/fit on Sequence, steps")


@pytest.mark.tff
@pytest.mark.parametrize("row", variants(OWN, in_ci=IN_CI))
def test_a_row_ends_as_in_an_earlier_release(row):
    check_row(row, OWN, IN_CI)


def test_each_release_since_0_7_0_has_each_row_and_each_row_must_reach_its_end():
    for backup in RELEASED.glob("*/backup.json"):
        assert recorded(backup.parent.name).keys() == ROWS.keys()
    assert all(expected(row)[-1].startswith("5 afterwards") for row in ROWS)
