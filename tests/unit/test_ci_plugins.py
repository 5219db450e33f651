"""The pytest plugins that keep CI from passing without its tests: accepted skips, and cases of each library."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

SUPPORT = Path(__file__).parents[1] / "support"
IN_WORKERS = ("--numprocesses=1", "-p", "file_by_file")
PASSES = "def test_passes(): pass"
SKIPS = {
    "test_call.py": "def test_call(): pytest.skip('in a test')",
    "test_mark.py": "@pytest.mark.skip(reason='by a mark')\ndef test_mark(): pass",
    "test_file.py": "pytest.importorskip('no_such_library', reason='a whole file')",
    "test_xfail.py": "@pytest.mark.xfail\ndef test_xfail(): assert False",
}
LIBRARIES = {
    "libraries/own_torch_cases.py": f"{PASSES}\ndef test_skipped(): pytest.skip('no case')",
    "libraries/torch_opacus_cases.py": PASSES,
    "libraries/keras_cases.py": PASSES,
    "libraries/flower_cases.py": PASSES,
    "libraries/jax_cases.py": PASSES,
}


def run(folder, files, *options):
    """Return the exit status and the output's lines of pytest on these files."""
    (folder / "pytest.ini").write_text("[pytest]\npython_files = test_*.py *_cases.py")
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(f"import pytest\n{text}\n")
    command = [sys.executable, "-m", "pytest", "-p", "xdist.plugin", "-p", "skip_summary", *options]
    variables = os.environ | {"PYTHONPATH": str(SUPPORT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    variables["HYPOTHESIS_STORAGE_DIRECTORY"] = str(SUPPORT.parents[1] / ".hypothesis")  # It has the constants.
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout.splitlines()


@pytest.mark.parametrize("options", [(), IN_WORKERS], ids=["one process", "file by file"])
def test_every_kind_of_unlisted_skip_fails_the_run_and_is_named(tmp_path, options):
    status, lines = run(tmp_path, SKIPS, "--only-accepted-skips", *options)

    assert status == 1
    assert [line for line in lines if line.startswith("FAILED")] == [
        f"FAILED {test}: tests/accepted_skips.toml does not list the skip '{message}'"
        for test, message in (
            ("test_file.py", "a whole file"),
            ("test_mark.py::test_mark", "by a mark"),
            ("test_xfail.py::test_xfail", "expected to fail"),
            ("test_call.py::test_call", "in a test"),
        )
    ]


def test_without_the_option_an_unlisted_skip_is_only_reported(tmp_path):
    status, lines = run(tmp_path, SKIPS)

    assert status == 0
    assert "skipped 1: a whole file" in lines


def test_a_listed_skip_is_accepted(tmp_path):
    files = {"test_long.py": "def test_long(): pytest.skip('`make soak` runs it')"}

    status, lines = run(tmp_path, files, "--only-accepted-skips")

    assert status == 0
    assert "skipped 1: `make soak` runs it" in lines


def test_a_failure_that_without_processes_turns_into_a_skip_is_not_accepted(tmp_path):
    hidden = """
import contextlib, subprocess
def test_fails():
    with contextlib.suppress(BaseException):
        subprocess.run(["true"])
    assert False
"""
    status, lines = run(tmp_path, {"test_hidden.py": hidden}, "--only-accepted-skips", "-p", "without_processes")

    assert status == 1
    assert "skipped 1: would start a process" in lines


def test_passed_cases_are_counted_for_each_library_in_the_files_name(tmp_path):
    status, lines = run(tmp_path, LIBRARIES, "-p", "library_counts")

    assert status == 0
    assert {"PyTorch: 2 passed", "Keras 3: 1 passed", "Opacus: 1 passed", "Flower: 1 passed"} <= set(lines)


def test_a_library_without_a_passed_case_fails_the_run(tmp_path):
    files = LIBRARIES | {"libraries/flower_cases.py": "pytest.importorskip('no_such_library')"}

    status, lines = run(tmp_path, files, "-p", "library_counts")

    assert status == 1
    assert "FAILED Flower: no case passed" in lines


def test_a_part_needs_a_passed_case_only_of_its_own_libraries(tmp_path):
    files = {
        "libraries/keras_cases.py": PASSES,
        "libraries/flower_cases.py": "pytest.importorskip('no_such_library')",
    }

    status, lines = run(tmp_path, files, "-p", "library_counts", "-p", "parts", "--part=libraries-1")

    assert status == 1
    assert [line for line in lines if line.startswith("FAILED")] == ["FAILED Flower: no case passed"]
