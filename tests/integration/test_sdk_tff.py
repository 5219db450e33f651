"""TensorFlow Federated's and Keras's own objects as the arguments of a task."""

import numpy as np
import pytest
from network_in_memory import temporary_network
from tff_program import isolated_executor
from tff_tasks import FEATURES, data, keras_model

from fabric_fl.learning import ModelError
from fabric_fl.learning.tff.runtime import libraries
from fabric_fl.tasks.arguments import draft_of
from fabric_fl.tasks.taskfile import TaskFileError

pytestmark = [pytest.mark.tff, pytest.mark.filterwarnings("ignore")]  # TensorFlow Federated's own

LOSS = "binary_crossentropy"


@pytest.fixture(scope="module")
def tf():
    return libraries().tf


@pytest.fixture(scope="module")
def tff():
    return libraries().tff


def spec(tf):
    return tf.TensorSpec((None, FEATURES)), tf.TensorSpec((None, 1))


def drafted(model=keras_model, **fields):
    return draft_of(model, {"id": "task", "trainers": ["Org1MSP"], **fields})


def test_a_model_fn_brings_its_loss_and_metrics(tf, tff):
    metrics = tf.keras.metrics

    def model_fn():
        wanted = [metrics.BinaryAccuracy(), metrics.AUC(), metrics.Recall(0.9, name="strict"), metrics.Hinge()]
        loss = tf.keras.losses.BinaryCrossentropy(from_logits=True)
        return tff.learning.models.from_keras_model(keras_model(), loss, spec(tf), metrics=wanted)

    for model in (model_fn, model_fn()):
        draft = drafted(model)
        assert (draft.spec["model"]["loss"], draft.spec["metrics"]) == ("binary_crossentropy_from_logits", ["auc"])
        assert draft.notes == ("A task cannot express these metrics, so nobody measures them: strict, hinge.",)


@pytest.mark.parametrize(
    ("mask_zero", "is_tff", "is_warned"), [(True, True, True), (False, True, False), (True, False, False)]
)
def test_only_a_model_fn_with_masked_steps_is_warned_of_padding(tf, tff, mask_zero, is_tff, is_warned):
    def model_fn():
        layers, words = tf.keras.layers, tf.TensorSpec((None, 3), tf.int32)
        embedding = layers.Embedding(5, 2, mask_zero=mask_zero)
        model = tf.keras.Sequential([layers.InputLayer((3,), dtype="int32"), embedding, layers.Dense(5)])
        loss = tf.keras.losses.SparseCategoricalCrossentropy(from_logits=True)
        if is_tff:
            return tff.learning.models.from_keras_model(model, loss, (words, words))
        model.compile("sgd", loss)
        return model

    assert ("FL-WARN-PADDING" in [note.code for note in drafted(model_fn).notes]) == is_warned


def test_a_compiled_model_brings_its_loss_optimizer_and_metrics(tf):
    model = keras_model()
    model.compile(tf.keras.optimizers.Adam(0.003, beta_1=0.8), "mse", ["mae"])

    task = drafted(model, training={"epochs": 2}).spec

    assert (task["model"]["loss"], task["metrics"]) == ("mean_squared_error", ["mae"])
    expected = {"optimizer": "adam", "learning_rate": "0.003", "beta_1": "0.8", "epochs": 2, "batch_size": 16}
    assert task["training"] == expected | {"named": ["beta_1", "learning_rate", "optimizer"]}


def test_optimizers_become_the_settings_of_the_task(tf, tff):
    optimizers = tff.learning.optimizers
    for given, expected in (
        (optimizers.build_sgdm(0.02), {"optimizer": "sgd", "learning_rate": "0.02"}),
        (optimizers.build_sgdm(0.1, 0.5), {"optimizer": "sgdm", "learning_rate": "0.1", "momentum": "0.5"}),
        (
            optimizers.build_adamw(1e-4, epsilon=1e-8, weight_decay=0.1),
            {"optimizer": "adamw", "learning_rate": "0.0001", "epsilon": "0.00000001", "weight_decay": "0.1"},
        ),
        (optimizers.build_yogi(0.01), {"optimizer": "yogi", "learning_rate": "0.01"}),
        (lambda: tf.keras.optimizers.SGD(0.1, 0.9), {"optimizer": "sgdm", "learning_rate": "0.1"}),
        (tf.keras.optimizers.legacy.RMSprop(0.01), {"optimizer": "rmsprop", "learning_rate": "0.01"}),
    ):
        training = drafted(loss=LOSS, client_optimizer=given).spec["training"]
        assert training == expected | {"epochs": 1, "batch_size": 16, "named": sorted(expected)}
    server = drafted(loss=LOSS, server_optimizer=optimizers.build_sgdm(0.5, 0.8)).spec["server"]
    assert server == {"step": "fedavgm", "learning_rate": "0.5", "momentum": "0.8"}


def test_unsupported_keras_and_tff_objects_are_rejected_with_a_remedy(tf, tff):
    keras, learning = tf.keras, tff.learning
    functional = learning.models.functional_model_from_keras(keras_model, keras.losses.BinaryCrossentropy(), spec(tf))
    schedule = keras.optimizers.schedules.ExponentialDecay(0.1, 10, 0.5)
    for fields, says, remedy in (
        ({"model": functional}, "holds no Keras architecture", "the function that returns"),
        ({"model": learning.algorithms.build_weighted_fed_avg(functional, learning.optimizers.build_sgdm())},
         "bit for bit", "`server_optimizer`"),
        ({"model_aggregator": learning.robust_aggregator()}, "bit for bit", "guard, aggregation"),
        ({"loss": keras.losses.BinaryCrossentropy(label_smoothing=0.1)}, "label_smoothing=0.1", "docs task-settings"),
        ({"loss": keras.losses.MeanSquaredError("sum")}, "reduction='sum'", "docs task-settings"),
        ({"loss": lambda y, p: y - p}, "carries no code", "binary_crossentropy"),
        ({"client_optimizer": learning.optimizers.build_adagrad(0.1, 0.5)}, "initial_precond", "docs task-settings"),
        ({"client_optimizer": learning.optimizers.build_adafactor(0.1)}, "Adafactor", "sgdm"),
        ({"client_optimizer": keras.optimizers.SGD(0.1, 0.9, nesterov=True)}, "nesterov=True", "docs task-settings"),
        ({"client_optimizer": keras.optimizers.SGD(schedule)}, "schedule", "numbers"),
        ({"server_optimizer": learning.optimizers.build_yogi(0.1)}, "differ from the optimizer yogi", "fedyogi"),
        ({"model": "keras"}, "a str cannot be the model", "model_fn"),
    ):  # fmt: skip
        with pytest.raises(ModelError, match=f"(?i){says}") as error:
            drafted(**{"loss": LOSS} | fields)
        assert remedy in error.value.remedy


@pytest.mark.parametrize(
    ("fields", "says"),
    [
        ({"loss": None}, "the loss is missing"),
        ({"round": 3}, "did you mean rounds"),
        ({"client_optimizer_fn": "sgd"}, "did you mean client_optimizer"),
        ({"local_epochs": 3}, "did you mean epochs"),
        ({"training": {"epoch": 3}}, "training.epoch: unknown field"),
        ({"training": {"momentum": 0.5}}, "the optimizer sgd has no momentum"),
        ({"training": {"optimizer": "adam"}, "client_optimizer": "sgd"}, "different values for optimizer"),
        ({"rounds": {1, 2}}, "rounds: expected text, a number"),
        ({"input": (3,)}, "torch.nn.Module"),
    ],
)
def test_a_wrong_argument_is_named(fields, says):
    with pytest.raises(TaskFileError, match=says) as error:
        drafted(**{"loss": LOSS} | fields)
    assert "line" not in error.value.remedy


def test_a_task_gives_the_weights_of_tffs_own_federated_averaging(tf, tff):
    """Each organisation has one batch, so that the order of its examples does not matter."""
    sizes = {"North": 32, "South": 8, "East": 4}
    arrays = {name: data(size, seed) for seed, (name, size) in enumerate(sizes.items())}
    datasets = {
        name: tf.data.Dataset.from_tensor_slices((x, y.astype("f4")[:, None])).batch(32)
        for name, (x, y) in arrays.items()
    }
    first = keras_model().get_weights()

    def model_fn():
        return tff.learning.models.from_keras_model(keras_model(), tf.keras.losses.BinaryCrossentropy(), spec(tf))

    optimizers = {
        "client_optimizer": tff.learning.optimizers.build_sgdm(0.1, 0.5),
        "server_optimizer": tff.learning.optimizers.build_sgdm(1.0, 0.3),
    }
    with temporary_network(list(sizes)) as network:
        fields = {"rounds": 3, "aggregation": {"rule": "none"}, "training": {"epochs": 2, "batch_size": 32}}
        network["North"].create_task("parity", model_fn, **optimizers, **fields)
        result = network.train("parity", datasets)
        x = arrays["North"][0]
        answers = network["South"].predict(result.committed, x)
    process = tff.learning.algorithms.build_weighted_fed_avg(model_fn, *optimizers.values())
    with isolated_executor():
        state = process.set_model_weights(process.initialize(), tff.learning.models.ModelWeights(first, []))
        for _ in range(3):
            state = process.next(state, [dataset.repeat(2) for dataset in datasets.values()]).state
        expected = process.get_model_weights(state).trainable

    assert isinstance(result.model, tf.keras.Model)
    for ours, theirs in zip(result.model.get_weights(), expected, strict=True):
        np.testing.assert_allclose(ours, theirs, atol=1e-6)
    np.testing.assert_allclose(answers, result.model(x), atol=1e-6)
