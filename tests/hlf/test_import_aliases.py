"""Import aliases: the earlier path of a module or package imports its replacement."""

import subprocess
import sys

import pytest

TABLE = {"old": "new.inner", "old.single": "new.elsewhere", "plain": "new.elsewhere"}


@pytest.fixture
def python(tmp_path):
    """Return what runs a program beside a package that has moved."""
    for file, text in {
        "new/__init__.py": "",
        "new/elsewhere.py": "class Elsewhere: pass",
        "new/inner/__init__.py": "",
        "new/inner/__main__.py": "import sys; print('runs', *sys.argv[1:])",
        "new/inner/part.py": "print('loaded'); class_of = type('Part', (), {})",
        "new/inner/single.py": "",
        "sitecustomize.py": f"from hlf import import_aliases; import_aliases.install({TABLE})",
    }.items():
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).write_text(text)

    def run(*arguments: str) -> str:
        command = [sys.executable, *arguments]
        done = subprocess.run(
            command, env={"PYTHONPATH": str(tmp_path)}, cwd=tmp_path, capture_output=True, text=True, check=False
        )
        return done.stdout + done.stderr

    return run


def test_a_package_alias_covers_its_modules_and_loads_each_once(python):
    program = "import old.part, new.inner.part as new; print(old.part is new, new.__name__, new.__spec__.name)"

    assert python("-c", program).split() == ["loaded", "True", "new.inner.part", "new.inner.part"]


def test_import_order_of_old_and_new_path_does_not_matter(python):
    program = "import new.inner.part as new; from old import part; from old.part import class_of; print(part is new)"

    assert python("-c", program).split() == ["loaded", "True"]


def test_a_module_alias_overrides_its_packages_alias(python):
    assert (
        python("-c", "from old.single import Elsewhere; import plain; print(plain.Elsewhere is Elsewhere)") == "True\n"
    )


def test_a_package_runs_by_its_earlier_path(python):
    assert python("-m", "old", "here") == "runs here\n"


@pytest.mark.parametrize("name", ["old.never", "old.part.never", "older", "plain.never"])
def test_an_unknown_module_is_not_found(python, name):
    assert "ModuleNotFoundError: No module named" in python("-c", f"import {name}")
