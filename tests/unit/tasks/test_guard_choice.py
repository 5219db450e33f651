"""Which new tasks have the guard, and what they write into it."""

import json
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
from network_in_memory import network_in_memory

from fabric_fl import FabricFLError, weights_of
from fabric_fl.aggregation import ModelBlob, Tensors, encode
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger import LedgerRefused, client
from fabric_fl.ledger.older_contracts import ContractTooOldError
from fabric_fl.reporting.series_names import newest_of
from fabric_fl.tasks.arguments import draft_of
from fabric_fl.tasks.guard_choice import choice_in
from fabric_fl.tasks.notices import APP_DIGEST
from fabric_fl.tasks.replace import replace_task
from fabric_fl.tasks.resolve import resolve
from fabric_fl.tasks.taskfile import read_task_file

MODEL = weights_of([np.float32([3, 4])])
ZEROS = weights_of([np.zeros(2, np.float32)])
NETWORK = describe_mlp([2, 1])
TRAINERS = ["Org1MSP", "Org2MSP", "Org3MSP"]
FIVE = [5 * 2**24] * 2
NOISE = {"privacy": {"epsilon": 3}, "purpose": "research"}


@pytest.fixture(scope="module")
def north(tmp_path_factory):
    with network_in_memory(tmp_path_factory.mktemp("guard"), []) as started:
        yield started["North"]


def drafted(model=MODEL, **fields):
    return draft_of(model, {"id": "t", "trainers": TRAINERS, **fields})


@pytest.mark.parametrize(
    ("model", "fields", "has_guard"),
    [
        (MODEL, {}, True),
        (NETWORK, {}, True),
        (MODEL, {"bits": 8, "server": {"step": "fedyogi"}}, True),
        (MODEL, {"guard": False}, False),
        (MODEL, {"masking": True}, True),
        (MODEL, {"masking": True, "max_examples": 1}, False),
        (NETWORK, NOISE, False),
        (ZEROS, {"masking": True}, "wide"),
        (MODEL, {"aggregation": {"rule": "none"}}, "wide"),
        (MODEL, {"aggregation": {"rule": "none"}, "guard": True}, True),
        (MODEL, {"config": {APP_DIGEST: "x"}}, False),
        (NETWORK, NOISE | {"masking": False}, "wide"),
        (NETWORK, NOISE | {"guard": True}, True),
        (ZEROS, {}, "wide"),
        (ZEROS, {"bits": 8}, False),
        (ZEROS, {"guard": True}, True),
    ],
)
def test_the_guard_is_the_default_of_training_and_the_creator_decides_otherwise(model, fields, has_guard):
    assert choice_in(drafted(model, **fields).spec) == has_guard


def test_the_guard_has_the_first_models_lengths_and_leaves_the_other_fields_as_they_were():
    model = weights_of({"w": np.float32([3, 4]), "running_var": np.float32([12])})

    spec = dict(drafted(model, quantisation={"f": 4}).spec)

    assert spec.pop("guard") == {"v": 3, "first": [13 * 16, 5 * 16], "statistics": [1]}
    assert spec == drafted(model, quantisation={"f": 4}, guard=False).spec


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"guard": True, "masking": True, "max_examples": 1}, "an analysis adds exact totals"),
        ({"guard": True, "aggregation": {"rule": "median"}}, "median already withstands"),
        ({"guard": 3}, "guard"),
        ({"quantisation": {"f": 99}}, "quantisation.f"),
    ],
)
def test_a_guard_that_cannot_work_is_rejected_with_the_reason(north, fields, message):
    with pytest.raises(FabricFLError, match=message):
        north.create_task("never", MODEL, **fields)


def task_file(folder, lines="", model=NETWORK, name="filed", **options):
    (folder / "model.json").write_text(model.architecture)
    (folder / "initial").write_bytes(encode(model.initial))
    files = {"kind": model.kind, "loss": model.loss, "architecture": "model.json", "initial": "initial"}
    (folder / "task.yaml").write_text(f"id: {name}\ntrainers: {TRAINERS}\nmodel: {json.dumps(files)}\n{lines}")
    return read_task_file(folder / "task.yaml", **options)


def test_a_task_file_decides_with_true_and_false_and_plain_brings_the_default_back(tmp_path):
    def has_guard(lines, **options):
        return "guard" in task_file(tmp_path, lines, **options).spec

    assert [has_guard(lines) for lines in ("", "guard: true", "guard: false", "guard: none")] == [1, 1, 0, 0]
    assert has_guard("masking: {groups: 1}")
    assert has_guard("masking: {groups: 1}", plain=True)
    assert not has_guard("masking: {groups: 1}\nguard: false", plain=True)


def test_a_task_that_replaces_another_measures_its_own_first_model(north, tmp_path):
    def replaced(model):
        draft = resolve(north.ledger, task_file(tmp_path, model=model), newest_of(north.ledger, "filed"))
        return replace_task(north.ledger, north._member.store, north.msp_id, draft).task

    other = describe_mlp([2, 1], seed=5)
    zeros = replace(
        other, initial=ModelBlob(Tensors({name: 0 * array for name, array in other.initial.tensors.items()}))
    )
    unguarded, first, second = replaced(zeros), replaced(NETWORK), replaced(other)

    assert (unguarded.guard.only, first.guard.only, second.id) == ("wide", None, "filed-3")
    assert first.guard.first != second.guard.first == tuple(drafted(other).spec["guard"]["first"])


def test_an_error_about_the_first_model_comes_before_the_replaced_task_is_cancelled(north, tmp_path):
    replace_task(north.ledger, north._member.store, north.msp_id, task_file(tmp_path, name="kept", plain=True))
    draft = replace(task_file(tmp_path, "masking: {groups: 1}", name="kept"), adapted=("scale",))

    with pytest.raises(FabricFLError, match=r"FL-PRIVACY-FIRST-MODEL.*first model of kept-2"):
        replace_task(north.ledger, north._member.store, north.msp_id, draft)

    assert north.ledger.status("kept").state == "created"


@pytest.mark.parametrize("guard", [None, True])
def test_a_script_that_draws_new_weights_finds_its_task_again(north, guard):
    first = north.create_task(f"again-{guard}".lower(), MODEL, guard=guard)

    assert north.create_task(first.id, weights_of([np.float32([6, 8])]), guard=guard) == first
    assert list(first.guard.first) == FIVE


def test_a_stored_task_without_the_guard_is_found_by_the_same_call(north):
    spec = resolve(north.ledger, drafted(id="old")).spec
    created = north.ledger.create_task({name: value for name, value in spec.items() if name != "guard"})

    assert (created.guard, created.aggregation.heaviest) == (None, 3)
    assert north.create_task("old", MODEL) == created


def test_a_contract_without_the_newest_guard_gets_no_weaker_task(north, monkeypatch):
    contract = north.ledger._contract

    def submit(name, *arguments):
        if '"guard"' in arguments[0]:
            raise LedgerRefused("FL-JSON-FIELD", "task has the unknown field guard")
        return contract.submit(name, *arguments)

    monkeypatch.setattr(north.ledger, "_contract", SimpleNamespace(evaluate=contract.evaluate, submit=submit))

    with pytest.raises(ContractTooOldError, match="unknown field guard") as refusal:
        north.create_task("refused", MODEL)

    assert "fabric-fl network upgrade" in refusal.value.remedy
    assert north.ledger.find_task("refused") is None


@pytest.mark.parametrize(("name", "fields"), [("default", {}), ("asked", {"guard": True, "training": {"steps": 5}})])
def test_a_stored_task_with_version_1_is_found_by_the_same_call(north, monkeypatch, name, fields):
    def with_first_guard(spec, _existing):
        return {**spec, "guard": {name: value for name, value in spec["guard"].items() if name != "steps"} | {"v": 1}}

    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(client, "with_newest_versions", with_first_guard)
        created = north.create_task(name, MODEL, masking=False, **fields)

    assert (created.guard.v, created.guard.steps) == (1, None)
    assert north.create_task(name, MODEL, **fields) == created
    assert north.create_task(f"after-{name}", {"from": name}).guard.v == 3


def test_the_guard_knows_whether_the_task_fixes_the_steps(north):
    assert north.create_task("steps", MODEL, training={"steps": 20}).guard.steps == 20
    assert north.create_task("same", {"from": "steps"}).guard.steps == 20
    assert north.create_task("epochs", {"from": "steps"}, training={"epochs": 1}).guard.steps is None


@pytest.mark.parametrize(
    ("earlier", "fields", "has_guard"),
    [
        ({}, {}, True),
        ({}, {"aggregation": {"rule": "norm-bound", "norm": 1}}, True),
        ({}, {"aggregation": {"rule": "median"}}, False),
        ({}, {"masking": True}, True),
        ({}, {"guard": False}, False),
        ({"guard": False}, {}, False),
        ({"guard": False}, {"guard": True}, True),
        ({"masking": True}, {"masking": False}, True),
    ],
)
def test_a_task_that_continues_another_inherits_the_guard_where_it_can_work(tmp_path, earlier, fields, has_guard):
    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("first", MODEL, **earlier)

        assert (network["North"].create_task("second", {"from": "first"}, **fields).guard is not None) == has_guard
