"""`fabric-fl run` as a simulation: an unchanged Flower App gives what Flower's own code gives."""

import json
import pickle
import re
import shlex
import subprocess
import sys
import threading
from pathlib import Path

import flwr
import numpy as np
import pytest
from flower_app import assert_same, flowers, saved, write_app
from flwr.serverapp.strategy import FedAvg, Strategy
from packaging.version import Version

import fabric_fl as fl
from fabric_fl.flower.errors import FlowerAppError

ROOT = Path(__file__).parents[2]
OWN_START = """
class Mine(FedAvg):
    def start(self, grid, initial_arrays, num_rounds, train_config, **_):
        grid.send_and_receive(self.configure_train(1, initial_arrays, train_config, grid))
        grid.send_and_receive(self.configure_evaluate(1, initial_arrays, ConfigRecord(), grid))
"""
NO_SCALARS = [
    ('np.array(0), "b": np.array(0.0)', 'np.zeros(1), "b": np.zeros(1)'),
    ("True, ())", "True, (1,))"),
    ('float(arrays["b"].numpy())', 'arrays["b"].numpy().item()'),
]

pytestmark = pytest.mark.usefixtures("flower_in_memory")


@pytest.fixture(autouse=True)
def nothing_stays_changed(tmp_path, monkeypatch):
    (tmp_path / "ours").mkdir()
    monkeypatch.chdir(tmp_path / "ours")
    before = dict(vars(Strategy)), dict(vars(FedAvg)), list(sys.path)
    yield
    assert (dict(vars(Strategy)), dict(vars(FedAvg)), sys.path) == before
    assert "lines" not in sys.modules
    assert "flower-job" not in [thread.name for thread in threading.enumerate()]


@pytest.mark.parametrize(
    ("base", "options", "nodes", "arguments"),
    [
        ("FedAvg", "", 3, {}),
        # CI already tests the argument `processes` with a classic App.
        pytest.param("FedAvg", "", 3, {"processes": 2}, marks=pytest.mark.release),
        ("FedAvgM", "server_momentum=0.5, server_learning_rate=0.8", 3, {"masked": True}),
        ("FedAdam", "eta=0.3", 3, {}),
        ("FedTrimmedAvg", "beta=0.25", 4, {}),
    ],
    ids=["fedavg", "processes", "masked", "fedadam", "trimmed"],
)
def test_models_checkpoints_and_metrics_are_flowers(tmp_path, base, options, nodes, arguments):
    # In older versions of Flower, these strategies fail on an array without dimensions.
    takes_scalars = base == "FedAvg" or Version(flwr.__version__) >= Version("1.42")
    app = write_app(tmp_path / "app", base, options, () if takes_scalars else NO_SCALARS)

    result = fl.flower.run(app, nodes=nodes, run_config={"data": {"noise": 0.3}}, **arguments)

    assert_same(saved(Path.cwd()), expected := flowers(app, nodes, **{"data.noise": 0.3}))
    np.testing.assert_allclose(result.model[0], expected["w"], atol=1e-5)
    is_plain = base == "FedTrimmedAvg"
    assert (result.committed.task.masking is None) == is_plain
    # So small a model gets no scores under masks, and therefore no reward budget.
    assert (sum(score.payment for score in result.scores.values()) > 9_000) == is_plain
    assert {"loss", "accuracy"} <= result.history[-1].keys()
    assert result.differences == ()
    assert np.array_equal(np.load("checkpoint-4.npy"), result.model[0])


def test_under_masks_each_node_is_scored_and_opposite_outcomes_earn_least(tmp_path):
    changes = [
        ("(40, 60, 400, 9, 70)[part % 5], 4)", "400, 52)"),
        ("x @ [1, -2, 3, 0.5] + part", "x @ ([1, -2, 3, 0.5] * 13) * (-1 if part == 3 else 1)"),
        ("np.zeros(4, np.float32)", "np.zeros(52, np.float32)"),
        ("rounds = 4", "rounds = 2"),
    ]

    result = fl.flower.run(write_app(tmp_path / "app", changes=changes), nodes=4)

    assert result.committed.task.scoring.exchange
    *honest, harmful = (score.contribution for score in result.scores.values())
    assert harmful < 0.5 < min(honest)


def test_flowers_defaults_hold_and_the_ledger_samples_the_strategys_share(tmp_path):
    app = write_app(tmp_path / "app", options="fraction_train=0.9, fraction_evaluate=0")

    result = fl.flower.run(app, nodes=10, run_config={"rounds": 1})

    task = result.committed.task
    assert (task.k, task.min_updates, task.aggregation.to_json()) == (9, 2, {"rule": "none"})
    assert len(result.history[0]["trainers"]) == 9
    assert "loss" not in result.history[0]
    assert result.differences == (
        "the ledger selects the 9 of 10 nodes that train in a round, and Flower would draw others",
    )


def test_a_node_that_is_not_sampled_scores_with_the_state_of_its_last_training(tmp_path):
    sampling = "fraction_train=0.5, min_train_nodes=1"
    tolerant = [
        (
            '    assert context.state["momentum"]',
            '    assert "momentum" in context.state or not TRAINED & {context.node_id}',
        )
    ]
    noting = [
        ("    gradient = x.T", "    TRAINED.add(context.node_id)\n    gradient = x.T"),
        ("def data(", "TRAINED = set()\ndef data("),
    ]
    app = write_app(tmp_path / "app", options=sampling, changes=[*tolerant, *noting])

    result = fl.flower.run(app, nodes=3, run_config={"rounds": 6})

    assert [len(row["trainers"]) for row in result.history] == [1] * 6
    assert all(len(row["validators"]) >= 2 for row in result.history)


def test_a_simulation_in_a_directory_continues_after_an_error_in_the_server_app(tmp_path, caplog):
    check = 'np.save(f"checkpoint'
    failing = [
        (check, f"assert server_round < 2 or len(os.listdir()) > 1 or 'ours' not in os.getcwd()\n        {check}")
    ]
    app = write_app(tmp_path / "app", changes=failing)
    with pytest.raises(AssertionError):
        fl.flower.run(app, directory=tmp_path / "network")

    result = fl.flower.run(write_app(app), directory=tmp_path / "network")

    assert result.number == 4
    assert_same(saved(Path.cwd()), flowers(app, 3))
    assert "your app's Python files differ" in caplog.text


def test_a_restarted_server_app_does_not_get_another_model_in_place_of_a_deleted_one(tmp_path):
    app, kept = write_app(tmp_path / "app"), {"directory": tmp_path / "network", "horizon_rounds": 1}
    fl.flower.run(app, **kept)
    first = saved(Path.cwd())

    fl.flower.run(app, **kept)

    again = saved(Path.cwd())
    assert_same(again, first, ["w", *(f"checkpoint-{number}" for number in (1, 2, 3, 4))])
    assert list(again["b"]) == list(first["b"][3:])


def test_a_server_app_that_ends_early_ends_the_task_and_each_committed_round_is_paid(tmp_path, caplog):
    leaving = ("lambda number, arrays: ", "lambda number, arrays: 1 / (number - 2) and ")
    outer = (
        "def outer(grid, context):\n    try:\n        main(grid, context)\n    except ZeroDivisionError:\n        pass"
    )

    result = fl.flower.run(
        write_app(tmp_path / "app", changes=[leaving, ("@server.main()", f"@server.main()\n{outer}")]), budget=10_000
    )

    assert result.number == 2
    assert "the ServerApp has ended after round 2" in caplog.text
    assert sum(score.payment for score in result.scores.values()) == pytest.approx(10_000 * 2 / 4, abs=10)
    assert result.differences == ()


def test_after_the_tasks_stop_the_server_app_saves_the_last_model(tmp_path):
    app = write_app(tmp_path / "app", changes=[('"eval_loss": float(np.mean(errors**2))', '"eval_loss": 1.0')])

    result = fl.flower.run(app, run_config={"rounds": 9}, stop={"metric": "loss", "patience": 1})

    ours = saved(Path.cwd())
    assert result.number < 8
    assert np.array_equal(ours["w"], result.model[0])
    assert [name for name in ours if "-" in name] == [f"checkpoint-{j}" for j in (*range(1, result.number + 1), 9)]
    assert [sentence.partition(".")[0] for sentence in result.differences] == [
        f"app has ended with model {result.number} of 9"
    ]


def test_a_copy_of_flowers_start_gives_flowers_models(tmp_path):
    copied = "    start = copied_start\n\n    def configure_train("
    copying = """
import types
start = FedAvg.start
copied_start = types.FunctionType(start.__code__, dict(start.__globals__), "start", start.__defaults__)

class Mine("""
    app = write_app(tmp_path / "app", changes=[("    def configure_train(", copied), ("\nclass Mine(", copying)])

    fl.flower.run(app, nodes=3)

    assert_same(saved(Path.cwd()), flowers(app, 3))


def test_a_server_app_that_fails_in_an_empty_round_still_gives_the_tasks_result(tmp_path):
    strict = """
    def start(self, grid, initial_arrays, num_rounds, train_config, **_):
        arrays = initial_arrays
        for number in range(1, num_rounds + 1):
            replies = grid.send_and_receive(self.configure_train(number, arrays, train_config, grid))
            arrays, _ = self.aggregate_train(number, replies)
            grid.send_and_receive(self.configure_evaluate(number, arrays, ConfigRecord(), grid))
            arrays["w"]

    def configure_train("""
    changes = [('"eval_loss": float(np.mean(errors**2))', '"eval_loss": 1.0'), ("\n    def configure_train(", strict)]
    app = write_app(tmp_path / "app", changes=changes)

    result = fl.flower.run(app, run_config={"rounds": 9}, stop={"metric": "loss", "patience": 1})

    assert 1 < result.number < 8
    assert "in an empty round, so its later lines have not run" in result.differences[0]


UNLIKE = """
class Mine(FedAvg):
    drift, seen = [], []

    def configure_train(self, number, *arguments):
        messages = super().configure_train(number, *arguments)
        return messages[:2] if self.seen else messages

    def configure_evaluate(self, number, *arguments):
        return super().configure_evaluate(number, *arguments) if number == 2 else []

    def aggregate_evaluate(self, number, replies):
        self.seen += [reply.content["arrays"]["w"].numpy().sum() for reply in replies]

    def aggregate_train(self, number, replies):
        self.drift.append(np.ptp([reply.content["arrays"]["b"].numpy() for reply in replies]))
        np.savez("noted.npz", drift=self.drift, seen=self.seen)
        for reply in replies:
            reply.content["metrics"]["num-examples"] *= 1 + bool(self.seen) * reply.metadata.src_node_id / 1000
        return super().aggregate_train(number, replies)
"""


def test_each_difference_is_reported_when_it_appears_and_again_in_the_result_also_after_a_restart(tmp_path, caplog):
    changes = [
        ("class Mine(", f"{UNLIKE}\nclass Unused("),
        ('"num-examples": len(y)', '"num-examples": len(y) + 0.004'),
        ('RecordDict({"metrics"', 'RecordDict({"arrays": echo, "metrics"'),
        (
            "    errors = ",
            '    echo = ArrayRecord({**message.content["arrays"], "w": Array(np.ones(999))})\n    errors = ',
        ),
    ]
    app = write_app(tmp_path / "app", changes=changes)
    arguments = {"run_config": {"rounds": 3}, "directory": tmp_path / "network"}

    result = fl.flower.run(app, **arguments)

    beginnings = [
        "your strategy chooses",
        "the ClientApp evaluates in every",
        "`num-examples` is rounded",
        "model 3 is",
    ]
    assert len(result.differences) == len(beginnings)
    for sentence, beginning in zip(result.differences, beginnings, strict=True):
        assert sentence.startswith(beginning)
        assert caplog.text.count(f"this differs from Flower: {sentence}") == 1
    assert pickle.loads(pickle.dumps(result)).differences == result.differences
    with np.load("noted.npz") as noted:
        assert noted["drift"].shape == (3,)
        assert noted["drift"].min() > 0.1
        assert list(noted["seen"]) == [999] * 3
    replies = [file.stat().st_size for file in tmp_path.glob("network/**/*-evaluate.reply")]
    assert len(replies) == 3
    assert max(replies) < 999
    assert fl.flower.run(app, **arguments).differences == result.differences


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ([('"num-examples": len(y), ', "")], "reply has no metric num-examples"),
        ([('"steps": steps + 1, ', "")], "one ArrayRecord, with the same arrays as the model"),
        ([("class Mine(", f"{OWN_START}\nclass Unused(")], "continues without calling `aggregate_train`"),
        ([("    np.savez(", "    FedAvg().start(grid, result.arrays)\n    np.savez(")], "calls `start` again"),
    ],
    ids=["count", "arrays", "own-start", "twice"],
)
def test_what_shows_only_in_a_round_stops_the_job_with_its_cause(tmp_path, changes, message):
    with pytest.raises(FlowerAppError, match=message):
        fl.flower.run(write_app(tmp_path / "app", changes=changes), run_config={"rounds": 1})


def test_two_losses_give_no_scores_until_one_is_named(tmp_path, caplog):
    app = write_app(tmp_path / "app", changes=[('"eval_acc"', '"other_loss"')])

    unscored = fl.flower.run(app, run_config={"rounds": 1})
    scored = fl.flower.run(app, run_config={"rounds": 1}, loss="eval_loss")

    assert "Name one with `--loss`, out of: eval_loss, other_loss" in caplog.text
    assert "loss" not in unscored.history[0]
    assert scored.history[0]["loss"] > 1  # The other one is a proportion.


def test_the_example_runs_as_the_manual_prints_it_and_stdout_has_only_the_result():
    printed = re.search(r"^fabric-fl (run app .*)", (ROOT / "docs/train/flower.md").read_text(), re.MULTILINE)[1]
    Path("app").symlink_to(ROOT / "examples/flower_app")
    command, rounds = [sys.executable, "-m", "fabric_fl.cli", *shlex.split(printed), "--format", "json"], 3

    ran = subprocess.run(command, capture_output=True, text=True, check=False)

    assert ran.returncode == 0, ran.stderr
    result = json.loads(ran.stdout)
    assert result["model"] == rounds
    assert result["history"][-1]["accuracy"] > 0.8
    assert all(score["contribution"] > 0.3 and score["payment"] > 1_000 for score in result["scores"])
    assert ran.stderr.count(f"[ROUND 1/{rounds}]") == 1
    assert Path("final_model.npz").exists()
