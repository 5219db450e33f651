"""Whether the `len` of a user's own loader counts its batches, which must not be published as its examples."""

from pathlib import Path

import numpy as np
import pytest

from fabric_fl.learning.own_code.examples import has_false_length
from fabric_fl.learning.own_code.loader_copy import copy_to_read

X, Y = np.zeros((5, 2)), np.zeros(5)


class Loader:
    def __init__(self, item):
        self.item, self.generator, self.order = item, np.random.default_rng(0), np.arange(4)

    def __len__(self):
        return len(self.order)

    def __iter__(self):
        self.generator.shuffle(self.order)
        return (self.item for _ in self.order)


@pytest.mark.parametrize(
    "batch", [(X, Y), X, [X], {"x": X, "y": Y, "id": ["a"] * 5}, ({"a": X}, Y), ([X, X], Y), (X, Y, None)]
)
def test_batches_are_not_counted_as_examples(batch):
    assert has_false_length(Loader(batch))


@pytest.mark.parametrize("record", [(X[0], Y[0]), {"x": X[0], "id": "ab"}, ({"a": X[0]}, 1), (X[0], Y), [0.5, 1.5]])
def test_records_are_counted(record):
    assert not has_false_length(Loader(record))


@pytest.mark.parametrize(
    "batch", [(X, Y, "a.npz"), (X, Path("a.npz")), (7, X, Y), {"x": X, "y": Y, "part": np.int64(7)}]
)
def test_batches_with_a_name_or_a_number_are_not_counted_as_examples(batch):
    assert has_false_length(Loader(batch))


@pytest.mark.parametrize("record", [(X[0], X[1], 1), (X, Y[0], "a.png"), ("a sentence", 1), ("a sentence", "a label")])
def test_records_with_several_inputs_or_with_text_are_counted(record):
    assert not has_false_length(Loader(record))


def test_the_loader_keeps_its_generator_and_its_order():
    loader = Loader((X, Y))

    has_false_length(loader)

    assert loader.order.tolist() == [0, 1, 2, 3]
    assert loader.generator.random() == np.random.default_rng(0).random()


def test_a_loader_that_cleans_up_is_neither_copied_nor_counted():
    ended = []

    class Cleaning(Loader):
        def __del__(self):
            ended.append(True)

    assert has_false_length(loader := Cleaning((X[0], Y[0])))
    assert (ended, len(loader)) == ([], 4)


def test_a_large_array_is_not_copied():
    loader = Loader(np.zeros(2**22))

    assert copy_to_read(loader).item is loader.item
