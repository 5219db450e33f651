"""Copies of records in a task with noise, with TensorFlow Federated's datasets."""

from functools import partial

import numpy as np
import pytest
from copied_data import COPIES, CopyChecks, X, Y, train_with_noise

from fabric_fl.learning import DataError
from fabric_fl.learning.tff.reseeding import DatasetGraph
from fabric_fl.learning.tff.runtime import tensorflow

pytestmark = pytest.mark.tff


@pytest.fixture
def tf():
    return tensorflow()


@pytest.fixture
def records(tf):
    return tf.data.Dataset.from_tensor_slices({"x": X[:60], "y": Y[:60]})


@pytest.fixture
def train_on(tmp_path, tf):
    model = tf.keras.Sequential([tf.keras.layers.Dense(2, "softmax", input_shape=(4,))])
    return partial(train_with_noise, tmp_path, model, fields={"loss": "sparse_categorical_crossentropy"})


@pytest.fixture
def train(train_on, tf):
    return lambda data, **options: train_on(tf.data.Dataset.from_tensor_slices(data).shuffle(9).batch(16), **options)


@pytest.mark.release
class TestDatasets(CopyChecks):
    pass


def test_a_pipeline_that_repeats_is_refused_even_if_it_takes_no_more_than_was_declared(train_on, records):
    with pytest.raises(DataError, match="has a dataset that repeats its records") as raised:
        train_on(records.repeat(5).shuffle(300).take(60).batch(16))

    assert "`epochs`" in raised.value.remedy


def test_the_first_pass_of_a_repeat_trains_although_some_rows_are_equal(train_on, tf):
    rows = np.arange(60) % 50
    data = tf.data.Dataset.from_tensor_slices((X[rows], Y[rows])).repeat().batch(13).take(4)

    assert train_on(data, declared=(X[rows], Y[rows])) == []


def test_a_repeat_without_evident_copies_gets_a_warning(train_on, tf):
    data, rows = tf.data.Dataset, np.arange(60) % 58
    features = data.from_tensor_slices(X[rows])
    labelled = data.range(2).flat_map(
        lambda label: data.zip(features.shard(2, label), data.from_tensors(label).repeat())
    )

    (warning,) = train_on(labelled)

    assert "has a dataset with `repeat`" in warning


def test_a_repeat_of_altered_copies_beyond_the_declaration_is_refused(train_on, records, tf):
    altered = records.repeat(2).map(lambda row: row | {"x": row["x"] + tf.random.normal([4])})

    with pytest.raises(DataError, match="has a dataset that repeats its records"):
        train_on(altered)


def test_records_that_two_local_clients_share_are_copies(train_on, records):
    rows = COPIES["oversampled"]

    with pytest.raises(DataError, match="has 126 examples, of which only 60 differ"):
        train_on({"ward": records, "laboratory": (X[rows], Y[rows])})


def test_a_repeat_is_found_anywhere_in_a_pipeline_unless_it_copies_no_record(tf, records):
    data = tf.data.Dataset
    halves = [records.shard(2, 0), records.shard(2, 1)]
    turns = data.range(2).repeat(30)
    repeating = {
        "endless": records.repeat().take(61),
        "in batches": records.repeat().batch(16).take(4),
        "shuffled across passes": records.repeat().shuffle(100).take(10),
        "before the first pass": records.repeat(2).repeat().take(60),
        "interleaved": data.range(2).interleave(lambda number: records.shard(2, number).repeat(2)),
        "by label": records.flat_map(lambda row: data.from_tensors(row).repeat(1 + 4 * row["y"])),
        "balanced": data.sample_from_datasets([records.take(5).repeat(), records.skip(5)]).take(60),
        "fused": data.apply(records, tf.data.experimental.shuffle_and_repeat(10, 2)),
        "copies in turn": data.choose_from_datasets([halves[0].repeat(2), halves[1]], turns),
        "selector as records": data.choose_from_datasets([turns, turns], turns),
    }
    single = {
        "plain": records.shuffle(60).batch(8),
        "first pass": records.shuffle(60).repeat().map(lambda row: row).batch(15).take(4).shuffle(4),
        "one epoch": records.repeat(1),
        "one epoch for each client": data.range(2).interleave(lambda number: records.shard(2, number).repeat(1)),
        "constant weight": data.zip(records, data.from_tensors(1.0).repeat()),
        "mixed": data.sample_from_datasets([records.take(5), records.skip(5)]),
        "in turn": data.choose_from_datasets(halves, turns),
        "in turn until one ends": data.choose_from_datasets(halves, data.range(2).repeat().take(99)),
    }

    assert [name for name, each in (repeating | single).items() if DatasetGraph(each).has_repeat] == list(repeating)
