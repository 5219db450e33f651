"""`fabric-fl audit TASK` and `audit replay`: the contract's real rules in memory, after the organisations have run."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from organisations import ORGANISATIONS, TASK, Consortium, FlippedBit

from fabric_fl import aggregation
from fabric_fl.audit import leave_out
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.reporting.caveat import NOT_PROVEN

HOLDS = (
    f"Verdict: {TASK} holds: 1 of 1 committed rounds were recomputed, and gave the same models, to the last bit. "
    f"{NOT_PROVEN}\n"
)


@pytest.fixture
def chain(consortium: Consortium) -> MemoryLedger:
    """The in-memory ledger that the commands use."""
    return consortium.chain


def finish(consortium: Consortium, tmp_path: Path, *liars: str) -> None:
    """Run a task of one round, in which some validators sum wrongly, and put the blobs where commands look."""
    consortium.create_task(rounds=1, k=3, min_updates=3, patience_s=60, budget=0)
    lying = FlippedBit(consortium._worker)
    consortium.run(
        [
            consortium.participant(organisation, worker=lying if organisation in liars else None)
            for organisation in ORGANISATIONS
        ]
    )
    for number, msp_id in enumerate(ORGANISATIONS, start=1):
        shutil.copytree(consortium.folder / msp_id / "store", tmp_path / f"org{number}" / "blobs", dirs_exist_ok=True)


def test_an_unknown_task_is_a_failure_to_check_and_not_a_difference(call: Any) -> None:
    done = call("audit", "misspelt", "--format", "json")
    assert (done.exit_code, done.stdout) == (4, "")
    assert done.stderr.startswith("error FL-TASK-UNKNOWN")


@pytest.mark.parametrize(("error", "status"), [(MemoryError, 4), (KeyboardInterrupt, 130)])
def test_an_audit_that_breaks_off_is_not_a_difference(
    call: Any, consortium: Consortium, monkeypatch: pytest.MonkeyPatch, error: type[BaseException], status: int
) -> None:
    def break_off(*_: object, **__: object) -> None:
        raise error

    consortium.create_task()
    monkeypatch.setattr("fabric_fl.audit.replay_task", break_off)
    assert call("audit", TASK).exit_code == status


def test_audit_of_an_honest_task_reports_identical(call: Any, consortium: Consortium, tmp_path: Path) -> None:
    finish(consortium, tmp_path)
    done = call("audit", TASK)
    digest = consortium.ledgers["Org1MSP"].latest_model(TASK).digest[:16]
    assert (done.exit_code, done.stderr) == (0, HOLDS)
    header, row = done.stdout.splitlines()
    assert header.split() == ["ROUND", "MODEL", "COMMITTED", "RECOMPUTED", "RESULT"]
    assert row.split() == ["1", "1", digest, digest, "identical"]


def test_audit_names_the_validators_that_committed_a_wrong_sum(
    call: Any, consortium: Consortium, tmp_path: Path
) -> None:
    finish(consortium, tmp_path, "Org2MSP", "Org3MSP")
    done = call("audit", TASK)
    sentence = "round 1 is the first that differs; the difference comes from Org2MSP, Org3MSP"
    assert done.exit_code == 1
    assert done.stderr == f"R{sentence[1:]}.\nVerdict: {TASK} does not hold.\n"
    assert "Org2MSP: has attested a result that does not follow from the updates" in done.stdout

    answer = json.loads(call("audit", TASK, "--format", "json").stdout)
    assert (answer["identical"], answer["first"]) == (False, sentence)
    (only,) = answer["rounds"]
    assert only["recomputed"] != only["committed"]
    assert {finding["organisation"] for finding in only["findings"]} == {None, "Org2MSP", "Org3MSP"}


def forget(tmp_path: Path, digest: str) -> None:
    for number in (1, 2, 3):
        (tmp_path / f"org{number}" / "blobs" / digest).unlink(missing_ok=True)


def test_an_expired_blob_is_not_called_a_difference(call: Any, consortium: Consortium, tmp_path: Path) -> None:
    finish(consortium, tmp_path)
    (_, reveal), *_ = consortium.ledgers["Org1MSP"].updates(TASK, 1)
    assert reveal is not None
    forget(tmp_path, reveal.digest)
    done = call("audit", TASK)
    assert done.exit_code == 3
    assert done.stderr == (
        "Round 1 could not be recomputed, because files are missing or cannot be read.\n"
        f"Verdict: {TASK} is not fully checked: 0 of 1 committed rounds were recomputed, and no fault was found.\n"
    )
    answer = json.loads(call("audit", TASK, "--format", "json").stdout)
    assert (answer["outcome"], answer["first"], answer["not_recomputed"]) == ("not recomputed", None, [1])
    assert answer["rounds"][0]["outcome"] == "not recomputed"


def test_audit_prints_an_outvoted_validators_dissent_and_the_task_holds(
    call: Any, consortium: Consortium, tmp_path: Path
) -> None:
    finish(consortium, tmp_path, "Org3MSP")
    done = call("audit", TASK)
    assert (done.exit_code, done.stderr) == (0, HOLDS)
    _, row, dissent = done.stdout.splitlines()
    assert row.endswith("  identical")
    said = "Org3MSP: has attested a result that does not follow from the updates: model, proof"
    assert dissent.endswith(f"dissent: round 1, attempt 1, version 1: {said}")
    (only,) = json.loads(call("audit", TASK, "--format", "json").stdout)["rounds"]
    assert [(dissent["what"], dissent["organisation"]) for dissent in only["dissents"]] == [("dissent", "Org3MSP")]


def test_audit_of_a_task_without_a_model_has_nothing_to_verify(
    call: Any, consortium: Consortium, tmp_path: Path
) -> None:
    consortium.create_task()
    shutil.copytree(consortium.folder / "Org1MSP" / "store", tmp_path / "org1" / "blobs", dirs_exist_ok=True)
    done = call("audit", TASK)
    assert done.exit_code == 3
    assert done.stderr == (
        "The task had not ended, so its later rounds and payments are not covered.\n"
        f"Verdict: there is nothing to verify, because {TASK} has no committed round.\n"
    )
    assert [line.split() for line in done.stdout.splitlines()[1:]] == [["1", "1", "-", "-", "open"]]
    answer = json.loads(call("audit", TASK, "--format", "json").stdout)
    assert (answer["identical"], answer["outcome"]) == (None, "not recomputed")


def test_audit_replay_writes_the_rebuilt_model_and_state_atomically(
    call: Any, consortium: Consortium, tmp_path: Path
) -> None:
    finish(consortium, tmp_path)
    target = tmp_path / "rebuilt.safetensors"
    answer = json.loads(
        call("audit", "replay", TASK, "--without", "Org2MSP", "--output", target, "--format", "json").stdout
    )
    (only,) = answer["rounds"]
    assert aggregation.digest(target.read_bytes()) == only["rebuilt"]
    state = tmp_path / "rebuilt.state.safetensors"
    assert answer["state"] == str(state)
    assert aggregation.digest(state.read_bytes()) == only["state"]
    assert sorted(path.name for path in tmp_path.iterdir() if "rebuilt" in path.name) == [target.name, state.name]


def test_audit_replay_rejects_a_missing_output_folder_before_rebuilding(
    call: Any, consortium: Consortium, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    finish(consortium, tmp_path)
    monkeypatch.setattr(leave_out, "rebuild_without", lambda *_: pytest.fail("the work was done first"))
    done = call("audit", "replay", TASK, "--without", "Org2MSP", "--output", tmp_path / "no" / "such" / "file")
    assert done.exit_code == 1
    assert done.stderr.startswith("error FL-OUTPUT-FILE: cannot write ")


def test_audit_replay_rejects_leaving_out_a_non_trainer_with_a_remedy(
    call: Any, consortium: Consortium, tmp_path: Path
) -> None:
    finish(consortium, tmp_path)
    done = call("audit", "replay", TASK, "--without", "Org9MSP", "--output", tmp_path / "rebuilt")
    assert done.exit_code == 1
    sentence, remedy = done.stderr.splitlines()
    assert sentence == "error FL-AUDIT-ORGANISATION: Org9MSP is not a trainer of task-1: it has no part in it"
    assert remedy == "Updates came from Org1MSP, Org2MSP, Org3MSP."
    assert not (tmp_path / "rebuilt").exists()
