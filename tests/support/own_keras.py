"""Checks of own code that hold in Keras 2 and in Keras 3. Each version's tests subclass `OwnKerasChecks`."""

import numpy as np
import pytest
from network_in_memory import network_in_memory
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.learning import ModelError
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.keras.library import Keras
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.copies import copy_of
from fabric_fl.testing import check_library

X = np.random.default_rng(0).normal(3, 2, (32, 4)).astype("f4")
DATA = (X, X[:, :1])


def pretrained(keras, base=0.5):
    """Return a model with a frozen base, and a head with a normalisation and dropout."""
    layers = keras.layers
    frozen = keras.Sequential(
        [layers.Dense(3, kernel_initializer=keras.initializers.Constant(base)), layers.BatchNormalization()]
    )
    head = [layers.BatchNormalization(momentum=0.5), layers.Dropout(0.3), layers.Dense(1)]
    model = keras.Sequential([keras.Input((4,)), frozen, *head])
    frozen.trainable = False
    model.compile(keras.optimizers.SGD(0.01), "mse")
    return model


def fit(model, job):
    return model.fit(*job.data, batch_size=32, verbose=0)


def evaluate(model, data):
    return model.test_on_batch(*data, return_dict=True)


class OwnKerasChecks:
    def test_keras_passes_the_check_for_libraries(self, keras):
        result = check_library(Keras, lambda: pretrained(keras), DATA, fit=fit, evaluate=evaluate)

        assert (result.number, type(result.model)) == (2, keras.Sequential)

    @pytest.mark.parametrize(("restored", "warnings"), [("before fit", 1), ("by a callback", 1), ("after fit", 0)])
    def test_training_from_a_checkpoints_weights_is_warned_of(self, keras, tmp_path, caplog, restored, warnings):
        model = keras.Sequential([keras.Input((4,)), keras.layers.Dense(1)])
        model.compile(keras.optimizers.SGD(0.01), "mse")
        checkpoint, begin = [array + 1 for array in model.get_weights()], keras.callbacks.CallbackList.on_epoch_begin

        def resuming(model, job):
            def restore(moment):
                if moment == restored:
                    model.set_weights(checkpoint)

            restore("before fit")
            callback = keras.callbacks.LambdaCallback(on_train_begin=lambda _: restore("by a callback"))
            model.fit(*job.data, epochs=2, verbose=0, callbacks=[callback])
            restore("after fit")

        OwnTask(tmp_path, model).rounds(2, DATA, model=model, fit=resuming)

        assert caplog.text.count("has not started from the committed weights in round 1") == warnings
        assert keras.callbacks.CallbackList.on_epoch_begin is begin

    def test_a_loop_trains_the_scripts_own_model_as_fit_does(self, keras):
        model = keras.Sequential([keras.Input((4,)), keras.layers.Dense(1, kernel_initializer="zeros", use_bias=False)])
        model.compile(keras.optimizers.SGD(0.01), "mse")
        with fl.local_network(["North"]) as network:
            (me := network["North"]).create_task("loop", fl.weights_of(model), rounds=2)
            for job in me.rounds("loop", model, DATA, holdout=DATA, evaluate=evaluate):
                fit(model, job)

        expected = np.zeros((4, 1))
        for _ in range(2):
            expected -= 0.01 * 2 * X.T @ (X @ expected - DATA[1]) / len(X)
        assert model.get_weights()[0] == pytest.approx(expected, abs=1e-5)

    def test_the_only_trainer_gets_the_same_model_in_a_comparison(self, keras, tmp_path):
        def build():
            model = keras.Sequential([keras.Input((4,)), keras.layers.Dense(1)])
            model.compile(keras.optimizers.SGD(0.01, momentum=0.5), "mse")
            return model

        with network_in_memory(tmp_path, [], names=["North"]) as network:
            (me := network["North"]).create_task("t", fl.weights_of(build), rounds=2, scoring={"rule": "none"})
            me.train("t", DATA, holdout=(X[:10], X[:10, :1]), model=build, fit=fit, evaluate=evaluate)
            compared = me.compare("t", 2)

        assert compared.own == pytest.approx(compared.common, rel=1e-5)
        assert compared.verdict == "none"

    def test_trained_weights_and_statistics_are_sent_and_frozen_ones_compared(self, keras, tmp_path):
        task = OwnTask(tmp_path, pretrained(keras))
        first, again = (task.update(DATA, model=lambda: pretrained(keras), fit=fit).delta for _ in range(2))

        names = [name.rpartition("/")[2] for name in task.names]
        assert names == ["gamma", "beta", "moving_mean", "moving_variance", "kernel", "bias"]
        assert -first.arrays()[2] == pytest.approx(0.5 * 0.5 * X.sum(axis=1).mean() / 1.001**0.5, rel=1e-4)
        assert first == again
        with pytest.raises(ModelError, match="frozen weights are not those"):
            task.trainer(DATA, model=pretrained(keras, base=0.4), fit=fit)
        with pytest.raises(ModelError, match="cannot give them to a client"):
            task.trainer(client=pretrained(keras))
        with pytest.raises(TrainerError, match="changed no weight"):
            OwnTask(tmp_path / "new", pretrained(keras)).update(
                DATA, model=pretrained(keras), fit=lambda model, job: model(X, training=True)
            )

    @pytest.mark.parametrize("cause", ["loss scaler", "warm-up"])
    def test_a_first_round_whose_steps_are_all_skipped_only_gets_a_warning(self, keras, tmp_path, caplog, cause):
        model, optimizers = keras.Sequential([keras.Input((4,)), keras.layers.Dense(1)]), keras.optimizers
        if cause == "warm-up":
            model.compile(optimizers.SGD(optimizers.schedules.PolynomialDecay(0.0, 1, 0.01)), "mse")
        else:
            model.compile(keras.mixed_precision.LossScaleOptimizer(optimizers.SGD(0.01), initial_scale=2.0**127), "mse")

        updates = OwnTask(tmp_path, model).rounds(12, (X, X[:, :1] + 20), model=model, fit=fit)

        assert (updates[0].flat().any(), updates[-1].flat().any()) == (False, True)
        assert cause in caplog.text

    def test_a_subclassed_model_is_copied_with_the_committed_weights(self, keras, tmp_path):
        class Net(keras.Model):
            def __init__(self, **options):
                super().__init__(**options)
                self.out, self.tracker = keras.layers.Dense(1), keras.metrics.Mean()

            def call(self, inputs):
                return self.out(inputs)

        with pytest.raises(ModelError, match="no weights yet"):
            fl.weights_of(Net())
        created, own = Net(), Net()
        created(X), own(X)
        task = OwnTask(tmp_path, created)

        model = task.trainer(DATA, model=copy_of(own), fit=fit).module(task.training, task.initial)

        assert len(task.names) == 2
        assert type(model) is Net
        assert np.array_equal(model.predict_on_batch(X), created.predict_on_batch(X))
        assert not np.array_equal(own.predict_on_batch(X), created.predict_on_batch(X))

    def test_an_evaluation_is_not_averaged_with_earlier_ones(self, keras, tmp_path):
        def evaluate(model, data):
            (tracker,) = (metric for metric in model.metrics if metric.name == "tracker")
            tracker.update_state(data.pop())
            return {"loss": float(tracker.result())}

        layer = keras.layers.Dense(1)
        layer.tracker = keras.metrics.Mean(name="tracker")
        own = keras.Sequential([keras.Input((4,)), layer])
        task = OwnTask(tmp_path, own)
        trainer = task.trainer(DATA, [1.0, 5.0], model=own, fit=fit, evaluate=evaluate)

        assert trainer.evaluate(task.training, task.initial) == {"loss": 1}

    @pytest.mark.parametrize("is_own_code", [False, True])
    def test_a_first_model_with_an_adapted_normalisation_is_refused(self, keras, tmp_path, is_own_code):
        def create(task, scaling, **options):
            model = keras.Sequential([keras.Input((4,)), scaling, keras.layers.Dense(1)])
            if task == "pretrained":
                constants = [np.float32([0.485, 0.456, 0.406, 0]), np.float32([0.229, 0.224, 0.225, 1]), np.int64(0)]
                scaling.set_weights(constants)
                scaling.finalize_state()
            if task == "loaded":
                scaling.set_weights([X.mean(0, "f4"), X.var(0, "f4"), np.int64(0)])
                scaling.finalize_state()
            options |= {"model": fl.weights_of(model)} if is_own_code else {"model": model, "loss": "mse"}
            return network["North"].create_task(task, **options)

        adapted = keras.layers.Normalization()
        adapted.adapt(X)
        with network_in_memory(tmp_path, [], names=["North"]) as network:
            with pytest.raises(fl.FabricFLError, match=r"(?s)FL-PRIVACY-FIRST-MODEL.*column_statistics.*adapted-layer"):
                create("adapted", adapted, accept=True)
            assert network["North"].ledger.find_task("adapted") is None

            create("adapted", adapted, accept="adapted-layer")
            create("pretrained", keras.layers.Normalization())
            create("agreed", keras.layers.Normalization(mean=X.mean(0, "f8"), variance=X.var(0, "f8")))
            create("narrow", keras.layers.Normalization(mean=X.mean(0, "f4"), variance=X.var(0, "f4")))
            create("loaded", keras.layers.Normalization())

    def test_an_adapted_normalisation_computes_with_the_tasks_values(self, keras, tmp_path):
        def adapted(x):
            scaling = keras.layers.Normalization()
            scaling.adapt(x)
            return keras.Sequential([keras.Input((4,)), scaling, keras.layers.Dense(1)])

        created = adapted(X)
        task = OwnTask(tmp_path, created)

        model = task.trainer(DATA, model=lambda: adapted(X + 5), fit=fit).module(task.training, task.initial)

        assert np.allclose(model.predict_on_batch(X), created.predict_on_batch(X), atol=1e-5)

    @pytest.mark.parametrize("reseeds", [False, True])
    def test_dropout_differs_in_each_round_also_between_evaluations(self, keras, tmp_path, reseeds):
        def build():
            model = keras.Sequential([keras.Input((64,)), keras.layers.Dropout(0.5), keras.layers.Dense(1)])
            model.compile(keras.optimizers.SGD(0.001), "mse")
            return model

        def one_step(model, job):
            if reseeds:
                keras.utils.set_random_seed(job.seed)
            model.train_on_batch(*job.data)

        data, task = (np.ones((1, 64), "f4"), np.full(1, 9, "f4")), OwnTask(tmp_path, build())
        evaluate = lambda model, data: model.test_on_batch(*data, return_dict=True)  # noqa: E731
        trainer, kept = task.trainer(data, data, model=build, fit=one_step, evaluate=evaluate), []
        for number, seed in enumerate([5, 6, 7, 8], 1):
            update = trainer.train(task.training.for_round(number), task.initial, seed + 10 * reseeds).delta
            kept.append(tuple(update.arrays()[0].ravel() != 0))
            trainer.evaluate(task.training, task.initial)

        assert len(set(kept)) == 4

    def test_an_unfrozen_layer_stops_the_job_unless_it_is_sent(self, keras, tmp_path):
        def unfreezing(model, job):
            model.layers[0].trainable = True
            model.compile(keras.optimizers.SGD(0.01), "mse")
            fit(model, job)

        with pytest.raises(TrainerError, match=r"has changed \S*dense\S*/kernel and 5 more"):
            OwnTask(tmp_path, pretrained(keras)).update(DATA, model=pretrained(keras), fit=unfreezing)

        created = pretrained(keras)
        task = OwnTask(tmp_path, created, {"send": [f"*{layer.name}/*" for layer in created.layers[0].layers]})
        assert task.update(DATA, model=pretrained(keras), fit=unfreezing).delta.arrays()[0].any()
        assert len(task.names) == 12

    def test_returned_weights_are_sent_as_a_list_and_as_a_model(self, keras, tmp_path):
        task = OwnTask(tmp_path, pretrained(keras))

        def best_epoch(as_model):
            def fit(model, job):
                best = model.get_weights()
                best[-1] = best[-1] + 1
                model.layers[-1].bias.assign([5.0])
                (other := pretrained(keras)).set_weights(best)
                return other if as_model else best

            return fit

        for as_model in (False, True):
            update = task.update(DATA, model=pretrained(keras), fit=best_epoch(as_model)).delta
            assert update.flat().tolist() == [0] * (update.size - 1) + [-1]

    def test_a_model_that_has_reached_its_last_epoch_is_rejected(self, keras, tmp_path):
        def up_to_one_epoch(model, job):
            model.fit(*job.data, initial_epoch=job.round - 1, epochs=1, verbose=0)

        with pytest.raises(TrainerError, match="no optimizer step and changed no weight in round 2"):
            OwnTask(tmp_path, pretrained(keras)).rounds(2, DATA, model=pretrained(keras), fit=up_to_one_epoch)

    @pytest.mark.parametrize("is_compiled", [True, False])
    def test_the_gradient_is_that_of_evaluate_also_by_running_statistics(self, keras, tmp_path, is_compiled):
        layers, images = keras.layers, np.random.default_rng(1).normal(size=(700, 3, 3, 1)).astype("f4")
        last = layers.Dense(3, "softmax", kernel_regularizer=keras.regularizers.L2(0.1))
        hidden = [layers.Conv2D(2, 2), layers.BatchNormalization(), layers.Dropout(0.5), layers.Flatten()]
        model = keras.Sequential([keras.Input((3, 3, 1)), *hidden, last])
        options = {"model": model, "evaluate": lambda model, data: model.test_on_batch(*data, return_dict=True)}
        if is_compiled:
            model.compile("sgd", "sparse_categorical_crossentropy")
        else:
            options["loss"] = lambda model, batch: keras.losses.SparseCategoricalCrossentropy()(
                batch[1], model(batch[0])
            )
            options["evaluate"] = lambda model, data: {"loss": float(as_array(options["loss"](model, data)))}

        slopes, expected = OwnTask(tmp_path, model).slopes((images, np.arange(700) % 3), **options)

        assert slopes == pytest.approx(expected, rel=0.01, abs=5e-4)
        assert len(slopes) == 8

    def test_there_is_no_gradient_if_evaluate_has_another_loss_than_the_compiled_one(self, keras, tmp_path):
        def evaluate(model, data):
            return {"loss": float(abs(as_array(model(data[0])) - data[1]).mean())}

        model = pretrained(keras)
        assert OwnTask(tmp_path, model).slopes(DATA, model=model, evaluate=evaluate)[0] is None

    def test_there_is_no_gradient_if_a_layer_computes_with_copies_of_its_statistics(self, keras, tmp_path):
        model = keras.Sequential([keras.Input((4,)), keras.layers.Normalization(), keras.layers.Dense(1)])
        model.layers[0].adapt(X)
        model.compile("sgd", "mse")
        evaluate = lambda model, data: {"loss": float(((as_array(model(data[0])) - data[1]) ** 2).mean())}  # noqa: E731
        assert OwnTask(tmp_path, model).slopes(DATA, model=model, evaluate=evaluate)[0] is None
