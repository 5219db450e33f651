"""What a newcomer meets first stays small: the main calls and the exported names."""

import ast
import json
import re
from pathlib import Path

import pytest

from fabric_fl import Participant

ROOT = Path(__file__).parents[2]
CALLS = (ROOT / "docs/reference/api.md").read_text()
pytestmark = pytest.mark.text


def test_the_reference_and_the_docstring_begin_with_the_same_twelve_calls():
    in_page = re.findall(r"`me\.(\w+)\(", CALLS.partition("\n## ")[0])

    assert in_page == re.findall(r"`(\w+)`", Participant.__doc__.partition("Args:")[0])
    assert len(set(in_page) & set(vars(Participant))) == 12


def exported_names():
    for path in (ROOT / "fabric_fl").rglob("*.py"):
        for names in re.findall(r"^__all__ = (\[.*?\])", path.read_text(), re.M | re.S):
            yield from ast.literal_eval(names)


def test_a_new_name_is_exported_only_if_the_reference_lists_it():
    inventories = (json.loads(path.read_text()) for path in ROOT.glob("tests/released/*/inventory.json"))
    released = {name.partition(":")[2] for inventory in inventories for name in inventory["python"]}
    listed = re.findall(r"`(\w+)`", CALLS.partition("## All public names")[2])

    assert set(exported_names()) - released - set(listed) == set()
