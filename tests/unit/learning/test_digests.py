"""The digests of examples. Private folders keep hashes of them, so whole arrays must give those of single examples."""

import hashlib
import struct
from decimal import Decimal

import numpy as np
import pandas as pd
import pytest

from fabric_fl.learning.datasets import digests
from fabric_fl.learning.library_lookup import CONTAINERS
from fabric_fl.learning.own_code.examples import example_digests

X = np.random.default_rng(0).normal(size=(5, 3))
CELLS = {
    "float": [0.1, -0.0, np.nan, 1e300, 0.0],
    "int": [2**53 + 2**29 + 1, -1, 0, 7, 2**63 - 1],  # Through float64, the first would be rounded twice.
    "huge": [2**63, -1, 2**70, 0, 1],
    "bool": [True, False, True, True, False],
    "text": ["a", "it's", "", "Tromsø", "b\0"],
    "gaps": ["a", np.nan, None, pd.NA, 3],
    "other": [Decimal("1.5"), np.float32(2), np.True_, [1, 2], pd.Timestamp("2020-01-01")],
}
FRAME = pd.DataFrame({name: pd.Series(cells, dtype=object) for name, cells in CELLS.items()})


def test_a_digest_is_that_of_float32_numbers_and_of_the_repr_of_texts():
    table = pd.DataFrame({"age": [62], "town": ["York"], "dose": [-0.0]})

    expected = hashlib.sha256(struct.pack("=f", 62) + b"'York'" + struct.pack("=ff", 0, 1))

    assert example_digests({"y": np.array([True]), "x": table}) == [expected.digest()]


@pytest.mark.parametrize("chunk", [4, 1000])
@pytest.mark.parametrize(
    "data",
    [
        (np.asfortranarray(X), np.arange(5)),
        (X.reshape(5, 1, 3), np.zeros((5, 0)), 1j * X),
        {"y": np.zeros(5), 1: {"b": X, "a": X[:, 0] > 0}, "option": 3},
        [pd.DataFrame(X), pd.Series(CELLS["text"]), np.array(CELLS["text"])],
        (FRAME, FRAME["float"], pd.Series(pd.date_range("2020-01-01", periods=5))),
        FRAME.to_numpy()[:, :6].reshape(5, 2, 3),
    ],
    ids=["pair", "shapes", "dict", "texts", "cells", "nested cells"],
)
def test_whole_arrays_give_the_digests_of_their_single_examples(monkeypatch, data, chunk):
    monkeypatch.setattr(digests, "_CHUNK_VALUES", chunk)

    found = example_digests(data)

    assert len(set(found)) == 5
    assert found == digests.digests_of(CONTAINERS.examples(data, 5))


def test_an_array_of_unknown_objects_has_no_digests():
    assert example_digests((X, np.array([object()] * 5))) is None
