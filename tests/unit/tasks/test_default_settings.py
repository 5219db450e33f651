"""A file, a call and the form that name the same settings create the same task."""

import numpy as np
import pytest
from network_in_memory import temporary_network

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.tasks.arguments import draft_of
from fabric_fl.tasks.resolve import task_of
from fabric_fl.tasks.taskfile import read_task_file
from fabric_fl.web.task_form import draft_from_form, form_of

SCHEMA = """
columns:
- {name: heat, kind: number, low: -9, high: 9, usual: [-1, 1], decimals: 2}
- {name: life, kind: number, unit: cycles, low: 0, high: 900, usual: [230, 370]}
target: life
"""


def members(count):
    return [f"Org{number:02}MSP" for number in range(count)]


def settings(draft):
    return {name: value for name, value in task_of(draft.spec).to_json().items() if name not in ("model", "guard")}


@pytest.mark.parametrize(("count", "is_masked"), [(3, False), (3, True), (9, False), (9, True)])
def test_file_call_and_form_have_the_same_defaults(tmp_path, count, is_masked):
    trainers, schema = members(count), tmp_path / "schema.yaml"
    schema.write_text(SCHEMA)
    named = f"id: t\ntrainers: {trainers}\nvalidators: {trainers[:3]}\ndata: schema.yaml\nmasking: {is_masked}\n"
    (tmp_path / "task.yaml").write_text(named)
    call = {"id": "t", "trainers": trainers, "validators": trainers[:3], "data": schema, "masking": is_masked}
    form = form_of() | {"id": "t", "columns": SCHEMA, "hidden": "16", "updates": "masked" if is_masked else "plain"}

    of_file = settings(read_task_file(tmp_path / "task.yaml"))

    assert of_file == settings(draft_of(None, call))
    assert of_file == settings(draft_from_form(form, trainers, trainers[:3], None))
    assert (of_file["scoring"]["rule"], of_file["aggregation"]["rule"]) == ("merit", "norm-bound")


def test_without_a_schema_there_is_no_norm_bound_but_the_guard():
    form = form_of() | {"id": "t", "inputs": "2", "hidden": "4", "answer": "number", "classes": "2"}
    of_call = draft_of(describe_mlp([2, 1], "mean_squared_error"), {"id": "t", "trainers": members(3)})
    for draft in of_call, draft_from_form(form, members(3), members(3), None):
        assert draft.spec["aggregation"] == {"rule": "none", "heaviest": 3}
        assert "guard" in draft.spec


@pytest.mark.parametrize(
    ("count", "fields", "sizes"),
    [
        (7, {}, [7]),
        (8, {}, [4, 4]),
        (11, {}, [5, 6]),
        (13, {}, [4, 4, 5]),
        (9, {"masking": {"groups": 1}}, [9]),
        (9, {"max_examples": 1}, [9]),  # It adds totals.
    ],
)
def test_from_eight_trainers_on_training_has_groups_of_at_least_four(count, fields, sizes):
    task = task_of(
        draft_of(describe_mlp([2, 1]), {"id": "t", "trainers": members(count), "masking": True} | fields).spec
    )

    assert (sorted(map(len, task.groups)), task.min_updates) == (sizes, sizes[0])


def test_earlier_groups_stay_together_and_a_repeated_call_matches_its_task():
    names = [f"Insurer {letter}" for letter in "ABCDEFGHI"]
    model = fl.weights_of({"w": np.ones(2)})
    with temporary_network(names) as network:
        me = network[names[0]]
        one = me.create_task("one", model, masking={"groups": 1})
        assert me.create_task("one", model, masking=True) == one

        first = me.create_task("first", model, masking=True, trainers=names[:8])
        later = me.create_task("later", model, masking=True)

        assert sorted(map(len, later.groups)) == [4, 5]
        assert all(any(set(group) <= set(kept) for kept in later.groups) for group in first.groups)
        assert me.create_task("later", model, masking=True) == later
