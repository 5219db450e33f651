"""Module paths of earlier versions import the same objects."""

import importlib
import json
import pickle
import re
import subprocess
import sys

import pytest
from versions import VERSIONS

from fabric_fl._moved import MOVED
from hlf.machine.moved import MovedModules


def released_modules():
    """Return the path of every module that a program for a released version may import."""
    inventories = [json.loads((version / "inventory.json").read_text())["python"] for version in VERSIONS]
    things = [thing for inventory in inventories for thing in inventory]
    bases = [base for inventory in inventories for thing in inventory.values() for base in thing.get("bases", ())]
    return sorted({path.partition(":")[0] for path in (*things, *bases)})


def present(old):
    """Return where a module is now."""
    (finder,) = (finder for finder in sys.meta_path if isinstance(finder, MovedModules))
    return finder.present(old) or re.sub(r"^fabric_ccaas\.", "hlf.chaincode.", old)


@pytest.mark.parametrize("old", released_modules())
def test_a_released_path_is_the_module_that_took_its_place(old):
    module = importlib.import_module(present(old))

    assert importlib.import_module(old) is module
    assert module.__name__ == module.__spec__.name == present(old)  # so it can be reloaded and pickled from


@pytest.mark.parametrize(("old", "new"), MOVED.items())
def test_each_line_of_the_table_leads_to_a_module(old, new):
    assert importlib.import_module(old).__name__ == new


def test_an_old_path_works_first_and_leaves_the_new_one_as_it_is():
    program = """
from fabric_fl.task_status import TaskStatus
from fabric_fl import journal
import fabric_fl.jobs.journal, fabric_fl.ledger.status as new
print(TaskStatus is new.TaskStatus, journal is fabric_fl.jobs.journal, new.__spec__.name)
"""

    printed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout

    assert printed.split() == ["True", "True", "fabric_fl.ledger.status"]


def test_a_class_is_pickled_under_its_new_path_and_read_from_its_old_one():
    from fabric_fl.ledger.status import TaskStatus

    new = pickle.dumps(TaskStatus, protocol=0)

    assert b"fabric_fl.ledger.status" in new
    assert pickle.loads(new.replace(b"fabric_fl.ledger.status", b"fabric_fl.task_status")) is TaskStatus


def test_a_path_that_never_was_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("fabric_fl.never")
