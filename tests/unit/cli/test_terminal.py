"""Tables line up in every script, and no command fails for the terminal's encoding."""

import json

import click
import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.cli.results import table
from fabric_fl.cli.support import output
from fabric_fl.sdk import display

HEADINGS, ROWS = ("NAME", "N"), [("南方医院", "1"), ("Ko\u0308ln", "2")]


def test_all_tables_give_a_chinese_character_two_places_and_an_accent_none():
    expected = ["NAME      N", "南方医院  1", "Ko\u0308ln      2"]

    assert output.aligned([HEADINGS, *ROWS]) == expected
    assert display.aligned(HEADINGS, ROWS) == expected
    assert list(table(HEADINGS, ROWS)) == expected


def test_a_chinese_name_wraps_within_its_column():
    assert output.aligned([("北方大学附属第一医院", "1")], width=15) == ["北方大学附属  1", "第一医院"]


@pytest.mark.parametrize("encoding", ["gbk", "cp1252"])
def test_text_is_printed_and_json_stays_valid_in_another_encoding(encoding):
    runner, value = CliRunner(charset=encoding), {"南方": "χ² \U00020bb7"}

    assert runner.invoke(main, ["docs", "task-settings"], catch_exceptions=False).exit_code == 0
    printed = runner.invoke(click.Command("show", callback=lambda: output.Output("json").value(value)))
    assert json.loads(printed.stdout_bytes) == value


def test_a_user_without_access_to_the_folder_is_told_so(monkeypatch):
    def denied(path):  # The tests may run as root, which can read every folder.
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr("hlf.profile.ConnectionProfile.load", denied)

    done = CliRunner().invoke(main, ["task", "list", "--profile", "."], catch_exceptions=False)

    assert (done.exit_code, done.stderr.partition(":")[0]) == (1, "error FL-FILE-ACCESS")
