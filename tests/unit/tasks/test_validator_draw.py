"""The validators that are drawn for a task whose file names none."""

import dataclasses

import pytest
from specifications import specification

from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.reporting.validators import traffic_warning, trust_notice
from fabric_fl.tasks.resolve import resolve
from fabric_fl.tasks.taskfile import read_task_file
from fabric_fl.tasks.validator_draw import drawn_validators
from fl_chaincode.records import Task

MEMBERS = [f"Org{number}MSP" for number in range(1, 65)]


def test_registered_trainers_validate_in_a_small_consortium():
    assert drawn_validators("heart", MEMBERS[:7], MEMBERS) == MEMBERS[:7]
    assert drawn_validators("heart", ["Org9MSP", "StrangerMSP"], MEMBERS) == ["Org9MSP"]
    assert drawn_validators("heart", ["StrangerMSP"], MEMBERS[:3]) == MEMBERS[:3]


def test_seven_validators_are_drawn_uniformly_from_a_large_consortium():
    drawn = [drawn_validators(f"task-{number}", MEMBERS, MEMBERS) for number in range(400)]
    assert {len({*validators}) for validators in drawn} == {7}
    assert drawn_validators("task-0", MEMBERS[::-1], MEMBERS) == drawn[0][::-1]  # whatever order a file has
    often = [sum(member in validators for validators in drawn) for member in MEMBERS]
    assert min(often) > 15  # 400 * 7 / 64 = 44 on average, with a deviation of 6
    assert max(often) < 75


def test_a_task_of_nine_has_seven_validators_and_the_same_ones_again(tmp_path):
    chain = MemoryLedger(MEMBERS[:9])
    ledgers = [chain.client(member) for member in MEMBERS[:9]]
    ledgers[0].init_consortium()
    for ledger, member in zip(ledgers, MEMBERS, strict=False):
        ledger.register(f"Clinic {member}")
    (tmp_path / "schema.yaml").write_text("columns: [{name: a, kind: yes-no}, {name: b, kind: yes-no}]\ntarget: b\n")
    trainers = ", ".join(f"Clinic {member}" for member in MEMBERS[:9])
    (tmp_path / "heart.yaml").write_text(f"id: heart\ndata: schema.yaml\ntrainers: [{trainers}]\n")
    draft = resolve(ledgers[0], read_task_file(tmp_path / "heart.yaml"))
    assert draft.spec["validators"] == drawn_validators("heart", MEMBERS[:9], MEMBERS)
    assert (len(draft.spec["validators"]), draft.spec["q"], len(draft.spec["trainers"])) == (7, 4, 9)
    ledgers[0].create_task(draft.spec)
    again = resolve(ledgers[0], read_task_file(tmp_path / "heart.yaml"))
    assert again.spec["validators"] == draft.spec["validators"]


@pytest.fixture
def task():
    model = {"kind": "numpy-mlp", "architecture": "{}", "loss": "x", "initial": "ab" * 32, "size": 10_000_000}
    spec = specification() | {"model": model, "sponsor": "Org1MSP", "k": 64}
    return Task.from_json({"purpose": None, "stop": None} | spec)


def test_trust_sentence_says_how_many_validators_could_commit_a_wrong_model(task):
    def told(count, quorum):
        return trust_notice(dataclasses.replace(task, validators=tuple(MEMBERS[:count]), q=quorum)).partition(
            "MSP check"
        )[2]

    assert told(7, 4) == " it: any four of these seven together can commit a wrong model"
    assert told(64, 33) == " it: any 33 of these 64 together can commit a wrong model"
    assert told(2, 2) == " it: both together can commit a wrong model"
    assert told(1, 1) == "s it: this single validator can commit a wrong model"


def test_traffic_warning_states_the_data_volume_of_many_validators(task):
    assert traffic_warning(dataclasses.replace(task, validators=tuple(MEMBERS[:10]))) == ""
    assert traffic_warning(dataclasses.replace(task, validators=tuple(MEMBERS))) == (
        "each of 64 validators reads the updates of 64 trainers, which moves up to 41 GB in each round; "
        "a task file without `validators` has 7"
    )
