"""`fabric-fl task create`: the checks before any organisation works on a task."""

from pathlib import Path

import pytest
from shown_names import cells

from fabric_fl.cli.support.wait_for_counts import await_counts

SCHEMA = """\
columns:
- {name: dose, kind: number, low: 0, high: 100}
- {name: well, kind: yes-no}
target: well
"""
TASK = """\
schema: 1
id: trial
trainers: [Org1MSP, Org2MSP]
validators: [Org1MSP, Org2MSP]
q: 2
min_updates: 2
rounds: 3
patience_s: 10
data: schema.yaml
model: {kind: numpy-mlp, hidden: 4}
training: {optimizer: sgd, learning_rate: 0.1, epochs: 1, batch_size: 16}
server: {step: fedavg, learning_rate: 1}
quantisation: {f: 24, bound: 1073741824}
max_examples: 100
masking: false
budget: 900
horizon_rounds: 5
"""


@pytest.fixture
def file(tmp_path):
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    (tmp_path / "task.yaml").write_text(TASK)
    return tmp_path / "task.yaml"


def test_uncovered_reward_budget_is_reported_before_the_initial_counts(call, clients, file):
    for msp_id in ("Org1MSP", "Org2MSP"):
        clients[msp_id].issue("some", "Org1MSP", 250)

    assert call("task", "create", file).stderr.splitlines() == [
        "error FL-TOKEN-FUNDS: trial pays 900 tokens, and Org1MSP has 250: 650 are missing",
        "A majority of the consortium issues them, each member with `fabric-fl tokens issue Org1MSP 650 --request-id "
        "for-trial`; or write a smaller `budget`.",
    ]
    assert clients["Org1MSP"].tasks() == ()

    for number in (1, 2):
        assert call("tokens", "issue", "Org1MSP", 650, "--request-id", "for-trial", organisation=number).exit_code == 0
    told = call("task", "create", file).stdout.splitlines()
    run = "fabric-fl participant run trial --data FILE.csv --holdout 0.2 --profile"
    assert told[0] == "Before trial starts, each organisation counts its records. These are still missing:"
    assert told[1].startswith(f"- Your own organisation. In another window: {run} ")
    assert told[2].endswith(f"Hospital 2 (Org2MSP). Each with its own file and folder: {run} FOLDER")
    assert cells(call("task", "list").stdout.splitlines()[1]) == ["trial", "counting", "-", "Hospital 1", "-"]
    assert told[3].startswith(f"To create the task when they are done: fabric-fl task create {file} --wait --profile ")

    (file.parent / "a.csv").write_text("dose,well\n" + "1,no\n2,yes\n" * 10)
    assert call("data", "check", file.parent / "a.csv", "--task", "trial").stdout.startswith("a.csv fits: 20 records")
    assert call("data", "check", file.parent / "a.csv", "--task", "tral").stderr.startswith("error FL-TASK-UNKNOWN")


def test_waiting_for_the_counts_can_be_interrupted(capsys):
    def interrupted():
        raise KeyboardInterrupt

    with pytest.raises(SystemExit) as ended:
        await_counts(
            interrupted, None, "Org1MSP", "trial-data", Path("org1"), "fabric-fl task create trial.yaml --wait"
        )

    assert ended.value.code == 130
    assert capsys.readouterr().err.endswith(
        "create the task when they are complete:\n  fabric-fl task create trial.yaml --wait\n"
    )
