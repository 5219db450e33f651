"""The code of questions.md, stopping.md and timeouts.md does what these pages say."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import numpy as np
import pytest
from network_in_memory import temporary_network
from pages import Page

import fabric_fl as fl
from fabric_fl.jobs.waiting.patience import longest_wait_s
from fabric_fl.learning import describe_mlp

NAMES = ["North", "South", "East"]
X = np.random.default_rng(0).normal(size=(120, 2))
Y = X @ [2.0, -1.0]
DATA = {name: (X[n::3], Y[n::3]) for n, name in enumerate(NAMES)}
QUESTIONS, STOPPING, TIMEOUTS = (Page.read(f"{name}.md") for name in ("questions", "stopping", "timeouts"))


def build():
    return {"slopes": np.zeros(2)}


def fit(model, job):
    x, y = job.data
    for rows in job.batches():
        model["slopes"] -= 0.1 * x[rows].T @ (x[rows] @ model["slopes"] - y[rows]) / len(rows)


@pytest.fixture
def network():
    with temporary_network(NAMES) as network:
        yield network


def run(page, heading, network, **given):
    """Run the code below the heading with these words, as North, and return its variables."""
    (block,) = (block for block in page.blocks("python") if heading in block.heading)
    variables = {"fl": fl, "np": np, "network": network, "me": network["North"], "data": DATA}
    variables |= {"build": build, "fit": fit, "model": fl.weights_of(build), **given}
    exec(block.text, variables)
    return variables


@contextmanager
def jobs(network, task, names, **options):
    """Run separate jobs, and yield their futures. Those that still run are stopped afterwards."""
    stop = threading.Event()
    options = {"model": build, "fit": fit, "stop": stop, **options}
    with ThreadPoolExecutor(len(names)) as pool:
        try:
            yield [pool.submit(network[name].train, task, DATA[name], **options) for name in names]
        finally:
            stop.set()


def test_a_seed_repeats_a_simulation_and_separate_jobs_with_public_seeds(network):
    digest = run(QUESTIONS, "same result", network)["result"].digest

    with temporary_network(NAMES) as other:
        other["North"].create_task("again", fl.weights_of(build), rounds=2, seed=7)
        with jobs(other, "again", NAMES, public_seed=True) as running:
            assert {job.result(120).digest for job in running} == {digest}


def test_the_saved_local_models_of_equally_weighted_members_average_to_the_model(network, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    saving = run(QUESTIONS, "local model", network)["fit_and_save"]
    network["North"].create_task("t", fl.weights_of(build), rounds=2)

    result = network.train("t", DATA | {"East": (X, Y)}, model=build, fit=saving, examples=40)

    saved = []
    for name in NAMES:
        with np.load(f"{name}-2.npz") as file:
            saved.append(file["slopes"])
    assert result.model["slopes"] == pytest.approx(np.mean(saved, axis=0), abs=1e-6)


def test_fit_reads_its_name_round_and_config_on_partitioned_data(network):
    printed = []
    data = run(QUESTIONS, "partition", network, x=X, y=Y, names=NAMES)["data"]
    scheduled = run(QUESTIONS, "round number", network, print=lambda *line: printed.append(line))["fit_with_schedule"]

    network.train("tuned", data, model=build, fit=scheduled)

    assert data["North"][1].max() < data["South"][1].min()
    assert set(printed) == {(name, *each) for name in NAMES for each in [(1, 0.1), (2, 0.05)]}


def test_a_cancelled_task_returns_its_last_model_and_another_continues_from_it(network):
    me = network["North"]
    me.create_task("digits", fl.weights_of(build))

    def cancelling(model, job):
        if (job.organisation, job.round) == ("North", 2):
            run(STOPPING, "Stop, resume", network)
        fit(model, job)

    result = network.train("digits", DATA, model=build, fit=cancelling)
    run(STOPPING, "Change a setting", network)

    assert result.number in (1, 2)  # A round without any update is aborted.
    assert me.latest("digits-2").digest == result.digest
    assert network.train("digits-2", DATA, model=build, fit=fit).number == 2


@pytest.mark.parametrize(
    ("heading", "task", "seconds", "updates"),
    [
        ("Drop slow", "quick", 60, 2),
        ("Allow training", "long", 43_200, 2),
        ("Wait for every", "complete", 7200, 3),
        ("fewer than half", "few", 60, 1),
    ],
)
def test_each_wish_sets_its_wait_and_its_number_of_updates(network, heading, task, seconds, updates):
    run(TIMEOUTS, heading, network)

    created = network["North"].ledger.task(task)
    assert (round(longest_wait_s(created)), created.min_updates) == (seconds, updates)


def test_a_task_that_starts_at_once_commits_a_model_without_the_late_member(network):
    run(TIMEOUTS.replacing({"patience_s=60": "patience_s=1, rounds=1"}), "Start without", network)

    with jobs(network, "early", NAMES[:2]) as running:
        assert [job.result(120).number for job in running] == [1, 1]


def test_a_timer_ends_a_waiting_job_but_not_its_task(network):
    me = network["North"]
    me.create_task("long", describe_mlp([2, 1]))

    run(TIMEOUTS.replacing({"Timer(3600": "Timer(0.2"}), "Limit how long", network, data=(X, Y > 0))

    assert not me.ledger.status("long").finished
