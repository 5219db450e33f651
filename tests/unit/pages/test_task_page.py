"""docs/tasks.md describes every field of a task, each kind of model, each server step and each rule."""

import dataclasses
import re
from pathlib import Path

import pytest
import yaml

from fabric_fl.learning.kinds import KINDS
from fabric_fl.questions.taskfields import FIELDS
from fl_chaincode.records import Task
from fl_chaincode.specification import RULES, STEPS

PAGE = (Path(__file__).parents[3] / "docs" / "tasks.md").read_text()


def rows(heading):
    """Return the lines of a chapter's table."""
    chapter = PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return [line for line in chapter.splitlines() if line.startswith("| `")]


def shown(default):
    text = yaml.safe_dump(default, default_flow_style=True, width=200, sort_keys=False)
    return f"`{text.removesuffix('...' + chr(10)).strip().replace(chr(39), '')}`"


def field_row(name):
    field = FIELDS[name]
    default = "needed" if field.required else field.otherwise or shown(field.default)
    private = "" if field.private is None else f"; with `privacy` {shown(field.private)}"
    return f"| `{name}` | {field.meaning} | {default}{private} |"


def test_the_page_has_the_table_of_fields():
    """What it shows on failure is what the page has to say."""
    assert "\n".join(rows("Fields")) == "\n".join(map(field_row, FIELDS))


def test_every_field_of_the_ledger_can_stand_in_a_file():
    # the ledger keeps `policy` and `plan` in `data`; `series` is written by `task next`
    known = {"schema", "policy", "plan", "link", "numbers", *(field.name for field in dataclasses.fields(Task))}
    assert set(FIELDS) == known - {"sponsor", "crossing", "series"}


def kind_rows():
    """Return a row for each kind that a task file can ask for, then one for each of their fields."""
    asked = {name: kind for name, kind in KINDS.items() if kind.describe}
    meanings = {}
    for name, kind in asked.items():
        for field, meaning in kind.fields.items():
            meanings.setdefault((field, meaning), []).append(f"`{name}`")
        trainers = " or ".join(f"`{text.partition(':')[2]}`" for text in kind.trainers)
        yield f"| `{name}` | {trainers} | {', '.join(f'`{field}`' for field in kind.fields)} |"
    yield from (f"| `{field}` | {', '.join(kinds)} | {meaning} |" for (field, meaning), kinds in meanings.items())


def test_the_page_has_the_tables_of_kinds():
    assert "\n".join(rows("Model")) == "\n".join(kind_rows())


@pytest.mark.parametrize(("heading", "known"), [("Server step", STEPS), ("Rules against bad updates", RULES)])
def test_the_page_names_each_with_its_options(heading, known):
    fields = {}
    for row in rows(heading):
        name, options, meaning = (cell.strip() for cell in row.strip("|").split("|"))
        assert meaning
        fields[name.strip("`")] = tuple(re.findall(r"`(\w+)`", options))
    assert fields == dict(known)
