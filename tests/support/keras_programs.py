"""Checks that a Keras program trains in one form, and gets back what it has trained. They hold in Keras 2 and 3."""

import pickle
from functools import partial

import numpy as np
import pytest
from drawn_keras import own_step_class, scaled_dense
from first_keras import FAR, UNSCORED, X, step_counter
from network_in_memory import network_in_memory
from own_tasks import OwnTask
from scipy.sparse import coo_matrix, csr_matrix

import fabric_fl as fl
from fabric_fl.learning import DataError, ModelError, TrainingTask
from fabric_fl.learning.errors import OptionError, TrainerError
from fabric_fl.learning.factory import trainer_for_task
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.copies import checked_reduction, copy_of
from fabric_fl.learning.own_code.models import SharedModel

LINE = (X[:16], X[:16, :1])
ONE_WEIGHT_EACH = (np.eye(12, dtype="f4"), np.ones((12, 1), "f4"))
"""Each record moves only its own weight of a linear model."""


def compiled(keras, *layers, width=2, loss="mse", **optimizer):
    """Return a model that runs eagerly, which is quicker for a few steps."""
    model = keras.Sequential([keras.Input((width,)), *layers])
    model.compile(keras.optimizers.SGD(0.001, **optimizer), loss, run_eagerly=keras.backend.backend() != "jax")
    return model


def sequence(keras, data, size):
    class Batches(keras.utils.Sequence):
        ended = 0

        def __len__(self):
            return len(data[0]) // size

        def __getitem__(self, number):
            return tuple(array[size * number : size * (number + 1)] for array in data)

        def on_epoch_end(self):
            self.ended += 1

    return Batches()


def records_by_round(keras, folder, data, batch_size=2, **options):
    """Return the records of `ONE_WEIGHT_EACH` that each of three rounds of two steps trains on."""
    model = compiled(keras, keras.layers.Dense(1, use_bias=False, kernel_initializer="zeros"), width=12)
    task = OwnTask(folder, model, training={"steps": 2, "batch_size": batch_size})
    trainer = task.trainer(data, model=model, **options)
    updates = (trainer.train(task.training.for_round(number), task.initial, number) for number in (1, 2, 3))
    return [np.flatnonzero(update.delta.flat()).tolist() for update in updates]


IN_TURN = [[0, 1, 2, 3], [4, 5, 6, 7], [8, 9, 10, 11]]


class KerasProgramChecks:
    @pytest.fixture
    def me(self, tmp_path):
        with network_in_memory(tmp_path, None, names=["North"]) as network:
            me = network["North"]
            me.creator.is_simulated, me.create_task = False, partial(me.create_task, masking=False)
            yield me

    def test_only_a_creator_outside_a_simulation_gets_a_note_to_share_the_models_code(self, keras, tmp_path):
        model = compiled(keras, scaled_dense(keras, 1))
        with network_in_memory(tmp_path, said := [], names=["North"]) as network:
            network["North"].create_task("simulated", model, **UNSCORED)
            network["North"].creator.is_simulated = False
            network["North"].create_task("real", model, masking=False, **UNSCORED)

        assert [notice.split()[0] for notice in said if notice.code == "FL-NOTE-KERAS-FIT"] == ["real"]

    def test_a_layer_without_get_config_trains_and_each_result_has_its_own_weights(self, keras, me, tmp_path, caplog):
        model, rounds = compiled(keras, scaled_dense(keras, 1, factor=4.0)), []
        me.create_task("t", model, rounds=2, **UNSCORED)
        with pytest.raises(OptionError, match="`model` is missing"):
            me.train("t", LINE, verbose=0)

        result = me.train("t", LINE, model=model, on_round=rounds.append)

        for each in (result, rounds[0], result, rounds[0]):
            kernel, bias = me.model("t", each.number).tensors.arrays()
            assert as_array(each.model(X)) == pytest.approx(4 * (X @ kernel + bias), abs=1e-4)
        assert caplog.text.count("every organisation needs the model's code") == 1
        result.save(tmp_path / "t.keras")
        assert "Keras will load another model" in caplog.text

    def test_only_a_copy_that_computes_the_same_is_accepted(self, keras):
        class Hidden(keras.layers.Dense):
            factor = 1.0

            def call(self, x):
                return super().call(x) * self.factor

        class Sampling(keras.layers.GaussianNoise):
            def call(self, x):
                return super().call(x, training=True)

        hidden = Hidden(1, kernel_initializer="zeros")
        hidden.factor = 2.0
        with pytest.raises(ModelError, match="does not give the original's outputs"):
            copy_of(compiled(keras, hidden))
        load, arguments = checked_reduction(compiled(keras, hidden))
        with keras.utils.custom_object_scope({"Hidden": Hidden}), pytest.raises(ValueError, match="original's outputs"):
            load(*pickle.loads(pickle.dumps(arguments)))
        innocent = compiled(keras, Hidden(1, kernel_initializer="zeros"), Sampling(1.0))
        assert not any(each.get_weights()[0].any() for each in (copy_of(innocent, LINE), innocent))

    @pytest.mark.parametrize("regulariser", [None, "l2"])
    def test_a_loss_that_only_train_step_knows_is_not_published(self, keras, tmp_path, caplog, regulariser):
        inputs = keras.Input((2,))
        model = own_step_class(keras)(inputs, keras.layers.Dense(1, kernel_regularizer=regulariser)(inputs))
        model.compile("sgd", run_eagerly=True)
        task = OwnTask(tmp_path, model)

        with pytest.raises(DataError, match="test_step"):
            task.trainer(LINE, LINE, model=model).evaluate(task.training, task.initial)

        assert "gives no scores. Give the model a `test_step`" in caplog.text
        model.compile("sgd", "mse", run_eagerly=True)
        assert task.trainer(LINE, LINE, model=model).evaluate(task.training, task.initial)["loss"] > 0

    def test_a_head_that_is_not_built_is_not_left_out_in_silence(self, keras, me, tmp_path, caplog):
        class Tuned(keras.Model):
            def __init__(self):
                super().__init__()
                self.base = keras.Sequential([keras.Input((2,)), keras.layers.Dense(2)])
                self.head = keras.layers.Dense(1)

            def call(self, x):
                return self.head(self.base(x))

        model = Tuned()
        model.compile("sgd", "mse", run_eagerly=keras.backend.backend() != "jax")
        with pytest.raises(ModelError, match="not yet created all its weights"):
            me.create_task("t", model)
        for warnings in (1, 0):  # The first round builds it.
            caplog.clear()
            OwnTask(tmp_path, model).update(LINE, LINE, model=model)
            assert caplog.text.count("NOT-SENT") == warnings
        me.create_task("t", model)
        assert "because its class Tuned is your own code" in caplog.text

    def test_a_moving_average_of_the_weights_is_warned_of(self, keras, tmp_path, caplog):
        for use_ema in (False, True):
            model = compiled(keras, keras.layers.Dense(1), use_ema=use_ema)
            OwnTask(tmp_path, model).trainer(LINE, model=model)
            assert ("`use_ema`" in caplog.text) == use_ema

    def test_rounds_of_a_few_steps_reach_all_records(self, keras, tmp_path):
        batches = sequence(keras, ONE_WEIGHT_EACH, 2)
        for data in (ONE_WEIGHT_EACH, batches):
            assert records_by_round(keras, tmp_path, data, shuffle=False) == IN_TURN
            first, second, third = records_by_round(keras, tmp_path, data)
            assert len(first) == 4 < len({*first, *second, *third})
        assert batches.ended >= 6

    def test_data_that_only_keras_can_divide_get_one_warning_if_rounds_miss_records(self, keras, tmp_path, caplog):
        x, y = ONE_WEIGHT_EACH
        records_by_round(keras, tmp_path, (csr_matrix(x), y), shuffle=False)
        assert "BATCH-ORDER" not in caplog.text

        first, second, third = records_by_round(keras, tmp_path, (coo_matrix(x), y))
        if not hasattr(keras, "ops"):
            assert len(first) == 4 < len({*first, *second, *third})
        assert caplog.text.count("BATCH-ORDER") == hasattr(keras, "ops")

        caplog.clear()
        assert records_by_round(keras, tmp_path, (coo_matrix(x), y), shuffle=False) == [IN_TURN[0]] * 3
        assert caplog.text.count("some records may never be trained on") == 1

    @pytest.mark.parametrize("form", ["weighted", "lists"])
    def test_members_with_and_without_callbacks_hold_out_the_same_records(self, keras, me, tmp_path, form):
        def measured(**options):
            trainer = trainer_for_task(task, data, 0.25, options, lambda: OwnTask(tmp_path, model).site)
            training, weights = TrainingTask.from_spec(task), me.model("t", 0).weights
            trainer.check(training, weights)
            return trainer.num_examples(training), trainer.evaluate(training, weights)["loss"]

        x = np.random.default_rng(0).normal(size=(80, 2)).astype("f4")
        data = (x, x[:, :1], np.linspace(0.1, 2, 80)) if form == "weighted" else (x.tolist(), x[:, :1].tolist())
        model = compiled(keras, keras.layers.Dense(1))
        task = me.create_task("t", model)

        assert measured(model=model, callbacks=[keras.callbacks.Callback()]) == pytest.approx(measured(), rel=1e-5)

    def test_other_settings_of_layers_are_warned_of_but_not_names_or_local_layers(self, keras, tmp_path, caplog):
        def build(edge=1.0, mean=0.5, factor=2.0, classes=1, **unimportant):
            layers = keras.layers
            first = [layers.Lambda(lambda x: x - mean), layers.Discretization([edge], output_mode="one_hot")]
            last = [scaled_dense(keras, 1, factor=factor, **unimportant), layers.Dense(classes, name="head")]
            return compiled(keras, *first, *last, width=1)

        task = OwnTask(tmp_path, build(), {"local": "*head/*"})

        task.trainer(FAR, model=build(classes=3, name="other", bias_initializer="ones"))
        assert "DIFFERENT-LAYERS" not in caplog.text
        task.trainer(FAR, model=build(edge=2.0, mean=0.6, factor=3.0))
        assert all(name in caplog.text for name in ("of Lambda", "`bin_boundaries` of Discretization", "`factor`"))

    @pytest.mark.parametrize(
        ("fields", "said"),
        [
            ({"training": {"algorithm": "fedprox", "mu": 0.1}}, "Without `algorithm`"),
            ({"training": {"algorithm": "scaffold"}}, "Without `algorithm`"),
            ({"privacy": {"epsilon": 3}, "purpose": "care"}, "ScaledDense"),
            ({"loss": "mae", "optimizer": "adam"}, "leave out `loss` and `optimizer`"),
        ],
    )
    def test_no_task_is_created_whose_settings_keras_fit_would_ignore(self, keras, me, fields, said):
        with pytest.raises(ModelError, match=said):
            me.create_task("t", compiled(keras, scaled_dense(keras, 1)), **fields)

    def test_callbacks_and_a_sequence_train_a_described_model_with_the_tasks_settings(self, keras, me, caplog):
        model, data = step_counter(keras, "adam"), sequence(keras, FAR, 20)
        halving = keras.callbacks.LearningRateScheduler(lambda _epoch, rate: rate / 2)
        task = me.create_task("t", model, optimizer=keras.optimizers.SGD(1.0, momentum=0.5), rounds=2, **UNSCORED)

        result = me.train("t", data, model=model, callbacks=[halving])

        assert task.model.kind == "keras"
        assert result.model.get_weights()[0].item() == pytest.approx((1 + 1.5) * (1 / 2 + 1 / 4))
        assert "FL-WARN-KERAS-FIT" not in caplog.text  # Without masks, nothing is lost.
        assert "DIFFERENT-LAYERS" not in caplog.text

    def test_members_with_and_without_callbacks_measure_as_keras_does(self, keras, me, tmp_path, caplog):
        def build(scale):
            layers = [keras.layers.Rescaling(scale), keras.layers.Dense(2, trainable=False)]
            layers.append(keras.layers.Dropout(0.5, noise_shape=(None, 1)))
            last = keras.layers.Dense(1, "sigmoid", kernel_regularizer="l2")
            return compiled(keras, *layers, last, loss="binary_crossentropy")

        def trainer(**options):
            return trainer_for_task(task, data, data, options, lambda: OwnTask(tmp_path, model).site)

        model, data = build(0.5), (X[:16], (X[:16, 0] > 3).astype(int))
        task = me.create_task("t", model, metrics=["auc"])
        trainers = (
            trainer(model=model, shuffle=True),
            trainer(model=build(2.0), callbacks=[keras.callbacks.TerminateOnNaN()]),
        )

        built_in, of_keras = (
            each.evaluate(TrainingTask.from_spec(task), me.model("t", 0).weights) for each in trainers
        )

        assert type(trainers[0]).__name__ == ("KerasTrainer" if hasattr(keras, "ops") else "TFFTrainer")
        assert built_in == pytest.approx(of_keras, rel=1e-5)
        assert built_in["loss"] == pytest.approx(model.test_on_batch(*data), rel=1e-5)
        assert caplog.text.count("DIFFERENT-LAYERS") == 1
        with pytest.raises(OptionError, match="add `model=model`"):
            trainer(shuffle=False)
        task = me.create_task("drift", {"from": "t", "number": 0}, training={"algorithm": "fedprox", "mu": 0.1})
        with pytest.raises(OptionError, match="cannot train with noise, FedProx"):
            trainer(model=model, shuffle=False)

    def test_a_dict_of_models_trains_in_any_order_and_is_saved(self, keras, me, tmp_path):
        def fit(models, _job):
            for name, change in (("maker", 1), ("critic", -2)):
                models[name].set_weights([models[name].get_weights()[0] + change])

        created, own = (
            {name: step_counter(keras, "sgd") for name in names} for names in (["maker", "critic"], ["critic", "maker"])
        )
        me.create_task("pair", fl.weights_of(created), rounds=2, **UNSCORED)
        with pytest.raises(TrainerError, match="another model"):
            me.train("pair", FAR, model=own, fit=lambda *_: created)

        result = me.train("pair", FAR, model=own, fit=fit)

        assert {name: model.get_weights()[0].item() for name, model in result.model.items()} == {
            "maker": 2,
            "critic": -4,
        }
        assert result.model["maker"] is not own["maker"]
        with np.load(result.save(tmp_path / "pair.npz")) as saved:
            assert [array.item() for array in saved.values()] == [-4, 2]


class TensorFlowChecks:
    """The checks that need TensorFlow as Keras's backend."""

    @pytest.mark.parametrize("is_endless", [False, True])
    def test_rounds_reach_all_records_of_a_data_set(self, keras, tmp_path, is_endless):
        import tensorflow as tf

        data = tf.data.Dataset.from_tensor_slices(ONE_WEIGHT_EACH).batch(2).repeat(None if is_endless else 1)

        assert records_by_round(keras, tmp_path, data, batch_size=None, examples=12) == IN_TURN

    @pytest.mark.parametrize("name", ["loss", "distance"])
    def test_a_test_step_gives_scores_if_it_returns_a_loss(self, keras, tmp_path, caplog, name):
        class Measured(own_step_class(keras)):
            def test_step(self, batch):
                return {name: 0.0}

        inputs = keras.Input((2,))
        model = Measured(inputs, keras.layers.Dense(1)(inputs))
        model.compile("sgd", run_eagerly=True)

        OwnTask(tmp_path, model).trainer(LINE, LINE, model=model)

        assert ("gives no scores" in caplog.text) == (name != "loss")

    def test_a_simulation_warns_of_a_second_optimizer_if_that_is_used(self, keras, tmp_path, caplog):
        inputs = keras.Input((2,))
        model = own_step_class(keras)(inputs, keras.layers.Dense(1)(inputs))
        model.compile("sgd", run_eagerly=True)
        model.unused = keras.optimizers.SGD()
        task = OwnTask(tmp_path, model)
        task.update(LINE, model=SharedModel(model))
        model.second = keras.optimizers.SGD()
        task.update(LINE, model=model)
        assert "share the optimizers" not in caplog.text

        task.update(LINE, model=SharedModel(model))

        assert "share the optimizers" in caplog.text
