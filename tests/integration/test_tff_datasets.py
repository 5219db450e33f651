"""TFFTrainer with tf.data data sets, ClientData and sequence models."""

from dataclasses import replace

import numpy as np
import pytest
from tff_tasks import task_of

from fabric_fl.learning import DataError, ModelError, TFFTrainer, describe_keras_model
from fabric_fl.learning.tff.datasets import Dataset
from fabric_fl.learning.tff.runtime import tensorflow

pytestmark = pytest.mark.tff

COUNT = 40
CLASSES = "sparse_categorical_crossentropy_from_logits"


@pytest.fixture(scope="module")
def tf():
    return tensorflow()


@pytest.fixture(scope="module")
def line(tf):
    """A model in which each of the `records` moves only a weight of its own."""
    layer = tf.keras.layers.Dense(1, use_bias=False, kernel_initializer="zeros", input_shape=(COUNT,))
    return describe_keras_model(tf.keras.Sequential([layer]), "mean_squared_error")


@pytest.fixture
def records(tf):
    return tf.data.Dataset.from_tensor_slices((np.eye(COUNT, dtype="f4"), np.ones((COUNT, 1), "f4")))


def moved(trainer, line, seed=1):
    """Return the records that a round has trained on."""
    return set(np.flatnonzero(trainer.train(task_of(line), line.initial, seed).delta.flat()))


def drawing(tf, records):
    flip = tf.keras.layers.RandomFlip("horizontal")
    return {
        "shuffle and take": records.shuffle(COUNT).take(8),
        "a shuffle with a seed": records.shuffle(COUNT, seed=1).take(8).batch(4),
        "noise, in parallel": records.map(lambda x, y: (x + tf.random.normal((COUNT,)), y), tf.data.AUTOTUNE),
        "a Keras layer": records.map(lambda x, y: (flip(x[None, :, None], training=True)[0, :, 0], y)),
        "a mixture": tf.data.Dataset.sample_from_datasets([records.take(20), records.skip(20)]),
    }


def test_a_datasets_random_draws_depend_only_on_the_seed_also_after_a_restart(tf, records):
    restarted = drawing(tf, records)
    for name, dataset in drawing(tf, records).items():
        source = Dataset(dataset)
        first, second, again = (source.read(seed, 1, None, None).x for seed in (1, 2, 1))

        assert source.can_vary, name
        assert not np.array_equal(first, second), name
        np.testing.assert_array_equal(first, again, name)
        np.testing.assert_array_equal(first, Dataset(restarted[name]).read(1, 1, None, None).x, name)


@pytest.mark.parametrize("freeze", ["one order", "cache"])
def test_a_frozen_split_of_a_dataset_stays_the_same_for_every_seed(records, freeze):
    mixed = records.shuffle(COUNT, reshuffle_each_iteration=freeze == "cache")
    mixed = mixed.cache() if freeze == "cache" else mixed
    expected = {int(x.argmax()) for x, _ in list(mixed.as_numpy_iterator())[:10]}
    source = Dataset(mixed.take(10).shuffle(10))

    assert [set(source.read(seed, 1, None, None).x.argmax(axis=1)) for seed in (1, 2)] == [expected] * 2


def test_each_round_trains_on_another_sample(records, line):
    trainer = TFFTrainer(records.shuffle(COUNT).take(8).batch(8))
    rounds = [moved(trainer, line, seed) for seed in (1, 2, 3, 1)]
    trainer.close()

    assert [len(seen) for seen in rounds] == [8] * 4
    assert len(set.union(*rounds)) > 12
    assert rounds[0] == rounds[3]


def test_a_dataset_that_can_be_read_only_once_trains_with_one_warning(tf, records, line, caplog):
    once = iter(list(records.take(8).as_numpy_iterator()))
    dataset = tf.data.Dataset.from_generator(lambda: once, output_signature=records.element_spec)
    trainer = TFFTrainer(dataset, path="in-process")

    assert [moved(trainer, line, seed) for seed in (1, 2)] == [set(range(8))] * 2
    assert caplog.text.count("can be read only once") == 1


def test_an_endless_dataset_is_rejected_before_it_is_read(records):
    for endless in (records.repeat(), records.repeat().filter(lambda x, y: y[0] > 0).batch(4)):
        with pytest.raises(DataError, match="never ends") as error:
            TFFTrainer(endless)
        assert ".take(n)" in error.value.remedy
    TFFTrainer(records.repeat().filter(lambda x, y: y[0] > 0).take(100))


def test_an_endless_generator_is_stopped_at_the_limit_of_the_task(tf, records, line):
    def endless():
        while True:
            yield np.zeros(COUNT, "f4"), np.zeros(1, "f4")

    trainer = TFFTrainer(tf.data.Dataset.from_generator(endless, output_signature=records.element_spec))
    with pytest.raises(DataError, match="more than the 100 examples"):
        trainer.check(task_of(line, max_examples=100), line.initial)


def test_weights_in_a_mapping_count_and_other_keys_are_named(records, line, caplog):
    weighted = records.take(2).map(lambda x, y: {"x": x, "y": y, "sample_weight": 1 + 8 * x[1:2], "ward": y})
    update = TFFTrainer(weighted.batch(2), path="in-process").train(task_of(line, epochs=1), line.initial, 1)

    assert -update.delta.flat()[:2] == pytest.approx([0.1, 0.9])  # 0.1 * 2 * weight / 2 examples
    assert "ward" in caplog.text


def test_only_scaffold_replaces_a_batch_size_that_nobody_has_named_and_warns_of_that(records, line, caplog):
    task = replace(task_of(line), batch_size=16)
    for size, algorithm in ((8, None), (16, "scaffold"), (20, "scaffold")):
        TFFTrainer(records.batch(size)).check(replace(task, algorithm=algorithm), line.initial)

    assert [record.getMessage().partition(" [")[0] for record in caplog.records] == [
        "the dataset has batches of 20, but scaffold needs the task's `batch_size` of 16"
    ]


def test_a_share_holds_out_the_same_records_of_arrays_and_of_a_shuffled_dataset(records, line):
    arrays = np.eye(COUNT, dtype="f4"), np.ones((COUNT, 1), "f4")
    trainers = [TFFTrainer(data, 0.25, path="in-process") for data in (arrays, records.shuffle(COUNT).batch(8))]
    trained = [moved(trainer, line, seed) for trainer in trainers for seed in (1, 2)]

    assert all(seen == trained[0] for seen in trained)
    for trainer in trainers:
        held_out = set(np.flatnonzero(trainer.holdout_gradient(task_of(line), line.initial).flat()))
        assert held_out == set(range(COUNT)) - trained[0] != set()


def test_no_share_is_held_out_of_an_augmented_dataset(tf, records, line):
    trainer = TFFTrainer(drawing(tf, records)["noise, in parallel"], 0.25, path="in-process")
    with pytest.raises(DataError, match="no share of it can be held out"):
        trainer.check(task_of(line), line.initial)


def test_batches_of_different_lengths_are_rejected_with_the_advice_to_pad(tf):
    layers = tf.keras.layers
    model = tf.keras.Sequential([layers.InputLayer((None,), dtype="int32"), layers.Embedding(3, 2), layers.GRU(2)])
    described = describe_keras_model(model, CLASSES)
    texts = tf.data.Dataset.range(8).map(lambda row: (tf.ones(2 + row // 4, tf.int32), row % 2))
    with pytest.raises(DataError, match=r"different shapes: \[2\] and \[3\]") as error:
        TFFTrainer(texts.padded_batch(4)).check(task_of(described), described.initial)
    assert "padded_shapes" in error.value.remedy


def sentences(count):
    random = np.random.default_rng(0)
    words = random.integers(1, 6, (count, 7)).astype("i4")
    words[np.arange(7) > random.integers(1, 6, (count, 1))] = 0
    return words[:, :-1], words[:, 1:]


def test_padding_is_neither_learnt_nor_measured(tf):
    layers, (x, y) = tf.keras.layers, sentences(16)
    tf.keras.utils.set_random_seed(0)
    model = tf.keras.Sequential(
        [layers.InputLayer((6,), dtype="int32"), layers.Embedding(6, 4, mask_zero=True), layers.Dense(6)]
    )
    described = describe_keras_model(model, CLASSES)
    task = task_of(described, epochs=1, batch_size=16)
    trainer = TFFTrainer((x, y), holdout=(x, y))
    model.compile(tf.keras.optimizers.SGD(0.1), tf.keras.losses.SparseCategoricalCrossentropy(True), ["accuracy"])

    assert trainer.evaluate(task, described.initial) == pytest.approx(model.evaluate(x, y, verbose=0, return_dict=True))
    model.train_on_batch(x, y)
    update = trainer.train(task, described.initial, 1).delta.arrays()
    for first, delta, last in zip(described.initial.tensors.arrays(), update, model.get_weights(), strict=True):
        np.testing.assert_allclose(first - delta, last, atol=1e-6)


def test_a_stateful_model_trains_as_in_keras_and_is_scored_on_any_number_of_examples(tf, caplog):
    layers, (x, y) = tf.keras.layers, sentences(19)
    embedding = layers.Embedding(6, 4, batch_input_shape=(8, None))
    model = tf.keras.Sequential([embedding, layers.GRU(3, return_sequences=True, stateful=True), layers.Dense(6)])
    described = describe_keras_model(model, CLASSES)
    task = task_of(described, epochs=1)
    trainer = TFFTrainer((x, y), holdout=(x[:5], y[:5]))
    model.compile(tf.keras.optimizers.SGD(0.1), tf.keras.losses.SparseCategoricalCrossentropy(True))
    model.reset_states()

    np.testing.assert_allclose(trainer.holdout_answers(task, described.initial)[0], model(x[:8])[:5], atol=1e-6)
    model.reset_states()
    model.fit(x[:16], y[:16], batch_size=8, shuffle=False, verbose=0)
    for _ in range(2):  # each round begins with an empty state
        update = trainer.train(task, described.initial, 1).delta.arrays()
        for first, delta, last in zip(described.initial.tensors.arrays(), update, model.get_weights(), strict=True):
            np.testing.assert_allclose(first - delta, last, atol=1e-6)
    assert "does not train on 3 of the examples" in caplog.text
    with pytest.raises(ModelError, match="takes batches of 8, but the task trains in batches of 16"):
        trainer.check(task_of(described, batch_size=16), described.initial)
