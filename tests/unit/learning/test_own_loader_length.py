"""Whether the `len` of a user's own loader counts its batches, which must not be published as its examples."""

from dataclasses import dataclass
from itertools import repeat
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


@pytest.mark.parametrize("batch", [(X.T, Y), (np.zeros(40), Y, Y), (np.zeros(40), np.zeros(6), Y)])
def test_batches_with_the_time_first_or_with_offsets_are_not_counted_as_examples(batch):
    assert has_false_length(Loader(batch))


@pytest.mark.parametrize("items", [[(X, Y)] * 3, [(X, Y)] * 5, repeat((X, Y)), [(X, Y)] * 3 + [(X[0], Y[0])]])
def test_batches_are_not_counted_if_the_length_is_inexact_or_the_last_one_is_squeezed(items):
    class Inexact(Loader):
        def __iter__(self):
            return iter(items)

    assert has_false_length(Inexact(None))


@pytest.mark.parametrize("record", [(X[0], Y[0]), {"x": X[0], "id": "ab"}, ({"a": X[0]}, 1), (X[0], Y), [0.5, 1.5]])
def test_records_are_counted(record):
    assert not has_false_length(Loader(record))


@dataclass
class Pair:
    x: object
    y: object


@pytest.mark.parametrize(
    "batch",
    [
        *((X, Y, "a.npz"), (X, Path("a.npz")), (X, "a.npz"), (7, X, Y[:, None]), (X, Y, {"start": 7})),
        *((X, Y, np.ones(3)), (["a"] * 5, Y, 7), Pair(X, Y), (object(), Y), object()),
    ],
)
def test_batches_with_further_parts_or_of_an_own_class_are_not_counted_as_examples(batch):
    assert has_false_length(Loader(batch))


@pytest.mark.parametrize(
    "record", [(X[0], X[1], 1), (X, Y[0], "a.png"), (X, X[0], 1), ("a text", 1), ("a text", "a label"), Pair(X, 1)]
)
def test_records_with_several_inputs_or_with_text_are_counted(record):
    assert not has_false_length(Loader(record))


@pytest.mark.parametrize(("item", "is_false"), [((X, Y), True), ((X[0], 1), False)])
def test_an_iterator_is_judged_by_its_items_and_is_not_used_up(item, is_false):
    class Items(Loader):
        taken = 0

        def __iter__(self):
            return self

        def __next__(self):
            self.taken += 1
            if self.taken > len(self):
                raise StopIteration
            return self.item

    assert has_false_length(items := Items(item)) == is_false
    assert len(list(items)) == 4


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
