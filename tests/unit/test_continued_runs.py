"""A run of tests continues after an interruption or a failure, unless the checkout has changed."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from parts import COUNTS

ROOT = Path(__file__).parents[2]
OUTSIDE_CI = {name: value for name, value in os.environ.items() if name != "CI"}
FIRST_PART = "lint-libraries lint docs -k -j2"
TEST = """
import os, pathlib, pytest
def test_first(): pass
def test_second():
    name = pathlib.Path(__file__).stem
    with open("build/ran", "a") as ran:
        print(name, file=ran)
    if name == os.environ.get("EDIT"):
        pathlib.Path("notes.txt").write_text("edited")
    if name == os.environ.get("INTERRUPT"):
        raise KeyboardInterrupt
    if name == os.environ.get("SKIP"):
        pytest.skip("for a reason that CI does not accept")
    assert name != os.environ.get("FAIL")
"""
MAKE = """#!/bin/sh
case "$*" in *python\\ * | */.synced\\ *) exit;; esac
shift
echo "$*" >>build/ran
command -v python3.11 >build/python
[ "$*" != "$EDIT" ] || echo edited >notes.txt
[ "$*" != "$INTERRUPT" ] || kill -INT 0
case "|$FAIL|" in *"|$*|"*) echo "FAILED a test of $*"; echo "further output"; exit 2;; esac
"""
CHECKS = {
    "test-libraries": ("mypy", "--part=libraries"),
    "test-release": (
        *("--part=newest", "type.choices", "example bank"),
        *("flower_run_cases", "opacus_cases", "test_variant.py", "variant_cases.py", "--part=core"),
    ),
}
MICROMAMBA = """#!/bin/sh
[ "$FAIL" != micromamba ] || exit 1
while [ "$1" != --prefix ]; do shift; done
for package; do :; done
install -D /dev/null "$2/bin/python${package#python=}"
"""

pytestmark = pytest.mark.usefixtures("_interruptible")


@pytest.fixture
def checkout(tmp_path):
    """A repository with this project's .ci, three files of tests, and a `make` that notes what it is asked for."""
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    shutil.copy(ROOT / ".python-version", tmp_path)
    files = {".gitignore": "build\n__pycache__\n.*_cache", "pytest.ini": "[pytest]", "notes.txt": "", "make": MAKE}
    for name, text in (files | {f"test_{letter}.py": TEST for letter in "abc"}).items():
        (tmp_path / name).write_text(text)
    (tmp_path / ".ci/install").write_text("#!/bin/sh\ntouch build/installed\n")
    (tmp_path / "micromamba").write_text(MICROMAMBA)
    for program in ("make", "micromamba"):
        (tmp_path / program).chmod(0o755)
    (tmp_path / "build").mkdir()
    for command in ("init", "add .", "-c user.name=Test -c user.email=test@example.org commit -m first"):
        subprocess.run(["git", *command.split()], cwd=tmp_path, capture_output=True, check=True)
    return tmp_path


def run(checkout, command, **variables):
    """Return the finished command, and the names that it has noted."""
    (checkout / "build/ran").write_text("")
    done = subprocess.run(
        command,
        cwd=checkout,
        env=OUTSIDE_CI | variables,
        capture_output=True,
        text=True,
        check=False,
        start_new_session=True,
    )
    return done, (checkout / "build/ran").read_text().splitlines()


def run_pytest(checkout, *options, **variables):
    plugins = [f"-p{name}" for name in ("xdist.plugin", "skip_summary", "file_by_file", "resume")]
    command = [sys.executable, "-m", "pytest", *plugins, "--numprocesses=1", "--only-accepted-skips", *options]
    variables |= {"PYTHONPATH": str(ROOT / "tests/support"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done, ran = run(checkout, command, HYPOTHESIS_STORAGE_DIRECTORY=str(ROOT / ".hypothesis"), **variables)
    return done.returncode, "".join(name.removeprefix("test_") for name in ran)


def run_ci(checkout, **variables):
    return run(checkout, [".ci/run"], PATH=f"{checkout}:{os.environ['PATH']}", **variables)


def test_pytest_continues_until_every_file_has_passed_and_then_starts_afresh(checkout):
    assert run_pytest(checkout, INTERRUPT="test_b") == (2, "ab")
    assert run_pytest(checkout, FAIL="test_b") == (1, "bc")
    assert run_pytest(checkout, SKIP="test_b") == (1, "b")
    assert run_pytest(checkout) == (0, "b")
    assert run_pytest(checkout) == (0, "abc")


def test_pytest_leaves_out_nothing_in_ci_for_another_command_or_after_an_edit(checkout):
    assert run_pytest(checkout, FAIL="test_c") == (1, "abc")

    assert run_pytest(checkout, CI="true") == (0, "abc")
    assert run_pytest(checkout, "--verbose") == (0, "abc")
    (checkout / "notes.txt").write_text("edited")
    assert run_pytest(checkout) == (0, "abc")


def test_what_has_passed_after_an_edit_does_not_count_once_the_edit_is_undone(checkout):
    run_pytest(checkout, EDIT="test_a", FAIL="test_c")
    (checkout / "notes.txt").write_text("")
    assert run_pytest(checkout) == (0, "abc")

    _, everything = run_ci(checkout, EDIT="test", FAIL=FIRST_PART)
    (checkout / "notes.txt").write_text("")
    assert run_ci(checkout)[1] == everything


@pytest.mark.parametrize("variables", [{"TEST_OPTIONS": "-k codec"}, {"FABRIC_BIN": "elsewhere"}], ids=str)
def test_ci_starts_afresh_if_a_variable_chooses_other_tests(checkout, variables):
    _, everything = run_ci(checkout, FAIL=FIRST_PART, **variables)

    assert run_ci(checkout)[1] == everything


def test_every_kind_of_change_gives_the_checkout_another_id(checkout):
    changes = (
        ":",
        "echo a >notes.txt",
        "echo b >notes.txt",
        "echo a >'new file'",
        "echo b >'new file'",
        "mv 'new file' renamed",
        "rm notes.txt",
        "chmod +x pytest.ini",
    )

    def after(change):
        return subprocess.check_output(f"{change} && .ci/checkout-id", shell=True, cwd=checkout)

    ids = [after(change) for change in changes]

    assert len(set(ids)) == len(changes)
    assert after("touch build/ignored pytest.ini") == ids[-1]


def test_ci_runs_every_part_after_a_failure_and_lists_the_failures_last(checkout):
    slow = {f"test-{kind}" for kind in COUNTS}

    done, ran = run_ci(checkout, FAIL="test|test-rest", CI="true")

    assert done.returncode == 1
    assert {*ran} == {FIRST_PART, "test", *slow, "test-core PART=quick PYTHON=python3.15 VENV=.venv315"}
    assert done.stdout.splitlines()[-4:] == [
        "make test has failed; its output is in build/ci/test.log",
        "  FAILED a test of test",
        "make test-rest has failed; its output is in build/ci/test-rest.log",
        "  FAILED a test of test-rest",
    ]


@pytest.mark.parametrize(
    ("target", "failing"), [(target, failing) for target, checks in CHECKS.items() for failing in ("nothing", *checks)]
)
def test_a_target_runs_every_check_and_fails_if_one_does(checkout, target, failing):
    program = checkout / ".venv-libraries/bin/mypy"
    program.parent.mkdir(parents=True)
    program.write_text('#!/bin/sh\necho "$*" >>build/ran\necho bank\ncase "$*" in *"$FAIL"*) exit 1;; esac\n')
    program.chmod(0o755)
    for name in ("python", "fabric-fl"):
        shutil.copy(program, program.with_name(name))
    for environment in (".venv", ".venv315", ".venv-newest"):
        (checkout / environment).symlink_to(".venv-libraries")
    shutil.copy(ROOT / "Makefile", checkout)
    (checkout / "tests/libraries").mkdir(parents=True)
    for name in ("tests/libraries/pyproject.toml", "tests/libraries/uv.lock", ".venv-libraries/.synced"):
        (checkout / name).touch()
    for name in ("tests/test_variant.py", "tests/libraries/variant_cases.py"):
        (checkout / name).write_text("@pytest.mark.release")
    no_installation = ("STAMP=", "NEWEST_STAMP=", "INSTALL_OLDEST=:", "INSTALL_NEWEST=:")

    done, ran = run(checkout, ["make", target, *no_installation, "PART="], FAIL=failing)

    assert (len(ran), done.returncode) == (len(CHECKS[target]), 0 if failing == "nothing" else 2), done.stderr


def test_programs_are_installed_only_in_ci(checkout):
    run_ci(checkout)
    assert not (checkout / "build/installed").exists()
    assert not (checkout / "build/pythons").exists()

    run_ci(checkout, CI="true")
    assert (checkout / "build/installed").exists()


def test_ci_installs_its_pythons_once_and_runs_every_part_even_if_it_cannot(checkout):
    def used_python():
        return Path((checkout / "build/python").read_text().strip()).resolve()

    installed = checkout / "build/pythons/3.11/bin/python3.11"

    done, without = run_ci(checkout, CI="true", FAIL="micromamba")
    assert done.returncode == 0
    assert "could not install Python 3.11" in done.stderr
    assert used_python() != installed

    assert run_ci(checkout, CI="true")[1] == without
    assert used_python() == installed
    assert (installed.parents[1] / "lib/python3.11/sitecustomize.py").exists()
    assert {link.name for link in checkout.glob("build/pythons/bin/*")} == {"python3.11", "python3.14", "python3.15"}

    done, _ = run_ci(checkout, CI="true", FAIL="micromamba")
    assert (done.stderr, used_python()) == ("", installed)


def test_ci_installs_only_the_missing_programs_and_names_them_if_it_cannot(tmp_path):
    def install_after_adding(*programs):
        for name in programs:
            (tmp_path / name).write_text('#!/bin/sh\necho "$*"\n')
            (tmp_path / name).chmod(0o755)
        return subprocess.run(
            [ROOT / ".ci/install"], env={"PATH": tmp_path}, capture_output=True, text=True, check=False
        )

    failed = install_after_adding("npm")
    assert failed.returncode == 1
    assert "The tests need chromium-headless-shell nodejs softhsm2," in failed.stderr
    done = install_after_adding("apt-get")
    assert (done.returncode, done.stdout.split()[-3:]) == (0, ["chromium-headless-shell", "nodejs", "softhsm2"])
    done = install_after_adding("chromium-headless-shell", "node", "softhsm2-util")
    assert (done.returncode, done.stdout) == (0, "")


def test_outside_ci_the_run_continues_until_every_part_has_passed(checkout):
    done, everything = run_ci(checkout)
    assert done.returncode == 0

    done, ran = run_ci(checkout, FAIL=FIRST_PART, INTERRUPT=everything[3])
    assert (done.returncode, ran) == (130, everything[:4])
    assert run_ci(checkout, CI="true")[1] == everything
    done, ran = run_ci(checkout)
    assert (done.returncode, ran) == (0, [FIRST_PART, *everything[3:]])
    assert run_ci(checkout, FAIL=FIRST_PART)[1] == everything

    (checkout / "notes.txt").write_text("edited")
    assert run_ci(checkout)[1] == everything
