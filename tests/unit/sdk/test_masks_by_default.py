"""Updates are masked unless both the task's creator and their sender say otherwise."""

import threading

import numpy as np
import pytest
from network_in_memory import network_in_memory
from own_rules import damped
from separate_jobs import NAMES, ZEROS, averaged, fit, separate_jobs, table

import fabric_fl as fl
from fabric_fl.analyses.counts.creation import count_for_replacement
from fabric_fl.jobs.preconditions import AGREED_VARIABLE
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger.sent_updates import has_update
from fabric_fl.tasks.create import create_task
from fabric_fl.tasks.resolve import resolve
from fabric_fl.tasks.taskfile import read_task_file
from fabric_fl.workspace.actions import continue_task

MODEL = describe_mlp([3, 1])
OBSTACLES = {
    "three trainers, and it has two": {"trainers": NAMES[:2]},
    "`k` is 3": {"k": 3},
    "`min_updates` is 3": {"min_updates": 3},
    "`at once`": {"start": "at once"},
    "`in two steps`": {"sending": "in two steps"},
    "`bits` is 8": {"bits": 8},
    "`median` compares": {"aggregation": {"rule": "median"}},
    "`heaviest` limits": {"aggregation": {"rule": "none", "heaviest": 3}},
    "`max_examples` is 1": {"max_examples": 1},
    "an own rule": {"aggregation": damped},
    "`leave-one-out`": {"scoring": {"rule": "leave-one-out"}},
    "`standing`": {"scoring": {"rule": "standing"}},
}


@pytest.fixture
def jobs(tmp_path):
    with separate_jobs(tmp_path) as started:
        yield started


@pytest.fixture
def simulation(tmp_path):
    with network_in_memory(tmp_path, None, names=NAMES) as network:
        yield network


def joins(me, task, **options):
    """Return whether a job passes its checks. It is stopped at once, and agrees to nothing but `options`."""
    stop = threading.Event()
    stop.set()
    try:
        fl.Participant.train(me, task, table(0), model=dict(ZEROS), fit=fit, stop=stop, **options)
    except fl.FabricFLError as error:
        if error.code != "FL-TASK-UNMASKED":
            raise
        return False
    return True


@pytest.mark.parametrize("cause", OBSTACLES)
def test_an_obstacle_stops_the_creation_but_a_repeated_call_finds_its_plain_task(jobs, cause):
    north, fields = jobs.creator, OBSTACLES[cause]

    with pytest.raises(fl.FabricFLError, match=f"(?s)^FL-TASK-MASKING: .*{cause}.*`masking=False`"):
        north.create_task("t", MODEL, **fields)

    assert north.ledger.tasks() == ()
    plain = north.create_task("t", MODEL, masking=False, **fields)
    assert plain.masking is None
    assert north.create_task("t", MODEL, **fields) == plain


@pytest.mark.parametrize("cause", OBSTACLES)
def test_a_simulation_takes_plain_updates_if_a_setting_needs_them(simulation, cause):
    assert simulation["North"].create_task("t", MODEL, **OBSTACLES[cause]).masking is None


def test_a_task_does_not_inherit_plainness(jobs):
    north = jobs.creator
    north.create_task("open", MODEL, masking=False, bits=8, min_updates=2)
    north.create_task("robust", MODEL, masking=False, aggregation={"rule": "median"})
    stored = north.create_task("stored", {"from": "open"}, masking=False)

    further = north.create_task("further", {"from": "open"})

    assert (further.masking.groups, further.bits, further.min_updates, further.sending) == (1, 16, 4, None)
    assert (stored.bits, stored.min_updates) == (8, 2)
    assert north.create_task("stored", {"from": "open"}) == stored
    with pytest.raises(fl.FabricFLError, match="`median` compares"):
        north.create_task("never", {"from": "robust"})


def test_named_or_inherited_masks_lift_a_named_cap_on_weights(jobs):
    capped = OBSTACLES["`heaviest` limits"]

    assert jobs.creator.create_task("t", MODEL, masking=True, **capped).masking
    assert jobs.creator.create_task("further", {"from": "t"}, **capped).masking


def test_no_default_masks_lift_a_cap_that_was_chosen_for_an_earlier_task_or_for_its_successor(simulation):
    north, capped = simulation["North"], {"aggregation": {"rule": "none", "heaviest": 2}}
    north.create_task("capped", MODEL, **capped)
    north.create_task("usual", MODEL)
    north.create_task("lifted", MODEL, masking=True, max_examples=1, **capped)

    assert north.create_task("inherits", {"from": "capped"}).masking is None
    assert north.create_task("names", {"from": "usual"}, **capped).masking is None
    assert north.create_task("stays-lifted", {"from": "lifted"}).masking


def test_no_default_masks_select_all_trainers_after_a_task_whose_creator_has_chosen_fewer(jobs):
    north = jobs.creator
    north.create_task("turns", MODEL, masking=False, k=2)
    stored = north.create_task("stored", {"from": "turns"}, masking=False)

    with pytest.raises(fl.FabricFLError, match="`k` is 2"):
        north.create_task("never", {"from": "turns"})
    assert stored.k == 2
    assert north.create_task("named", {"from": "turns"}, masking=True).k == 4
    assert north.create_task("all", {"from": "turns"}, k=4).masking
    assert north.create_task("stored", {"from": "turns"}) == stored


def test_no_default_masks_remove_the_guard_that_was_chosen_for_an_earlier_task_with_noise(jobs):
    north, noise = jobs.creator, {"purpose": "care", "privacy": {"epsilon": 1}}
    for me in jobs.members.values():
        me.declare("care", table(0), epsilon=20)
    north.create_task("guarded", MODEL, masking=False, guard=True, **noise)
    north.create_task("usual", MODEL, masking=False, **noise)
    stored = north.create_task("stored", {"from": "guarded"}, masking=False)

    with pytest.raises(fl.FabricFLError, match="rules out the `guard`"):
        north.create_task("never", {"from": "guarded"})
    assert stored.guard
    assert north.create_task("stored", {"from": "guarded"}) == stored
    assert north.create_task("without", {"from": "guarded"}, guard=False).masking
    assert north.create_task("further", {"from": "usual"}).masking


def test_default_groups_bind_neither_fewer_trainers_nor_a_robust_rule_in_a_continued_task(tmp_path):
    names, median = [f"Site {number}" for number in range(12)], {"aggregation": {"rule": "median"}}
    with network_in_memory(tmp_path, None, names=names) as network:
        create = network[names[0]].create_task
        create("usual", MODEL)
        create("small", MODEL, masking={"groups": 4})
        create("robust", MODEL, masking={"groups": 3}, **median)
        fewer = [create(f"of-{count}", {"from": "usual"}, trainers=names[:count]) for count in (3, 7, 8)]

        assert [task.masking.groups for task in fewer] == [1, 1, 2]
        stored = create("stored", {"from": "usual"}, trainers=names[:9], masking={"groups": 3})
        assert create("stored", {"from": "usual"}, trainers=names[:9]) == stored
        assert create("updates", {"from": "usual"}, **median).masking is None
        assert create("named", {"from": "usual"}, masking={"groups": 3}, **median).masking.groups == 3
        assert create("named", {"from": "usual"}, **median).masking.groups == 3
        assert create("chosen", {"from": "small"}, **median).masking.groups == 4
        assert create("still-robust", {"from": "robust"}, trainers=names[:9]).masking.groups == 3


def test_no_default_masks_turn_an_inherited_payment_by_standing_into_equal_ones(jobs):
    north, standing = jobs.creator, {"scoring": {"rule": "standing"}}
    north.create_task("open", MODEL, masking=False, **standing)
    north.create_task("hidden", MODEL, masking=True, **standing)

    with pytest.raises(fl.FabricFLError, match="`standing` reads"):
        north.create_task("paid", {"from": "open"}, budget=800)
    assert north.create_task("unpaid", {"from": "open"}).masking
    assert north.create_task("still-hidden", {"from": "hidden"}, budget=800).masking


def test_a_simulation_compares_a_task_with_the_guard_and_one_without_it(simulation):
    def overlong(model, job):
        return {"w": model["w"] + (30 if job.organisation == "East" else 0.01)}

    model, data, means = {"w": np.full(3, 0.1)}, {name: table(n) for n, name in enumerate(NAMES)}, []
    for task, guard in (("without", False), ("with", True)):
        simulation["North"].create_task(task, fl.weights_of(model), rounds=1, guard=guard)
        means.append(simulation.train(task, data, model=dict(model), fit=overlong).model["w"].mean())

    assert means[0] > 1 > means[1]


def test_a_repeated_call_finds_its_masked_task_whose_cap_is_lifted(jobs):
    north, capped = jobs.creator, {"aggregation": {"rule": "none", "heaviest": 2}}
    north.create_task("t", MODEL)
    stored = north.create_task("further", {"from": "t"}, masking=True, **capped)

    assert north.create_task("further", {"from": "t"}, **capped) == stored


def test_a_script_that_draws_new_weights_finds_its_plain_task(jobs):
    plain = jobs.creator.create_task("t", MODEL, masking=False)

    assert jobs.creator.create_task("t", describe_mlp([3, 1], seed=9)) == plain


def test_another_trainer_agrees_to_a_plain_task_by_name(jobs, monkeypatch):
    south = jobs.members["South"]
    jobs.create("open", masking=False)
    jobs.create("other", masking=False, trainers=NAMES[2:], validators=NAMES)

    assert (joins(south, "open"), joins(south, "open", accept=True)) == (False, False)
    assert not has_update(jobs.ledger, "open", south.msp_id)
    assert joins(jobs.creator, "open")
    assert joins(south, "other")  # It only validates.
    monkeypatch.setenv(AGREED_VARIABLE, "other")
    assert not joins(jobs.members["East"], "open")
    assert joins(jobs.members["East"], "other")
    assert joins(south, "open", accept="plain-updates")
    south._member.masked_only = True
    assert not joins(south, "open", accept="plain-updates")


def test_a_trainer_that_has_joined_is_not_asked_again(jobs):
    jobs.create("open", masking=False)
    jobs.members["South"].ledger.join_task("open", None)

    assert joins(jobs.members["South"], "open")


def test_continuing_another_organisations_plain_task_is_no_way_around_the_agreement(jobs):
    south = jobs.members["South"]._member
    jobs.create("open", masking=False)

    with pytest.raises(fl.FabricFLError, match=r"(?s)^FL-TASK-UNMASKED: .*--plain"):
        continue_task(south, "open", "souths")

    assert jobs.ledger.find_task("souths") is None
    assert continue_task(south, "open", "souths", plain=True).record.masking is None
    assert continue_task(jobs.creator._member, "open", "norths").record.masking is None


def test_the_masked_successor_of_a_plain_task_has_masked_initial_counts(jobs, tmp_path):
    north, file, schema = jobs.creator._member, tmp_path / "task.yaml", tmp_path / "schema.yaml"
    columns = "target: y\ncolumns: [{name: y, kind: yes-no}, {name: x, kind: number, low: 0, high: 9%s}]"
    file.write_text(f"id: t\ntrainers: {list(NAMES)}\ndata: schema.yaml")
    schema.write_text(columns % ", usual: [2, 7]")
    old = create_task(north.ledger, north.store, north.msp_id, read_task_file(file, plain=True))
    schema.write_text(columns % "")

    draft = resolve(north.ledger, read_task_file(file), old)

    assert count_for_replacement(north.ledger, north.store, north.reader, draft) is None
    (counts,) = (task for task in north.ledger.tasks() if task != old)
    assert counts.masking is not None


def test_a_simulated_task_is_masked_and_does_not_depend_on_earlier_ones(simulation, caplog):
    full = {name: table(seed, 60 + 20 * seed) for seed, name in enumerate(NAMES)}
    runs = {"smoke": {name: table(seed) for seed, name in enumerate(NAMES)}, "full": full}
    runs["three"] = {name: full[name] for name in NAMES[:3]}

    for task, tables in runs.items():
        created = simulation["North"].create_task(task, fl.weights_of(ZEROS), rounds=1, trainers=list(tables))
        result = simulation.train(task, tables, model=lambda: dict(ZEROS), fit=fit)

        assert created.masking is not None
        assert result.model["w"] == pytest.approx(averaged(ZEROS["w"], tables), abs=1e-5)
    assert [record.message for record in caplog.records if record.levelname == "WARNING"] == []
    with pytest.raises(fl.FabricFLError, match="`masking=False`"):
        dict(simulation["North"].updates("full", 1))
