"""`for job in me.rounds(…)` on arrays, and what leaving the loop does; rounds without examples."""

import gc
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import numpy as np
import pytest
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.learning import DataError, describe_mlp
from fabric_fl.learning.errors import OptionError, TrainerError
from fabric_fl.learning.seeding import GLOBAL_RNG_LOCK

NAMES = ["North", "South", "East"]
DATA = {"North": np.full((40, 2), 1.0), "South": np.full((60, 2), 2.0), "East": np.full((100, 2), 4.0)}
MEAN = 2.8  # (40 * 1 + 60 * 2 + 100 * 4) / 200
UNSCORED = {"scoring": {"rule": "none"}, "accept": True}


def evaluate(model, data):
    return {"val_loss": np.mean((model[0] - data) ** 2)}


@pytest.fixture(scope="module")
def network():
    with fl.local_network(NAMES, tokens=1800) as started:
        yield started


@pytest.fixture
def north(network):
    return network["North"]


@pytest.fixture
def task(north):
    """A task of three rounds, in which only North trains and validates."""
    name = f"alone-{len(north.ledger.tasks())}"
    north.create_task(name, fl.weights_of([np.zeros(2)]), rounds=3, trainers=["North"], **UNSCORED)
    return name


def job_threads():
    return [thread.name for thread in threading.enumerate() if thread.name in ("ledger-events", "signs-of-life")]


def wait_until_job_threads_end():
    """A job tells its threads to end, but does not wait for them."""
    wait_for(lambda: not job_threads(), 30)


def is_lock_free():
    def try_lock():
        return GLOBAL_RNG_LOCK.acquire(blocking=False) and GLOBAL_RNG_LOCK.release() is None

    with ThreadPoolExecutor(1) as other:
        return other.submit(try_lock).result()


@pytest.mark.parametrize("fields", [{}, {"masking": {"groups": 1}}], ids=["plain", "masked"])
def test_three_loops_reach_the_pooled_model_and_are_paid(network, fields):
    name = f"three-{len(fields)}"
    network["North"].create_task(
        name, fl.weights_of([np.zeros(2)]), rounds=3, budget=900, accept=True, **{"masking": False} | fields
    )

    def take_part(me, data):
        weight = np.zeros(2)
        for job in me.rounds(name, [weight], data, holdout=data[:20], evaluate=evaluate, accept=True):
            weight += (job.data.mean(0) - weight) / 2
        return weight

    with ThreadPoolExecutor(3) as threads:
        weights = list(threads.map(take_part, network.values(), DATA.values()))

    result = network["North"].result(name)
    assert np.array(weights) == pytest.approx(MEAN * 7 / 8, abs=1e-5)
    assert result.model[0].tolist() == weights[0].tolist()
    assert all(score.payment > 0 for score in result.scores.values())
    assert result.history[0]["loss"] > 0


def test_the_body_and_evaluate_run_in_the_callers_thread_with_the_seeds_of_fit(north):
    own, seen, drawn = threading.local(), set(), []
    own.device = "cuda:1"

    def measure(model, data):
        seen.add(own.device)
        return 1.0

    north.create_task("seeded", fl.weights_of([np.zeros(2)]), rounds=2, trainers=["North"])
    np.random.seed(5)
    for job in north.rounds(
        "seeded", model := [np.zeros(2)], examples=1, holdout=[0], evaluate=measure, public_seed=True
    ):
        drawn.append(np.random.rand() == np.random.RandomState(job.seed).rand())
        model[0] = model[0] + 1
        assert not is_lock_free()

    assert (drawn, seen) == ([True, True], {"cuda:1"})
    assert np.random.rand() == np.random.RandomState(5).rand()


def leave_by_break(rounds, model):
    for job in rounds:
        model[0] += 1
        if job.round == 2:
            break


def leave_by_exception(rounds, model):
    with pytest.raises(ZeroDivisionError) as raised:  # noqa: PT012 - The loop is what raises.
        for job in rounds:
            model[0] += 1
            1 / (2 - job.round)
    return raised  # Its traceback still refers to `rounds`.


def leave_to_garbage_collection(rounds, model):
    cycle = [iter(rounds)]
    cycle.append(cycle)
    for _ in range(2):
        next(cycle[0])
        model[0] += 1
    gc.disable()  # Otherwise another thread might collect it.
    del cycle
    gc.collect()
    gc.enable()


@pytest.mark.parametrize("leave", [leave_by_break, leave_by_exception, leave_to_garbage_collection])
def test_leaving_the_loop_sends_nothing_and_a_new_loop_repeats_the_round(north, task, leave, caplog):
    model, repeated = [np.zeros(2)], []
    rounds = north.rounds(task, model, examples=5)

    _kept = leave(rounds, model)

    assert (north.ledger.latest_model(task).j, north.ledger.updates(task, 2)) == (1, ())
    wait_until_job_threads_end()
    assert is_lock_free()
    assert f"You have left the loop of {task}" in caplog.text
    assert model[0].tolist() == [1, 1]
    for job in rounds:
        repeated.append((job.round, model[0][0]))
        model[0] += 10
    assert (repeated, model[0].tolist()) == ([(2, 1), (3, 11)], [21, 21])


def test_a_loop_that_another_thread_has_collected_ends_before_the_next_job(north, task):
    held = [iter(north.rounds(task, model := [np.zeros(2)], examples=5))]
    next(held[0])
    with ThreadPoolExecutor(1) as other:
        other.submit(held.clear).result()

    for _ in north.rounds(task, model, examples=5):
        model[0] += 1

    wait_until_job_threads_end()
    assert (model[0].tolist(), is_lock_free()) == ([3, 3], True)


def test_a_restarted_script_gets_the_same_seed_and_its_local_arrays(north):
    def script(last):
        model, seeds = {"w": np.zeros(1), "head": (np.zeros(1),), "scale": 0.0}, {}
        with fl.connect(north.profile) as me:
            for job in me.rounds("restarted", model, examples=5):
                seeds[job.round] = job.seed
                model["w"] += 1
                model["head"][0][0] += 2
                model["scale"] += 3
                if job.round == last:
                    break
        return model, seeds

    described = fl.weights_of({"w": np.zeros(1), "head": (np.zeros(1),), "scale": 0.0}, local="head.*")
    north.create_task("restarted", described, rounds=3, trainers=["North"], **UNSCORED)

    (_, first), (model, second), (ended, none) = script(2), script(None), script(None)

    assert (list(first), list(second), none) == ([1, 2], [2, 3], {})
    assert first[1] != first[2] == second[2]
    assert model == ended == {"w": [3], "head": ([6],), "scale": 9}


def test_a_paused_loop_blocks_other_jobs_and_ends_with_its_participant(north, task):
    with fl.connect(north.profile) as me:
        turns = iter(me.rounds(task, [np.zeros(2)], examples=5))
        next(turns)
        assert job_threads()
        with pytest.raises(OptionError, match=f"still in a loop over the rounds of {task}"):
            me.run(task)

    wait_until_job_threads_end()
    assert (is_lock_free(), list(turns)) == (True, [])
    assert north.ledger.updates(task, 1) == ()


def test_python_ends_although_a_loop_is_paused(north, task):
    program = "import sys, numpy, fabric_fl as fl; me = fl.connect(sys.argv[1])\n"
    program += "turns = iter(me.rounds(sys.argv[2], [numpy.zeros(2)], examples=5)); print(next(turns).round)"

    done = subprocess.run([sys.executable, "-c", program, north.profile, task], capture_output=True, check=True)

    assert (done.stdout, done.stderr) == (b"1\n", b"")


def test_a_body_that_trains_nothing_is_an_error_of_the_loop(north, task):
    with pytest.raises(TrainerError, match="has changed no weight") as raised:
        list(north.rounds(task, [np.zeros(2)], examples=5))

    assert "`fit` is the loop's body" in raised.value.__notes__[-1]
    wait_until_job_threads_end()


def test_what_a_loop_cannot_train_is_rejected_at_the_call(north, task):
    north.create_task("described", describe_mlp([2, 1]), rounds=1)
    for name, model, options, said in (
        (task, lambda: [np.zeros(2)], {}, "cannot change a function"),
        (task, (np.zeros(2),), {}, "cannot change a tuple"),
        (task, [np.zeros(2)], {"fit": print}, "`fit` would have no effect"),
        ("described", [np.zeros(2)], {}, "describes its own training"),
    ):
        with pytest.raises(OptionError, match=said):
            north.rounds(name, model, examples=5, **options)


def client_of(data, empty_round):
    def fit(parameters, config):
        return ([], 0, {}) if config["server_round"] == empty_round else ([parameters[0] + data[0]], len(data), {})

    return SimpleNamespace(fit=fit)


def test_a_fit_without_examples_counts_as_one_example_that_changes_nothing(network, caplog):
    def fit(model, job):
        model[0] += job.data[0]
        if (job.organisation, job.round) == ("North", 1):
            job.skip()

    network["North"].create_task(
        "skipped", fl.weights_of([np.zeros(2)]), rounds=2, masking=False, min_updates=3, **UNSCORED
    )
    result = network.train("skipped", DATA, model=[np.zeros(2)], fit=fit)

    assert result.model[0] == pytest.approx((60 * 2 + 100 * 4) / 161 + MEAN, abs=1e-5)
    assert "no examples for model 1 of skipped" in caplog.text


def test_a_client_without_examples_counts_as_one_example_that_changes_nothing(network):
    clients = {name: client_of(data, 1 if name == "North" else None) for name, data in DATA.items()}
    network["North"].create_task(
        "empty", fl.weights_of([np.zeros(2)]), rounds=1, masking=False, min_updates=3, **UNSCORED
    )

    assert network.train("empty", client=clients).model[0] == pytest.approx((60 * 2 + 100 * 4) / 161, abs=1e-5)


def test_a_masked_member_sends_no_zeros_and_continues_when_it_has_examples(network):
    """With North's zeros in the sum, South could subtract its own update and read East's."""

    def clients(empty_round):
        return {name: client_of(data, empty_round if name == "North" else None) for name, data in DATA.items()}

    north = network["North"]
    north.create_task("hidden", fl.weights_of([np.zeros(2)]), rounds=2, masking={"groups": 1}, **UNSCORED)
    for number in (1, 2):
        with pytest.raises(DataError, match=f"no examples for model {number} .* could reveal another member"):
            network.train("hidden", client=clients(number), accept=True)
    assert north.msp_id not in [update.participant for update, _ in north.ledger.updates("hidden", 2)]

    assert network.train("hidden", client=clients(None), accept=True).model[0] == pytest.approx(2 * MEAN, abs=1e-5)


def test_evaluating_during_fit_keeps_what_fit_has_changed_in_place(north, task):
    def fit(model, _job):
        model[0] += 1
        north.evaluate(north.latest(task))
        model[0] += 1

    result = north.train(task, model=[np.zeros(2)], fit=fit, examples=5, holdout=DATA["North"], evaluate=evaluate)

    assert result.model[0].tolist() == [6, 6]
