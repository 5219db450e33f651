"""One round through the exact aggregation equals one round of TFF's own `build_weighted_fed_avg`."""

import numpy as np
import pytest
from release_variants import variants
from soaking import SOAKING
from tff_tasks import client_dataset, data, keras_model, task_of

from fabric_fl.aggregation import (
    RoundInputs,
    UpdateInput,
    aggregate,
    read_model,
    write,
)
from fabric_fl.learning import TFFTrainer, describe_keras_model, make_update, training_seed
from fabric_fl.learning.datasets.examples import Examples
from fabric_fl.learning.tff.clients import client_seed
from fabric_fl.learning.tff.io_spec import Interface
from fabric_fl.learning.tff.model import OPTIMIZERS, build_keras_model, make_optimizer, model_fn
from fabric_fl.learning.tff.runtime import libraries

pytestmark = [pytest.mark.tff, pytest.mark.usefixtures("tff_executor")]

PATHS = ("in-process", "executor")
F, BOUND = 24, 2**31 - 1


def tolerance(optimizer):
    """Return the difference of a weight that tff.md allows. TFF's executor has another build of TensorFlow."""
    return 1e-6 if optimizer in ("sgd", "sgdm") else 1e-5


def committed_model(tmp_path, task, description, trainers):
    """The model of one round with an organisation for each trainer."""
    updates = []
    for name, trainer in trainers.items():
        result = trainer.train(task, description.initial, training_seed("parity", 1, name))
        blob = make_update(result, task="parity", round=1, participant=name, base="ab" * 32, f=F, bound=BOUND)
        file = write(blob, tmp_path / name)
        updates.append(UpdateInput(name, file.path, file.digest, file.size, result.num_examples))
    inputs = RoundInputs(
        task="parity",
        round=1,
        attempt=1,
        base="ab" * 32,
        model=write(description.initial, tmp_path / "base"),
        state=None,
        updates=tuple(updates),
        f=F,
        bound=BOUND,
        max_examples=task.max_examples,
        server={"step": "fedavg", "learning_rate": "1"},
    )
    file = aggregate(inputs, tmp_path).model
    return read_model(file.path, file.digest, file.size).tensors.arrays()


def model_of_tff(task, description, clients):
    """The model of one round of `build_weighted_fed_avg` over the same clients, batches and weights."""
    libraries_ = libraries()
    tf, learning = libraries_.tf, libraries_.tff.learning
    interface = Interface.of(build_keras_model(task.architecture), task.loss)
    process = learning.algorithms.build_weighted_fed_avg(
        model_fn(task.architecture, task.loss, interface.spec()),
        client_optimizer_fn=make_optimizer(task.optimizer, task.learning_rate),
        server_optimizer_fn=learning.optimizers.build_sgdm(1.0),
    )
    weights = learning.models.ModelWeights(trainable=description.initial.tensors.arrays(), non_trainable=[])
    state = process.set_model_weights(process.initialize(), weights)
    datasets = []
    for organisation, client, examples in clients:
        x, y = interface.prepare(examples)
        seed = client_seed(training_seed("parity", 1, organisation), client)
        batches = examples.batches(task.batch_size, seed, task.epochs)
        datasets.append(client_dataset(tf.constant(x), tf.constant(y), batches))
    return list(process.get_model_weights(process.next(state, datasets).state).trainable)


def assert_within_a_quantisation_step_and_four_ulp(weights, expected):
    for ours, theirs in zip(weights, expected, strict=True):
        distance = np.abs(ours.astype(np.float64) - theirs.astype(np.float64))
        assert np.all(distance <= 2.0**-F + 4 * np.spacing(np.abs(theirs)))


def assert_training_moved_the_weights(weights, description):
    moved = [np.abs(a - b).max() for a, b in zip(weights, description.initial.tensors.arrays(), strict=True)]
    assert max(moved) > 0.01


@pytest.mark.parametrize("optimizer", variants(OPTIMIZERS, in_ci=["sgd", "adam"]))
def test_a_round_of_three_organisations_equals_tffs(tmp_path, optimizer):
    description = describe_keras_model(keras_model(), "binary_crossentropy")
    task = task_of(description, optimizer=optimizer, learning_rate="0.05")
    sizes = {"Org1MSP": 50, "Org2MSP": 23, "Org3MSP": 8}  # sizes that no batch size divides
    held = {name: data(count, seed=count) for name, count in sizes.items()}
    trainers = {name: TFFTrainer(pair) for name, pair in held.items()}
    weights = committed_model(tmp_path, task, description, trainers)
    clients = [(name, "client", Examples.of(pair)) for name, pair in held.items()]
    expected = model_of_tff(task, description, clients)
    for ours, theirs in zip(weights, expected, strict=True):
        np.testing.assert_allclose(ours, theirs, rtol=0, atol=tolerance(optimizer))
    if optimizer == "sgd":
        assert_within_a_quantisation_step_and_four_ulp(weights, expected)
    assert_training_moved_the_weights(weights, description)


def test_several_local_clients_count_as_if_each_took_part_itself(tmp_path):
    description = describe_keras_model(
        keras_model(outputs=3, activation=None), "sparse_categorical_crossentropy_from_logits"
    )
    task = task_of(description)
    wards = {"a": data(30, 1, classes=3), "b": data(11, 2, classes=3)}
    branches = {"c": data(9, 3, classes=3)}
    trainers = {"Org1MSP": TFFTrainer(wards), "Org2MSP": TFFTrainer(branches)}
    weights = committed_model(tmp_path, task, description, trainers)
    clients = [("Org1MSP", name, Examples.of(pair)) for name, pair in wards.items()]
    clients += [("Org2MSP", name, Examples.of(pair)) for name, pair in branches.items()]
    assert_within_a_quantisation_step_and_four_ulp(weights, model_of_tff(task, description, clients))
    assert_training_moved_the_weights(weights, description)


def update_of_client_work(task, description, pair, seed):
    """What TFF's client work gives for one client alone."""
    libs = libraries()
    learning = libs.tff.learning
    interface = Interface.of(build_keras_model(task.architecture), task.loss)
    work = learning.templates.build_model_delta_client_work(
        model_fn(task.architecture, task.loss, interface.spec()),
        optimizer=make_optimizer(task.optimizer, task.learning_rate),
        client_weighting=learning.ClientWeighting.NUM_EXAMPLES,
    )
    weights = learning.models.ModelWeights(trainable=description.initial.tensors.arrays(), non_trainable=[])
    examples = Examples.of(pair)
    x, y = interface.prepare(examples)
    batches = examples.batches(task.batch_size, client_seed(seed, "client"), task.epochs)
    dataset = client_dataset(libs.tf.constant(x), libs.tf.constant(y), batches)
    return work.next(work.initialize(), [weights], [dataset]).result[0].update


@pytest.mark.soak
@pytest.mark.parametrize(
    "optimizer", variants(OPTIMIZERS if SOAKING else ("sgd", "adam", "adagrad"), in_ci=["adagrad"])
)
def test_an_update_is_that_of_tffs_client_work(optimizer, record_property):
    record_property("count", 1)
    description = describe_keras_model(keras_model(), "binary_crossentropy")
    task = task_of(description, optimizer=optimizer)
    ours = TFFTrainer(data()).train(task, description.initial, 7).delta
    for mine, theirs in zip(ours.arrays(), update_of_client_work(task, description, data(), 7), strict=True):
        np.testing.assert_allclose(mine, theirs, rtol=0, atol=tolerance(optimizer))
    assert np.abs(ours.flat()).max() > 0.01


@pytest.mark.parametrize("optimizer", variants(["adam", "yogi"], in_ci=["yogi"]))
def test_both_values_of_path_give_the_same_update(optimizer):
    description = describe_keras_model(keras_model(), "binary_crossentropy")
    task = task_of(description, optimizer=optimizer)
    here, there = (TFFTrainer(data(), path=path).train(task, description.initial, 1) for path in PATHS)
    np.testing.assert_array_equal(here.delta.flat(), there.delta.flat())
    assert np.abs(here.delta.flat()).max() > 0.05
    assert here.num_examples == there.num_examples
