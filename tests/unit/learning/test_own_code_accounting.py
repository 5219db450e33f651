"""Own code on arrays, and clients: each array is sent, is declared local, or is unchanged; none is clipped away."""

import json
from dataclasses import replace

import numpy as np
import pytest
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.aggregation import Tensors
from fabric_fl.learning import DataError, ModelError
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.quantisation_check import require_precision, require_range

ONE = {"examples": 5}


def model_with(**arrays):
    return {"w": np.zeros(2), **{name: np.array(values) for name, values in arrays.items()}}


def setting(**arrays):
    return lambda model, job: model | {"w": model["w"] + 1} | {name: np.array(new) for name, new in arrays.items()}


class Client:
    def __init__(self, own, change=lambda array: array):
        self.own, self.change, self.given = own, change, []

    def get_parameters(self, config):
        return [np.zeros(2), self.own]

    def fit(self, parameters, config):
        self.given.append(parameters[1].copy())
        return [parameters[0] + 1, self.change(parameters[1])], 5, {}


@pytest.mark.parametrize(
    ("before", "after"),
    [(7, 3), ([7], [3]), ([0, 4], [2, 4]), (np.array([9, 9], "u4"), np.array([1, 2], "u4"))],
    ids=["scalar", "one element", "counts", "random key"],
)
def test_counters_may_differ_and_change(tmp_path, before, after):
    task = OwnTask(tmp_path, model_with(seen=np.zeros_like(before)))

    assert task.update(model=model_with(seen=before), fit=setting(seen=after), **ONE).delta.flat().tolist() == [-1, -1]


def test_a_tally_is_reported_once_and_may_then_fall(tmp_path, caplog):
    def fit(model, job):
        return setting(tally=[job.round, 9 - job.round])(model, job)

    OwnTask(tmp_path, model_with(tally=[0, 0])).rounds(3, model=model_with(tally=[0, 0]), fit=fit, **ONE)

    assert caplog.text.count("integers of tally as a counter does") == 1


@pytest.mark.parametrize(("before", "after"), [([0, 1], [1, 0]), ([False, True], [True, True]), ([0, 1], [0, 1, 2])])
def test_any_other_integer_array_must_not_change_unless_it_is_local(tmp_path, before, after):
    model = model_with(order=before)
    with pytest.raises(TrainerError, match="has changed order, which the task does not send") as raised:
        OwnTask(tmp_path, model).update(model=model, fit=setting(order=after), **ONE)
    with pytest.raises(TrainerError, match="has changed 1, which"):
        OwnTask(tmp_path, model).update(client=Client(model["order"], lambda _: np.array(after)))

    assert 'local=["order"]' in raised.value.remedy
    OwnTask(tmp_path, model, {"local": "order"}).update(model=model, fit=setting(order=after), **ONE)


def test_a_constant_integer_array_must_be_the_creators_in_any_integer_type(tmp_path):
    task = OwnTask(tmp_path, model_with(order=[2, 0, 1]))

    with pytest.raises(ModelError, match="your model's order differs") as raised:
        task.update(model=model_with(order=[0, 2, 1]), fit=setting(), **ONE)
    with pytest.raises(ModelError, match="your model's order differs"):
        task.update(model=lambda: model_with(order=[0, 2, 1]), fit=setting(), **ONE)
    with pytest.raises(ModelError, match="your model's 1 differs"):
        task.update(client=Client(np.array([0, 2, 1])))

    assert 'send=["order"]' in raised.value.remedy
    task.update(model=model_with(order=np.array([2, 0, 1], "i2")), fit=setting(), **ONE)


def test_a_function_draws_the_same_constants_everywhere_so_they_may_differ_from_the_creators(tmp_path, caplog):
    drawn, task = [], OwnTask(tmp_path, model_with(order=np.arange(30)))
    with pytest.raises(ModelError, match="order differs"):
        task.update(model=lambda: model_with(order=np.random.default_rng().permutation(30)), fit=setting(), **ONE)

    def fit(model, job):
        drawn.append(model["order"].tolist())
        return setting()(model, job)

    for seed in (1, 2):
        task.update(model=lambda: model_with(order=np.random.permutation(30)), fit=fit, seed=seed, **ONE)

    assert drawn[0] == drawn[1]
    assert caplog.text.count("order is random, and differs") == 1


def test_the_ledger_gets_only_four_digits_for_each_constant_array(tmp_path):
    architecture = OwnTask(tmp_path, model_with(patients=[4711, 4712], beds=[3, 8], steps=9)).record.model.architecture

    assert len(json.loads(architecture)["checksums"]) == 8
    assert "471" not in architecture


def test_a_task_without_checksums_keeps_all_integer_arrays_local(tmp_path):
    task = OwnTask(tmp_path, model_with(order=[0, 1], mask=[True, True]))
    earlier = {name: value for name, value in json.loads(task.record.model.architecture).items() if name != "checksums"}
    task.record = replace(task.record, model=replace(task.record.model, architecture=json.dumps(earlier)))

    update = task.update(model=model_with(order=[1, 0], mask=[True, True]), fit=setting(mask=[True, False]), **ONE)

    assert update.delta.flat().tolist() == [-1, -1]


def test_a_sent_integer_array_reaches_models_and_clients_in_its_type(tmp_path):
    task, seen = OwnTask(tmp_path, model_with(order=np.array([2, 0, 1], "i2")), {"send": "order"}), []
    nearly = Tensors({name: array - np.float32(1e-6) for name, array in task.initial.tensors.items()})
    task.initial, client = replace(task.initial, tensors=nearly), Client(None)

    def fit(model, job):
        seen.append(model["order"])
        return setting()(model, job)

    updates = [task.update(model=model_with(order=np.zeros(3, "i2")), fit=fit, **ONE), task.update(client=client)]

    assert [(array.tolist(), array.dtype) for array in (*seen, *client.given)] == [([2, 0, 1], "i2")] * 2
    assert not any(update.delta.arrays()[1].any() for update in updates)


def test_a_local_array_may_have_any_shape_and_survives_a_restart_exactly(tmp_path):
    task, seen = OwnTask(tmp_path, model_with(head=[0.0]), {"local": "head"}), []
    own = model_with(head=[0.1, np.inf, 1e300])

    def fit(model, job):
        seen.append(model["head"].tolist())
        return setting(head=model["head"] * 2)(model, job)

    for number in (1, 2, 2):  # Each is a new trainer, and the last repeats a round.
        trainer = task.trainer(model=own, fit=fit, **ONE)
        trainer.train(task.training.for_round(number), task.initial, 1)

    assert task.names == ["w"]
    assert seen == [[0.1, np.inf, 1e300], [0.2, np.inf, 2e300], [0.2, np.inf, 2e300]]
    assert trainer.module(task.training, task.initial)["head"].tolist() == [0.4, np.inf, 4e300]


def test_a_clients_local_array_is_not_on_the_ledger_and_survives_a_restart(tmp_path):
    task = OwnTask(tmp_path, [np.zeros(2), np.array([4711.0])], {"local": ["1"]})
    clients = [Client(np.array([1.0, 2.0]), lambda array: array * 3) for _ in range(2)]

    for number, client in enumerate(clients, 1):
        task.trainer(client=client).train(task.training.for_round(number), task.initial, 1)

    assert "4711" not in task.record.model.architecture
    assert [client.given[0].tolist() for client in clients] == [[1, 2], [3, 6]]


@pytest.mark.parametrize(
    ("patterns", "said"),
    [
        ({"send": "bias"}, "`send` names 'bias', and the model has no such array"),
        ({"send": "*", "local": "ids"}, "ids cannot be both sent and local"),
        ({"send": "ids"}, "ids holds integers above 16,777,216"),
        ({"local": "w"}, "no weight that training can change"),
    ],
)
def test_patterns_that_cannot_be_used_are_rejected(patterns, said):
    with pytest.raises(ModelError, match=said):
        fl.weights_of(model_with(ids=[1, 2**24 + 1]), **patterns)


def test_only_a_server_step_that_is_not_the_plain_mean_names_the_statistics_or_warns(tmp_path):
    named, unnamed, adam = {"w": np.ones(1), "norm.running_var": np.ones(1)}, [np.ones(1)] * 2, {"step": "fedadam"}

    def outcome(model, patterns=None, **fields):
        task = OwnTask(tmp_path, model, patterns, **fields)
        return task.record.server.statistics, any("cannot be told apart" in note for note in task.notes)

    assert outcome(named) == outcome(unnamed) == outcome({"w": np.ones(1)}, server=adam) == (None, False)
    assert outcome(named, server=adam) == outcome(named, server={"learning_rate": 0.5}) == ((1,), False)
    assert outcome(unnamed, server=adam) == (None, True)
    assert outcome(unnamed, {"statistics": [1]}, server=adam) == ((1,), False)


def without_holdout(model):
    raise DataError("there is no holdout", code="FL-DATA-HOLDOUT")


def check(tmp_path, changes, number=1, loss_of=without_holdout, **fields):
    task = OwnTask(tmp_path, {"slope": np.zeros(1), "height": np.zeros(1)}, **fields)
    delta = Tensors(dict(zip(task.initial.tensors.names, np.array(changes, "f4")[:, None], strict=True)))
    require_range(task.record, delta, "`fit`")
    require_precision(task.record, number, task.initial, delta, "`fit`", loss_of)


@pytest.mark.parametrize(
    ("changes", "fields", "said", "advice"),
    [
        ([1, -2e6], {}, "the array 'height' by 2e.06, and the task would clip that to 1048576", '"f": 5'),
        (
            [1, -65],
            {"quantisation": {"f": 24}},
            "the array 'height' by 65, and the task would clip that to 64",
            '"f": 19',
        ),
        ([1, 2e7], {"quantisation": {"f": 8}}, "clip that to 4194304", '"f": 1,'),
        ([1, 65], {"aggregation": {"rule": "norm-bound", "norm": 100}}, "clip", '"f": 19'),
        ([1e9, 1], {}, "the array 'slope' by 1e.09", "No `quantisation` of a task fits"),
        ([2e-8, 1e-9], {}, "'slope' by at most 2e-08, which the task rounds to 0, like the whole", '"f": 51'),
        ([1e-7, 0], {"masking": {"groups": 1}}, "'slope' by at most 1e-07", '"f": 49'),
    ],
)
def test_an_update_that_would_be_clipped_or_vanish_is_rejected(tmp_path, changes, fields, said, advice):
    with pytest.raises(TrainerError, match=said) as raised:
        check(tmp_path, changes, **fields)

    assert advice in raised.value.remedy


@pytest.mark.parametrize(
    ("changes", "fields", "is_warned"),
    [
        ([2**20, -(2**20)], {}, False),
        ([1, 500], {"aggregation": {"rule": "norm-bound", "norm": 4}}, False),
        ([1, 500], {"quantisation": {"bound": 2**24}}, False),
        ([1e-4, 1e-4], {"quantisation": {"f": 8}}, True),
        ([1e-9, 1e-9], {"number": 2}, True),
        ([1, 1e-9], {"number": 2}, False),
        ([1, 1e-9], {}, True),
    ],
)
def test_what_the_task_asks_for_and_a_model_that_converges_are_no_error(tmp_path, caplog, changes, fields, is_warned):
    check(tmp_path, changes, **fields)

    assert ("rounds to 0" in caplog.text) == is_warned


def test_one_array_that_vanishes_is_an_error_only_if_the_loss_depends_on_it(tmp_path, caplog):
    def loss_with(scale):
        return lambda model: 5 + model.tensors.flat() @ [1, scale]

    check(tmp_path, [1, 1e-8], loss_of=loss_with(0))
    assert not caplog.text
    with pytest.raises(TrainerError, match="'height' by at most 1e-08"):
        check(tmp_path, [1, 1e-8], loss_of=loss_with(1e8))


def test_a_fit_with_a_constant_seed_is_warned_of_once(tmp_path, caplog):
    def seeding(seed_of):
        def fit(model, job):
            np.random.seed(seed_of(job))
            return [model[0] + np.random.rand()]

        return fit

    task = OwnTask(tmp_path, [np.zeros(1)])
    task.rounds(3, model=[np.zeros(1)], fit=seeding(lambda job: job.seed), **ONE)
    assert not caplog.text
    task.rounds(3, model=[np.zeros(1)], fit=seeding(lambda job: 42), **ONE)
    assert caplog.text.count("gives numpy the same seed in every round") == 1
