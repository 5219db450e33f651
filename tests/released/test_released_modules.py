"""Module paths of earlier versions import the same objects."""

import importlib
import importlib.util
import json
import pickle
import subprocess
import sys
from pathlib import Path

import pytest
from versions import VERSIONS

import fabric_ccaas  # noqa: F401 -- installs its earlier paths
import fabric_fl._moved
import fl_chaincode._moved
import hlf._moved

MOVED = fabric_fl._moved.MOVED | fl_chaincode._moved.MOVED | hlf._moved.MOVED


def released_modules():
    """Return the path of every module that a program for a released version may import."""
    inventories = [json.loads((version / "inventory.json").read_text())["python"] for version in VERSIONS]
    things = [thing for inventory in inventories for thing in inventory]
    bases = [base for inventory in inventories for thing in inventory.values() for base in thing.get("bases", ())]
    listed = [name for version in VERSIONS for file in version.glob("modules.txt") for name in file.read_text().split()]
    return sorted({path.partition(":")[0] for path in (*things, *bases, *listed)})


def test_every_released_path_is_found():
    """Finding a module does not import it, so this also covers those that need PyTorch."""
    modules = released_modules()

    assert len(modules) > 890
    assert [name for name in modules if importlib.util.find_spec(name) is None] == []


@pytest.mark.parametrize("old", ["fabric_ccaas.admission", "fabric_fl.roles.trainer", "fabric_fl.machine.wholefile"])
def test_a_module_that_moved_twice_is_loaded_once(old):
    module = importlib.import_module(old)

    assert module.__name__ == module.__spec__.name != old  # so it can be reloaded and pickled from
    assert importlib.import_module(module.__name__) is module


def test_every_moved_path_resolves_to_its_new_module():
    assert {old: importlib.util.find_spec(old).origin for old in MOVED} == {
        old: importlib.util.find_spec(new).origin for old, new in MOVED.items()
    }
    assert not MOVED.keys() & set(MOVED.values())


def test_no_moved_path_hides_an_existing_module():
    def is_file(name):
        package, _, leaf = name.rpartition(".")
        folder = Path(importlib.util.find_spec(package).origin).parent
        return package not in MOVED and ((folder / f"{leaf}.py").exists() or (folder / leaf / "__init__.py").exists())

    assert [old for old in MOVED if is_file(old)] == []


def test_a_renamed_module_of_a_renamed_package_is_imported_from_it():
    from fabric_fl.explain import marks
    from fabric_fl.reporting import round_scores

    assert marks is round_scores


@pytest.mark.parametrize("old", ["fabric_fl.network.service", "fabric_fl.devnet"])
def test_a_path_in_a_stored_configuration_still_runs(old, tmp_path):
    done = subprocess.run(
        [sys.executable, "-m", old, "--help"], cwd=tmp_path, capture_output=True, text=True, check=False
    )

    assert "usage:" in done.stdout or "NoNetworkError" in done.stderr, done.stderr


def test_importing_an_old_path_first_gives_the_new_module_under_its_new_name():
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


def test_an_unknown_module_path_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("fabric_fl.never")
