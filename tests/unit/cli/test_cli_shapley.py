"""`fabric-fl scores TASK --shapley`: on the contract's real rules in memory, after the organisations have run."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from organisations import ORGANISATIONS, TASK, Consortium, patients

from fabric_fl.learning import NumpyTrainer, TrainingTask
from fabric_fl.ledger.memory import MemoryLedger


@pytest.fixture
def chain(consortium: Consortium) -> MemoryLedger:
    """The in-memory ledger that the commands use."""
    return consortium.chain


def finish(consortium: Consortium, tmp_path: Path, **changes: Any) -> Path:
    """Run a task of two rounds, put the blobs where commands look, and return a file to measure on."""
    consortium.create_task(rounds=2, k=3, min_updates=3, patience_s=60, budget=0, scoring={"rule": "none"}, **changes)
    consortium.run()
    for number, msp_id in enumerate(ORGANISATIONS, start=1):
        shutil.copytree(consortium.folder / msp_id / "store", tmp_path / f"org{number}" / "blobs", dirs_exist_ok=True)
    (x, y), (held_x, held_y) = patients(1), patients(200, 100)
    np.savez(tmp_path / "mine.npz", x=x, y=y, x_holdout=held_x, y_holdout=held_y)
    return tmp_path / "mine.npz"


def gained(consortium: Consortium, before: int) -> float:
    """Return what a round took off the loss of the held out patients, in millionths."""
    me = consortium.participant("Org1MSP")
    judge, task = NumpyTrainer(patients(1), patients(200, 100)), TrainingTask.from_spec(me.ledger.task(TASK))
    losses = [judge.evaluate(task, me.model(TASK, number).weights)["loss"] for number in (before, before + 1)]
    me.close()
    return 1e6 * (losses[0] - losses[1])


def test_shapley_values_of_a_round_add_up_to_its_gain(call: Any, consortium: Consortium, tmp_path: Path) -> None:
    file = finish(consortium, tmp_path)
    for options, before in ((("--shapley",), 1), (("--shapley", 1), 0)):
        answer = json.loads(call("scores", TASK, *options, "--holdout", file, "--format", "json").stdout)
        assert (answer["round"], list(answer["values"])) == (before + 1, list(ORGANISATIONS))
        assert sum(answer["values"].values()) == pytest.approx(answer["gained"])
        assert answer["gained"] == pytest.approx(gained(consortium, before), abs=2)

    told = call("scores", TASK, "--shapley", 1, "--holdout", file).stdout.splitlines()
    assert told[0].startswith("On mine.npz, round 1 gained ")
    assert [line.split()[0] for line in told[2:6]] == ["UPDATE", *ORGANISATIONS]


def test_shapley_of_a_masked_task_values_the_group_as_a_whole(
    call: Any, consortium: Consortium, tmp_path: Path
) -> None:
    file = finish(consortium, tmp_path, masking={"groups": 1})
    told = call("scores", TASK, "--shapley", "--holdout", file).stdout.splitlines()
    group, value = told[3].rsplit("  ", 1)
    assert group.strip() == ", ".join(ORGANISATIONS)
    assert told[0] == f"On mine.npz, round 2 gained {value} points:"


def test_shapley_option_needs_a_holdout_and_a_committed_round(
    call: Any, consortium: Consortium, tmp_path: Path
) -> None:
    consortium.create_task()
    alone = call("scores", TASK, "--shapley", 1)
    assert (alone.exit_code, "--shapley and --holdout go together" in alone.stderr) == (2, True)
    (tmp_path / "mine.npz").write_bytes(b"")
    early = call("scores", TASK, "--shapley", "--holdout", tmp_path / "mine.npz")
    assert early.exit_code == 1
    assert early.stderr.startswith("error FL-SHAPLEY-UNCOMMITTED: round 1 of task-1 is open: nothing was summed in it")
