"""Random rounding to base 3: no count reveals one or two people, and counts are unbiased."""

import numpy as np
import pandas as pd
import pytest
from studies import schema, tables_of

from fabric_fl.data.counts import count_rounded
from fabric_fl.data.random_rounding import keyed_uniform, round_keeping_nonzero, round_to_base_3


@pytest.mark.parametrize("size", [0, 1, 2, 3, 7, 20])
def test_round_to_base_3_gives_a_neighbouring_multiple_without_bias(size):
    told = [round_to_base_3(size, "smokers", keyed_uniform(bytes([key % 256, key // 256]))) for key in range(6000)]
    assert set(told) <= {size // 3 * 3, -(-size // 3) * 3}
    assert np.mean(told) == pytest.approx(size, abs=0.1)


def test_same_key_and_label_always_round_the_same_way():
    chance = keyed_uniform(b"own")
    assert len({round_to_base_3(7, "smokers", chance) for _ in range(10)}) == 1


def test_round_keeping_nonzero_gives_zero_only_for_an_empty_group():
    assert [round_keeping_nonzero(size, "smokers", keyed_uniform(b"own")) for size in range(4)] == [0, 3, 3, 3]


def test_rounded_counts_include_rare_levels_and_missing_values():
    text = """
columns:
- {name: age, kind: number, low: 0, high: 64}
- {name: ward, kind: category, levels: [north, isle]}
- {name: ill, kind: yes-no}
target: ill
"""
    people = {"age": [10, 64, None] * 10, "ward": ["north"] * 27 + ["isle"] * 3, "ill": ["yes"] * 6 + ["no"] * 24}
    (table,) = tables_of([pd.DataFrame(people)], schema(text))
    told = count_rounded(table, keyed_uniform(b"own"))
    assert told["ward"] == (0, 0, 27, 3)
    assert told["ill"] == (0, 24, 6)
    known = {place: number for place, number in enumerate(told["age"]) if number}
    assert set(known) == {0, 11, 64}  # none, from 10 to 11, and the last cell
    assert set(known.values()) <= {9, 12}
