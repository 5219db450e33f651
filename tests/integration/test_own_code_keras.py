"""Own code with Keras 2, and with the data sets and arrays of TensorFlow and JAX."""

import runpy

import numpy as np
import pytest
from expected_warnings import require_expected_warnings
from own_keras import DATA, OwnKerasChecks, X
from own_tasks import EXAMPLES, OwnTask

import fabric_fl as fl
from fabric_fl.learning import DataError, ModelError
from fabric_fl.learning.datasets.holdout import HoldoutFraction
from fabric_fl.learning.own_code.examples import count_examples, split
from fabric_fl.learning.tff.runtime import tensorflow

pytestmark = [pytest.mark.tff, pytest.mark.filterwarnings("ignore")]  # TensorFlow's own


@pytest.fixture(scope="module")
def keras():
    return tensorflow().keras


class TestKeras2(OwnKerasChecks):
    pass


def test_data_sets_are_counted_by_examples_and_not_by_batches(keras):
    class Batches(keras.utils.Sequence):
        def __len__(self):
            return 4

        def __getitem__(self, number):
            return tuple(array[10 * number : 10 * number + 10] for array in DATA)

    examples = tensorflow().data.Dataset.from_tensor_slices(DATA)
    forms = [examples, examples.batch(5).prefetch(1), examples.batch(8, drop_remainder=True).map(lambda x, y: (x, y))]

    assert {count_examples(data) for data in (*forms, examples.batch(5).unbatch(), Batches())} == {32}
    assert count_examples(examples.repeat()) is None
    with pytest.raises(DataError, match="a share cannot be held out"):
        split(examples, HoldoutFraction(0.2))


def test_jax_gets_its_own_arrays_and_may_sort_the_keys(tmp_path):
    import jax

    model = {"w": jax.numpy.ones(4), "b": jax.numpy.zeros((), "bfloat16")}

    def fit(model, job):
        assert (isinstance(model["w"], jax.Array), model["b"].dtype) == (True, "bfloat16")
        slopes = jax.grad(lambda model: (job.data @ model["w"] + model["b"]).mean())(model)
        return jax.tree_util.tree_map(lambda value, slope: value - slope, model, slopes)

    assert OwnTask(tmp_path, model).update(X, model=model, fit=fit).delta.flat() == pytest.approx(
        np.append(X.mean(axis=0), 1), rel=1e-5
    )


def test_a_vocabulary_must_be_the_creators(keras, tmp_path):
    def build(*words):
        vectorise = keras.layers.TextVectorization(vocabulary=words, output_sequence_length=1, name="words")
        layers = [keras.Input((1,), dtype="string"), vectorise, keras.layers.Embedding(4, 1), keras.layers.Flatten()]
        (model := keras.Sequential(layers)).compile("sgd", "mse")
        return model

    def fit(model, job):
        model.train_on_batch(*job.data)

    data, task = (np.array([["good"]]), np.ones(1)), OwnTask(tmp_path, build("good", "bad"))

    with pytest.raises(ModelError, match="words/vocabulary differs"):
        task.update(data, model=build("bad", "good"), fit=fit)
    assert np.flatnonzero(task.update(data, model=build("good", "bad"), fit=fit).delta.flat()).tolist() == [2]


def test_tensorflow_draws_anew_in_each_round_and_repeats_its_eager_numbers_for_a_seed(tmp_path):
    tf, line = tensorflow(), [np.zeros(2)]
    traced = tf.function(lambda: tf.random.normal(()))
    task = OwnTask(tmp_path, line)
    trainer = task.trainer(X, model=line, fit=lambda model, job: [np.array([tf.random.normal(()), traced()])])

    eager, of_function = np.array(
        [trainer.train(task.training, task.initial, seed).delta.flat() for seed in (91, 92, 93, 92)]
    ).T

    assert len(set(eager[:3])) == len(set(of_function[:3])) == 3
    assert eager[3] == eager[1]


def test_the_own_keras_example_runs(keras, capsys, caplog):
    runpy.run_path(str(EXAMPLES / "own_keras.py"))

    require_expected_warnings(["examples/own_keras.py"], caplog.text)
    assert float(capsys.readouterr().out.split()[-1]) > 0.75


def test_the_gradient_covers_all_batches_of_a_data_set_and_of_a_sequence(keras, tmp_path):
    class Batches(keras.utils.Sequence):
        def __len__(self):
            return 4

        def __getitem__(self, number):
            return tuple(array[10 * number : 10 * number + 10] for array in DATA)

    def evaluate(model, _data):
        return model.test_on_batch(*DATA, return_dict=True)

    model = keras.Sequential([keras.Input((4,)), keras.layers.Dense(1)])
    model.compile("sgd", "mse")
    for holdout in (tensorflow().data.Dataset.from_tensor_slices(DATA).batch(10), Batches()):
        slopes, expected = OwnTask(tmp_path, model).slopes(holdout, model=model, evaluate=evaluate)
        assert slopes == pytest.approx(expected, rel=0.01, abs=0.005)


def test_jax_has_a_gradient_if_the_loss_is_given(tmp_path, caplog):
    import jax.numpy as jnp

    def loss(model, batch):
        return jnp.mean((jnp.tanh(batch[0] @ model["w"]) + model["b"] - batch[1]) ** 2)

    model = {"w": jnp.zeros((4, 1)), "b": jnp.zeros(1), "step": jnp.array(0)}
    task, options = OwnTask(tmp_path, model), {"model": model, "evaluate": loss}

    slopes, expected = task.slopes(DATA, loss=loss, **options)

    assert slopes == pytest.approx(expected, rel=0.01)
    assert task.slopes(DATA, **options)[0] is None
    assert "scores by" not in caplog.text
    assert task.slopes(DATA, loss=lambda model, batch: 2 * loss(model, batch), **options)[0] is None
    assert "North scores by many calls of `evaluate`, because `loss` is" in caplog.text


def test_organisations_that_share_a_model_share_its_compiled_training_function(keras, tmp_path):
    model, functions = keras.Sequential([keras.Input((4,)), keras.layers.Dense(1)]), set()
    model.compile("sgd", "mse")

    def fit(model, job):
        model.train_on_batch(*job.data)
        functions.add(model.train_function)

    task = OwnTask(tmp_path, model)
    for seed in (7001, 7002):
        task.trainer(DATA, model=lambda: model, fit=fit).train(task.training, task.initial, seed)

    assert len(functions) == 1


@pytest.mark.parametrize("is_traceable", [True, False])
def test_the_gradient_on_arrays_is_traced_unless_the_model_runs_only_eagerly(keras, tmp_path, is_traceable):
    class Scale(keras.layers.Layer):
        def call(self, x):
            return 2 * x if is_traceable or not modes else int(np.asarray(x).ndim) * x

    def evaluate(model, data):
        return np.mean((np.ravel(model(data[0])) - np.ravel(data[1])) ** 2)

    modes = []
    model = keras.Sequential([keras.Input((4,)), Scale(), keras.layers.Dense(1)])
    model.compile("sgd", lambda y, p: modes.append(tensorflow().executing_eagerly()) or keras.losses.mse(y, p))
    modes.append(None)

    slopes, expected = OwnTask(tmp_path, model).slopes(DATA, model=model, evaluate=evaluate)

    assert slopes == pytest.approx(expected, rel=0.01, abs=0.005)
    assert set(modes[1:]) == {not is_traceable}


def test_a_part_that_is_not_built_is_named(keras):
    class Pretraining(keras.Model):
        def __init__(self):
            super().__init__()
            self.augment = keras.Sequential([keras.layers.GaussianNoise(0.1)], name="noise")
            self.restore = keras.Sequential([keras.Input((4,)), keras.layers.Dense(4)])

    with pytest.raises(ModelError, match="part 'noise' is not built"):
        fl.weights_of(Pretraining())
