"""Own code on arrays, and clients: what reaches `fit`, what is sent, and what is rejected before that."""

import copy
import gc
import json
import random
import weakref
from typing import NamedTuple

import numpy as np
import pandas as pd
import pytest
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.aggregation import digest, encode
from fabric_fl.learning import DataError, ModelError, TrainingError
from fabric_fl.learning.datasets.holdout import HoldoutFraction
from fabric_fl.learning.errors import OptionError, TrainerError
from fabric_fl.learning.nested_arrays.tree import with_arrays
from fabric_fl.learning.own_code.examples import count_examples, split
from fabric_fl.learning.trainer_checks import require_change
from fabric_fl.tasks.taskfile import TaskFileError


class Layer(NamedTuple):
    kernel: np.ndarray
    bias: np.ndarray


MODEL = {"layers": [Layer(np.ones((2, 3), "f4"), np.zeros(3)), ()], "steps": np.array([7], "i2"), "scale": 0.5}
LINE = [np.zeros(2, "f4")]
X, Y = np.arange(200.0).reshape(100, 2), np.arange(100) % 2
DATA = (X, Y)


def step(model, job):
    model[0] += 1


def loss(model, data):
    return {"loss": 1.0}


@pytest.fixture
def line(tmp_path):
    return OwnTask(tmp_path, LINE)


def test_nested_arrays_keep_their_containers_and_types_and_integers_stay_local(tmp_path):
    task, seen = OwnTask(tmp_path, MODEL), []

    def fit(model, job):
        seen.append(copy.deepcopy(model))
        kernel, bias = model["layers"][0]
        return {"scale": 0.25, "steps": model["steps"] + 1, "layers": [Layer(kernel * 3, bias - 1), ()]}

    trainer = task.trainer(DATA, model=dict(sorted((MODEL | {"scale": 9.0}).items(), reverse=True)), fit=fit)
    for _ in range(2):
        result = trainer.train(task.training, task.initial, 1)

    assert task.names == ["layers.0.kernel", "layers.0.bias", "scale"]
    assert [array.tolist() for array in result.delta.arrays()] == [[[-2] * 3] * 2, [1] * 3, 0.25]
    assert result.num_examples == 100
    layer = seen[0]["layers"][0]
    assert (type(layer), layer.kernel.dtype, layer.bias.dtype, type(seen[0]["scale"])) == (Layer, "f4", "f8", float)
    assert [(model["steps"].tolist(), model["steps"].dtype) for model in seen] == [([7], "i2"), ([8], "i2")]


def test_fit_gets_the_original_data_and_seeded_random_generators(tmp_path):
    task, jobs = OwnTask(tmp_path, LINE, training={"epochs": 3, "learning_rate": 0.5}), []

    def fit(model, job):
        jobs.append(job)
        model[0] += np.random.rand(2) + random.random()

    np.random.seed(5)
    first, again, other = (task.update(DATA, seed=seed, model=LINE, fit=fit).delta for seed in (2**62 + 9,) * 2 + (1,))

    assert first == again != other
    assert np.random.rand() == np.random.RandomState(5).rand()
    assert jobs[0].data is DATA
    assert (jobs[0].organisation, jobs[0].epochs, jobs[0].learning_rate, jobs[0].seed) == ("North", 3, 0.5, 9)
    assert not LINE[0].any()


@pytest.mark.parametrize(
    ("fit", "kind", "said"),
    [
        (lambda model, job: None, TrainerError, "`fit` of North has changed no weight"),
        (lambda model, job: [np.ones(3)], TrainerError, r"the shape \[3\] for the weight 0, and the task has \[2\]"),
        (lambda model, job: (model, 0.3), TrainerError, "other arrays than the model's"),
        (lambda model, job: [model[0] + np.nan], TrainingError, "the weight 0 holds NaN"),
        (lambda model, job: job.log(curve=[1, 2]), TrainerError, "a list for curve"),
    ],
)
def test_a_fit_that_cannot_be_used_is_rejected(line, fit, kind, said):
    with pytest.raises(kind, match=said):
        line.update(DATA, model=LINE, fit=fit)


def test_unchanged_weights_only_warn_if_an_earlier_round_changed_them(line, caplog):
    line.update(DATA, model=LINE, fit=step)
    trainer, later = line.trainer(DATA, model=LINE, fit=lambda model, job: None), line.training.for_round(2)

    require_change(trainer, later, result := trainer.train(later, line.initial, 1))

    assert not result.delta.flat().any()
    assert "`fit` of North has changed no weight in round 2" in caplog.text


def test_an_exception_keeps_its_traceback_and_names_the_organisation(line):
    def broken_fit(model, job):
        return {}["epochs"]

    with pytest.raises(KeyError) as raised:
        line.update(DATA, model=LINE, fit=broken_fit)

    assert raised.traceback[-1].name == "broken_fit"
    assert "`fit` of North" in raised.value.__notes__[0]


@pytest.mark.parametrize(
    ("arguments", "kind", "said"),
    [
        ({"model": None}, OptionError, "`model` is missing"),
        ({"fit": None}, OptionError, "`fit` is missing"),
        ({"fit": 3}, OptionError, "not a function"),
        ({"class_weight": {0: 1}}, OptionError, "`class_weight` would have no effect"),
        ({"client": object()}, OptionError, "`data` would have no effect"),
        ({"examples": 0}, OptionError, "`examples` is 0"),
        ({"model": LINE * 2}, ModelError, "2 arrays of weights to send, and the task has 1"),
        ({"model": [np.zeros((2, 1))]}, ModelError, r"the shape \[2, 1\]"),
        ({"data": iter(X)}, DataError, "cannot be counted"),
        ({"data": []}, DataError, "no examples"),
        ({"data": iter(X), "holdout": 0.2}, DataError, "a share cannot be held out"),
        ({"evaluate": lambda model, data: [0.3, 0.9]}, TrainerError, "returned a list"),
        ({"evaluate": lambda model, data: {"error": 0.3}}, TrainerError, "name loss, .* has returned error"),
        ({"evaluate": lambda model, data: {"a_loss": 1, "b_loss": 2}}, TrainerError, "has returned a_loss, b_loss"),
    ],
)
def test_wrong_arguments_are_rejected_before_joining(line, arguments, kind, said):
    with pytest.raises(kind, match=said):
        line.trainer(**{"data": DATA, "holdout": DATA, "model": LINE, "fit": step, "evaluate": loss} | arguments)


@pytest.mark.parametrize("model", ["net.pt", [np.arange(3)], [np.array([np.inf])], {"w": np.array(["a"])}, None])
def test_a_model_without_usable_weights_is_rejected(model):
    with pytest.raises(ModelError):
        fl.weights_of(model)


def test_an_unknown_kind_of_model_is_named_with_the_ways_to_train_it():
    with pytest.raises(ModelError, match="the model is no array of numbers, but a Random") as raised:
        fl.weights_of(random.Random())

    assert "the kind `trees`" in raised.value.remedy


def test_tasks_that_own_code_cannot_honour_are_rejected(tmp_path):
    with pytest.raises(TaskFileError, match=r"`job\.private`, which needs a `torch\.nn\.Module`"):
        OwnTask(tmp_path, LINE, privacy={"epsilon": 3})
    with pytest.raises(ModelError, match=r"job\.penalty"):
        OwnTask(tmp_path, LINE, training={"algorithm": "fedprox"}).trainer(DATA, model=LINE, fit=step)


def test_an_evaluate_that_omits_the_metric_of_stop_gets_a_warning(tmp_path, caplog):
    stopping = OwnTask(tmp_path, LINE, stop={"metric": "dice", "direction": "max", "patience": 2})

    stopping.trainer(DATA, DATA, model=LINE, fit=step, evaluate=loss)

    assert "does not return. The task stops by dice, so the other validators' figures decide" in caplog.text


@pytest.mark.parametrize(
    "measured", [{"val_loss": 2, "loss_scale": 8}, {"val/Loss": 2}, {"box_loss": 5, "loss": 2, "class_loss": 7}]
)
def test_the_loss_is_the_metric_of_that_name_or_the_only_one_that_ends_in_it(line, measured):
    trainer = line.trainer(DATA, DATA, model=LINE, fit=step, evaluate=lambda model, data: measured)

    assert trainer.evaluate(line.training, line.initial) == {"loss": 2}


def test_only_metrics_that_the_task_names_are_published(tmp_path):
    task = OwnTask(tmp_path, LINE, metrics=["dice", "auc"])
    measured = {"loss": np.float32(2), "accuracy": 0.5, "dice": 0.25, "auc": np.nan, "sick": 3, "matrix": np.eye(2)}

    def fit(model, job):
        step(model, job)
        job.log(loss=9, steps=1)
        job.log(steps=4)

    trainer = task.trainer(DATA, DATA, model=LINE, fit=fit, evaluate=lambda model, data: measured)
    trainer.train(task.training, task.initial, 1)

    assert trainer.evaluate(task.training, task.initial) == {"loss": 2, "accuracy": 0.5, "dice": 0.25}
    rows = [{"model": 1, "digest": digest(encode(task.initial))}, {"model": 2, "digest": "other"}]
    task.site.metrics.add_to(rows)
    assert [dict(list(row.items())[2:]) for row in rows] == [{"sick": 3, "train_loss": 9, "steps": 4}, {}]


@pytest.mark.parametrize(("name", "named"), [("eval_accuracy", []), ("val_acc", []), ("val_acc", ["val_acc"])])
def test_an_accuracy_under_another_name_stays_local_unless_the_task_names_it(tmp_path, caplog, name, named):
    task = OwnTask(tmp_path, LINE, metrics=named)

    trainer = task.trainer(DATA, DATA, model=LINE, fit=step, evaluate=lambda model, data: {"val_loss": 2, name: 0.5})

    assert list(trainer.evaluate(task.training, task.initial).keys() - {"loss"}) == named
    assert not caplog.text


@pytest.mark.parametrize(
    ("value", "is_count"),
    [
        (37, True),
        (37.0, True),
        (1, True),
        (np.int64(0), True),
        (-0.5, False),
        (1.0, False),
        (14.8, False),
        (2e9, False),
    ],
)
def test_a_masked_task_publishes_any_metric_but_a_count(tmp_path, value, is_count):
    task = OwnTask(tmp_path, LINE, masking={"groups": 1}, metrics=["sick"])
    trainer = task.trainer(DATA, DATA, model=LINE, fit=step, evaluate=lambda *_: {"loss": 70, "sick": value})

    assert trainer.evaluate(task.training, task.initial) == {"loss": 70} | ({} if is_count else {"sick": value})


def test_arguments_without_effect_cause_a_warning(line, caplog):
    line.trainer(DATA, DATA, model=LINE, fit=step)
    line.trainer(DATA, model=LINE, fit=step, evaluate=loss)
    line.update(DATA, 0.2, model=LINE, fit=step, evaluate=loss)

    for said in ("but no `evaluate`", "but no `holdout`", "does not read `job.data`"):
        assert caplog.text.count(said) == 1


FORMS = {
    "array": X,
    "pair": (X, Y),
    "list of two": [X, Y],
    "triple": (X, Y, None),
    "named inputs": ({"a": X, "b": X}, Y),
    "five inputs": ([X] * 5, Y),
    "dict": {"x": X, "y": list(Y), "site": "North"},
    "frame": pd.DataFrame({"x": X[:, 0], "word": [f"w{row}" for row in range(100)]}),
    "frame and series": (pd.DataFrame(X), pd.Series(Y)),
    "texts": (np.array([f"text {row}" for row in range(100)]), Y),
    "records": [{"x": row, "y": label} for row, label in zip(X, Y, strict=True)],
    "pairs": list(zip(X, Y, strict=True)),
    "rows": list(X),
}


@pytest.mark.parametrize("data", FORMS.values(), ids=FORMS)
def test_examples_are_counted_and_split_in_their_own_form(data):
    trained, held_out = split(data, HoldoutFraction(0.3))

    assert count_examples(data) == 100
    assert type(trained) is type(held_out) is type(data)
    assert 15 < count_examples(held_out) < 45
    assert count_examples(trained) + count_examples(held_out) == 100


def test_holdout_split_keeps_columns_aligned_and_each_record_on_its_side():
    (inputs, labels), (held, held_labels) = split(({"a": X, "b": -X}, Y), HoldoutFraction(0.3))
    _, (fewer, _) = split(({"a": X[:40:-1], "b": -X[:40:-1]}, Y[:40:-1]), HoldoutFraction(0.3))

    assert sorted([*inputs["a"][:, 0], *held["a"][:, 0]]) == list(X[:, 0])
    assert (inputs["a"] == -inputs["b"]).all()
    assert (labels == inputs["a"][:, 0] / 2 % 2).all()
    assert (held_labels == held["a"][:, 0] / 2 % 2).all()
    assert set(fewer["a"][:, 0]) == {value for value in held["a"][:, 0] if value > 80}


@pytest.mark.parametrize("data", [(X, Y[:50]), {"train": X, "test": X[:9]}, "scans/", None, iter(X)])
def test_uncountable_data_need_an_explicit_number_of_examples(line, data):
    assert count_examples(data) is None
    assert line.update(data, model=LINE, fit=step, examples=12).num_examples == 12


class Client:
    def __init__(self, held_out=20):
        self.calls, self.held_out = [], held_out

    def fit(self, parameters, config):
        self.calls.append((copy.deepcopy(parameters), config))
        for array in parameters:
            np.add(array, 1, out=array)
        return parameters, 30, {"train_loss": 0.5, "note": "text"}

    def evaluate(self, parameters, config):
        return 0.25, self.held_out, {"accuracy": 0.75}


def test_a_client_gets_integer_arrays_in_their_place_and_type(tmp_path):
    parameters = [np.array(3), np.ones(2), np.arange(2, dtype="u1"), np.ones((1, 2), "f4")]
    task, client = OwnTask(tmp_path, parameters, training={"epochs": 2}), Client()
    trainer = task.trainer(client=client)

    result = trainer.train(task.training.for_round(4), task.initial, 1)

    ((given, config),) = client.calls
    assert [(array.dtype, array.tolist()) for array in given] == [(array.dtype, array.tolist()) for array in parameters]
    assert config == {"server_round": 4, "epochs": 2, "batch_size": 16, "learning_rate": 0.1, "optimizer": "sgd"}
    assert ([array.tolist() for array in result.delta.arrays()], result.num_examples) == ([[-1, -1], [[-1, -1]]], 30)
    assert [array.tolist() for array in trainer.module(task.training, task.initial)] == [4, [1, 1], [1, 2], [[1, 1]]]
    assert trainer.evaluate(task.training, task.initial) == {"loss": 0.25, "accuracy": 0.75}
    assert trainer.holdout_examples(task.training, task.initial) == 20


def test_large_integer_array_is_read_from_the_client_and_not_stored_in_the_task(tmp_path):
    parameters = [np.ones(2), np.arange(5000)]
    task, client = OwnTask(tmp_path, parameters), Client()
    assert json.loads(task.record.model.architecture)["unsent"][0]["values"] is None
    with pytest.raises(ModelError, match="does not hold its values"):
        task.trainer(client=client)

    client.get_parameters = lambda config: parameters
    task.update(client=client)

    assert client.calls[0][0][1].tolist() == list(range(5000))


def test_nonzero_integer_arrays_of_a_dict_model_are_not_put_on_the_ledger(tmp_path):
    model = {"weight": np.ones(2), "seen": np.array(731), "patients": np.array([4711, 4712]), "new": np.zeros(2, int)}
    task, client = OwnTask(tmp_path, model), Client()
    assert [array["values"] for array in json.loads(task.record.model.architecture)["unsent"]] == [0, None, [0, 0]]

    client.get_parameters = lambda config: [np.ones(2), np.array(5), np.array([8, 9]), np.zeros(2, int)]
    task.update(client=client)

    assert [array.tolist() for array in client.calls[0][0]] == [[1, 1], 0, [8, 9], [0, 0]]


def test_a_client_that_evaluates_no_examples_gives_no_scores(line):
    with pytest.raises(DataError, match="FL-DATA-HOLDOUT"):
        line.trainer(client=Client(held_out=0)).evaluate(line.training, line.initial)


@pytest.mark.parametrize("returned", [None, (LINE, 3), (LINE * 2, 3, {}), ([np.ones(3)], 3, {}), ([X[1]], -1, {})])
def test_a_client_that_returns_something_else_is_rejected(line, returned):
    client = Client()
    client.fit = lambda parameters, config: returned

    with pytest.raises(TrainerError, match="`fit` of North"):
        line.update(client=client)


@pytest.mark.parametrize(
    ("own", "warnings"),
    [
        (["value", "query", "classifier"], 1),
        (["value", "query", "head"], 0),  # These are matched by name.
        (["query", "value", "classifier"], 0),
        (["a", "b", "c"], 0),
    ],
)
def test_a_weight_whose_name_is_at_another_position_in_the_task_causes_one_warning(tmp_path, caplog, own, warnings):
    def named(names):
        return {name: np.zeros(3, np.float32) for name in names}

    def fit(model, _job):
        return {name: array + 1 for name, array in model.items()}

    OwnTask(tmp_path, named(["query", "value", "head"])).rounds(2, model=named(own), fit=fit, examples=10)

    assert caplog.text.count("Your weight 'value' is averaged with the task's 'query'") == warnings
    assert caplog.text.count("by position, because some names differ, such as 'classifier'") == warnings
    assert caplog.text.count("is averaged with") == warnings


def test_a_replaced_model_is_freed_without_the_garbage_collector():
    gc.disable()
    try:
        model = with_arrays({"dense": [np.zeros(3)]}, {"dense.0": np.ones(3)})
        array = weakref.ref(model["dense"][0])
        del model
        assert array() is None
    finally:
        gc.enable()
