"""`fabric-fl data match`: match an organisation's table to a task's schema on the command line."""

from __future__ import annotations

import json
import shlex
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from fabric_fl.cli import data, main
from fabric_fl.cli.support.saved_data_args import with_confirmed
from fabric_fl.data import DataSpec, ReadingOptions
from fabric_fl.data.schema import Number, Schema, YesNo
from hlf.profile import ConnectionProfile

SCHEMA = Schema((Number("age", low="0", high="120", unit="years"), YesNo("death")), "death")


class Profile:
    def __init__(self, folder):
        self.folder = folder
        self.participant = type("Settings", (), {"msp_id": "Org1MSP", "private": folder})


@pytest.fixture
def file(tmp_path, monkeypatch):
    """Where an organisation has its table, for a question about age and death."""
    task = SimpleNamespace(data=DataSpec(SCHEMA).to_text(), model=SimpleNamespace(kind="numpy-mlp"))
    monkeypatch.setattr(data, "_load_task", lambda _task, _profile: task)
    monkeypatch.setattr(ConnectionProfile, "load", lambda _: Profile(tmp_path))
    return tmp_path / "list.csv"


def test_match_proposes_options_to_compute_an_age_from_dates(file, tmp_path):
    file.write_text("born;surgery;death\n" + "".join(f"1.2.1950;{1 + each}.5.2010;yes\n" for each in range(20)))
    given = ["data", "match", str(file), "--task", "heart", "--profile", str(tmp_path)]
    said = CliRunner().invoke(main, given, catch_exceptions=False).stdout
    why, _, options = next(line for line in said.splitlines() if "Count it: " in line).partition(" Count it: ")

    assert why == "Should “age” be counted from “born” to “surgery”?"
    assert "Take part: " in CliRunner().invoke(main, [*given, *shlex.split(options)], catch_exceptions=False).stdout


@pytest.fixture
def command(file, tmp_path):
    def run(name, *options, task="heart"):
        given = ["data", name, str(file), "--task", task, "--profile", str(tmp_path), *options]
        return CliRunner().invoke(main, given, catch_exceptions=False)

    return run


def ages(header, first=30):
    return f"{header}\n" + "".join(f"{first + number};{('yes', 'no')[number % 2]}\n" for number in range(20))


def test_check_uses_a_guess_only_after_it_is_confirmed(file, command):
    file.write_text(ages("age at entry;death"))

    for _ in range(2):
        assert "a guess" in command("match").stdout
        assert "no column for age" in command("check").stdout
    confirming = command("match").stdout.partition("confirm them: ")[2].splitlines()[0]
    CliRunner().invoke(main, shlex.split(confirming)[1:], catch_exceptions=False)

    checked = command("check")
    assert (checked.exit_code, "confirmed in `data match`" in checked.stderr) == (0, True)
    assert command("check", task="heart-data").exit_code == 0
    assert command("check", task="lung").exit_code == 1
    assert "a guess" in command("match", "--reset").stdout
    assert command("check").exit_code == 1


def test_confirmed_match_applies_to_the_same_headers_and_row_answers_to_the_same_file(file, command):
    file.write_text(ages("years;death") + ages("years;death"))
    command("match", "--column", "years=age", "--answer", "repeated-rows=exclude")
    assert "fits: 20 records" in command("check").stdout
    assert "fits: 40 records" in command("check", "--answer", "repeated-rows=include").stdout

    file.write_text(ages("years;death", 50) + ages("years;death", 50))
    assert "Were they exported twice?" in command("check").stdout
    file.write_text(ages("years;death;ward"))
    assert "no column for age" in command("check").stdout


def test_a_match_of_the_schemas_own_headers_changes_no_option_that_an_approval_holds(file, command, tmp_path):
    file.write_text(ages("Age;death"))
    assert json.loads(command("match", "--format", "json").stdout)["confirmed"]
    assert with_confirmed(ReadingOptions(), file, "heart", tmp_path) == ReadingOptions()


def test_check_names_the_option_for_a_code_that_means_no_value(file, command):
    file.write_text(ages("age;death").replace("33", "\\N"))
    assert "--missing WORD" in command("check").stdout
    assert command("check", "--missing", "\\N").exit_code == 0


def test_match_prints_the_options_of_a_match_and_remembers_them(file, tmp_path):
    file.write_text("Alter;Status\n" + "".join(f"{30 + number};{1 + number % 2}\n" for number in range(20)))

    def match(*options):
        given = ["data", "match", str(file), "--task", "heart", "--profile", str(tmp_path), *options]
        return CliRunner().invoke(main, given, catch_exceptions=False)

    assert "death" in match().stdout
    assert "Some questions are still open" in match().stdout
    open_ = json.loads(match("--column", "Status=death", "--format", "json").stdout)
    assert (open_["fits"], open_["problems"]) == (
        False,
        ["death: 1 and 2: which is yes? Say --yes death=1 or --yes death=2"],
    )

    said = match("--column", "Status=death", "--yes", "death=2").stdout
    assert "30" not in said.replace(str(tmp_path), "")  # no cell leaves the terminal
    command = said.partition("Take part: ")[2]
    assert shlex.split(command)[:5] == ["fabric-fl", "participant", "run", "heart", "--data"]
    assert "--yes death=2" in command

    assert "Take part: " in match().stdout  # the next file needs no answers
