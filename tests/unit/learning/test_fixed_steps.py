"""`training.steps`: every organisation takes the same number of steps in a round."""

import numpy as np
import pytest
from network_in_memory import network_in_memory
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.learning import ModelError, NumpyTrainer, describe_mlp
from fabric_fl.learning.task_config import config_of, steps_in
from fabric_fl.reporting.task_text import sentences
from fabric_fl.tasks.taskfile import TaskFileError

WEIGHTS = [np.zeros(2, np.float32)]


@pytest.fixture
def network(tmp_path):
    with network_in_memory(tmp_path, []) as network:
        yield network


@pytest.mark.parametrize(
    ("training", "sizes"), [({"steps": 5}, [4, 4, 2, 4, 4]), ({"steps": 1}, [4]), ({"epochs": 2}, [4, 4, 2] * 2)]
)
def test_a_fit_gets_the_batches_of_its_steps_or_epochs(tmp_path, training, sizes):
    jobs = []

    def fit(weights, job):
        jobs.append(job)
        return [weights[0] + 1]

    task = OwnTask(tmp_path, WEIGHTS, training={"batch_size": 4, **training}, config={"dropout": 0.1})
    task.rounds(2, np.arange(10), model=WEIGHTS, fit=fit)

    first, second = (np.concatenate(list(job.batches())).tolist() for job in jobs)
    assert [len(rows) for rows in jobs[0].batches()] == sizes
    assert len(set(first[:10])) == len(first[:10])
    assert first != second
    assert (jobs[0].steps, jobs[0].config) == (training.get("steps"), {"dropout": 0.1})


@pytest.mark.parametrize(("read", "warnings"), [("epochs", 1), ("steps", 0), ("batches", 0)])
def test_a_fit_that_ignores_the_steps_is_warned_once(tmp_path, caplog, read, warnings):
    def fit(weights, job):
        getattr(job, read)
        return [weights[0] + 1]

    OwnTask(tmp_path, WEIGHTS, training={"steps": 5}).rounds(2, np.arange(10), model=WEIGHTS, fit=fit)

    assert caplog.text.count("asks for 5 steps in a round") == warnings


@pytest.mark.parametrize("masking", [None, True])
def test_scaffold_with_fixed_steps_follows_the_paper_although_the_sizes_differ(network, masking):
    draw, steps, rate = np.random.default_rng(0), 7, 0.05
    xs = [draw.normal(shift, 1, (count, 2)) for shift, count in ((0, 20), (1, 35), (-1, 50))]
    data = [(x, x @ draw.normal(size=(2, 1))) for x in xs]
    line = describe_mlp([2, 1], loss="mean_squared_error")
    training = {"algorithm": "scaffold", "steps": steps, "batch_size": 64, "learning_rate": rate}
    network["North"].create_task("t", line, rounds=3, training=training, masking=masking, scoring={"rule": "none"})

    committed = network.train("t", dict(zip(network, data, strict=True))).committed

    model, shares = np.concatenate([a.ravel() for a in line.initial.tensors.arrays()]), np.array([20, 35, 50]) / 105
    own = np.zeros((3, 3))  # the paper's c_i, with its option II
    for _ in range(3):
        common, trained = shares @ own, np.tile(model, (3, 1)).astype(float)
        for site, (x, y) in enumerate(data):
            design = np.column_stack([x, np.ones(len(x))])
            for _ in range(steps):
                gradient = 2 * design.T @ (design @ trained[site] - y[:, 0]) / len(x)
                trained[site] -= rate * (gradient - own[site] + common)
        own, model = own - common + (model - trained) / (steps * rate), shares @ trained
    assert np.concatenate([a.ravel() for a in committed.tensors.arrays()]) == pytest.approx(model, abs=1e-4)


def test_a_continued_task_keeps_the_steps_unless_it_names_steps_or_epochs(network):
    me = network["North"]
    first = me.create_task("first", fl.weights_of(WEIGHTS), steps=9, config={"a": 1})
    changes = ({}, {"config": {"b": 2}}, {"config": False}, {"training": {"steps": 3}}, {"training": {"epochs": 2}})

    later = [me.create_task(f"t{n}", {"from": "first"}, **change).config for n, change in enumerate(changes)]

    assert [steps_in(text) for text in later] == [9, 9, 9, 3, None]
    assert [config_of(text) for text in later] == [{"a": 1}, {"b": 2}, {}, {"a": 1}, {"a": 1}]
    said = " ".join(sentences(first.to_json()))
    assert "It asks for 9 steps in each round." in said
    assert 'these settings: {"a":1}.' in said


def test_a_task_with_other_steps_is_not_taken_for_the_existing_one(network):
    network["North"].create_task("t", fl.weights_of(WEIGHTS), training={"steps": 9})

    with pytest.raises(fl.FabricFLError, match="exists with other fields"):
        network["North"].create_task("t", fl.weights_of(WEIGHTS), training={"steps": 10})


@pytest.mark.parametrize(
    ("fields", "said"),
    [
        ({"training": {"steps": 0}}, "steps"),
        ({"training": {"steps": 2.5}}, "steps"),
        ({"training": {"steps": 2, "epochs": 2}}, "either `steps` or `epochs`"),
        ({"training": {"steps": 2}, "privacy": {"epsilon": 3}, "purpose": "care"}, "cannot have `steps`"),
        ({"steps": 2, "epochs": 2}, "either `steps` or `epochs`"),
        ({"steps": 2, "training": {"steps": 3}}, "different values for steps"),
    ],
)
def test_steps_that_cannot_be_taken_are_rejected(network, fields, said):
    with pytest.raises(TaskFileError, match=said):
        network["North"].create_task("t", describe_mlp([2, 1]), **fields)


def test_a_trainer_that_counts_only_epochs_does_not_join(tmp_path):
    class Earlier(NumpyTrainer):
        counts_steps = False

    with network_in_memory(tmp_path, [], [Earlier((np.eye(2), np.arange(2)))], ["North"]) as network:
        network["North"].create_task("t", describe_mlp([2, 1]), training={"steps": 2})

        with pytest.raises(ModelError, match="has 2 steps in a round, and Earlier counts only epochs"):
            network["North"].run("t")
