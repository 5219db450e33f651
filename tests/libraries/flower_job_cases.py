"""`fabric-fl run` as one organisation's job: separate processes and folders, restarts, and what is refused."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import numpy as np
import pytest
from agreeing import AGREE
from flower_app import CLASSIC, INITIAL, assert_same, run_with_flower, saved, write_app
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.flower.errors import FlowerAppError

NAMES = ["North", "South", "East"]
MAIN = """
import signal
from fabric_fl.cli import main
signal.signal(signal.SIGINT, signal.default_int_handler)  # Tests that a shell runs in the background ignore it.
main()
"""
LOSING_A_REPLY = """
from hlf.gateway import SubmitError
from hlf.gateway.retry import RetryingContract
def submit_and_lose(*arguments, submit=RetryingContract.submit):
    submit(*arguments)
    raise SubmitError("no answer")
RetryingContract.submit = submit_and_lose
"""
NUMBERS = count()
ENVIRONMENT = dict(os.environ)  # before `fl.flower.run` has added to it
ALONE = "min_train_nodes=1, min_evaluate_nodes=1, min_available_nodes=1"


@pytest.fixture(scope="module")
def network():
    with fl.local_network(NAMES, tokens=1000) as started:
        yield started


@pytest.fixture
def network_for(network, masked):
    """A masked task has a separate network, because later tasks of fewer members would reveal updates from its sums."""
    with fl.local_network(NAMES, tokens=1000) if masked else contextlib.nullcontext(network) as started:
        yield started


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@contextlib.contextmanager
def process(folder, *arguments, program=MAIN):
    folder.mkdir(exist_ok=True)
    with (folder / "log").open("a") as log:
        command = [sys.executable, "-c", program, *map(str, arguments)]
        started = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log, env=ENVIRONMENT)
    try:
        yield started
    finally:
        started.terminate()
        started.wait()


@pytest.mark.parametrize(
    ("masked", "written"),
    [
        ([], {"options": "eta=0.3"}),
        (["--masked"], {"options": f"eta=0.3, tau=0.001, {INITIAL}", "source": CLASSIC}),
    ],
    ids=["default", "masked-classic"],
)
def test_three_jobs_give_flowers_model_although_one_is_killed_and_the_audit_holds(
    network_for, tmp_path, masked, written
):
    network, task = network_for, f"killed-{next(NUMBERS)}"
    apps = {name: write_app(tmp_path / name / "app", "FedAdam", **written) for name in NAMES}
    (tmp_path / "South" / "other").touch()

    def job(name, *more):
        where = ["--task", task, "--profile", network[name].profile, *masked]
        return process(tmp_path / name, "run", "app", *where, f"--node-config=partition-id={NAMES.index(name)}", *more)

    (tmp_path / "East" / "hang-in-3").touch()
    with job("North", "--create", "--budget", 400) as north, job("South") as south:
        with job("East") as east:
            wait_for(lambda: (tmp_path / "East" / "hanging").exists() or east.poll() is not None, 300)
            east.kill()
        with job("East") as east:
            codes = [each.wait() for each in (east, north, south)]

    assert codes == [0, 0, 0], [(tmp_path / name / "log").read_text()[-2000:] for name in NAMES]
    assert network["North"].ledger.task(task).masking is not None
    expected = run_with_flower(apps["North"], 3)
    for name in NAMES:
        assert_same(ours := saved(tmp_path / name), expected, expected.keys() - {"train", "evaluate"})
        assert (len(ours["train"]), len(ours["evaluate"])) == (4, 4)
        assert "differs from Flower" not in (tmp_path / name / "log").read_text()
    scores = network["North"].result(task).scores.values()
    assert sum(score.training for score in scores) == 4 * 75
    # A majority commits a round, and a validator that attests after that earns nothing for it.
    in_time = sum(len(network["North"].ledger.model(task, number).attested_by) for number in range(1, 5))
    assert sum(score.checking for score in scores) == in_time * (25 // 3)
    with process(tmp_path, "audit", task, "--profile", network["South"].profile) as audit:
        assert audit.wait() == 0, (tmp_path / "log").read_text()


STOPPING = """
    def configure_train(self, server_round, arrays, config, grid):
        if os.path.exists(f"stop-before-{server_round}"):
            self.is_done = True
        if hasattr(self, "is_done"):
            return []
"""


@pytest.mark.parametrize("masked", [[], pytest.param(["--masked"], marks=pytest.mark.release)], ids=["plain", "masked"])
def test_the_others_learn_of_a_member_that_stops_early_and_each_committed_round_is_paid(network_for, tmp_path, masked):
    """Without masks, two go on until the second has stopped, too. With masks, the creator does what its job says."""
    network, task = network_for, f"early-{next(NUMBERS)}"
    changes = [
        ("\n    def configure_train(self, server_round, arrays, config, grid):\n", STOPPING),
        ("        np.save(f", "        if replies:\n            np.save(f"),
    ]
    app = write_app(tmp_path / "app", changes=changes)
    for name, number in (("East", 2), ("South", 3)):
        (tmp_path / name).mkdir()
        (tmp_path / name / f"stop-before-{number}").touch()

    def job(name, *more):
        where = ["--task", task, "--profile", network[name].profile, *(masked or ["--plain", *AGREE])]
        return process(tmp_path / name, "run", app, *where, f"--node-config=partition-id={NAMES.index(name)}", *more)

    def log(name):
        return (tmp_path / name / "log").read_text()

    outcome = "cannot continue" if masked else "continues"
    notice = f"East (Org3MSP) trains no more, because its program has ended. {task} {outcome} without its updates."
    with job("North", "--create", "--budget", 40) as north, job("South") as south, job("East") as east:
        wait_for(lambda: notice in log("North") or north.poll() is not None, 300)
        if masked:
            network["North"].ledger.cancel_task(task)
        codes = [each.wait() for each in (north, south, east)]

    assert codes == [0, 0, 0], [log(name)[-2000:] for name in NAMES]
    assert notice in log("North")
    assert f"`fabric-fl task cancel {task}`" in log("North")
    result = network["North"].result(task)
    assert [len(row["trainers"]) for row in result.history] == ([3] if masked else [3, 2])
    status = network["North"].ledger.status(task)
    assert (status.state, status.unsettled) == ("cancelled", ())
    assert sum(score.payment for score in result.scores.values()) >= 7 * result.number
    assert np.array_equal(saved(tmp_path / "North")["w"], result.committed.tensors.arrays()[0])
    assert np.array_equal(saved(tmp_path / "East")["w"], np.load(tmp_path / "North" / "checkpoint-1.npy"))
    assert ("your ServerApp has ended with model 1" in log("East")) is not bool(masked)


def test_a_job_reports_that_its_strategy_drops_its_own_reply(network, tmp_path):
    late = [('"late": False', '"late": config["round"] == 2')]
    app = write_app(tmp_path / "app", changes=late, source=CLASSIC)
    where = {"task": "late", "profile": network["North"].profile, "node_config": {"partition-id": 0}}
    arguments = ["--task", "late", "--profile", network["South"].profile, "--node-config", "partition-id=1"]
    with process(tmp_path / "South", "run", app, *arguments, *AGREE):
        result = fl.flower.run(app, **where, create=True, masking=False, trainers=["North", "South"])

    assert [sentence.partition(".")[0] for sentence in result.differences] == [
        "your strategy drops your reply in round 2, without effect"
    ]


def test_a_fork_of_the_client_app_gets_no_threads_of_grpc(network, tmp_path):
    """They crash a DataLoader's worker now and then."""
    forking = """
    if not (child := os.fork()):
        os._exit(len(os.listdir("/proc/self/task")))
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 1
    gradient = x.T"""
    app = write_app(tmp_path / "app", options=ALONE, changes=[("\n    gradient = x.T", forking)])
    where = ["--task", "forks", "--profile", network["North"].profile, "--node-config", "partition-id=0"]

    with process(tmp_path, "run", app, *where, "--create", "--plain", "--fields", "trainers=['North']") as job:
        assert job.wait() == 0, (tmp_path / "log").read_text()


def test_ctrl_c_ends_a_job_without_waiting_for_its_training(network, tmp_path):
    (tmp_path / "hang-in-1").touch()
    where = ["--task", "interrupted", "--profile", network["North"].profile, "--node-config", "partition-id=0"]
    app = write_app(tmp_path / "app", options=ALONE)

    with process(tmp_path, "run", app, *where, "--create", "--plain", "--fields", "trainers=['North']") as job:
        wait_for(lambda: (tmp_path / "hanging").exists() or job.poll() is not None, 300)
        job.send_signal(signal.SIGINT)
        assert job.wait() == 130

    assert (tmp_path / "log").read_text().endswith("Nothing is lost: the same command continues interrupted.\n")


def test_after_ctrl_c_a_simulation_waits_for_the_running_client_and_begins_no_other(tmp_path):
    waiting = """
    pathlib.Path(f"begun-{context.node_id}").touch()
    while not pathlib.Path("may-end").exists():
        time.sleep(0.05)
    gradient = x.T"""
    app, log = write_app(tmp_path / "app", changes=[("\n    gradient = x.T", waiting)]), tmp_path / "log"

    with process(tmp_path, "run", app) as simulation:
        try:
            wait_for(lambda: any(tmp_path.glob("begun-*")) or simulation.poll() is not None, 300)
            simulation.send_signal(signal.SIGINT)
            wait_for(lambda: "one that is running must end first" in log.read_text(), 300)
        finally:
            (tmp_path / "may-end").touch()
        assert simulation.wait() == 130

    assert len(list(tmp_path.glob("begun-*"))) == 1
    assert "Traceback" not in log.read_text()


def test_participant_serve_runs_an_app(network, tmp_path):
    app = write_app(tmp_path / "app")
    program = f"[fabric-fl, run, {app}, --node-config, partition-id=1]"
    rule = f"{{creators: [Org1MSP], privacy: plain, tasks: [served], program: {program}}}"
    (network["South"].profile / "assignments.yaml").write_text(f"schema: 1\nassignments: [{rule}]")
    where = {"task": "served", "profile": network["North"].profile, "node_config": {"partition-id": 0}}

    with process(tmp_path / "South", "participant", "serve", "--monitor", "off", "--profile", network["South"].profile):
        result = fl.flower.run(app, **where, create=True, masking=False, trainers=["North", "South"])

    assert [len(row["trainers"]) for row in result.history] == [2] * 4
    assert_same(saved(tmp_path), run_with_flower(app, 2), ["w", "b"])


@pytest.fixture(scope="module")
def creators_task(network, tmp_path_factory):
    """A finished task of only North, with a run config other than the app's."""
    folder = tmp_path_factory.mktemp("creator")
    app = write_app(folder / "app", options=ALONE)
    where = {"task": "config", "profile": network["North"].profile, "node_config": {"partition-id": 0}}
    config = {"lr": 0.1, "data.noise": 0.0}
    with contextlib.chdir(folder):
        fl.flower.run(
            app, **where, create=True, masking=False, trainers=["North"], run_config=config, withhold="rounds"
        )
    assert "rounds" not in network["South"].ledger.task("config").config
    return app, where


def test_a_new_task_publishes_only_the_texts_that_its_creator_names(network, tmp_path):
    app = write_app(tmp_path / "app", options=ALONE)
    project, section = app / "pyproject.toml", "[tool.flwr.app.config]\n"
    project.write_text(project.read_text().replace(section, f'{section}token = ""\nfolder = "/srv"\nstep = "sgd"\n'))
    where = {"task": "texts", "profile": network["North"].profile, "node_config": {"partition-id": 0}}

    fl.flower.run(
        app,
        **where,
        create=True,
        masking=False,
        trainers=["North"],
        run_config={"rounds": 1, "token": "t-4711"},
        publish="step",
    )

    public = network["South"].ledger.task("texts").config
    assert [word for word in ("t-4711", "/srv", "sgd", "rounds") if word in public] == ["sgd", "rounds"]


def test_a_joiner_must_accept_a_run_config_that_differs_and_keeps_the_values_that_it_gives(creators_task, caplog):
    app, where = creators_task
    both = '"data.noise" is 0.0, and yours is 0.1; "lr" is 0.1, and yours is 0.2'
    printing = [("    initial = ", "    pathlib.Path('config').write_text(str(context.run_config))\n    initial = ")]
    own = write_app(Path("own"), options=ALONE, changes=printing)

    with pytest.raises(FlowerAppError, match=both):
        fl.flower.run(app, **where)
    fl.flower.run(own, **where, run_config={"data.noise": 0.5}, accept_config=True)

    assert Path("config").read_text() == str({"rounds": 4, "lr": 0.1, "data.noise": 0.5})
    assert 'you keep your own values, although in config "data.noise" is 0.0, and yours is 0.5' in caplog.text


@pytest.mark.parametrize(
    ("base", "changes", "arguments", "message"),
    [
        ("FedYogi", [], {}, "your app's Mine gives other models than the rule of config"),
        ("FedAvg", [("np.zeros(4, np.float32)", "np.zeros(5, np.float32)")], {}, r"model has the shape \[5\]"),
        ("FedAvg", [], {"run_config": {"rounds": 9}}, "asks for 9 rounds, and config has 4"),
    ],
)
def test_a_joiners_app_must_suit_the_task(creators_task, base, changes, arguments, message):
    app = write_app(Path("own"), base, ALONE, changes)

    with pytest.raises(FlowerAppError, match=message):
        fl.flower.run(app, **creators_task[1], **arguments, accept_config=True)


def test_a_joiner_that_weights_updates_does_not_join_a_task_that_does_not(network, tmp_path):
    plain_mean = write_app(tmp_path / "plain", "FedTrimmedAvg", "beta=0.1")
    where = [
        "--task",
        "mean",
        "--create",
        "--plain",
        "--profile",
        network["North"].profile,
        "--node-config",
        "partition-id=0",
    ]

    with process(tmp_path, "run", plain_mean, *where), pytest.raises(FlowerAppError, match="gives other models"):
        fl.flower.run(write_app(tmp_path / "app"), task="mean", profile=network["South"].profile)


def test_a_client_of_another_organisation_gets_a_config_only_after_accepting_it(network):
    class Client:
        def fit(self, parameters, config):
            return [parameters[0] + config.get("noise", 1.0) + 1], 1, {}

    weights = fl.weights_of([np.zeros(1)])
    network["North"].create_task("client", weights, trainers=["South"], rounds=1, masking=False, config={"noise": 0.0})

    with fl.connect(network["South"].profile) as south:
        with pytest.raises(fl.FabricFLError, match=r'`config`: \{"noise": 0\.0\}'):
            south.train("client", client=Client(), accept=True)
        assert south.train("client", client=Client(), accept=("task-config", "plain-updates")).model[0] == 1


def test_a_joiner_that_asks_for_masks_does_not_train_in_a_plain_task(network, tmp_path):
    app = write_app(tmp_path / "app")
    with (
        process(
            tmp_path,
            "run",
            app,
            "--task",
            "open",
            "--create",
            "--plain",
            "--profile",
            network["North"].profile,
            "--node-config",
            "partition-id=0",
        ),
        pytest.raises(fl.FabricFLError, match="mask"),
    ):
        fl.flower.run(app, task="open", profile=network["South"].profile, node_config={"partition-id": 1}, masked=True)


def test_a_cancelled_task_ends_the_server_app(network, tmp_path, caplog):
    north = network["North"]

    def cancel():
        wait_for(lambda: north.ledger.find_task("cancelled") is not None, 300)
        north.ledger.cancel_task("cancelled")

    with ThreadPoolExecutor(1) as pool:
        cancelled = pool.submit(cancel)
        where = {"task": "cancelled", "profile": north.profile, "node_config": {"partition-id": 0}}
        result = fl.flower.run(write_app(tmp_path / "app"), **where, create=True)
        cancelled.result()

    assert result.number == 0
    assert "cancelled has ended before round 1, so the ServerApp was stopped" in caplog.text
    assert not Path("final.npz").exists()


OWN_MESSAGES = "    grid.send_and_receive([Message(RecordDict(), grid.get_node_ids()[0], 'query')])\n    initial = "
BY_NODE = """[
            Message(RecordDict({"arrays": arrays, "config": ConfigRecord({"node": node})}), node, "train")
            for node in grid.get_node_ids()
        ]"""


@pytest.mark.parametrize(
    ("app", "message"),
    [
        ({"base": "QFedAvg", "options": "client_learning_rate=0.1"}, "Mine"),
        ({"options": "min_available_nodes=4"}, "`min_available_nodes` is 4, and there are only 3"),
        ({"changes": [("    initial = ", OWN_MESSAGES)]}, "sends its own messages"),
        ({"changes": [("super().configure_train(server_round, arrays, config, grid)", BY_NODE)]}, "different train"),
        ({"changes": [("@server.main()", "")]}, "the ClientApp has no `client_fn`"),
        ({"changes": [("import os,", "import not_installed, os,")]}, "No module named 'not_installed'"),
        ({"changes": [("lines:client", "lines:other")]}, "module lines has no other"),
        ({"changes": [("    initial = ", "    return\n    initial = ")]}, "ended without training"),
    ],
    ids=["rule", "nodes", "query", "by-node", "no-main", "import", "name", "no-start"],
)
def test_an_app_that_a_task_cannot_express_is_refused_before_the_task_exists(network, tmp_path, app, message):
    with pytest.raises(FlowerAppError, match=message):
        fl.flower.run(write_app(tmp_path / "app", **app), task="refused", profile=network["North"].profile, create=True)

    assert network["North"].ledger.find_task("refused") is None
    assert [file.name for file in tmp_path.iterdir()] == ["app"]


def test_a_pin_that_excludes_the_installed_flower_names_the_versions_that_fit(network, tmp_path, caplog):
    app = write_app(tmp_path / "app", options="min_available_nodes=4", changes=[(">=1.20", "==1.21.0")])

    with pytest.raises(FlowerAppError, match="min_available_nodes"):
        fl.flower.run(app, task="pinned", profile=network["North"].profile, create=True)

    assert "the app asks for flwr==1.21.0" in caplog.text
    assert "Beside fabric-fl, flwr<2,>=1." in caplog.text


def test_after_a_lost_reply_the_advised_command_funds_the_task_once(network, tmp_path):
    north, app = network["North"], write_app(tmp_path / "app", options=ALONE)
    where = ["--task", "lost", "--profile", north.profile, "--node-config", "partition-id=0"]
    creation = ["--create", "--budget", 40, "--plain", "--fields", "trainers=['North']"]
    balance, tasks = north.balance(), len(north.ledger.tasks())

    with process(tmp_path, "run", app, *where, *creation, program=LOSING_A_REPLY + MAIN) as job:
        assert (job.wait(), north.balance()) == (1, balance - 40)
    _, *advised = shlex.split((tmp_path / "log").read_text().partition("pays nothing twice.")[2])
    with process(tmp_path, *advised) as job:
        assert job.wait() == 0

    assert (north.balance(), len(north.ledger.tasks())) == (balance, tasks + 1)  # North has paid only itself.
