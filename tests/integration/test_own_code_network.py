"""Own code on a local network: the same sums, scores and masks as any task; options by organisation; `on_round`."""

import json
import pickle
import re
import threading
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from own_tasks import accuracy_of_example
from safetensors.numpy import load_file

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.learning import ModelError, describe_mlp
from fabric_fl.learning.errors import OptionError, TrainerError
from fabric_fl.learning.own_code_hint import OWN_CODE_HINT
from fabric_fl.models import CommittedModels
from fabric_fl.tasks.taskfile import TaskFileError
from fabric_fl.workspace.approval_text import statement

ROOT = Path(__file__).parents[2]
NAMES = ["North", "South", "East"]
LINE = {"slope": np.zeros(3, "f4"), "height": np.zeros((), "f4")}


def examples(seed, count):
    x = np.random.default_rng(seed).normal(size=(count, 3)) + seed / 3
    return x, x @ [1, -2, 0.5] + 1


DATA = {name: examples(seed, count) for seed, (name, count) in enumerate(zip(NAMES, (40, 60, 100), strict=True))}
HOLDOUT = {name: examples(seed, 20) for seed, name in enumerate(NAMES)}


def stepped(model, x, y):
    error = x @ model["slope"] + model["height"] - y
    return {"height": model["height"] - 0.2 * error.mean(), "slope": model["slope"] - 0.2 * x.T @ error / len(y)}


def fit(model, job):
    job.log(records=len(job.data[1]))
    return stepped(model, *job.data)


def evaluate(model, data):
    error = data[0] @ model["slope"] + model["height"] - data[1]
    return {"loss": np.mean(error**2), "close": np.mean(abs(error) < 1), "worst": abs(error).max()}


def pooled(rounds):
    """With one step on all its records at each organisation, FedAvg is gradient descent on the pooled records."""
    x, y = map(np.concatenate, zip(*DATA.values(), strict=True))
    models = [LINE]
    for _ in range(rounds):
        models.append(stepped(models[-1], x, y))
    return models


OWN = {"holdout": HOLDOUT, "model": LINE, "fit": fit, "evaluate": evaluate}


@pytest.fixture(scope="module")
def network():
    with fl.local_network(NAMES, tokens=900) as started:
        yield started


@pytest.fixture(scope="module")
def trained(network):
    seen = []
    network["North"].create_task("line", fl.weights_of(LINE), rounds=3, budget=900, metrics=["close"], masking=False)
    watch = lambda round_: seen.append((round_, round_.model, threading.current_thread()))  # noqa: E731
    return network.train("line", DATA, on_round=watch, **OWN), seen


def test_unequal_organisations_reach_the_pooled_model_and_are_paid(trained):
    result, _ = trained

    assert result.model["slope"] == pytest.approx(pooled(3)[3]["slope"], abs=1e-6)
    assert all(score.payment > 0 and score.contribution > 0 for score in result.scores.values())
    assert pickle.loads(pickle.dumps(result)).model["height"] == result.model["height"]


def test_on_round_sees_each_model_once_in_order_and_in_the_callers_thread(trained):
    _, seen = trained

    assert [round_.number for round_, _, _ in seen] == [1, 2, 3]
    for (round_, model, thread), expected in zip(seen, pooled(3)[1:], strict=True):
        assert model["slope"] == pytest.approx(expected["slope"], abs=1e-6)
        losses = [evaluate(expected, data)["loss"] for data in HOLDOUT.values()]
        assert round_.metrics["loss"] == pytest.approx(np.median(losses), abs=1e-5)
        assert thread is threading.current_thread()


def test_metrics_that_the_task_does_not_name_stay_in_each_organisation(network, trained):
    settled = network["North"].ledger.scores("line").rounds[-1].settlement

    assert set(settled.metrics) == {"loss", "close", "num_examples", "unrelated.own-advantage"}
    for name in NAMES:
        row = network[name].result("line").history[-1]
        assert row["records"] == len(DATA[name][1]) == network[name].logged["records"]
        assert row["worst"] == pytest.approx(evaluate(pooled(3)[3], HOLDOUT[name])["worst"], abs=1e-5)


def test_without_a_local_model_the_weights_are_arrays_by_name(network, trained, tmp_path):
    profile, file = network["East"].profile, tmp_path / "line.safetensors"
    done = CliRunner().invoke(main, ["models", "export", "line", "--out", str(file), "--profile", str(profile)])
    assert done.exit_code == 0, done.output
    with fl.connect(profile) as auditor:
        for arrays in (auditor.result("line").model, load_file(file)):
            assert {name: array.tolist() for name, array in arrays.items()} == {
                name: array.tolist() for name, array in trained[0].model.items()
            }


def test_an_exception_in_on_round_stops_a_masked_task_and_the_same_call_continues_it(network, capsys):
    network["North"].create_task("masked", fl.weights_of(LINE), rounds=5, masking={"groups": 1}, metrics=["close"])
    with pytest.raises(ZeroDivisionError):
        network.train("masked", DATA, on_round=lambda round_: 1 / 0, **OWN)
    assert network["North"].ledger.latest_model("masked").j < 5

    result = network.train("masked", DATA, progress=True, **OWN)

    assert result.model["slope"] == pytest.approx(pooled(5)[5]["slope"], abs=1e-5)
    assert {round(row["close"] * 10, 9) % 2 for row in result.history} == {0}  # Of 20 records, in steps of 0.2.
    assert "records=40" in capsys.readouterr().err


def test_on_round_goes_on_within_the_horizon_if_earlier_models_were_deleted(network, caplog, monkeypatch):
    monkeypatch.setitem(CommittedModels.__init__.__kwdefaults__, "patience", 0)
    network["North"].create_task(
        "long", fl.weights_of(LINE | {"height": np.ones((), "f4")}), rounds=4, horizon_rounds=1
    )
    history, seen = network.train("long", DATA, **OWN).history, []
    for row in history[:2]:
        for file in list(network["North"].profile.parent.rglob(f"{row['digest']}*")):
            file.unlink()

    network.train("long", DATA, on_round=lambda round_: seen.append((round_.number, round_.model)), **OWN)

    assert [number for number, _ in seen] == [3, 4]
    assert caplog.text.count("before model 3 are past its horizon") == 1


def test_fit_may_differ_by_organisation_and_a_shared_fit_that_ignores_the_job_warns(network, caplog):
    for task in ("by-name", "blind"):
        network["North"].create_task(task, fl.weights_of(LINE), rounds=1, scoring={"rule": "none"})
    fits = {name: lambda model, job, name=name: stepped(model, *DATA[name]) for name in NAMES}
    counts, numbers = {"north": 40, "Org2MSP": 60, "East": 100}, []

    result = network.train(
        "by-name", model=LINE, fit=fits, examples=counts, on_round={**dict.fromkeys(NAMES), "East": numbers.append}
    )
    assert result.model["slope"] == pytest.approx(pooled(1)[1]["slope"], abs=1e-6)
    assert [round_.number for round_ in numbers] == [1]
    assert "same data" not in caplog.text

    network.train("blind", DATA, model=LINE, fit=fits["East"])
    assert caplog.text.count("all organisations train on the same data") == 1


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"fit": {"North": fit, "South": fit}}, "not for East"),
        ({"model": {"North": LINE, "slope": LINE}}, "none called 'slope'"),
        ({"fit": {"Nord": fit}}, "none called 'Nord'"),
        ({"client": object()}, "all organisations would train on its data"),
        ({"on_round": 3}, "not a function"),
    ],
)
def test_options_that_do_not_fit_the_organisations_are_rejected(network, trained, options, said):
    with pytest.raises(OptionError, match=said):
        network.train("line", DATA, **OWN | options)


def test_a_rejected_model_optimizer_or_fit_suggests_own_code_as_the_remedy(network):
    north = network["North"]
    north.create_task("described", describe_mlp([3, 1]), rounds=1)
    for kind, call in (
        (ModelError, lambda: north.create_task("other", list(LINE.values()))),
        (TaskFileError, lambda: north.create_task("other", describe_mlp([3, 1]), client_optimizer="lion")),
        (OptionError, lambda: north.train("described", DATA["North"], fit=fit)),
    ):
        with pytest.raises(kind) as raised:
            call()
        assert raised.value.remedy.endswith(OWN_CODE_HINT)
        assert raised.value.__notes__[-1].endswith(OWN_CODE_HINT)


def test_predict_says_that_only_own_code_has_predictions(network, trained):
    with pytest.raises(fl.FabricFLError, match="your own code"):
        network["North"].predict(trained[0].committed, DATA["North"][0])


@pytest.mark.parametrize("fields", [{}, {"masking": {"groups": 1}}], ids=["plain", "masked"])
def test_running_statistics_get_the_plain_mean_under_momentum_also_in_a_continued_task(network, fields):
    model, name = {"w": np.zeros(1), "batch_stats": {"var": np.ones(2)}}, f"norm-{len(fields)}"
    options = {"rounds": 2, "scoring": {"rule": "none"}, "accept": True, **fields}

    def fit(model, job):
        return {"w": model["w"] + 1, "batch_stats": {"var": np.full(2, len(job.data[1]) / 1000)}}

    network["North"].create_task(name, fl.weights_of(model), server={"step": "fedavgm", "momentum": 0.5}, **options)
    first = network.train(name, DATA, model=model, fit=fit, accept=True).model
    network["North"].create_task(f"{name}-2", {"from": name}, server={"step": "fedavg", "learning_rate": 3}, **options)
    second = network.train(f"{name}-2", DATA, model=model, fit=fit, accept=True).model

    assert (first["w"], second["w"]) == (pytest.approx(1 + 1.5, abs=1e-5), pytest.approx(2.5 + 3 + 3, abs=1e-5))
    for trained in (first, second):  # (40² + 60² + 100²) / 200 / 1000
        assert trained["batch_stats"]["var"] == pytest.approx(0.076, abs=1e-6)
    audit = CliRunner().invoke(main, ["audit", name, "--profile", str(network["East"].profile)])
    assert audit.exit_code == 0, audit.output


def test_clipping_stops_the_job_and_the_quantisation_that_it_names_gives_the_right_model(network):
    prices, north = np.array([5e6, 0.5, 2e7]), network["North"]
    options = {"model": {"price": np.zeros(3)}, "fit": lambda model, job: {"price": prices}, "examples": 10}
    north.create_task("clipped", fl.weights_of(options["model"]), rounds=1, scoring={"rule": "none"})
    with pytest.raises(TrainerError, match=r"changed the array 'price' by 2e\+07, .* clip that to 1048576") as raised:
        network.train("clipped", **options)
    assert north.ledger.updates("clipped", 1) == ()
    assert re.search("learning rate is too high.*clipped-update.*affects every member's model", raised.value.remedy)

    quantisation = json.loads(re.search(r"quantisation=(\{.*\})", raised.value.remedy)[1])
    north.create_task("wide", {"from": "clipped"}, masking=False, quantisation=quantisation)

    assert network.train("wide", **options).model["price"].tolist() == prices.tolist()
    assert network.train("clipped", accept="clipped-update", **options).model["price"].tolist() == [2**20, 0.5, 2**20]


def test_local_arrays_pass_to_a_task_that_continues(network):
    model, north = {"w": np.zeros(1), "head": np.zeros(1)}, network["North"]
    options = {"model": model, "fit": lambda own, job: {name: own[name] + len(job.data[1]) / 10 for name in own}}
    north.create_task("heads", fl.weights_of(model, local="head"), rounds=2, min_updates=3)
    network.train("heads", DATA, **options)
    north.create_task("heads-2", {"from": "heads"}, rounds=1)
    network.train("heads-2", DATA, **options)

    assert [network[name].result("heads-2").model["head"].item() for name in NAMES] == [12, 18, 30]


def test_one_model_for_all_may_have_other_constants_than_the_creators_but_separate_ones_may_not(network):
    def model(*order):
        return {"w": np.zeros(2), "order": np.array(order)}

    def fit(model, job):
        return model | {"w": model["w"] + model["order"]}

    for name in ("shared", "separate", "shared"):  # A script that runs again may draw other constants.
        network["North"].create_task(name, fl.weights_of(model(len(network["North"].ledger.tasks()), 0)), rounds=1)

    assert network.train("shared", model=model(0, 1), fit=fit, examples=5).model["w"].tolist() == [0, 1]
    with pytest.raises(ModelError, match="your model's order differs"):
        network.train("separate", model={name: model(0, 1) for name in NAMES}, fit=fit, examples=5)


def test_approvers_read_that_the_records_of_own_code_are_not_compared(network, trained):
    page = statement(network["North"].ledger.task("line"), "Org1MSP", {}, None)

    assert any("cannot see which records it uses" in sentence for sentence in page.leaves)


def test_the_example_with_a_flower_client_runs():
    assert accuracy_of_example("flower_client.py") > 0.9


@pytest.mark.parametrize("fields", [{"bits": 8}, {"bits": 16, "masking": {"groups": 1}}], ids=["8", "16"])
def test_fewer_bits_make_no_variance_negative(network, fields):
    model, task, lowest = [np.zeros(60), np.full(200, 0.003)], f"variance-{fields['bits']}", []

    def fit(arrays, job):
        lowest.append(arrays[1].min())
        variance = arrays[1] * (0.9 if job.round == 1 else 0.01)
        variance[::50] += 40  # These make the steps of the others coarser than their values.
        return [arrays[0] + 1, variance]

    described = fl.weights_of(model, statistics="1")
    network["North"].create_task(task, described, rounds=3, scoring={"rule": "none"}, accept=True, **fields)
    last = network.train(task, DATA, model=model, fit=fit, accept=True).model

    assert min(*lowest, last[1].min()) >= 0
    assert last[1][0] == pytest.approx(40.4, abs=0.6)
