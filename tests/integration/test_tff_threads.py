"""Several trainers in one process, beside the user's own Keras models."""

import gc
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier, Thread

import numpy as np
import pytest
from tff_tasks import FEATURES, data, keras_model, task_of

from fabric_fl.aggregation import ModelBlob
from fabric_fl.learning import TFFTrainer, describe_keras_model
from fabric_fl.learning.tff import evaluator, in_process
from fabric_fl.learning.tff.runtime import libraries, trace_function

pytestmark = pytest.mark.tff


def model(width, *more):
    keras = libraries().tf.keras
    hidden = keras.layers.Dense(width, "relu")
    return keras.Sequential([keras.layers.InputLayer((FEATURES,)), hidden, *more, keras.layers.Dense(1, "sigmoid")])


def test_two_trainers_and_plain_keras_work_side_by_side():
    described = {width: describe_keras_model(model(width), "binary_crossentropy") for width in (3, 5)}
    failures, barrier = [], Barrier(3)

    def trains(width):
        TFFTrainer(data()).check(task_of(described[width]), described[width].initial)

    def builds(count):
        for _ in range(count):
            model(4, libraries().tf.keras.layers.Dropout(0.1))(np.zeros((2, FEATURES), np.float32))

    def run(job, argument):
        barrier.wait()
        try:
            job(argument)
        except Exception as error:
            failures.append(f"{job.__name__}({argument}): {error!r}")

    for _ in range(2):
        threads = [Thread(target=run, args=job) for job in ((trains, 3), (trains, 5), (builds, 40))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert failures == []


def test_trainers_of_one_task_trace_it_once_and_get_what_each_gets_alone(monkeypatch):
    initials = [describe_keras_model(model(3), "binary_crossentropy") for _ in range(2)]
    task, first = task_of(initials[0]), initials[0].initial
    other = ModelBlob(first.layout.split(initials[1].initial.tensors.flat()))

    def work(trainer, number):
        weights = (first, other)[number % 2]
        scores = [(trainer.evaluate(task, weights), trainer.holdout_gradient(task, weights)) for _ in range(20)]
        update = trainer.train(task, weights, number).delta.flat().tobytes()
        return update, {(metrics["loss"], gradient.flat().tobytes()) for metrics, gradient in scores}

    def new_trainer(number):
        return TFFTrainer(data(40 + 30 * number, seed=number), holdout=data(20 + number, seed=9 + number))

    alone = []
    for number in range(3):
        alone.append(work(new_trainer(number), number))
        gc.collect()  # The next trainer builds its own model.
    traced = []
    for module in (evaluator, in_process):
        monkeypatch.setattr(module, "trace_function", lambda *given: traced.append(0) or trace_function(*given))
    with ThreadPoolExecutor(3) as pool:
        together = list(pool.map(work, [new_trainer(number) for number in range(3)], range(3)))

    assert together == alone
    assert len(traced) == 3  # training, evaluation and gradient


def test_trainers_that_share_a_model_keep_their_own_class_weights_and_train_its_activity_regularizer():
    keras = libraries().tf.keras
    built = keras_model(keras.layers.Dense(5, "tanh", activity_regularizer=keras.regularizers.L2(0.1)))
    described, (x, y) = describe_keras_model(built, "binary_crossentropy"), data()
    task, first, weights = task_of(described, epochs=1, batch_size=len(y)), built.get_weights(), (1, 3, 0.5)
    trainers = [TFFTrainer((x, y), class_weight=None if weight == 1 else {0: weight}) for weight in weights]

    with ThreadPoolExecutor(3) as pool:
        updates = list(pool.map(lambda trainer: trainer.train(task, described.initial, 1).delta.arrays(), trainers))

    built.compile(keras.optimizers.SGD(0.1), "binary_crossentropy")
    for weight, update in zip(weights, updates, strict=True):
        built.set_weights(first)
        built.train_on_batch(x, y, sample_weight=np.where(y == 0, weight, 1.0))
        for delta, before, after in zip(update, first, built.get_weights(), strict=True):
            np.testing.assert_allclose(delta, before - after, atol=1e-6)


def test_trainers_that_share_a_computation_keep_their_own_dropout_and_correction_while_others_close():
    described = describe_keras_model(model(8, libraries().tf.keras.layers.Dropout(0.5)), "binary_crossentropy")
    task, initial = task_of(described, algorithm="scaffold", epochs=20), described.initial
    trainers = [TFFTrainer(data(400)) for _ in range(4)]

    def train(number):
        correction = initial.layout.split(np.full_like(initial.tensors.flat(), 0.01 * (number // 2)))
        return trainers[number].train(task.for_round(1, correction), initial, number % 2).delta.flat().tobytes()

    in_turn = [train(number) for number in range(4)]
    assert len(set(in_turn)) == 4
    with ThreadPoolExecutor(4) as pool:
        for closing in trainers:
            closing.close()
            assert list(pool.map(train, range(4))) == in_turn


@pytest.mark.parametrize("layers", [(), ("Dropout",)])
def test_training_never_switches_keras_to_its_tensorflow_1_classes(monkeypatch, layers):
    """In TensorFlow 1's graphs Keras gives its classes other bases, and a model that exists works no more."""
    from keras.src.utils import version_utils

    more = [getattr(libraries().tf.keras.layers, name)(0.1) for name in layers]
    described = describe_keras_model(model(3, *more), "binary_crossentropy")
    modern, asked = version_utils.should_use_v2, []

    def recorded():
        asked.append(modern())
        return asked[-1]

    monkeypatch.setattr(version_utils, "should_use_v2", recorded)
    trainer = TFFTrainer(data(), holdout=data(seed=1))
    trainer.train(task_of(described), described.initial, 1)
    trainer.evaluate(task_of(described), described.initial)
    assert asked
    assert all(asked)


def test_a_weight_of_two_equals_a_duplicated_example():
    x, y = data(6)
    described = describe_keras_model(model(3), "binary_crossentropy")

    def step_of(size, *given, **options):
        # one batch of all, with a rate that makes the sum of what its mean over `size` examples gives
        task = task_of(described, learning_rate=str(0.01 * size), epochs=1, batch_size=100)
        return TFFTrainer(given, **options).train(task, described.initial, 1).delta.flat()

    weights = np.array([2, 1, 1, 1, 1, 1])
    twice = step_of(7, np.vstack([x, x[:1]]), np.append(y, y[0]))
    np.testing.assert_allclose(step_of(6, x, y, weights), twice, rtol=1e-3, atol=1e-6)
    ones = int(y.sum())
    twice = step_of(6 + ones, np.vstack([x, x[y == 1]]), np.append(y, y[y == 1]))
    np.testing.assert_allclose(step_of(6, x, y, class_weight={1: 2.0}), twice, rtol=1e-3, atol=1e-6)
