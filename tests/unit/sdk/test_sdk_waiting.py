"""Jobs that start before their task is created."""

import threading
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import numpy as np
import pytest
from network_in_memory import network_in_memory

import fabric_fl as fl

PAIR = {"trainers": ["South", "East"], "scoring": {"rule": "none"}}


class Notices(SimpleQueue):
    append = SimpleQueue.put


@pytest.fixture
def notices():
    return Notices()


@pytest.fixture
def network(tmp_path, notices):
    with network_in_memory(tmp_path, notices) as started:
        yield started


def test_train_and_a_loop_wait_for_the_task_and_then_know_its_number_of_rounds(network, notices):
    seen, stop, own = [], threading.Event(), [np.zeros(1)]

    def fit(model, job: fl.Job):
        seen.append((job.round, job.rounds))
        return [model[0] + 1]

    def loop():
        for _ in network["East"].rounds("late", own, examples=10, wait=True, stop=stop):
            own[0] += 3

    with ThreadPoolExecutor() as pool:
        try:
            options = {"model": [np.zeros(1)], "fit": fit, "examples": 10, "wait": True, "stop": stop}
            trained, looped = pool.submit(network["South"].train, "late", **options), pool.submit(loop)
            assert {notices.get(timeout=60) for _ in "ab"} == {"late does not exist yet. Waiting until it is created."}
            network["North"].create_task("late", fl.weights_of([np.zeros(1)]), rounds=2, **PAIR)
            result, _ = trained.result(120), looped.result(120)
        finally:
            stop.set()

    assert seen == [(1, 2), (2, 2)]
    assert result.model[0] == own[0] == pytest.approx([4])


def test_a_job_that_does_not_wait_names_a_similar_task_and_the_option(network):
    network["North"].create_task("digits", fl.weights_of([np.zeros(1)]), **PAIR)

    with pytest.raises(fl.FabricFLError, match="there is no task 'digit'") as caught:
        network["South"].train("digit")

    assert caught.value.code == "FL-TASK-UNKNOWN"
    assert caught.value.remedy.startswith("Did you mean digits? ")
    assert "With `wait=True`, the job waits" in caught.value.remedy


def test_stop_ends_the_wait(network):
    stop = threading.Event()
    stop.set()

    with pytest.raises(fl.FabricFLError, match="there is no task") as caught:
        network["South"].train("late", wait=True, stop=stop)

    assert "stopped while it waited" in caught.value.remedy


@pytest.mark.parametrize("name", ["x" * 200, "My Task"])
def test_no_job_waits_for_an_id_that_no_task_can_have(network, name):
    with pytest.raises(fl.FabricFLError):
        network["South"].train(name, wait=True)
