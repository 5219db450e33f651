"""A `model_fn` with the user's own code, and other habits of TensorFlow Federated's tutorials. TFF is the oracle."""

from collections import OrderedDict

import numpy as np
import pytest
from network_in_memory import temporary_network
from pages import Page
from tff_tasks import FEATURES, data, keras_model

import fabric_fl as fl
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.tff.runtime import libraries

pytestmark = [pytest.mark.tff, pytest.mark.filterwarnings("ignore")]  # TensorFlow Federated's own

SIZES = {"North": 28, "South": 12}
PLAIN = {"rounds": 2, "aggregation": {"rule": "none"}}


@pytest.fixture(scope="module")
def tf():
    return libraries().tf


@pytest.fixture(scope="module")
def tff():
    return libraries().tff


@pytest.fixture(scope="module")
def network():
    with temporary_network(list(SIZES)) as network:
        yield network


@pytest.fixture
def task(network):
    return f"task-{len(list(network['North'].ledger.tasks()))}"


def datasets(tf, labels=lambda y: y, size=8):
    pairs = {name: data(count, seed, classes=3) for seed, (name, count) in enumerate(SIZES.items())}
    slices = tf.data.Dataset.from_tensor_slices
    return {name: slices(OrderedDict(x=x, y=labels(y))).batch(size) for name, (x, y) in pairs.items()}


def dense(tf, units, activation=None, **settings):
    first = tf.keras.initializers.GlorotUniform(units)
    return tf.keras.layers.Dense(units, activation, kernel_initializer=first, **settings)


def own_layer(tf):
    class Double(tf.keras.layers.Layer):
        def call(self, x):
            return 2 * x

    model = tf.keras.Sequential(
        [tf.keras.Input((FEATURES,)), Double(), dense(tf, 3, "softmax", kernel_regularizer="l2")]
    )
    metrics = [tf.keras.metrics.SparseCategoricalAccuracy()]
    return model, {"loss": tf.keras.losses.SparseCategoricalCrossentropy(), "metrics": metrics}


def two_outputs(tf):
    inputs = tf.keras.Input((FEATURES,))
    hidden = dense(tf, 4, "tanh")(inputs)
    return tf.keras.Model(inputs, [dense(tf, 3, "softmax")(hidden), dense(tf, 1)(hidden)])


def weighted_losses(tf):
    class Brier(tf.keras.losses.Loss):
        def call(self, y, probabilities):  # With the axis that Keras adds to the labels, this would broadcast.
            return tf.reduce_sum(tf.square(tf.one_hot(y, 3) - probabilities), -1)

    return two_outputs(tf), {"loss": [Brier(), tf.keras.losses.MeanSquaredError()], "loss_weights": [1.0, 0.25]}


def one_loss_for_two_outputs(tf):
    class Joint(tf.keras.losses.Loss):
        def call(self, y, outputs):
            return tf.keras.losses.sparse_categorical_crossentropy(y, outputs[0]) * (1 + tf.square(outputs[1][:, 0]))

    return two_outputs(tf), {"loss": Joint()}


def summed_loss(tf):
    model = tf.keras.Sequential([tf.keras.Input((FEATURES,)), dense(tf, 3, "sigmoid")])
    return model, {"loss": tf.keras.losses.BinaryCrossentropy(reduction="sum")}


def masked_steps(tf):
    layers = [tf.keras.layers.Reshape((FEATURES, 1), input_shape=(FEATURES,)), tf.keras.layers.ReLU()]
    model = tf.keras.Sequential([*layers, tf.keras.layers.Masking(), dense(tf, 3)])
    return model, {"loss": tf.keras.losses.SparseCategoricalCrossentropy(from_logits=True, reduction="sum")}


LABELS = {
    masked_steps: lambda y: np.tile(y[:, None], FEATURES),
    weighted_losses: lambda y: (y, y[:, None].astype("f4")),
    summed_loss: lambda y: np.eye(3, dtype="f4")[y],
}


def model_fn_of(tf, tff, parts, given):
    def model_fn():
        model, arguments = parts(tf)
        return tff.learning.models.from_keras_model(model, input_spec=given["North"].element_spec, **arguments)

    return model_fn


def after_two_rounds(process, given):
    state = process.initialize()
    for _ in range(2):
        state = process.next(state, list(given.values())).state
    return process.get_model_weights(state).trainable


@pytest.fixture(params=["loop", pytest.param("executor", marks=pytest.mark.release)])
def fed_avg(request, tf, tff):
    """A function for the weights after two rounds: from TFF's process, or quicker from its model and optimizers."""

    def by_process(model_fn, given, *optimizers):
        request.getfixturevalue("tff_executor")
        return after_two_rounds(tff.learning.algorithms.build_weighted_fed_avg(model_fn, *optimizers), given)

    def by_loop(model_fn, given, client, server=None):
        model, server = model_fn(), server or tff.learning.optimizers.build_sgdm(1.0)
        variables = model.trainable_variables
        specs = [tf.TensorSpec(each.shape) for each in variables]
        weights, server_state = [each.value() for each in variables], server.initialize(specs)
        for _ in range(2):
            mean = [0.0] * len(weights)
            for name, batches in given.items():
                local, state = weights, client.initialize(specs)
                for batch in batches:
                    tf.nest.map_structure(lambda variable, value: variable.assign(value), variables, local)
                    with tf.GradientTape() as tape:
                        loss = model._forward_pass(batch).loss
                    state, local = client.next(state, local, tape.gradient(loss, variables))
                share = SIZES[name] / sum(SIZES.values())
                mean = [total + share * (old - new) for total, old, new in zip(mean, weights, local, strict=True)]
            server_state, weights = server.next(server_state, weights, mean)
        return weights

    return by_loop if request.param == "loop" else by_process


def assert_close(ours, theirs):
    for own, expected in zip(ours, theirs, strict=True):
        np.testing.assert_allclose(own, expected, atol=1e-5)


@pytest.mark.parametrize(
    ("parts", "optimizer"),
    [
        (weighted_losses, "sgdm"),
        pytest.param(own_layer, "adam", marks=pytest.mark.release),
        pytest.param(one_loss_for_two_outputs, "adagrad", marks=pytest.mark.release),
        pytest.param(masked_steps, "sgdm", marks=pytest.mark.release),
        pytest.param(summed_loss, "adamw", marks=pytest.mark.release),
    ],
)
def test_a_model_fn_with_own_code_gives_tffs_weights(
    tf, tff, network, task, fed_avg, parts, optimizer, caplog, monkeypatch
):
    monkeypatch.setattr(network["North"].creator, "is_simulated", False)
    given = datasets(tf, LABELS.get(parts, lambda y: y))
    model_fn = model_fn_of(tf, tff, parts, given)
    settings = {"momentum": 0.8} if optimizer == "sgdm" else {}
    optimizer = getattr(tff.learning.optimizers, f"build_{optimizer}")(0.02, **settings)

    network["North"].create_task(task, model_fn, optimizer=optimizer, batch_size=8, masking=False, **PLAIN)
    result = network.train(task, given, holdout=dict.fromkeys(given, given["North"]), model=model_fn)

    assert_close(result.model.get_weights(), fed_avg(model_fn, given, optimizer))
    trained = model_fn()
    trained._keras_model.set_weights(result.model.get_weights())
    outputs = [trained._forward_pass(batch, training=False) for batch in given["North"]]
    loss = np.average([each.loss for each in outputs], weights=[each.num_examples for each in outputs])
    assert result.history[-1]["loss"] == pytest.approx(loss, abs=1e-4)
    assert "passes `model=model_fn` to `train`" in caplog.text
    assert "no effect" not in caplog.text


@pytest.mark.release
def test_its_result_can_be_saved_and_has_the_accuracy_of_its_metric(tf, tff, network, task, tmp_path):
    given = datasets(tf)
    model_fn = model_fn_of(tf, tff, own_layer, given)
    network["North"].create_task(task, fl.weights_of(model_fn), rounds=1)

    result = network.train(task, given, holdout=dict.fromkeys(given, given["North"]), model=model_fn)

    x, y = data(SIZES["North"], 0, classes=3)
    assert result.history[-1]["accuracy"] == pytest.approx(np.mean(np.argmax(result.model(x), 1) == y), abs=1e-5)
    result.model.save(tmp_path / "model.keras")


def test_what_keras_cannot_train_is_refused_with_the_route_that_works(tf, tff, network):
    given, me = datasets(tf), network["North"]
    model_fn = model_fn_of(tf, tff, own_layer, given)
    me.create_task("refusals", model_fn, rounds=1)
    for call, says in (
        (lambda: me.create_task("t", model_fn, training={"algorithm": "fedprox"}), "Without `algorithm`"),
        (lambda: me.create_task("t", model_fn, loss="mse"), "leave out `loss`"),
        (lambda: me.create_task("t", model_fn, optimizer=tff.learning.optimizers.build_yogi(0.1)), "one of sgd"),
        (lambda: network.train("refusals", given, model=model_fn()), "model=model_fn"),
        (lambda: me.train("refusals", list(given.values()), model=model_fn), "`concatenate`"),
    ):
        with pytest.raises(FabricFLError) as raised:
            call()
        assert says in raised.value.remedy


def program_of_the_manual(tf, tff, network, model_fn, given):
    """Run the manual's programs for a VariableModel and a ReconstructionModel on other data; return their names."""
    text = Page.read("tff.md").text.partition("## A VariableModel")[2].partition("\n## ")[0]
    names = {"tf": tf, "tff": tff, "fl": fl, "network": network, "model_fn": model_fn, "data": given}
    names["optimizer"] = tff.learning.optimizers.build_sgdm(0.1, 0.5)
    for block in Page(text.replace("(64,)", f"({FEATURES},)").replace("rounds=2", "**PLAIN")).blocks("python"):
        seeded = block.text.replace("Dense(16,", "Dense(16, kernel_initializer=first,")
        names |= {"PLAIN": PLAIN, "first": tf.keras.initializers.GlorotUniform(1)}
        exec(seeded.replace('"softmax")', '"softmax", kernel_initializer="zeros")'), names)
    return names


def variable_model(tf, tff, spec):
    class Linear(tff.learning.models.VariableModel):
        input_spec, non_trainable_variables, local_variables = spec, (), ()

        def __init__(self):
            self._kernel = tf.Variable(tf.zeros((FEATURES, 3)))

        @property
        def trainable_variables(self):
            return [self._kernel]

        def predict_on_batch(self, x, training=True):
            return x @ self._kernel

        def forward_pass(self, batch, training=True):
            logits = self.predict_on_batch(batch["x"])
            loss = tf.reduce_mean(tf.nn.sparse_softmax_cross_entropy_with_logits(batch["y"], logits))
            return tff.learning.models.BatchOutput(loss, logits, tf.shape(logits)[0])

        def report_local_unfinalized_metrics(self):
            return OrderedDict(one=tf.constant(1.0))

        def metric_finalizers(self):
            return OrderedDict(one=tf.identity)

        def reset_metrics(self):
            pass

    return Linear


def test_a_variable_model_and_a_reconstruction_model_get_one_route(tf, tff, network):
    spec, layer = datasets(tf)["North"].element_spec, dense(tf, 3)
    model = tf.keras.Sequential([tf.keras.Input((FEATURES,)), layer])
    models = {
        "VariableModel": variable_model(tf, tff, spec),
        "ReconstructionModel": lambda: tff.learning.models.ReconstructionModel.from_keras_model_and_layers(
            model, global_layers=[layer], local_layers=[], input_spec=spec
        ),
    }
    for kind, model_fn in models.items():
        for call in (fl.weights_of, lambda model: network["North"].create_task("t", model)):
            with pytest.raises(FabricFLError, match=f"a {kind} is code") as raised:
                call(model_fn)
            assert raised.value.remedy.endswith(f"`fabric-fl docs tff` has a whole program for a {kind}.")


def test_tffs_tuple_of_weights_is_still_a_model_of_arrays(tff):
    weights = tff.learning.models.ModelWeights([np.ones(3, "f4")], [])

    assert fl.weights_of(weights).initial.tensors.size == 3


@pytest.mark.release
@pytest.mark.usefixtures("tff_executor")
def test_the_manuals_programs_for_those_models_give_tffs_weights(tf, tff, network):
    given = {name: each.take(2) if name == "North" else each.unbatch().batch(6) for name, each in datasets(tf).items()}
    model_fn = variable_model(tf, tff, given["North"].element_spec)

    names = program_of_the_manual(tf, tff, network, model_fn, given)

    optimizer, algorithms = names["optimizer"], tff.learning.algorithms
    processes = {
        "variables": algorithms.build_weighted_fed_avg(model_fn, optimizer),
        "reconstruction": algorithms.build_fed_recon(
            names["reconstruction_fn"],
            loss_fn=tf.keras.losses.SparseCategoricalCrossentropy,
            client_optimizer_fn=optimizer,
            reconstruction_optimizer_fn=optimizer,
        ),
    }
    for task, process in processes.items():
        assert_close(network["North"].latest(task).tensors.arrays(), after_two_rounds(process, given))


def test_softmax_as_a_function_and_adam_on_the_server_give_tffs_weights(tf, tff, network, task, fed_avg):
    def parts(tf):
        layers = [tf.keras.Input((FEATURES,)), dense(tf, 16, tf.nn.relu), dense(tf, 10, tf.nn.softmax)]
        return tf.keras.Sequential(layers), {"loss": tf.keras.losses.SparseCategoricalCrossentropy()}

    given = datasets(tf, size=32)
    model_fn = model_fn_of(tf, tff, parts, given)
    client, server = tff.learning.optimizers.build_sgdm(0.1), tff.learning.optimizers.build_adam(0.01, epsilon=1e-3)

    created = network["North"].create_task(
        task, model_fn, client_optimizer=client, server_optimizer=server, batch_size=32, **PLAIN
    )
    result = network.train(task, given)

    assert created.model.kind == "keras"
    assert_close(result.model.get_weights(), fed_avg(model_fn, given, client, server))


@pytest.mark.release
@pytest.mark.usefixtures("tff_executor")
def test_tffs_fedprox_pushes_away_from_the_global_model_and_ours_pulls(tf, tff, network, task):
    def parts(tf):
        layer = tf.keras.layers.Dense(1, use_bias=False, kernel_initializer="zeros", input_shape=(1,))
        return tf.keras.Sequential([layer]), {"loss": tf.keras.losses.MeanSquaredError()}

    ones = np.ones((2, 1), "f4")
    given = dict.fromkeys(SIZES, tf.data.Dataset.from_tensor_slices((ones, ones)).batch(1))
    model_fn, optimizer = model_fn_of(tf, tff, parts, given), tff.learning.optimizers.build_sgdm(0.1)
    training = {"algorithm": "fedprox", "mu": 1, "batch_size": 1}

    network["North"].create_task(task, model_fn, optimizer=optimizer, training=training, **PLAIN | {"rounds": 1})
    (ours,) = network.train(task, given).model.get_weights()

    process = tff.learning.algorithms.build_weighted_fed_prox(model_fn, 1.0, optimizer)
    (theirs,) = process.get_model_weights(process.next(process.initialize(), [given["North"]]).state).trainable
    # Two plain steps lead to 0.2 and 0.36. In the second, the term is 0.1 * 1 * 0.2.
    assert (ours.item(), theirs.item()) == pytest.approx((0.36 - 0.02, 0.36 + 0.02), abs=1e-5)


@pytest.mark.usefixtures("tff_executor")
def test_each_organisations_fit_can_call_a_computation(tff, network, task):
    half, weights = tff.federated_computation(lambda: np.float32(0.5)), [np.zeros(2, "f4")]
    network["North"].create_task(task, fl.weights_of(weights), **PLAIN)

    result = network.train(task, dict.fromkeys(SIZES, data()), model=weights, fit=lambda own, job: [own[0] + half()])

    assert_close(result.model, [[1, 1]])


@pytest.mark.parametrize("has_validation_data", [False, pytest.param(True, marks=pytest.mark.release)])
def test_x_and_y_train_with_callbacks(tf, network, task, has_validation_data, caplog):
    given, model = datasets(tf, size=32), keras_model(outputs=3, activation="softmax")
    model.compile(tf.keras.optimizers.SGD(0.1), "sparse_categorical_crossentropy")
    for name in (task, f"{task}-built-in"):
        network["North"].create_task(name, model, batch_size=32, rounds=1)
    options = {"callbacks": [tf.keras.callbacks.EarlyStopping(), tf.keras.callbacks.ReduceLROnPlateau("loss")]}
    options |= {"validation_data": given["South"]} if has_validation_data else {}

    result = network.train(task, given, holdout=given, model=model, **options)

    expected = network.train(f"{task}-built-in", given, holdout=given)
    assert_close(result.model.get_weights(), expected.model.get_weights())
    assert result.history[0]["loss"] == pytest.approx(expected.history[0]["loss"], abs=1e-5)
    advice = "holdout. EarlyStopping watches `val_loss`, and cannot act unless you pass `validation_data`"
    assert (advice in caplog.text) != has_validation_data


@pytest.mark.release
def test_a_model_that_reads_x_and_y_by_name_keeps_its_mappings(tf, network, task):
    x, y = tf.keras.Input((FEATURES,), name="x"), tf.keras.Input((), name="y")
    outputs = dense(tf, 1)(x)
    model = tf.keras.Model({"x": x, "y": y}, outputs)
    model.add_loss(tf.reduce_mean(tf.square(outputs[:, 0] - y)))
    model.compile("sgd")
    network["North"].create_task(task, fl.weights_of(model), rounds=1)

    result = network.train(task, datasets(tf, lambda y: y.astype("f4")), model=model)

    assert not np.allclose(result.model.get_weights()[0], model.get_weights()[0])
