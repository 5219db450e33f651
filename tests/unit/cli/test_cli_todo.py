"""`fabric-fl todo`, and the next step that other commands print when they end."""

import json
import sys

import pytest
from specifications import specification

from fabric_fl.cli import todo
from fabric_fl.data import ReadingOptions
from fabric_fl.workspace.saved_data_options import SavedDataOptions


def test_the_next_step_is_said_with_its_reason_and_a_command_that_runs(call, clients, tmp_path):
    assert call("todo").stdout.splitlines()[0] == "You may: draft the first task."
    clients["Org1MSP"].create_task(specification(id="heart", start="joined", model__kind="numpy-mlp"))
    clients["Org3MSP"].join_task("heart")

    assert call("todo").stdout.splitlines() == [
        "Next: start the participant for heart.",
        "  heart waits for Hospital 1 (Org1MSP) to join.",
        "  fabric-fl participant run heart --data my-data.npz --holdout my-holdout.npz",
        "Next, for Hospital 2 (Org2MSP): start the participant for heart.",
        "  heart waits for Hospital 2 (Org2MSP) to join.",
        "  fabric-fl participant run heart --data my-data.npz --holdout my-holdout.npz --profile FOLDER",
    ]
    assert [step["who"] for step in json.loads(call("todo", "--format", "json").stdout)] == [["Org1MSP"], ["Org2MSP"]]


def test_todo_repeats_the_files_and_options_of_the_previous_run(call, clients, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    clients["Org1MSP"].create_task(specification(id="heart", start="joined", model__kind="numpy-mlp"))
    reading = ReadingOptions({"Body weight": "weight"}, missing=("n/a",), decimal=",", yes={"dead": ["2", "3"]})
    own = SavedDataOptions(tmp_path / "our patients.csv", 0.2, reading)
    own.keep(tmp_path / "org1" / "private", "heart")

    assert SavedDataOptions.kept(tmp_path / "org1" / "private", "heart") == own
    assert call("todo").stdout.splitlines()[2] == (
        "  fabric-fl participant run heart --data 'our patients.csv' --holdout 0.2 --column 'Body weight=weight' "
        "--yes dead=2 --yes dead=3 --missing n/a --decimal ,"
    )


def test_todo_suggests_a_program_for_a_task_of_a_custom_kind(call, clients):
    clients["Org1MSP"].create_task(specification(id="heart", start="joined", model__kind="sgd"))
    assert call("todo").stdout.splitlines()[:3] == [
        "Next: start the participant for heart.",
        "  heart waits for Hospital 1 (Org1MSP) to join.",
        "  python PROGRAM.py",
    ]


@pytest.mark.parametrize("organisations", [("All", "It", "heart")])
def test_msp_ids_that_are_ordinary_words_do_not_garble_sentences(call, clients):
    said = specification(trainers=["All", "It", "heart"], validators=["All", "It", "heart"], id="heart", start="joined")
    clients["All"].create_task(said | {"model": said["model"] | {"kind": "numpy-mlp"}})

    lines = call("task", "show", "heart").stdout.splitlines()
    assert "It waits for Hospital 1 (All), Hospital 2 (It) and Hospital 3 (heart) to join." in lines
    assert "All 3 trainers take part in each round." in lines
    assert call("todo").stdout.splitlines()[:2] == [
        "Next: start the participant for heart.",
        "  heart waits for Hospital 1 (All) to join.",
    ]


def test_commands_end_with_the_next_step_on_a_terminal_only(call, clients, monkeypatch):
    clients["Org1MSP"].create_task(specification(id="heart", start="joined", model__kind="numpy-mlp"))
    assert call("task", "list").stderr == ""

    class Terminal:
        stdout = stderr = type("", (), {"isatty": lambda _: True})()

    monkeypatch.setattr(todo, "sys", Terminal)
    assert call("task", "list").stderr == (
        "Next: start the participant for heart. fabric-fl participant run heart --data my-data.npz --holdout "
        "my-holdout.npz\n"
    )
    assert call("todo").stderr == ""
    assert call("task", "show", "lungs").stderr.startswith("error FL-TASK-UNKNOWN")
    assert sys.stderr is not Terminal.stderr
