"""A setting of `create_task` means what it says, and a call that cannot work says what to write instead."""

import re
import traceback

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory

import fabric_fl as fl
from fabric_fl.aggregation.metric_direction import direction_of
from fabric_fl.learning import describe_mlp
from fabric_fl.learning.errors import OptionError

X = np.random.default_rng(0).normal(size=(600, 2))
LINE = describe_mlp([2, 1], loss="mean_squared_error")
ALONE = {"trainers": ["North"]}
UNSCORED = {"scoring": {"rule": "none"}}
NOTICES = []


def prices(level):
    return {name: (X[n::3], level * (1 + X[n::3, 0] / 4)) for n, name in enumerate(NAMES)}


def build():
    return {"w": np.ones(2, "f4")}


def halve(model, job):
    model["w"] /= 2


def measure(model, data):
    return {"loss": 1.0, "mse": model["w"][0], "profit": 1.0}


OWN_CODE = {"data": (X, X), "holdout": (X, X), "model": build, "fit": halve, "evaluate": measure}


@pytest.fixture
def network(tmp_path):
    NOTICES.clear()
    with network_in_memory(tmp_path, NOTICES) as started:
        yield started


LEVELS = [(250_000, {}), (40, {}), (250_000, {"masking": True})]


@pytest.mark.parametrize(("level", "fields"), LEVELS)
def test_without_a_schema_the_built_in_network_learns_a_target_of_any_level(network, level, fields):
    network["North"].create_task("usual", LINE, rounds=4, **UNSCORED, **fields)

    result = network.train("usual", prices(level))

    assert not result.problems
    assert result.model.predict(np.zeros((1, 2))).item() == pytest.approx(level, rel=0.01)


@pytest.mark.parametrize(("level", "fields"), LEVELS)
def test_a_norm_bound_that_swallows_the_updates_is_a_problem_whose_remedy_works(network, level, fields):
    fields = fields | {"aggregation": {"rule": "norm-bound", "norm": 4}}
    network["North"].create_task("usual", LINE, rounds=4, **UNSCORED, **fields)

    problems = network.train("usual", prices(level)).problems

    assert sorted(name for each in problems if each.kind == "shortened" for name in each.members) == sorted(NAMES)
    assert sum("removed most of your update" in notice for notice in NOTICES) == len(NAMES)
    remedy = eval(f"dict({re.search('`(.*)`', problems[0].advice)[1]})")
    network["North"].create_task("wide", LINE, rounds=4, **UNSCORED, **fields | remedy)
    result = network.train("wide", prices(level))
    assert not result.problems
    assert result.model.predict(np.zeros((1, 2))).item() == pytest.approx(level, rel=0.01)


@pytest.mark.parametrize(
    ("level", "fields"),
    [(20, {}), (1000, {"aggregation": {"rule": "norm-bound", "norm": 1}})],
    ids=["the task catches up", "the creator has chosen the limit"],
)
def test_other_shortened_updates_are_no_problem(network, level, fields):
    network["North"].create_task("line", LINE, rounds=6, **ALONE, **UNSCORED, **fields)

    assert not network["North"].train("line", prices(level)["North"]).problems


@pytest.mark.parametrize(
    ("direction", "names"),
    [
        ("min", "mse val_mae RMSE mean_squared_error MeanAbsolutePercentageError log_loss brier_score_loss dice_loss"),
        ("min", "sparse_categorical_crossentropy KLDivergence WordErrorRate perplexity false_negative_rate step"),
        ("max", "accuracy val_acc auc_1 roc_auc_ovr f1_macro r2_score R2Score BinaryAUROC MeanIoU mean_io_u dice"),
        ("max", "neg_mean_squared_error d2_absolute_error_score recall.2 MatthewsCorrCoef average_precision"),
        ("min", "val.mse dice.loss loss.dice"),
        (None, "error_reduction profit cancer overlap"),
    ],
)
def test_a_metrics_name_gives_its_direction(direction, names):
    assert {name: direction_of(name) for name in names.split()} == dict.fromkeys(names.split(), direction)


def test_stop_and_best_minimise_an_error(network):
    me = network["North"]
    me.create_task(
        "line", fl.weights_of(build), rounds=5, stop={"metric": "mse", "patience": 1}, metrics=["profit"], **ALONE
    )

    assert me.train("line", **OWN_CODE).number == 5
    assert me.best("line", metric="mse").number == 5
    with pytest.raises(OptionError, match="whether a lower or a higher profit is better"):
        me.best("line", metric="profit")
    assert not any("direction" in notice for notice in NOTICES)


def test_a_stored_task_keeps_its_direction_and_still_matches_its_call(network, caplog):
    me, stop = network["North"], {"metric": "mse", "patience": 3}
    stored = me.create_task("old", fl.weights_of(build), rounds=2, stop=stop | {"direction": "max"}, **ALONE)

    assert me.create_task("old", fl.weights_of(build), rounds=2, stop=stop, **ALONE) == stored
    with pytest.raises(fl.FabricFLError, match="other fields"):
        me.create_task("old", fl.weights_of(build), rounds=2, stop=stop | {"direction": "min"}, **ALONE)
    me.train("old", **OWN_CODE)
    assert me.best("old", metric="mse").number == 1
    assert 'pass direction="min"' in caplog.text
    me.create_task("next", {"from": "old"})
    assert any("assumes that a higher mse is better" in notice for notice in NOTICES)


def test_an_unknown_metric_needs_its_direction_and_a_whole_target_counts_as_written(network):
    create, stop = network["North"].create_task, {"metric": "profit", "target": 1500}
    with pytest.raises(fl.FabricFLError, match="whether a lower or a higher profit is better: add the `direction`"):
        create("line", fl.weights_of(build), stop=stop)

    assert create("line", fl.weights_of(build), stop=stop | {"direction": "max"}).stop.target == 1500 * 10**6
    assert create("next", {"from": "line"}).stop.direction == "max"
    assert "is better" not in " ".join(NOTICES)


def test_keras_names_for_training_give_the_same_task(network):
    create, settings = (
        network["North"].create_task,
        {"optimizer": "adam", "epochs": 2, "batch_size": 8, "learning_rate": 0.5},
    )

    assert create("line", fl.weights_of(build), **settings) == create("line", fl.weights_of(build), training=settings)
    with pytest.raises(fl.FabricFLError, match="different values for epochs"):
        create("other", LINE, epochs=2, training={"epochs": 3})


def test_each_call_takes_the_results_model_or_says_what_to_pass(network, tmp_path):
    me = network["North"]
    me.create_task("own", fl.weights_of(build), rounds=1, **ALONE)
    arrays = me.train("own", **OWN_CODE).model
    calls = [(me.evaluate,), (me.predict, X), (me.decide, X[0]), (me.module,), (me.save, tmp_path / "own.npz")]
    for call, *others in [*calls, (lambda model: me.evaluate_everywhere("test", model, (X, X)),)]:
        with pytest.raises(OptionError, match=r"Pass `result\.committed`"):
            call(arrays, *others)
    me.create_task("line", LINE, rounds=1, **ALONE)
    result = me.train("line", prices(1)["North"], holdout=0.2, model_only=True)

    assert me.evaluate(result.model) == me.evaluate(result.committed)
    assert me.save(result.model, tmp_path / "line.npz").exists()
    assert "because of `model_only`" in str(result.scores)
    assert str(me.result("line").scores["North"]) == "North: not scored, paid 0 tokens"


def test_a_repeated_creation_describes_the_task_that_exists(network):
    network["North"].create_task("line", LINE, trainers=["North", "South"])

    network["North"].create_task("line", LINE)

    assert NOTICES[-1].startswith("line exists already, without East (Org3MSP).")
    with pytest.raises(fl.FabricFLError, match=r"North \(Org1MSP\) has already created the task line"):
        network["South"].create_task("line", LINE)


def test_a_traceback_shows_only_the_users_code(network):
    def fit(model, job):
        job.private(model, None, None)

    network["North"].create_task("line", LINE)
    network["North"].create_task("own", fl.weights_of(build), **ALONE)
    with pytest.raises(fl.FabricFLError) as created:
        network["North"].create_task("other", LINE, roundz=1)
    with pytest.raises(fl.FabricFLError) as trained:
        network.train("line", dict.fromkeys(NAMES, (X[:, :1], X[:, 0])))
    with pytest.raises(fl.FabricFLError) as own:
        network["North"].train("own", **OWN_CODE | {"fit": fit})

    assert (len(created.traceback), len(trained.traceback)) == (1, 1)
    assert "job.private(model, None, None)" in "".join(traceback.format_exception(own.value))
