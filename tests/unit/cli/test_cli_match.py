"""`fabric-fl data match`: what the page does with somebody's own table, on the command line."""

from __future__ import annotations

import json
import shlex

import pytest
from click.testing import CliRunner

from fabric_fl.cli import data, main
from fabric_fl.data import DataSpec
from fabric_fl.data.schema import Number, Schema, YesNo
from hlf.profile import ConnectionProfile

SCHEMA = Schema((Number("age", low="0", high="120", unit="years"), YesNo("death")), "death")


class Profile:
    def __init__(self, folder):
        self.folder = folder
        self.participant = type("Settings", (), {"msp_id": "Org1MSP"})


@pytest.fixture
def file(tmp_path, monkeypatch):
    """Where an organisation has its table, for a question about age and death."""
    monkeypatch.setattr(data, "_terms", lambda _task, _profile: DataSpec(SCHEMA))
    monkeypatch.setattr(ConnectionProfile, "load", lambda _: Profile(tmp_path))
    return tmp_path / "list.csv"


def test_it_says_how_dates_give_an_age(file, tmp_path):
    file.write_text("born;surgery;death\n" + "".join(f"1.2.1950;{1 + each}.5.2010;yes\n" for each in range(20)))
    given = ["data", "match", str(file), "--task", "heart", "--profile", str(tmp_path)]
    said = CliRunner().invoke(main, given, catch_exceptions=False).stdout
    why, _, options = next(line for line in said.splitlines() if "Count it: " in line).partition(" Count it: ")

    assert why == "Should “age” be counted from “born” to “surgery”?"
    assert "Take part: " in CliRunner().invoke(main, [*given, *shlex.split(options)], catch_exceptions=False).stdout


def test_it_prints_the_options_of_a_match_and_remembers_it(file, tmp_path):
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
