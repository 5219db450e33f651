"""Task options for heterogeneous data: FedProx, SCAFFOLD, learning rate decay, personal layers and warm starts."""

import threading

import numpy as np
import pytest
import waiting
from click.testing import CliRunner

import fabric_fl as fl
from fabric_fl.aggregation import Tensors
from fabric_fl.cli import main
from fabric_fl.learning import ModelError, NumpyTrainer, TrainingTask, TrainResult, describe_mlp
from fabric_fl.learning.errors import TrainerError
from fabric_fl.ledger import LedgerRefused
from fabric_fl.tasks.taskfile import TaskFileError

NAMES = ["North", "South", "East"]
LINE = describe_mlp([2, 1], "mean_squared_error")
ROUNDS, EPOCHS, RATE = 4, 5, 0.1
TRAINING = {"epochs": EPOCHS, "learning_rate": RATE, "batch_size": 20}  # one batch, so that order does not matter


def examples(site):
    random = np.random.default_rng(site)
    x = random.normal(site - 1, 0.3 + 0.3 * site, (20, 2))
    return x, x @ [1.0 - site, 0.5] + site


DATA = {name: examples(site) for site, name in enumerate(NAMES)}
FIRST = LINE.initial.tensors.flat().astype(float)


def gradient(name, w):
    x, y = DATA[name]
    x = np.column_stack([x, np.ones(len(x))])
    return 2 * x.T @ (x @ w - y) / len(y)


def by_the_papers(mu=0.0, decay=1.0, scaffold=False):
    """Return the weights after Li et al. 2020, Algorithm 2, or Karimireddy et al. 2020, Algorithm 1 with option II."""
    w, c, own = FIRST, np.zeros(3), {name: np.zeros(3) for name in NAMES}
    for number in range(ROUNDS):
        rate, last = RATE * decay**number, []
        for name in NAMES:
            y = w
            for _ in range(EPOCHS):
                y = y - rate * (gradient(name, y) + mu * (y - w) - own[name] + c)
            if scaffold:
                own[name] = own[name] - c + (w - y) / (EPOCHS * rate)
            last.append(y)
        w, c = np.mean(last, axis=0), np.mean(list(own.values()), axis=0)
    return w


@pytest.fixture(scope="module")
def network():
    with fl.local_network(NAMES) as started:
        yield started


def create(network, name, training=(), model=LINE, **fields):
    usual = {"masking": False, "rounds": ROUNDS, "aggregation": {"rule": "none"}, "training": TRAINING | dict(training)}
    return network["North"].create_task(name, model, **usual | fields)


@pytest.mark.parametrize(
    ("name", "training", "paper", "fields"),
    [
        ("prox", {"algorithm": "fedprox", "mu": 0.5}, {"mu": 0.5}, {}),
        ("decay", {"decay": 0.5}, {"decay": 0.5}, {}),
        ("masked", {"algorithm": "scaffold", "decay": 0.9}, {"scaffold": True, "decay": 0.9}, {"masking": {}}),
    ],
)
def test_each_algorithm_commits_the_model_that_its_paper_gives(network, name, training, paper, fields):
    create(network, name, training, **fields)

    weights = network.train(name, DATA).committed.tensors.flat()

    np.testing.assert_allclose(weights, by_the_papers(**paper), atol=1e-5)
    assert np.abs(weights - by_the_papers()).max() > 0.01


def interrupted(network, task):
    """Train two rounds, and then start all jobs again with new trainers."""
    stop = threading.Event()
    watcher = threading.Thread(target=lambda: (wait_for_model(network, task, 2), stop.set()))
    watcher.start()
    try:
        network.train(task, DATA, stop=stop)
    finally:
        watcher.join()
    return network.train(task, DATA)


def wait_for_model(network, task, number):
    waiting.wait_for(lambda: network["North"].ledger.latest_model(task).j >= number, 120)


def test_scaffold_continues_after_a_restart(network):
    create(network, "scaffold", {"algorithm": "scaffold"})

    weights = interrupted(network, "scaffold").committed.tensors.flat()

    np.testing.assert_allclose(weights, by_the_papers(scaffold=True), atol=1e-5)


def test_own_layers_stay_with_each_organisation_also_after_a_restart(network):
    create(network, "own", own=["*/bias"])
    w, bias = FIRST[:2], dict.fromkeys(NAMES, FIRST[2])
    for _ in range(ROUNDS):
        last = []
        for name in NAMES:
            y = np.append(w, bias[name])
            for _ in range(EPOCHS):
                y = y - RATE * gradient(name, y)
            bias[name] = y[2]
            last.append(y[:2])
        w = np.mean(last, axis=0)

    result = interrupted(network, "own")

    np.testing.assert_allclose(result.committed.tensors.flat(), [*w, FIRST[2]], atol=1e-5)
    for name, me in network.items():
        for said in (me.predict(result.committed, [[0, 0]]), me.result("own").model.predict([[0, 0]])):
            assert said.item() == pytest.approx(bias[name], abs=1e-5)


def test_a_task_starts_from_an_earlier_model(network, tmp_path):
    create(network, "before", rounds=2)
    history = network.train("before", DATA).history

    newest = create(network, "after", model={"from": "before"}, rounds=ROUNDS - 2)
    first = create(network, "again", model={"from": "before", "number": 1})

    assert (first.model.initial, newest.model.initial) == (history[0]["digest"], history[1]["digest"])
    np.testing.assert_allclose(network.train("after", DATA).committed.tensors.flat(), by_the_papers(), atol=1e-5)
    with pytest.raises(TaskFileError, match="model"):
        create(network, "never", model={"from": "before", "number": 3})

    (file := tmp_path / "task.yaml").write_text(
        "id: filed\ntrainers: [North]\nmasking: no\nmodel: {from: before, number: 1}\n"
    )
    done = CliRunner().invoke(main, ["task", "create", str(file), "--profile", str(network["North"].profile)])
    assert done.exit_code == 0, done.output
    assert network["North"].ledger.task("filed").model.initial == history[0]["digest"]


@pytest.mark.parametrize(
    ("fields", "kind", "says"),
    [
        ({"training": {"algorithm": "scaffold"}, "server": {"step": "fedadam"}}, TaskFileError, "plain gradient steps"),
        ({"training": {"mu": 0.1}}, LedgerRefused, "belongs to the algorithm fedprox"),
        ({"training": {"decay": 0}}, LedgerRefused, "decay is above 0"),
        ({"own": ["head.*"]}, TaskFileError, "no weight 'head.*'.*dense_0/bias"),
        ({"own": ["*"]}, TaskFileError, "all weights would stay"),
        ({"stop": {"metric": "accuracy", "patience": 2}}, TaskFileError, "no validator measures accuracy"),
    ],
)
def test_invalid_options_are_rejected_before_the_task_is_created(network, fields, kind, says):
    with pytest.raises(kind, match=says):
        create(network, "rejected", **fields)


def test_the_learning_rate_follows_from_the_number_of_the_round():
    task = TrainingTask("any", "", "", "sgd", "0.1", 1, 1, 1, decay="0.5", decay_every=2)

    assert [task.for_round(number).learning_rate for number in (1, 2, 3, 5)] == ["0.1", "0.1", "0.05", "0.025"]
    assert float(task.for_round(1_000_000).learning_rate) > 0


class Idle(NumpyTrainer):
    corrects_drift = False

    def train(self, task, model, seed):
        return TrainResult(Tensors({name: 0 * array for name, array in model.tensors.items()}), 20)


class Negative(NumpyTrainer):
    def evaluate(self, task, model):
        return {"loss": -4.0}


@pytest.mark.parametrize(
    ("name", "trainer", "training", "kind", "says"),
    [
        ("idle", Idle, {}, TrainerError, "Idle.train has changed no weight"),
        ("lacking", Idle, {"algorithm": "fedprox"}, ModelError, "trains with fedprox, which Idle lacks"),
        ("negative", Negative, {}, TrainerError, "a crossentropy cannot be below 0"),
    ],
)
def test_an_unchanged_model_unsupported_algorithm_or_negative_loss_sends_no_update(
    network, name, trainer, training, kind, says
):
    create(network, name, training, describe_mlp([2, 1]), trainers=["North"])
    data = DATA["North"][0], np.arange(20) % 2
    with fl.connect(network["North"].profile, trainer=trainer(data, data)) as me, pytest.raises(kind, match=says):
        me.run(name)

    assert not network["North"].ledger.updates(name, 1)


def test_a_task_whose_stop_rule_nobody_measures_runs_all_rounds_and_says_so(network, caplog):
    create(network, "unmeasured", rounds=5, stop={"patience": 2})

    assert network.train("unmeasured", DATA).number == 5
    assert "your organisation has no holdout" in caplog.text
    assert "no validator measured the loss of its stop rule" in caplog.text
