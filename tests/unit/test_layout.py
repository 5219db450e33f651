"""Consistency of the repository: versions, the Makefile, CI, links in the docs, and imports."""

import ast
import importlib.util
import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from library_counts import libraries_of
from locked_extras import listed
from source_statements import statements

import fabric_fl
from fabric_fl.extras import LISTS

ROOT = Path(__file__).parents[2]
# make tells its children that it is their parent, and they print more then; these tests may run under `make test`
BY_HAND = {name: value for name, value in os.environ.items() if not name.startswith(("MAKE", "MFLAGS"))}
PACKAGES = ("fabric_fl", "fl_chaincode", "hlf", "fl_device")
OURS = ("fabric_fl", "hlf", "chaincode", "device", "network", "examples", "bench", "docs", "tests")


def project(path: str = "pyproject.toml") -> dict:
    return tomllib.loads((ROOT / path).read_text())


def requirement_lines(path: Path) -> list[str]:
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


def test_the_shipped_overrides_are_those_that_the_lock_file_was_made_with():
    declared = project()["tool"]["uv"]["override-dependencies"]

    assert requirement_lines(ROOT / "overrides.txt") == declared
    assert len(declared) == len(tomllib.loads((ROOT / "uv.lock").read_text())["manifest"]["overrides"])


@pytest.mark.parametrize("extra", LISTS)
def test_the_extras_are_installed_as_the_lock_file_has_them(extra):
    assert LISTS[extra].read_text() == listed(extra), "python tests/support/locked_extras.py writes them anew"


@pytest.mark.parametrize("part", ["chaincode", "device", "hlf"])
def test_all_distributions_have_one_version_and_the_sdk_needs_what_its_parts_need(part):
    sdk, own = project()["project"], project(f"{part}/pyproject.toml")["project"]

    assert sdk["version"] == own["version"] == fabric_fl.__version__
    needs, has = (set(re.findall(r"[\w-]+(?=>=)", " ".join(project_["dependencies"]))) for project_ in (own, sdk))
    assert needs
    assert needs <= has
    assert own.get("scripts", {}).items() <= sdk["scripts"].items()


def test_a_clone_on_windows_has_the_same_bytes(tmp_path):
    files = {"rule.py": b"a = 1\n", "table.csv": b"a,b\r\n1,2\r\n"}
    for name, content in (files | {".gitattributes": (ROOT / ".gitattributes").read_bytes()}).items():
        (tmp_path / name).write_bytes(content)

    for words in ("init --quiet", "add .", "checkout-index --all --prefix=clone/"):
        subprocess.run(["git", "-c", "core.autocrlf=true", *words.split()], cwd=tmp_path, check=True)

    assert {name: (tmp_path / "clone" / name).read_bytes() for name in files} == files


def test_make_help_lists_every_target():
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)) - {"quick-tests"}

    shown = subprocess.run(["make"], cwd=ROOT, env=BY_HAND, capture_output=True, text=True, check=True).stdout

    listed = re.findall(r"^  make (\S+) ", shown, re.MULTILINE)
    assert set(listed) == targets - {"demo-masked"}
    assert listed[:4] == ["demo", "network-up", "network-down", "test"]


@pytest.mark.parametrize("target", ["test", "test-rest", "test-libraries", "test-oldest-flower", "test-core"])
def test_each_target_of_continuous_integration_passes_its_options_to_pytest(target):
    variables = BY_HAND | {"TEST_OPTIONS": "--only-accepted-skips"}

    shown = subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, env=variables, text=True)

    (command,) = (line for line in shown.splitlines() if "-m pytest" in line)
    assert "--only-accepted-skips" in command.split()


def test_every_file_with_tests_of_a_library_is_collected_and_counted():
    files = [
        file for file in (ROOT / "tests/libraries").glob("*.py") if re.search(r"def test_|class Test", file.read_text())
    ]

    wrong = [file.name for file in files if not (file.stem.endswith("_cases") and libraries_of(file))]

    assert files
    assert wrong == [], "name it after its library, like own_torch_cases.py"


def test_the_lock_file_of_the_libraries_follows_the_projects():
    """Another mypy reports other errors, and `file_by_file.py` depends on private parts of Hypothesis."""
    ours, theirs = (
        {each["name"]: each for each in project(f"{folder}/uv.lock")["package"]} for folder in (".", "tests/libraries")
    )
    remedy = "set the versions in tests/libraries/pyproject.toml, and run uv lock --project tests/libraries"

    for name in ("fabric-fl", "hypothesis", "mypy", "pytest"):
        assert theirs[name]["version"] == ours[name]["version"], remedy
    assert theirs["fabric-fl"]["metadata"]["requires-dist"] == ours["fabric-fl"]["metadata"]["requires-dist"], remedy


@pytest.mark.text
def test_pytorch_is_called_so_that_mypy_checks_the_call():
    """mypy cannot know which module `pytorch()` returns."""
    files = [
        file
        for file in (ROOT / "fabric_fl").rglob("*.py")
        if re.search(r"pytorch\(\)\.|= pytorch\(\)", file.read_text())
    ]

    assert files == [], "use `from fabric_fl.learning.torch.runtime import torch`"


def test_no_two_files_of_tests_have_the_same_name():
    """One process cannot import both, and which files share a process differs from run to run."""
    names = [path.name for path in (ROOT / "tests").rglob("test_*.py") if "node_modules" not in path.parts]

    assert sorted(name for name in set(names) if names.count(name) > 1) == []


def make_with(pythons, target, folder):
    """Run make where the only Pythons are these, by name and minor version, and none has ensurepip, as on Ubuntu."""
    for name, minor in pythons.items():
        start = f"import sys; sys.version_info = (3, {minor}, 0); sys.modules.update(ensurepip=None)"
        (folder / name).write_text(f'#!/bin/sh\nexec "{sys.executable}" -S -c "{start}; $2"\n')
        (folder / name).chmod(0o755)
    command = [shutil.which("make"), "--silent", target, f"VENV={folder / 'venv'}"]
    variables = {"PATH": str(folder), "HOME": str(folder)}
    return subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("pythons", "chosen"),
    [
        ({"python3": 13, "python3.13": 13, "python3.11": 11}, "python3.11"),
        ({"python3": 9, "python3.12": 12}, "python3.12"),
        ({"python3.12": 12, "python3.13": 13, "python3.14": 14, "python3.15": 15}, "python3.15"),
        ({"python3": 15}, "python3"),
    ],
)
def test_make_takes_python_3_11_or_else_a_newer_one(pythons, chosen, tmp_path):
    assert make_with(pythons, "python", tmp_path).stdout == f"{tmp_path / chosen}\n"


def test_the_projects_python_version_does_not_change_which_python_3_11_make_gets_from_pyenv(tmp_path):
    """In a folder whose .python-version names another version, pyenv's shim starts the system's Python."""
    shim = tmp_path / "shims/python3.11"
    shim.parent.mkdir()
    shim.write_text(f'#!/bin/sh\n[ -e .python-version ] && echo /system/python3.11 || exec "{sys.executable}" "$@"\n')
    shim.chmod(0o755)
    variables = {"PATH": str(shim.parent), "PYENV_ROOT": str(tmp_path)}

    chosen = subprocess.check_output([shutil.which("make"), "--silent", "python"], cwd=ROOT, env=variables, text=True)

    assert chosen == f"{sys.executable}\n"


@pytest.mark.parametrize(
    ("minor", "remedy"), [(9, "brew install python@3.11"), (12, "`sudo apt install python3.12-venv`")]
)
def test_make_demo_names_what_to_install_if_python_cannot_serve(minor, remedy, tmp_path):
    done = make_with({"python3": minor}, "demo", tmp_path)

    sentence, *makes_own = done.stderr.splitlines()
    assert remedy in sentence
    assert all(": *** " in line for line in makes_own)
    assert done.returncode == 2
    assert not (tmp_path / "venv").exists()


@pytest.mark.text
def test_nothing_but_the_lock_files_names_a_package_registry():
    hosts = re.compile("|".join((r"pypi\.org", r"pythonhosted\.", r"registry\.npmjs", r"proxy\.golang")))
    files = [
        ROOT / "Makefile",
        ROOT / "pyproject.toml",
        ROOT / "README.md",
        ROOT / "overrides.txt",
        ROOT / ".ci" / "run",
    ]
    for folder in OURS:
        files += [path for path in (ROOT / folder).rglob("*") if path.is_file() and "node_modules" not in path.parts]
    naming = [
        path
        for path in files
        if path not in (Path(__file__), ROOT / "tests/libraries/uv.lock")
        and hosts.search(path.read_text(errors="ignore"))
    ]

    assert len(files) > 50
    assert naming == []


def test_importing_the_sdk_or_asking_for_help_loads_nothing_heavy():
    heavy = {"tensorflow", "tensorflow_federated", "numpy", "grpc", "yaml", "hfc", "supervisor"}
    program = "import sys, fabric_fl, fabric_fl.cli; print(*sys.modules)"

    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()

    assert "fabric_fl.cli" in loaded
    assert heavy & set(loaded) == set()


PAGES = [*sorted(ROOT.glob("*.md")), ROOT / "tests/README.md", *sorted((ROOT / "docs").rglob("*.md"))]


def headings(page):
    """Return the anchors of a page's headings, as GitHub makes them."""
    text = re.sub(r"^ *```.*?^ *```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
    names = [re.sub(r"\[(.*?)\]\(.*?\)", r"\1", name) for name in re.findall(r"^#+ (.*)$", text, re.MULTILINE)]
    return {re.sub(r"[^\w -]", "", name.lower()).replace(" ", "-") for name in names}


@pytest.mark.text
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_every_heading_to_which_a_page_links_is_there(page):
    links = re.findall(r"\]\((?!https?:)([^)#]*)#([^)]+)\)", page.read_text())
    missing = [(file, name) for file, name in links if name not in headings(page.parent / file if file else page)]

    assert missing == []


@pytest.mark.text
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_every_file_that_a_page_names_is_there(page):
    text = re.sub(r"^```.*?^```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
    links = [page.parent / link for link in re.findall(r"\]\((?!https?:|#)([^)#]+)", text)]
    named = re.findall(rf"`((?:deploy|{'|'.join(OURS)})/[\w./*-]+)", text)
    named += [f"chaincode/fl_chaincode/**/{name}.py" for name in re.findall(r"\[`(\w+)`\](?!\()", text)]

    missing = [str(path) for path in links if not path.exists()]
    missing += [name for name in named if not any(ROOT.glob(name.rstrip("/")))]

    assert missing == []


@pytest.mark.text
@pytest.mark.parametrize("page", ["CONTRIBUTING.md", "tests/README.md", "docs/extend/architecture.md"])
def test_every_source_file_that_a_page_names_without_its_whole_path_is_there(page):
    files = [file.as_posix() for folder in (*OURS, "deploy") for file in (ROOT / folder).rglob("*.py")]
    named = re.findall(r"`([\w/]+\.py)`", (ROOT / page).read_text())

    assert named
    assert [name for name in named if not any(file.endswith(f"/{name}") for file in files)] == []


def test_every_name_that_tests_and_benchmarks_import_exists():
    """Many of them run only with Fabric's binaries, and would reveal a moved name much later."""
    for folder in ("tests", "bench", "examples"):
        for file in {*(ROOT / folder).rglob("*.py")} - {*ROOT.glob("tests/libraries/flower_*")}:  # These need flwr.
            for node in statements(ast.parse(file.read_text())):
                ours = isinstance(node, ast.ImportFrom) and (node.module or "").split(".")[0] in PACKAGES
                for name in node.names if ours else ():
                    module = importlib.import_module(node.module)
                    exists = hasattr(module, name.name) or importlib.util.find_spec(f"{node.module}.{name.name}")
                    assert exists, f"{file}, line {node.lineno}: {node.module} has no {name.name}"
