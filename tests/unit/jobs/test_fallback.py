"""Masked updates with 16 bits lose nothing: a group sends 32 in a round that needs them."""

import threading
from dataclasses import replace

import numpy as np
import pytest
from separate_jobs import NAMES, separate_jobs, table

import fabric_fl as fl
from fabric_fl.aggregation import encode
from fabric_fl.aggregation.masking.narrow import NarrowUpdate
from fabric_fl.audit import replay_task
from fabric_fl.jobs.scaffold import Scaffold
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger import FLLedger
from fabric_fl.tasks.continuation import next_task

SIZE = 400
SIX = (*NAMES, "Up", "Down")
PATTERNS = {name: 1 + np.random.default_rng(seed).normal(size=SIZE) / 4 for seed, name in enumerate(SIX)}
NARROW = {"bits": 16, "rounds": 3, "guard": False}


def zeros():
    return {"w": np.zeros(SIZE, np.float32)}


def options(names, factors):
    """Return the options of jobs whose changes are their patterns, times the `factors` by organisation and round."""

    def fit(model, job):
        return {"w": model["w"] + 0.01 * factors.get((job.organisation, job.round), 1) * PATTERNS[job.organisation]}

    def evaluate(model, _data):
        return {"loss": float(np.mean((model["w"] - 50) ** 2))}

    return {name: {"model": zeros, "fit": fit, "evaluate": evaluate, "holdout": table(9)} for name in names}


def expected(names, factors):
    """Return the second model."""
    return sum(0.01 * factors.get((name, j), 1) * PATTERNS[name] for name in names for j in (1, 2)) / len(names)


def widths(jobs, number):
    return {reveal.participant: 8 * (reveal.size // SIZE // 2 * 2) for _, reveal in jobs.ledger.updates("t", number)}


def test_a_hundredfold_change_loses_no_value_and_is_scored_and_audited(tmp_path):
    factors = {("West", 2): 100}
    with separate_jobs(tmp_path, SIX) as jobs:
        task = jobs.create(
            "t", fl.weights_of(zeros), masking={"groups": 2}, scoring={"rule": "merit", "exchange": 1}, **NARROW
        )

        assert jobs.run("t", **options(SIX, factors)) == {}

        (group,) = (group for group in task.groups if "Org4MSP" in group)
        assert [jobs.ledger.round("t", number).fallbacks for number in (1, 2, 3)] == [None, group, None]
        assert {member for member, bits in widths(jobs, 2).items() if bits > 16} == set(group)
        assert set(widths(jobs, 3).values()) == {16}
        assert jobs.weights("t", 2) == pytest.approx(expected(SIX, factors), abs=1e-4)
        scores = jobs.ledger.scores("t").rounds[1].settlement.scores
        assert (len(scores), max(scores, key=scores.get), min(scores.values()) > 0) == (6, "Org4MSP", True)
        assert not [notice for notice in jobs.notices if notice.code == "FL-WARN-BITS"]
        assert replay_task(jobs.ledger, jobs.creator._member.reader, "t", tmp_path / "replay").identical


@pytest.mark.parametrize(("size", "falls_back"), [(0.003, False), (0, True)])
def test_a_drowned_array_needs_32_bits_only_if_its_error_matters_beside_its_weights(tmp_path, size, falls_back):
    def model():
        return zeros() | {"key bias": np.full(SIZE, size, np.float32), "v": np.zeros(SIZE, np.float32)}

    def fit(model, job):
        changes = {"w": 2e-3, "v": 2e-3, "key bias": 1.5e-6}
        return {name: array + changes[name] * PATTERNS[job.organisation] for name, array in model.items()}

    with separate_jobs(tmp_path) as jobs:
        jobs.create("t", fl.weights_of(model), **NARROW | {"rounds": 2})

        assert jobs.run("t", **{name: {"model": model, "fit": fit} for name in NAMES}) == {}

        assert bool(jobs.ledger.round("t", 2).fallbacks) == falls_back


def test_the_sum_after_a_fallback_has_each_update_in_full_so_its_remainders_show_no_member(tmp_path):
    """Rounded updates would be multiples of one step. The sum's remainders would then be West's update."""
    factors = {("West", 2): 100}
    with separate_jobs(tmp_path) as jobs:
        jobs.create("narrow", fl.weights_of(zeros), **NARROW)
        jobs.create("full", fl.weights_of(zeros), **NARROW | {"bits": 32})

        assert [jobs.run(task, **options(NAMES, factors)) for task in ("narrow", "full")] == [{}, {}]

        assert jobs.ledger.round("narrow", 2).fallbacks
        assert np.array_equal(jobs.weights("narrow", 2), jobs.weights("full", 2))
        assert not list(tmp_path.rglob("fallback.safetensors"))


@pytest.mark.parametrize("has_left", [False, True], ids=["while it is open", "after the files have left"])
def test_a_round_that_has_fallen_back_is_repeated_without_training_again(tmp_path, monkeypatch, has_left):
    factors, trained, publish = {("West", 2): 100}, [], FLLedger.publish_update

    def abort():
        for me in jobs.members.values():
            me.ledger.vote("t", 2, "abort", int(has_left))
        me.ledger.abort("t", 2)

    def publish_unless_north(ledger, task, number, **claim):
        if ledger is jobs.members["North"].ledger and number == 2 and not has_left:
            waiting.wait(60)
        return publish(ledger, task, number, **claim)

    def after(step, _task, number):
        trained.extend([number] if step == "trained" else [])
        if (step, number) == ("published" if has_left else "submitted", 2):
            waiting.wait(60)

    waiting = threading.Barrier(4, action=abort)
    monkeypatch.setattr(FLLedger, "publish_update", publish_unless_north)
    with separate_jobs(tmp_path, on_step=after) as jobs:
        jobs.create("t", fl.weights_of(zeros), **NARROW)

        assert jobs.run("t", **options(NAMES, factors)) == {}

        assert [len(jobs.ledger.round("t", number).fallbacks) for number in (2, 3)] == [4, 4]
        assert sorted(trained) == sorted([1, 2, 4] * 4)
        assert jobs.weights("t", 2) == pytest.approx(expected(NAMES, factors), abs=5e-7)


def test_scaffold_keeps_the_update_that_has_gone_into_the_sum(tmp_path, monkeypatch):
    kept, save = {}, Scaffold._save

    def noted(scaffold, state):
        if state.number == 2 and state.length:
            kept[scaffold._context.msp_id] = np.concatenate([array.ravel() for array in state.update])
        save(scaffold, state)

    def of(header, *others, make=NarrowUpdate.of):
        update = make(header, *others)
        return replace(update, clipped={"0:w": 1}) if header.participant == "Org4MSP" else update

    monkeypatch.setattr(Scaffold, "_save", noted)
    monkeypatch.setattr(NarrowUpdate, "of", of)
    with separate_jobs(tmp_path) as jobs:
        training = {"algorithm": "scaffold", "steps": 2}
        jobs.create("t", describe_mlp([3, 1], "mean_squared_error"), training=training, **NARROW | {"rounds": 2})

        assert jobs.run("t", **{name: {"model": None, "fit": None} for name in NAMES}) == {}

        assert jobs.ledger.round("t", 2).fallbacks
        before, after = (jobs.creator.model("t", j).tensors.flat() for j in (1, 2))
        assert np.mean([*kept.values()], axis=0) == pytest.approx(before - after, abs=2e-7)


def test_an_unnamed_variance_stays_positive(tmp_path):
    def first():
        return [np.zeros(3, np.float32), np.array([1.0, *[1e-3] * 200], np.float32)]

    def fit(model, _job):
        return [model[0] - 1, model[1] * [2, *[0.1] * 200]]

    with separate_jobs(tmp_path) as jobs:
        jobs.create("t", fl.weights_of(first), **NARROW)

        assert jobs.run("t", **{name: {"model": first, "fit": fit} for name in NAMES}) == {}

        assert jobs.ledger.round("t", 3).fallbacks is None
        assert min(jobs.creator.model("t", j).tensors.arrays()[1].min() for j in (2, 3)) >= 0


def test_only_a_large_masked_model_has_16_bits_by_default_and_continuing_keeps_the_choice(tmp_path):
    def large(seed, size=1_000_001):
        return fl.weights_of({"w": np.full(size, seed, np.float32)})

    with separate_jobs(tmp_path) as jobs:
        usual, full = jobs.create("usual", large(0)), jobs.create("full", large(1), bits=32)
        others = [
            jobs.create("small", large(2, 1_000_000)),
            jobs.create("plain", large(3), masking=False),
            jobs.create("adaptive", large(4), server={"step": "fedadam"}),
            jobs.create("after-full", {"from": "full"}),
            jobs.create("plain-after-usual", {"from": "usual"}, masking=False),
            jobs.create("adaptive-after-usual", {"from": "usual"}, server={"step": "fedadam"}),
        ]

        assert (usual.bits, usual.has_fallback, jobs.create("after-usual", {"from": "usual"}).bits) == (16, True, 16)
        assert {task.bits for task in (full, *others)} == {None}
        assert [jobs.create("usual", large(0)), jobs.create("full", large(1))] == [usual, full]
        newest = encode(jobs.creator.latest("usual").weights)
        assert "bits" not in next_task(usual, jobs.ledger.head("usual"), newest, "next", plain=True).spec
