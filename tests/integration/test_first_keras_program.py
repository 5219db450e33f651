"""A user's first program with Keras 2: any compiled model trains, as the README shows or as its error prints."""

from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
from first_keras import FAR, FirstKerasChecks, X, printed_lines, step_counter, train_drawn_model
from network_in_memory import network_in_memory
from own_tasks import OwnTask
from scipy.sparse import csr_matrix
from soaking import times

import fabric_fl as fl
from fabric_fl.learning import DataError, TFFTrainer, TrainingTask, describe_keras_model
from fabric_fl.learning.tff.runtime import tensorflow

pytestmark = [pytest.mark.tff, pytest.mark.filterwarnings("ignore")]  # TensorFlow's own


@pytest.fixture(scope="module")
def keras():
    return tensorflow().keras


class TestKeras2(FirstKerasChecks):
    pass


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(times(10, 100)))
def test_a_drawn_model_comes_close_to_plain_fedavg_or_its_user_is_told_why_not(
    keras, seed, tmp_path, caplog, record_property
):
    record_property("count", 1)
    train_drawn_model(keras, seed, tmp_path, caplog)


def test_organisations_that_train_a_normalisation_at_once_get_their_own_results(keras):
    layers = [keras.layers.Dense(4), keras.layers.LayerNormalization(), keras.layers.Dense(1)]
    described = describe_keras_model(keras.Sequential([keras.Input((2,)), *layers]), "mean_squared_error")
    task = TrainingTask("keras", described.architecture, described.loss, "sgd", "0.001", 300, 96, 100)
    trainers = [TFFTrainer((X[:count], X[:count, 0])) for count in (2, 30, 96)]

    def update(trainer):
        return trainer.train(task, described.initial, 1).delta.flat().tolist()

    in_turn = list(map(update, trainers))
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(update, trainers)) == in_turn


def test_a_model_that_no_trainer_could_rebuild_is_rejected_with_lines_that_work(keras, tmp_path):
    scaling = keras.layers.Normalization()
    scaling.adapt(X)
    model = keras.Sequential([scaling, keras.layers.Dense(1)])
    fields = {"loss": "mse", "optimizer": keras.optimizers.Nadam(0.25), "rounds": 1}
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        with pytest.raises(fl.FabricFLError, match="cannot build") as rejected:
            network["North"].create_task("first", model, **fields)
        scope = {"fl": fl, "network": network, "model": model, "data": {"North": (X, X[:, 0])}}

        exec(printed_lines(rejected.value), scope)

    assert (scope["result"].number, model.optimizer.name, model.optimizer.learning_rate) == (1, "Nadam", 0.25)


def test_the_gradient_for_scores_covers_the_running_statistics_of_images(keras):
    layers = [keras.layers.BatchNormalization(epsilon=1), keras.layers.Flatten()]
    described = describe_keras_model(keras.Sequential([keras.Input((1, 1, 1)), *layers]), "mean_squared_error")
    task = TrainingTask("keras", described.architecture, described.loss, "sgd", "0.1", 1, 4, 100)
    data = np.full((4, 1, 1, 1), 4.0), np.zeros((4, 1))

    gradient = TFFTrainer(data, data).holdout_gradient(task, described.initial)

    # The loss is (4 - mean)² / (variance + 1), at the mean 0 and the variance 1.
    assert np.ravel(gradient.arrays()[2:]) == pytest.approx([-4, -4])


@pytest.mark.parametrize(("batched", "training", "steps"), [(False, {"epochs": 2}, 6), (True, {"steps": 7}, 7)])
def test_a_data_set_trains_for_the_tasks_epochs_or_steps(keras, tmp_path, batched, training, steps):
    model, examples = (
        step_counter(keras, keras.optimizers.legacy.SGD(1.0)),
        tensorflow().data.Dataset.from_tensor_slices(FAR),
    )

    update = OwnTask(tmp_path, model, training=training).update(examples.batch(8) if batched else examples, model=model)

    assert (update.delta.arrays()[0].item(), update.num_examples) == (-steps, 40)


def test_a_share_is_held_out_of_a_data_set_unless_it_augments(keras, tmp_path, caplog):
    tf, model = tensorflow(), step_counter(keras, "sgd")
    task, x = OwnTask(tmp_path, model), np.linspace(0, 1, 100, dtype="f4")[:, None]
    batches = tf.data.Dataset.from_tensor_slices((x, x)).shuffle(100).batch(8)

    assert 70 <= task.trainer(batches, 0.2, model=model).num_examples(task.training) <= 90
    assert "has batches of 8" in caplog.text
    augmented = batches.map(lambda x, y: (x + tf.random.uniform(()), y + 1000))
    assert task.trainer(augmented, 0.2, model=model).num_examples(task.training) == 100
    assert "gives no scores" in caplog.text
    assert "Divide the target" in caplog.text


def test_data_that_only_keras_takes_are_rejected_with_lines_that_work(keras, tmp_path):
    model, data = step_counter(keras, "sgd"), {"North": (csr_matrix(X[:, :1]), X[:, 0])}
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        network["North"].create_task("first", model, rounds=1)
        with pytest.raises(DataError, match="sparse matrix") as rejected:
            network.train("first", data, holdout=0.2)
        scope = {"fl": fl, "network": network, "model": model, "data": data}

        exec(printed_lines(rejected.value).replace("'first'", "'second'"), scope)

    assert scope["result"].number == 1


def test_a_weight_of_open_length_trains(keras, tmp_path):
    texts, words = np.array(["good film", "bad film"], object), keras.layers.TextVectorization(output_mode="tf_idf")
    words.adapt(texts)
    model = keras.Sequential([keras.Input((1,), dtype="string"), words, keras.layers.Dense(1)])
    model.compile("sgd", "mse")

    assert OwnTask(tmp_path, model).update((texts, np.arange(2)), model=model).delta.flat().any()
