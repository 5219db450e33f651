"""What commands do with a share as holdout in a task with noise."""

import pytest
from click.testing import CliRunner

import fabric_fl as fl
from fabric_fl.cli.approval import approval
from fabric_fl.cli.participant import participant
from fabric_fl.workspace.saved_data_options import SavedDataOptions

SCHEMA = """
columns:
- {name: age, kind: number, unit: years, low: 18, high: 100, usual: [30, 70]}
- {name: sick, kind: yes-no}
target: sick
"""


@pytest.fixture
def table(tmp_path):
    file = tmp_path / "own.csv"
    file.write_text("age,sick\n" + "".join(f"{20 + n % 70},{n // 70 % 2}\n" for n in range(140)))
    return file


@pytest.fixture
def north(tmp_path, table):
    (schema := tmp_path / "schema.yaml").write_text(SCHEMA)
    with fl.local_network(["North"]) as network:
        me = network["North"]
        me.declare("care", table, epsilon=3)
        me.create_task("noisy", {"kind": "numpy-mlp"}, data=schema, rounds=1, purpose="care", privacy={"epsilon": 3})
        yield me


def with_share(group, command, north, table, *options):
    """Run a command for the task `noisy` with a share, and return what it has printed or raised."""
    words = [command, "noisy", "--data", str(table), "--holdout", "0.2", "--profile", str(north.profile), *options]
    result = CliRunner().invoke(group, words)
    return f"{result.output}{result.exception or ''}"


def test_a_refused_share_is_not_saved(north, table):
    assert "FL-DATA-HOLDOUT" in with_share(participant, "run", north, table)

    saved = SavedDataOptions.kept(north.private, "noisy")
    assert (saved.data, saved.holdout) == (table, None)


def test_an_approval_names_the_obstacle_and_shows_the_answer_that_lets_the_job_go_on(north, table):
    answer = ("--answer", "holdout-share=accept")

    unanswered = with_share(approval, "ask", north, table, "--by", "Max")
    answered = with_share(approval, "ask", north, table, "--by", "Max", *answer)
    with_share(participant, "run", north, table, "--accept-only", "noisy-model", *answer)

    assert "You could not join: with a share as holdout" in unanswered
    assert "--answer holdout-share=accept" in unanswered
    assert "You could not join" not in answered
    assert "You accept that, despite noise" in answered
    assert north.ledger.status("noisy").finished
