"""The calls of a training job, on a local network: tasks, training, results and tokens."""

import json
import logging
import os
import signal
import sqlite3
import subprocess
import sys
import threading
import traceback
from contextlib import closing
from pathlib import Path

import numpy as np
import pytest
import waiting
from click.testing import CliRunner

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.cli.support.session import open_session
from fabric_fl.coordinator import create_task, read_task_file
from fabric_fl.data import ReadingOptions
from fabric_fl.learning import DataError, NumpyTrainer, SavedModel, describe_mlp
from fabric_fl.learning.errors import OptionError
from fabric_fl.ledger import LedgerRefused
from fabric_fl.network import NetworkError, orphans
from fabric_fl.network.directory import Home
from hlf.profile import ProfileError

NAMES = ["North", "South", "East"]
MODEL = describe_mlp([4, 1])
SCORED = describe_mlp([4, 16, 1])  # Scores under masks need 25 weights for each round.
SCHEMA = "columns:\n- {name: age, kind: number, low: 0, high: 100}\n- {name: sick, kind: yes-no}\ntarget: sick\n"


def examples(seed, count=150):
    random = np.random.default_rng(seed)
    y = random.integers(0, 2, count)
    return random.normal(size=(count, 4)) + 1.5 * y[:, None] - 0.75, y


DATA = {name: examples(seed) for seed, name in enumerate(NAMES)}


@pytest.fixture(scope="module")
def network():
    with fl.local_network(NAMES, tokens=5000) as started:
        yield started


def test_a_task_is_trained_scored_and_paid(network, caplog):
    before = {name: network[name].balance() for name in NAMES}
    task = network["North"].create_task("first", SCORED, rounds=3, budget=900)
    result = network.train("first", DATA, holdout=0.2)

    x, y = examples(9)
    assert (task.trainers, task.masking.groups, task.scoring.rule) == (("Org1MSP", "Org2MSP", "Org3MSP"), 1, "merit")
    assert isinstance(result.model, SavedModel)
    assert ((result.model.predict(x)[:, 0] > 0.5) == y).mean() > 0.8
    assert (result.number, result.digest) == (3, network["East"].ledger.latest_model("first").digest)
    assert list(result.scores) == NAMES
    assert np.mean([score.contribution for score in result.scores.values()]) == pytest.approx(1, abs=1e-9)
    assert result.scores["Org2MSP"].payment == network["South"].balance() - before["South"] > 0
    assert [(row["model"], row["trainers"]) for row in result.history] == [(n, tuple(NAMES)) for n in (1, 2, 3)]
    assert result.history[-1]["digest"] == result.digest
    assert result.history[-1]["loss"] < result.history[0]["loss"]
    headings = str(result.scores).splitlines()[0].split()
    assert (*headings[:2], headings[-1]) == ("organisation", "contribution", "payment")  # a late validator adds columns
    assert network["South"].evaluate(result.committed)["accuracy"] > 0.8
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING] == []

    caplog.clear()
    assert network["North"].create_task("first", SCORED, rounds=3, budget=900) == task
    assert caplog.text == ""
    with fl.connect(network["East"].profile) as auditor:
        fetched = auditor.result("first")
    assert (fetched.digest, dict(fetched.scores), fetched.history) == (
        result.digest,
        dict(result.scores),
        result.history,
    )
    np.testing.assert_array_equal(fetched.model.predict(x), network["East"].predict(result.committed, x))
    with pytest.raises(LedgerRefused, match="first exists with other fields") as error:
        network["North"].create_task("first", SCORED, rounds=4, budget=900)
    assert "create_task('first-2', {'from': 'first'}" in error.value.remedy


def test_evaluate_uses_the_holdout_of_the_task_that_it_names_or_else_of_the_latest(network):
    x, y = DATA["North"]
    with fl.connect(network["North"].profile) as me:

        def train(task, labels, **options):
            me.create_task(
                task, MODEL, rounds=1, masking=False, trainers=["North"], validators=["North"], training={"epochs": 5}
            )
            return me.train(task, (x, y), holdout=(x, labels), **options).committed

        model = train("straight", y, remember=True)
        right = ((me.predict(model, x)[:, 0] > 0.5) == y).mean()
        train("flipped", 1 - y)

        assert right > 0.7
        assert me.evaluate(model, task="straight")["accuracy"] == pytest.approx(right)
        assert me.evaluate(model, task="flipped")["accuracy"] == pytest.approx(1 - right)
        assert me.evaluate(model)["accuracy"] == pytest.approx(1 - right)
        me.run("flipped")  # with the trainer of `connect`, which has no data
        assert me.evaluate(model, task="straight")["accuracy"] == pytest.approx(right)
        with pytest.raises(DataError):
            me.evaluate(model)
        train("later", y)
        with pytest.raises(OptionError, match="no longer has its data for flipped"):
            me.evaluate(model, task="flipped")


def test_tasks_that_share_a_model_object_evaluate_with_their_own_local_arrays(network):
    own = {"slope": np.zeros(1), "bias": np.zeros(1)}
    with fl.connect(network["North"].profile) as me:

        def train(task, bias):
            def fit(model, _job):
                model["slope"] += 0.5
                model["bias"][:] = bias

            me.create_task(
                task,
                fl.weights_of(own, local=["bias"]),
                rounds=1,
                masking=False,
                trainers=["North"],
                validators=["North"],
            )
            options = {"model": own, "fit": fit, "evaluate": lambda model, _: float(model["bias"][0])}
            return me.train(task, [0] * 20, holdout=[0] * 20, remember=True, **options).committed

        first, second = train("bias-1", 1), train("bias-2", 2)

        assert me.evaluate(first, task="bias-1")["loss"] == 1
        assert me.evaluate(second)["loss"] == 2


def test_predict_reads_records_as_in_the_task_that_it_names(network, tmp_path):
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    (tmp_path / "own.csv").write_text("years,sick\n" + "".join(f"{age},{age > 50}\n" for age in range(10, 90)))
    only = {"rounds": 1, "trainers": ["North"], "validators": ["North"], "masking": False}
    with fl.connect(network["North"].profile) as me:
        me.create_task("mapped", {"kind": "numpy-mlp"}, data=tmp_path / "schema.yaml", **only)
        reading = ReadingOptions(columns={"years": "age"})
        model = me.train("mapped", tmp_path / "own.csv", reading=reading, remember=True).committed
        me.create_task("arrays", MODEL, **only)
        me.train("arrays", DATA["North"])

        assert me.predict(model, {"years": 70}, task="mapped") == me.predict(model, {"age": 70})
        with pytest.raises(fl.FabricFLError, match="years"):
            me.predict(model, {"years": 70}, task="arrays")


def test_json_with_errors_gives_their_scale_and_unit(network, tmp_path):
    life = "{name: life, kind: number, unit: cycles, low: 0, high: 900, usual: [230, 370]}"
    heat = "{name: heat, kind: number, low: 0, high: 99, usual: [30, 70]}"
    (tmp_path / "schema.yaml").write_text(f"columns: [{heat}, {life}]\ntarget: life\n")
    (tmp_path / "own.csv").write_text("heat,life\n" + "".join(f"{heat},{400 - 2 * heat}\n" for heat in range(99)))
    only = {"rounds": 1, "trainers": ["North"], "validators": ["North"], "metrics": ["mae"]}
    network["North"].create_task("life", {"kind": "numpy-mlp"}, data=tmp_path / "schema.yaml", **only)

    def printed(command):
        words = [*command.split(), "--json", "--profile", str(network["North"].profile)]
        return json.loads(CliRunner().invoke(main, words, catch_exceptions=False).stdout)

    run = printed(f"participant run life --data {tmp_path / 'own.csv'} --holdout 0.3")
    (listed,) = printed("round list life")

    assert sorted(run["metrics"]) == ["loss", "mae"]
    for value in run, listed, *map(printed, ("round watch life", "scores life", "task show life")):
        assert (value["target_scale"], value["target_unit"]) == (1, "cycles")


def test_a_seed_gives_the_same_digests_under_any_name(network):
    digests = {}
    for name, seed in (("seed-a", 7), ("seed-b", 7), ("seed-c", 8)):
        network["South"].create_task(name, MODEL, rounds=2, k=2, seed=seed)
        digests[name] = [row["digest"] for row in network.train(name, DATA).history]

    assert digests["seed-a"] == digests["seed-b"] != digests["seed-c"]


def test_a_single_masked_group_is_not_scored_and_a_note_says_why(network):
    network["North"].create_task("masked", MODEL, rounds=1, masking={"groups": 1}, budget=300)
    scores = network.train("masked", DATA, holdout=0.2).scores

    assert [score.contribution for score in scores.values()] == [None] * 3
    assert "masked" in scores.note
    assert scores.note in str(scores)


def test_an_organisation_without_data_only_validates(network):
    network["North"].create_task("checked", MODEL, rounds=1, trainers=["north", "South"], validators=NAMES)
    result = network.train("checked", {name: DATA[name] for name in NAMES[:2]}, holdout=0.2)

    assert result.history[0]["trainers"] == ("North", "South")


def test_data_of_an_earlier_call_are_not_used_for_another_task(network):
    north = network["North"]
    for name in ("with-data", "without-data"):
        north.create_task(name, MODEL, rounds=1, trainers=["North"])

    for call in (north.train, north.run):
        assert north.train("with-data", DATA["North"]).number == 1
        with pytest.raises(DataError, match="none was given"):
            call("without-data")


def test_a_holdout_of_a_validator_without_data_is_not_ignored(network):
    network["North"].create_task("held", MODEL, rounds=1, trainers=["North"], validators=NAMES)
    with pytest.raises(DataError, match="a holdout or an option was given, but no data"):
        network.train("held", {"North": DATA["North"]}, holdout={"East": DATA["East"]})


def test_tables_are_counted_before_the_task_is_created_and_a_cursor_is_read_once(network, tmp_path):
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    rows = [[(20 + (7 * n + site) % 60, "yes" if n % 3 else "no") for n in range(60)] for site in range(3)]
    tables = {}
    for name, own in zip(NAMES[:2], rows, strict=False):
        tables[name] = tmp_path / f"{name}.csv"
        tables[name].write_text("age,sick\n" + "".join(f"{age},{sick}\n" for age, sick in own))
    with closing(sqlite3.connect(":memory:", check_same_thread=False)) as database:
        database.execute("create table patients (age, sick)")
        database.executemany("insert into patients values (?, ?)", rows[2])
        tables["East"] = database.execute("select * from patients")

        counting = network["North"].create_task("sick", data=tmp_path / "schema.yaml", rounds=1)
        result = network.train("sick", tables, holdout=0.2)

    assert (counting.model.kind, result.committed.task.id, result.number) == ("counts", "sick", 1)
    assert result.history[0]["trainers"] == tuple(NAMES)
    assert set(result.model.predict({"age": 50})) == {"yes", "no"}


def test_a_rank_that_is_a_separate_organisation_counts_its_records(network, tmp_path, monkeypatch):
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    (tmp_path / "own.csv").write_text("age,sick\n" + "".join(f"{20 + n},{'yn'[n % 2]}\n" for n in range(60)))
    network["North"].create_task("ranked", data=tmp_path / "schema.yaml", rounds=1, trainers=["North"])
    monkeypatch.setattr("fabric_fl.jobs.workflow._HEAD_START_S", 0)
    for name, value in {"RANK": "1", "WORLD_SIZE": "3", "MASTER_ADDR": "127.0.0.1"}.items():
        monkeypatch.setenv(name, value)

    assert network["North"].train("ranked", tmp_path / "own.csv").committed.task.id == "ranked"


def test_a_failing_organisation_stops_all_and_the_same_call_continues_the_task(network):
    network["North"].create_task("again", MODEL, rounds=1)
    with pytest.raises(DataError, match="shape") as error:
        network.train("again", DATA | {"South": (np.zeros((5, 3)), np.zeros(5))})

    assert "This happened at South" in error.value.__notes__[-1]
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("organisation")]
    assert network.train("again", DATA).number == 1


def test_one_organisation_trains_with_the_trainer_that_it_was_given(network, monkeypatch):
    monkeypatch.setenv("FABRIC_FL_PROFILE", str(network["East"].profile))
    with fl.connect(trainer=NumpyTrainer(DATA["East"])) as me:
        me.create_task("single", MODEL, rounds=1, trainers=["East"], masking=False)
        assert me.train("single").number == 1
    monkeypatch.delenv("FABRIC_FL_PROFILE")
    with pytest.raises(ProfileError, match="no organisation's folder"):
        fl.connect()


@pytest.mark.parametrize(
    ("data", "options", "kind", "says"),
    [
        ({"North": DATA["North"]}, {}, DataError, "needs the data of South and East"),
        (DATA | {"West": DATA["East"]}, {}, KeyError, "no organisation 'West'"),
        (DATA["North"], {}, DataError, "does not assign the data to organisations"),
        (DATA, {"holdout": 20}, DataError, "share between 0 and 1, not 20"),
        (DATA, {"epochs": 3}, OptionError, "has no option epochs"),
    ],
)
def test_train_rejects_invalid_data_and_options(network, data, options, kind, says):
    network["North"].create_task("unused", MODEL)
    with pytest.raises(kind, match=says) as error:
        network.train("unused", data, **options)
    assert isinstance(error.value, fl.FabricFLError)


def test_a_task_file_may_call_its_trainers_by_name(network, tmp_path):
    (tmp_path / "schema.yaml").write_text(SCHEMA.replace("high: 100", "high: 100, usual: [20, 70]"))
    (tmp_path / "task.yaml").write_text("id: named\ntrainers: [South, Org3MSP]\nmasking: false\ndata: schema.yaml\n")
    with open_session(network["North"].profile) as session:
        task = create_task(session.ledger, session.store, session.msp_id, read_task_file(tmp_path / "task.yaml"))

    assert task.trainers == task.validators == ("Org2MSP", "Org3MSP")


def test_tokens_are_paid_spent_on_compute_and_offered(network):
    north, east = network["North"], network["East"]
    before = north.balance(), east.balance()
    east.ledger.publish_prices("prices", {"gpu-hour": 7})

    for _ in range(2):
        north.transfer("East", np.int64(10), request_id="once")
    north.ledger.confirm_order(north.order("East", "gpu-hour", 3).request_id)
    offer = north.offer(40, 1000)

    assert (north.balance(), north.balance("East")) == (before[0] - 10 - 21 - 40, before[1] + 10 + 21)
    assert (offer.amount, offer.price, offer.currency, offer.status) == (40, 1000, "EUR", "open")
    for call in (north.balance, lambda name: north.transfer(name, 1)):
        with pytest.raises(fl.FabricFLError, match="nobody registered as 'Eats'") as error:
            call("Eats")
        assert "East (Org3MSP)" in error.value.remedy
    with pytest.raises(LedgerRefused, match="FL-TOKEN-FUNDS"):
        north.transfer("East", 10**6)
    with pytest.raises(LedgerRefused, match=r"1\.5 is not a whole number"):
        north.transfer("East", 1.5)


@pytest.mark.parametrize("names", ["North", [], ["North", "north"], ["North", ""], 3, ["Org2MSP", "South"]])
def test_a_network_needs_a_list_of_different_names(names):
    with pytest.raises(NetworkError):
        fl.local_network(names)


def test_a_directory_keeps_the_state_and_a_result_outlives_the_network(tmp_path):
    with fl.local_network(["North"], tokens=50, directory=tmp_path) as network:
        network["North"].create_task("kept", MODEL, rounds=1)
        result = network.train("kept", {"North": DATA["North"]})
        with pytest.raises(NetworkError, match="is running"):
            fl.local_network(["North"], directory=tmp_path)
    assert result.model.predict(DATA["North"][0]).shape == (150, 1)
    assert not orphans.find(Home.at(tmp_path))

    with fl.local_network(["North"], tokens=50, directory=tmp_path) as network:
        assert (network["North"].result("kept").digest, network["North"].balance()) == (result.digest, 50)
    with pytest.raises(NetworkError, match="holds a network of 1 organisations, not 2"):
        fl.local_network(["North", "South"], directory=tmp_path)


FORKING = """
import multiprocessing, fabric_fl as fl
with fl.local_network(["North"]):
    pool = multiprocessing.get_context("fork").Pool(1)
pool.terminate()
"""


def test_closing_does_not_wait_for_forked_workers():
    subprocess.run([sys.executable, "-c", FORKING], check=True, timeout=240)


CONNECTING_FORK = """
import multiprocessing, os, time, grpc, fabric_fl as fl

def threads_and_remedy(is_inherited):
    time.sleep(0.3)
    try:
        (network["North"] if is_inherited else fl.connect(network["North"].profile)).balance()
    except fl.FabricFLError as error:
        return len(os.listdir("/proc/self/task")), error.code, "spawn" in error.remedy

with fl.local_network(["North"]) as network, multiprocessing.get_context("fork").Pool(1) as pool:
    for is_inherited in (False, True):
        print(*pool.apply(threads_and_remedy, [is_inherited]))
"""


def test_a_fork_gets_no_threads_of_grpc_and_cannot_connect(monkeypatch):
    monkeypatch.delenv("GRPC_ENABLE_FORK_SUPPORT", raising=False)

    printed = subprocess.check_output([sys.executable, "-c", CONNECTING_FORK], text=True, timeout=240)

    assert printed.split() == ["1", "FL-PROCESS-FORKED", "True"] * 2


ENDLESS = """
import signal, numpy as np, fabric_fl as fl
from fabric_fl.learning import describe_mlp
signal.signal(signal.SIGINT, signal.default_int_handler)  # Tests that a shell runs in the background ignore it.
with fl.local_network(["North"]) as network:
    network["North"].create_task("long", describe_mlp([1, 1]), rounds=1_000_000)
    print(network["North"].profile.parent, flush=True)
    network.train("long", {"North": (np.ones((4, 1)), np.ones(4))})
"""


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_the_network_ends_with_its_program(number):
    with subprocess.Popen([sys.executable, "-c", ENDLESS], stdout=subprocess.PIPE, start_new_session=True) as program:
        try:
            folder = Path(program.stdout.readline().decode().strip())
            with fl.connect(folder / "org1") as me:
                waiting.wait_for(lambda: me.ledger.latest_model("long").j, 120)
            os.killpg(program.pid, number)
            program.wait(120)
        finally:
            program.kill()

    waiting.wait_for(lambda: not folder.exists(), 120)
    assert not orphans.find(Home.at(folder))


def test_a_refusal_of_the_contract_prints_one_traceback(network):
    with pytest.raises(fl.FabricFLError, match="no task") as caught:
        next(iter(network.values())).result("nowhere")

    assert "".join(traceback.format_exception(caught.value)).count("Traceback (most recent") == 1
