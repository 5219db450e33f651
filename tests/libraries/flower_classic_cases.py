"""An app with Flower's classic API, from its folder or as objects, gives what Flower's own server gives."""

import runpy
import threading
from pathlib import Path

import numpy as np
import pytest
from expected_warnings import require_expected_warnings
from flower_app import CLASSIC, CONFIG, INITIAL, as_script, assert_same, flowers, saved, write_app
from flwr.client import ClientApp
from flwr.server.strategy import FedAvg

import fabric_fl as fl
from fabric_fl.flower.errors import FlowerAppError
from fabric_fl.flower.project import BuiltApp, parse_settings

ROOT = Path(__file__).parents[2]
ALONE = f"min_fit_clients=1, min_evaluate_clients=1, min_available_clients=1, {INITIAL}"
OWN_MOMENTUM = """
class Own(FedAvg):
    server_learning_rate, server_momentum, velocity = 1.0, 0.5, [0, 0]

    def configure_fit(self, server_round, parameters, client_manager):
        self.before = parameters_to_ndarrays(parameters)
        return super().configure_fit(server_round, parameters, client_manager)

    def aggregate_fit(self, server_round, results, failures):
        mean, metrics = super().aggregate_fit(server_round, results, failures)
        steps = zip(self.velocity, self.before, parameters_to_ndarrays(mean))
        self.velocity = [0.5 * velocity + before - after for velocity, before, after in steps]
        return ndarrays_to_parameters([w - v for w, v in zip(self.before, self.velocity)]), metrics


class Mine("""

pytestmark = pytest.mark.usefixtures("flower_in_memory")


@pytest.fixture(autouse=True)
def nothing_stays_changed(tmp_path, monkeypatch):
    (tmp_path / "ours").mkdir()
    monkeypatch.chdir(tmp_path / "ours")
    before = dict(vars(FedAvg))
    yield
    after = {name: value for name, value in vars(FedAvg).items() if name in before or name != "__slotnames__"}
    assert after == before  # Python itself adds `__slotnames__` when it copies an object.


def classic(folder, base="FedAvg", options=INITIAL, changes=()):
    return write_app(folder / "app", base, options, changes, CLASSIC)


def alone(me, task):
    """Return the arguments with which North creates a task for itself."""
    where = {"task": task, "profile": me.profile, "node_config": {"partition-id": 0}}
    return where | {"create": True, "masking": False, "trainers": ["North"], "validators": ["North"]}


def objects(app):
    script = as_script(app)
    return script.server, script.client


@pytest.mark.parametrize(
    ("written", "given", "arguments"),
    [
        ({"options": ""}, Path, {}),
        ({"base": "FedYogi", "options": f"eta=0.3, {INITIAL}"}, objects, {"masked": True, "processes": 2}),
        ({"base": "Own", "changes": [("\nclass Mine(", OWN_MOMENTUM)]}, objects, {}),
    ],
    ids=["folder", "objects-masked-processes", "own-step"],
)
def test_models_checkpoints_and_histories_are_flowers(tmp_path, caplog, written, given, arguments):
    app = classic(tmp_path, **written)

    result = fl.flower.run(given(app), run_config=CONFIG, budget=10_000, **arguments)

    assert_same(saved(Path.cwd()), expected := flowers(app, 3))
    np.testing.assert_allclose(result.model[0], expected["w"], atol=1e-5)
    assert result.differences == ()
    assert result.flower_history.metrics_distributed_fit == {"sites": [(number, "ABC") for number in (1, 2, 3, 4)]}
    assert sum(score.payment for score in result.scores.values()) > 9_000
    assert {"loss", "accuracy"} <= result.history[-1].keys()
    assert "only while no reply sets `late`" in caplog.text
    assert ("what the creator's `get_parameters` returns" in caplog.text) is (written.get("options") == "")


def test_objects_continue_in_a_directory_and_an_app_that_saves_in_its_last_round_does_so_after_stop(tmp_path):
    changes = [
        ("return float(np.mean(errors**2))", "return 1.0"),
        (
            "        if number == rounds:",
            "        assert number < 1 or not os.path.exists('fail')\n        if number == rounds:",
        ),
    ]
    app = classic(tmp_path, changes=changes)
    arguments = {"directory": tmp_path / "network", "stop": {"metric": "loss", "patience": 1}}
    Path("fail").touch()
    with pytest.raises(AssertionError):
        fl.flower.run(objects(app), run_config=CONFIG | {"rounds": 9}, **arguments)
    Path("fail").unlink()

    result = fl.flower.run(objects(app), run_config=CONFIG | {"rounds": 9}, **arguments)

    assert 1 < result.number < 8
    assert np.array_equal(saved(Path.cwd())["w"], result.model[0])
    np.testing.assert_allclose(result.model[0], flowers(app, 3, rounds=result.number)["w"], atol=1e-5)
    assert [number for number, _ in result.flower_history.losses_centralized] == [*range(result.number + 1), 9]


def test_a_dropped_reply_is_reported_and_a_client_without_evaluate_gives_no_scores(tmp_path, caplog):
    late = ('"late": False', '"late": (self.part, config["round"]) == (0, 2)')
    app = classic(tmp_path, changes=[late, ("def evaluate(self,", "def unused(self,")])

    result = fl.flower.run(app, run_config={"rounds": 2})

    assert [sentence.partition(":")[0] for sentence in result.differences] == [
        "model 2 is not what Mine computes from the round's replies"
    ]
    assert np.array_equal(np.load("checkpoint-2.npy"), result.model[0])
    assert "the ClientApp does not evaluate" in caplog.text


def test_without_scores_evaluate_gets_only_the_global_models(tmp_path):
    noting = (
        "        errors = ",
        "        np.save(f'seen-{parameters[0].tobytes().hex()}', parameters[0])\n        errors = ",
    )
    app = classic(tmp_path, changes=[noting])

    def trial_models(**fields):
        fl.flower.run(app, run_config={"rounds": 2}, **fields)
        seen, models = ({tuple(np.load(file)) for file in Path().glob(f"{name}-*")} for name in ("seen", "checkpoint"))
        for file in Path().glob("*.npy"):
            file.unlink()
        assert models < seen
        return seen - models - {(0, 0, 0, 0)}

    assert trial_models(masking=False)
    assert not trial_models(**parse_settings("scoring.rule='none'"))


def test_a_trained_integer_array_is_reported(tmp_path):
    changes = [
        ("np.zeros(1)]", "np.zeros(1), np.zeros(2, int), np.array(0), np.arange(3)]"),
        ("(w, b), x, y = ", "(w, b, counts, steps, positions), x, y = "),
        ("        return arrays, len(y)", "        return [*arrays, counts + self.part, steps + 1, positions], len(y)"),
    ]

    result = fl.flower.run(classic(tmp_path, changes=changes), run_config={"rounds": 1})

    assert [sentence.partition(".")[0] for sentence in result.differences] == [
        "a task does not average integer arrays, so each node keeps its own `2`"
    ]


@pytest.mark.parametrize("line", ["(w, b), x, y = ", "errors = "], ids=["fit", "evaluate"])
def test_an_exception_in_a_client_stops_its_job_with_a_warning_that_flower_continues(north, tmp_path, caplog, line):
    app = classic(tmp_path, options=ALONE, changes=[(line, f"1 / 0\n        {line}")])

    with pytest.raises(ZeroDivisionError):
        fl.flower.run(app, **alone(north, f"raises-{len(line)}"))

    assert caplog.text.count("has raised ZeroDivisionError. An error stops this job, whereas Flower continues") == 1


@pytest.mark.parametrize("handler", ["raise", "return History(), 0"], ids=["passed-on", "caught"])
def test_a_clients_error_is_not_taken_for_the_server_apps_or_for_the_tasks_end(north, tmp_path, caplog, handler):
    fit = "history, seconds = super().fit(num_rounds, timeout)"
    changes = [
        ("(w, b), x, y = ", "1 / (config['round'] - 2)\n        (w, b), x, y = "),
        (fit, f"try:\n            {fit}\n        except ZeroDivisionError:\n            {handler}"),
    ]

    with pytest.raises(ZeroDivisionError) as raised:
        fl.flower.run(classic(tmp_path, options=ALONE, changes=changes), **alone(north, f"blamed-{len(handler)}"))

    assert "This happened in `fit` of North" in raised.value.__notes__[0]
    assert "the ClientApp has raised ZeroDivisionError" in caplog.text
    assert "the ServerApp has" not in caplog.text
    assert "your ServerApp has" not in caplog.text


SHIFTED = """    def _get_initial_parameters(self, server_round, timeout):
        usual = parameters_to_ndarrays(super()._get_initial_parameters(server_round, timeout))
        return ndarrays_to_parameters([array + self.shift for array in usual])

    def fit(self, num_rounds, timeout):
        self.shift = 5
"""
ASKING_ALL = """    def _get_initial_parameters(self, server_round, timeout):
        ins = __import__('flwr').common.GetParametersIns({})
        return [proxy.get_parameters(ins, timeout, 0).parameters for proxy in self.client_manager().all().values()][-1]

    def fit(self, num"""
OWN_LOOP = """    def fit(self, num_rounds, timeout):
        self.parameters = ndarrays_to_parameters([array + 5 for array in first()])
        self.parameters = self.fit_round(1, timeout)[0]
        return History(), 0
"""


@pytest.mark.parametrize(("task", "methods"), [("shifted", SHIFTED), ("own-loop", OWN_LOOP)], ids=["method", "loop"])
def test_a_task_starts_from_the_servers_own_first_parameters(north, tmp_path, task, methods):
    options = ALONE.removesuffix(INITIAL)
    app = classic(tmp_path, options=options, changes=[("    def fit(self, num_rounds, timeout):\n", methods)])

    fl.flower.run(app, run_config={"rounds": 1}, **alone(north, task))

    assert [array.tolist() for array in north.model(task, 0).tensors.arrays()] == [[5] * 4, [5]]


def test_the_example_prints_what_the_manual_shows(capsys, caplog):
    script, page = ROOT / "examples/flower_script.py", (ROOT / "docs/train/flower.md").read_text()

    runpy.run_path(str(script))

    require_expected_warnings(["examples/flower_script.py"], caplog.text)
    assert f"{script.read_text()}```\n\n```text\n{capsys.readouterr().out}```" in page


def test_the_digest_of_objects_follows_their_source(tmp_path):
    def digest(name, changes=()):
        return BuiltApp.of(objects(classic(tmp_path / name, changes=changes)), {}).digest()

    assert digest("first") == digest("second") != digest("third", [("0.5 * self.state", "0.6 * self.state")])


@pytest.fixture(scope="module")
def north():
    with fl.local_network(["North", "South", "East"]) as network:
        yield network["North"]


def in_strategy(line):
    method = f"    def configure_fit(self, server_round, parameters, client_manager):\n        {line}\n\n"
    return {"changes": [("    def aggregate_fit(", f"{method}    def aggregate_fit(")]}


@pytest.mark.parametrize(
    ("written", "message"),
    [
        ({"base": "Krum", "options": f"num_clients_to_keep=2, {INITIAL}"}, "Mine gives other models than any rule"),
        ({"options": "min_fit_clients=4"}, "`min_fit_clients` is 4, and there are only 3"),
        (in_strategy("client_manager.sample(5)"), "waits for 5 clients, and there are only 3"),
        (in_strategy("client_manager.sample(1)[0].get_parameters(type('', (), {'config': {}}), 1, 1)"), "own messages"),
        (
            {"changes": [("    def fit(self, num", "    fit_round = None\n\n    def fit(self, num")]},
            "replaces `fit_round`",
        ),
        ({"options": "", "changes": [("    def fit(self, num", ASKING_ALL)]}, "own messages"),
        ({"options": "", "changes": [("def get_parameters", "def unused")]}, "has no initial model"),
        ({"options": "", "changes": [("return first()", "return []")]}, "initial model has no arrays"),
        ({"options": "initial_parameters=__import__('flwr').common.Parameters([b'{}'], '')"}, "not numpy's arrays"),
    ],
    ids=["rule", "nodes", "sample", "query", "server", "second-client", "no-model", "empty-model", "trees"],
)
def test_an_app_that_a_task_cannot_express_is_refused_in_its_own_terms(north, tmp_path, written, message):
    where = {"task": "refused", "profile": north.profile, "node_config": {"partition-id": 0}}

    with pytest.raises(FlowerAppError, match=message):
        fl.flower.run(classic(tmp_path, **written), **where, create=True)

    assert north.ledger.find_task("refused") is None


def test_objects_that_are_no_app_are_refused_with_the_form_that_works(tmp_path):
    server, client = objects(classic(tmp_path))

    for app, message in [
        (server, "is a ServerApp, not a pair"),
        ((client, server), "ServerApp is a ClientApp"),
        ((server, lambda _: None), "ClientApp is a function"),
    ]:
        with pytest.raises(FlowerAppError, match=message) as refusal:
            fl.flower.run(app)
        assert "ClientApp(client_fn)" in refusal.value.remedy


def test_a_client_app_that_cannot_go_to_a_process_is_refused(tmp_path):
    server, lock = objects(classic(tmp_path))[0], threading.Lock()

    with pytest.raises(FlowerAppError, match=r"cannot be copied to a process: .*lock"):
        fl.flower.run((server, ClientApp(lambda _context: lock)), run_config=CONFIG, processes=1)
