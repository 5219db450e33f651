"""`fabric-fl task fields` and task-settings.md describe every field, kind of model, server step and rule."""

import dataclasses
import json
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.learning.registry import KINDS
from fabric_fl.tasks.taskfields import FIELDS
from fl_chaincode.records import Task
from fl_chaincode.specification import RULES, STEPS

PAGE = (Path(__file__).parents[3] / "docs/reference/task-settings.md").read_text()


def rows(heading):
    """Return the lines of a chapter's table."""
    chapter = PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return [line for line in chapter.splitlines() if line.startswith("| `")]


def fields(*arguments):
    return CliRunner().invoke(main, ["task", "fields", *arguments])


def test_tasks_page_names_every_field():
    table = PAGE.partition("\n| to decide |")[2].partition("\n\n")[0]
    assert set(re.findall(r"`(\w+)`", table)) == set(FIELDS) - {"schema"}


def test_task_fields_lists_every_field_with_its_default():
    printed = fields().stdout
    assert re.findall(r"^(\w+)  ", printed, re.MULTILINE) == list(FIELDS)
    texts = json.loads(fields("--format", "json").stdout)
    assert texts["id"].endswith(". Required.")
    assert texts["rounds"].endswith(". Default: 20; with `privacy`, 6.")
    assert texts["server"].endswith(". Default: {step: fedavg, learning_rate: 1}.")
    assert not [name for name, text in texts.items() if "null" in text]


def test_task_file_fields_cover_the_fields_of_the_ledgers_task():
    # the ledger keeps `policy` and `plan` in `data`; `series` is written by `task next`; `unit` follows from `data`
    known = {"schema", "policy", "plan", "link", "numbers", *(field.name for field in dataclasses.fields(Task))}
    assert set(FIELDS) == known - {"sponsor", "crossing", "series", "worth", "unit"} | {"benefit"}


@pytest.mark.parametrize("kind", [name for name, kind in KINDS.items() if kind.describe])
def test_task_fields_lists_the_fields_of_each_kind(kind):
    assert kind in fields().stdout.partition("The kinds are")[2]
    assert re.findall(r"^(\w+)  ", fields(kind).stdout, re.MULTILINE) == list(KINDS[kind].fields)


def test_task_fields_lists_the_known_kinds_for_an_unknown_one():
    result = fields("logstic")
    assert result.exit_code == 2
    assert re.search(r"'logstic' is not known here.* logistic", result.stderr)


@pytest.mark.parametrize(("heading", "known"), [("Server step", STEPS), ("Rules against bad updates", RULES)])
def test_tasks_page_lists_each_server_step_and_rule_with_its_options(heading, known):
    fields = {}
    for row in rows(heading):
        name, options, meaning = (cell.strip() for cell in row.strip("|").split("|"))
        assert meaning
        fields[name.strip("`")] = tuple(re.findall(r"`(\w+)`", options))
    assert fields == dict(known)
