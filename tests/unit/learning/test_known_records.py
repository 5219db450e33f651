"""A held-out record stays held out after its columns were rescaled, reordered or joined by new records."""

import numpy as np
import pandas as pd
import pytest
from network_in_memory import NAMES, network_in_memory

from fabric_fl.learning import describe_mlp
from fabric_fl.learning.datasets.holdout import HoldoutFraction, HoldoutMemory
from fabric_fl.learning.own_code.examples import holdout_mask
from hlf.osutil.json_files import DamagedFileError

X = np.random.default_rng(0).normal(size=(400, 3))
Y = np.random.default_rng(1).integers(0, 2, 400)
SORTED = np.sort(Y)


@pytest.fixture
def held(tmp_path):
    return lambda x, y, share=0.2: HoldoutFraction(share, HoldoutMemory(tmp_path)).holdout_mask([(x, y)])


def test_rescaled_records_keep_their_side_also_beside_new_ones_and_in_a_later_order(held):
    first = held(X[:300], Y[:300])
    scaled = held(X / 1.01, Y)
    order = np.random.default_rng(2).permutation(400)

    assert 30 < first.sum() < 90
    assert scaled[:300].tolist() == first.tolist()
    assert held(X[order] / 1.01, Y[order]).tolist() == scaled[order].tolist()
    assert held(X[order] * 3, Y[order]).tolist() == scaled[order].tolist()
    assert held(X[:300], Y[:300]).tolist() == first.tolist()


@pytest.mark.parametrize("last", [Y, X[:, 0] ** 2, np.array(["ill", None])[Y]], ids=["labels", "numbers", "texts"])
def test_the_records_of_a_single_table_keep_their_side_after_a_rescaling(tmp_path, last):
    table = pd.DataFrame(X).assign(last=last)
    scaled = table.apply(lambda column: column / 1.01 - 3 if column.dtype == float else column)

    first, second = (
        holdout_mask(each, HoldoutFraction(0.2, HoldoutMemory(tmp_path))) for each in (table[:300], scaled)
    )

    assert 30 < first.sum() < 90
    assert second[:300].tolist() == first.tolist()


def test_a_larger_share_of_rescaled_records_includes_the_smaller_one(held):
    first = held(X, Y)
    assert held(X + 1, Y, 0.4)[first].all()


def test_known_records_follow_their_values_in_a_table_that_is_sorted_by_label(held):
    zeros = int((SORTED == 0).sum())
    order = np.concatenate([np.arange(zeros)[::-1], np.arange(zeros, 400)[::-1]])
    first = held(X, SORTED)

    assert held(X[order], SORTED).tolist() == first[order].tolist()


def test_a_new_record_does_not_take_the_place_of_one_that_has_only_moved(held):
    labels = np.zeros(300, int)
    held(X[:300], labels)

    assert held(X[100:], labels).tolist() == HoldoutFraction(0.2).holdout_mask([(X[100:], labels)]).tolist()


def test_growing_data_leave_one_file(held, tmp_path):
    for count in (100, 200, 400):
        held(X[:count], Y[:count])
    (file,) = tmp_path.glob(".records-*")
    assert file.stat().st_size == 16 * 401

    file.write_bytes(b"torn")
    with pytest.raises(DamagedFileError, match="damaged"):
        held(X, Y)


def test_a_built_in_trainer_splits_as_in_the_earlier_task(tmp_path):
    def counts(task, factor):
        network["North"].create_task(task, describe_mlp([3, 1]), rounds=1)
        network.train(task, dict.fromkeys(NAMES, (X * factor, Y)), holdout=0.2)
        return [reveal.num_examples for _, reveal in network["North"].ledger.updates(task, 1)]

    with network_in_memory(tmp_path, []) as network:
        assert counts("first", 1) == counts("second", 1.01) == counts("third", 0.97)
