"""Whether the `len` of a user's own loader counts its batches, which must not be published as its examples."""

from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fabric_fl.learning.own_code.examples import has_false_length, unknown_length

X, Y = np.zeros((5, 2)), np.zeros(5)


class Loader:
    def __init__(self, length, **attributes):
        self.length, self.transform = length, None
        vars(self).update(attributes)

    def __len__(self):
        return self.length

    def __iter__(self):
        pytest.fail("reading could shuffle the user's arrays")


@dataclass
class Pair:
    x: object
    y: object


@pytest.mark.parametrize(
    "attributes",
    [
        {"x": X, "y": Y},
        {"y": Y[:, None], "x": X},
        {"arrays": (X, Y)},
        {"x": X, "classes": np.array([1, 2, 2, 2, 1])},
        {"columns": {"x": X, "y": Y}},
        {"x": X, "labels": [1] * 5},
        {"x": X, "y": pd.Series(Y)},
        {"items": [(X[0], label) for label in (2, 0, 1, 2, 0)]},
    ],
)
def test_columns_with_as_many_rows_as_the_length_are_counted(attributes):
    assert not has_false_length(Loader(5, **attributes))
    assert has_false_length(Loader(2, **attributes))


@pytest.mark.parametrize("record", [(X[0], Y[0]), {"x": X[0], "y": 1}, Pair(X[0], 1)])
def test_a_list_of_records_is_counted(record):
    assert not has_false_length(Loader(4, items=[record] * 4))


@pytest.mark.parametrize(
    "batch",
    [
        *((X, Y), X, [X, Y], {"x": X, "y": Y}, Pair(X, Y), (X.T, Y), (X, "a.npz"), "a.npz", object()),
        *((X, Y, 7), {"x": Y, "y": Y, "size": 5}, [{"x": X[0], "y": 1}] * 5, [Pair(X[0], 1)] * 5, (["a"] * 5, 7)),
        *((0, X), (X, 0.25), {"year": 2010, "rows": pd.DataFrame(X)}),
    ],
)
def test_a_list_of_batches_is_not_counted(batch):
    assert has_false_length(Loader(4, items=[batch] * 4))


@pytest.mark.parametrize(
    "attributes",
    [
        {},
        {"order": np.arange(4)},
        {"order": np.arange(4), "items": [(X, Y)] * 4},
        {"starts": [0, 1, 2, 3], "stops": [1, 2, 3, 5], "x": X},
        {"x": np.stack([X] * 4), "y": np.stack([Y] * 4)},
        {"order": np.arange(4), "xs": [X] * 4, "ys": [Y] * 4},
        {"order": np.arange(4), "xs": [X] * 4},
        {"order": np.arange(4), "x": np.stack([X] * 4), "y": np.stack([Y] * 4)},
        {"order": np.arange(4), "files": ["a.npz"] * 4},
        {"manifest": pd.DataFrame({"file": ["a.npz"] * 4, "rows": [5] * 4})},
        {"manifest": pd.DataFrame({"file": ["a.npz"] * 4, "rows": [5] * 4}), "order": np.arange(4)},
        {"index": pd.DataFrame({"year": 2026, "month": [1, 2, 3, 4], "rows": 5})},
        {"groups": list(pd.DataFrame(np.ones((8, 2))).groupby([1, 2, 3, 4] * 2))},
        {"x": np.stack([X] * 4), "order": [2, 0, 3, 1]},
        {"x": np.stack([X] * 4), "sizes": np.array([5, 5, 5, 3])},
        {"x": np.stack([X] * 4), "sizes": [2, 4, 1, 3], "weights": np.ones(4)},
        {"items": [(X[:3], 3)] + [(X, 5)] * 3},
        {"items": [(Y, 5)] * 4},
        {"items": [(Y, 0.3)] * 3 + [(Y[:2], 0.1)]},
        {"x": np.stack([Y] * 4), "order": [2, 0, 3, 1]},
        {"items": [(X, 5)] * 4},
        {"items": [(X, 5)] * 3 + [(X[:3], 5)]},
        {"ranges": [(0, 5)] * 4},
        {"folder": "data", "means": X[:4], "rows": [5] * 4},
        {"options": {"folder": Path("data")}, "means": X[:4], "rows": [5] * 4},
        {"config": Pair("data", 1), "means": X[:4], "rows": [5] * 4},
        {"site": 1, "means": X[:4], "rows": [5] * 4},
        {"x": X[:4], "y": Y[:4], "last": 2},
        {"folder": Path("data"), "means": X[:4], "rows": [5] * 4},
        {"manifest": pd.DataFrame({"shard": [1, 2, 3, 4], "megabytes": 0.5}), "rows": [5] * 4},
        {"bounds": np.array([[0, 5], [5, 10], [10, 15], [15, 18]]), "sizes": [5, 5, 5, 3]},
        {"shards": [(7, np.arange(5))] * 4},
        {"items": [(np.arange(5), 7)] * 4},
        {"x": X[:4], "y": Y[:4], "test_mask": Y[:4] > 0},
        {"x": X[:4], "y": Y[:4], "held_out": [0, 2]},
        {"table": X[:4], "is_held_out": Y[:4] > 0},
        {"inner": Loader(4, x=X, y=Y)},
    ],
)
def test_a_length_without_evidence_of_records_is_not_believed(attributes):
    assert has_false_length(Loader(4, **attributes))


def test_a_loader_with_keys_is_judged_like_any_other():
    class Columns(Loader):
        def keys(self):
            return ["x", "y"]

    assert not has_false_length(Columns(5, columns={"x": X, "y": Y}))
    assert has_false_length(Columns(2, columns={"x": X, "y": Y}))
    assert has_false_length(Columns(3, columns={"x": X, "y": Y}))


def test_a_loader_that_has_only_a_method_for_its_batches_is_not_counted():
    class Batches:
        def __init__(self):
            self.x, self.y = X, Y

        def __len__(self):
            return 2

    assert has_false_length(Batches())


@pytest.mark.parametrize("lookup", [dict.get, dict.__getitem__])
def test_a_record_with_any_attribute_is_no_data_set(lookup):
    record = type("Record", (dict,), {"__getattr__": lookup})(x=X[0], y=1)

    assert unknown_length([record] * 4) == ""
