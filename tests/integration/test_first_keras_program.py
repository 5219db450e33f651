"""A user's first program with Keras 2: any compiled model trains as the manual shows."""

from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
from first_keras import FAR, FirstKerasChecks, X, step_counter, train_drawn_model
from keras_programs import KerasProgramChecks, TensorFlowChecks
from network_in_memory import network_in_memory
from own_tasks import OwnTask
from release_variants import variants
from scipy.sparse import csr_matrix
from soaking import times

import fabric_fl as fl
from fabric_fl.learning import DataError, TFFTrainer, TrainingTask, describe_keras_model
from fabric_fl.learning.keras.fingerprint import require_same_outputs
from fabric_fl.learning.tff.runtime import tensorflow
from fabric_fl.learning.tff.stateful import whole_batches

pytestmark = [pytest.mark.tff, pytest.mark.filterwarnings("ignore")]  # TensorFlow's own


@pytest.fixture(scope="module")
def keras():
    return tensorflow().keras


class TestKeras2(FirstKerasChecks, KerasProgramChecks, TensorFlowChecks):
    pass


@pytest.mark.soak
@pytest.mark.parametrize("seed", variants(range(times(7, 100)), in_ci=[1, 3]))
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


def test_a_model_that_no_trainer_could_rebuild_trains_once_it_is_compiled(keras, tmp_path):
    scaling = keras.layers.Normalization()
    scaling.adapt(X)
    model = keras.Sequential([scaling, keras.layers.Dense(1)])
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        with pytest.raises(fl.FabricFLError, match=r"(?s)cannot build.*compile it"):
            network["North"].create_task("first", model, loss="mse")
        model.compile("sgd", "mse")
        network["North"].create_task("first", lambda: model, rounds=1, accept="adapted-layer")

        assert network.train("first", {"North": (X, X[:, 0])}, model=model).number == 1
        with pytest.raises(fl.FabricFLError, match="acuracy"):
            network["North"].create_task("misspelt", step_counter(keras, "sgd"), metrics=["acuracy"])


def test_the_rounds_of_a_stateful_model_continue_where_the_last_one_ended():
    task = TrainingTask("keras", "", "", "sgd", "0.1", 1, 2, 100, steps=2)

    assert np.ravel([whole_batches(7, task.for_round(number)) for number in (1, 2, 3)]).tolist() == [*range(6)] * 2


def test_rounding_outside_the_cpu_does_not_change_a_fingerprint(keras, monkeypatch):
    from tensorflow.python.eager.context import context

    model = step_counter(keras, "sgd")
    architecture, call = describe_keras_model(model, "huber").architecture, keras.layers.Dense.call

    def rounding(on_cpu, elsewhere):
        return lambda layer, x: call(layer, x) * (on_cpu if "CPU" in context().device_name else elsewhere)

    monkeypatch.setattr(keras.layers.Dense, "call", rounding(1, 1.002))
    assert describe_keras_model(model, "huber").architecture == architecture
    require_same_outputs(architecture, model)
    monkeypatch.setattr(keras.layers.Dense, "call", rounding(1.002, 1))  # as if the creator had used its GPU
    require_same_outputs(architecture, model)
    monkeypatch.setattr(keras.layers.Dense, "call", rounding(1.002, 1.002))
    with pytest.raises(fl.FabricFLError, match="differently"):
        require_same_outputs(architecture, model)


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
    augmented = batches.map(lambda x, y: (x + tf.random.uniform(()), y + 1000))
    assert task.trainer(augmented, 0.2, model=model).num_examples(task.training) == 100
    assert "gives no scores" in caplog.text
    assert "Divide the target" in caplog.text


def test_data_that_only_keras_takes_train_if_the_model_is_passed(keras, tmp_path):
    model, data = step_counter(keras, "sgd"), {"North": (csr_matrix(X[:, :1]), X[:, 0])}
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        network["North"].create_task("first", model, rounds=1)
        with pytest.raises(DataError, match="sparse matrix"):
            network.train("first", data, holdout=0.2)

        assert network.train("first", data, holdout=0.2, model=model).number == 1


def test_a_weight_of_open_length_trains(keras, tmp_path):
    texts, words = np.array(["good film", "bad film"], object), keras.layers.TextVectorization(output_mode="tf_idf")
    words.adapt(texts)
    model = keras.Sequential([keras.Input((1,), dtype="string"), words, keras.layers.Dense(1)])
    model.compile("sgd", "mse")

    assert OwnTask(tmp_path, model).update((texts, np.arange(2)), model=model).delta.flat().any()
