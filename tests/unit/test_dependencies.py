"""What the distributions declare, and how `python -m fabric_fl.extras` installs it.

tests/integration/test_packaging.py runs the real installers, and the lowest versions.
"""

import ast
import re
import subprocess
import sys
import tomllib
import zipfile
from importlib import metadata
from pathlib import Path

import pytest
from click.testing import CliRunner
from packaging.requirements import Requirement

from fabric_fl import extras
from fabric_fl.extras import EXTRAS, LISTS, pip_calls, requirements
from fabric_fl.extras import __main__ as command
from hlf.osutil.pip_hint import package_argv

ROOT = Path(__file__).parents[2]
OURS = {"fabric_fl", "fl_chaincode", "fl_device", "hlf"}
DISTRIBUTIONS = {
    "fabric_protos": "hyperledger-fabric-protos",
    "google.protobuf": "protobuf",
    "google.rpc": "googleapis-common-protos",
    "grpc": "grpcio",
    "hfc": "fabric-sdk-py",
    "pkcs11": "python-pkcs11",
    "sklearn": "scikit-learn",
    "yaml": "pyyaml",
}
"""The packages that are not installed under their own name."""
BROUGHT_BY_USERS = {"jax", "keras", "onnx", "peft"}
"""Libraries of users' models. We import them only inside functions, and an error says how to install one."""


def project(folder="."):
    return tomllib.loads((ROOT / folder / "pyproject.toml").read_text())["project"]


def names(lines):
    return {re.match(r"[\w-]+", line)[0].lower() for line in lines if not line.startswith("#")}


def imported(file):
    """Yield the distribution of each import from outside, and whether it happens when the file is loaded."""
    tree = ast.parse(file.read_text())
    for node in ast.walk(tree):
        match node:
            case ast.Import():
                modules = [alias.name for alias in node.names]
            case ast.ImportFrom(level=0):
                modules = [f"{node.module}.{alias.name}" for alias in node.names]
            case ast.Call(ast.Name("import_module") | ast.Attribute(attr="import_module"), [ast.Constant(str(module))]):
                modules = [module]
            case _:
                continue
        for module in modules:
            package = re.match(r"(google\.)?\w+", module)[0]
            if package not in OURS | sys.stdlib_module_names | {"compression"}:  # new in Python 3.14
                yield DISTRIBUTIONS.get(package, package.replace("_", "-")), node in tree.body


@pytest.mark.text
@pytest.mark.parametrize(
    ("folder", "packages"),
    [
        (".", ("fabric_fl", "hlf", "chaincode/fl_chaincode", "device/fl_device")),
        ("hlf", ("hlf",)),
        ("chaincode", ("chaincode/fl_chaincode", "hlf/chaincode")),
        ("device", ("device/fl_device",)),
    ],
)
def test_each_distribution_declares_every_package_that_it_imports(folder, packages):
    own = project(folder)
    declared = names(own["dependencies"]).union(*map(names, own.get("optional-dependencies", {}).values()))
    if folder == "hlf":
        declared |= names(LISTS["ca"].read_text().splitlines())
    files = [file for package in packages for file in (ROOT / package).rglob("*.py")]

    def is_allowed(name, is_eager, file):
        return (
            name in declared
            or (folder == "." and name in BROUGHT_BY_USERS and not is_eager)
            or (name == "pytest" and file.name == "pytest_plugin.py")
            # These modules adjust TensorFlow, and with it the libraries that it has loaded.
            or (name in ("absl", "wrapt") and "tff" in file.relative_to(ROOT).as_posix() and not is_eager)
        )

    assert files
    assert {
        (name, file) for file in files for name, eager in imported(file) if not is_allowed(name, eager, file)
    } == set()


@pytest.mark.parametrize("folder", ["chaincode", "hlf"])
def test_the_parts_accept_no_versions_below_those_that_are_tested(folder):
    assert set(project(folder)["dependencies"]) <= set(project()["dependencies"])


def test_the_command_and_the_manual_have_every_extra():
    rows = re.findall(r"^\| `(\w+)` \|", (ROOT / "docs/start/installing.md").read_text(), re.MULTILINE)

    assert set(EXTRAS) == set(rows) == set(project()["optional-dependencies"])


def test_a_checkout_that_is_not_installed_reads_its_requirements_from_its_file(monkeypatch):
    def not_installed(name):
        raise metadata.PackageNotFoundError(name)

    monkeypatch.setattr(metadata, "requires", not_installed)

    assert requirements() == project()["dependencies"]
    assert names(requirements("tff")) == {"tensorflow", "tensorflow-federated"}


@pytest.mark.parametrize("extra", ["examples", "notebook"])
@pytest.mark.parametrize(("python", "is_allowed"), [("3.11", False), ("3.12", True), ("3.15", True)])
def test_only_the_python_of_tensorflow_federated_holds_pandas_back(extra, python, is_allowed):
    wanted = [each for each in map(Requirement, requirements(extra)) if each.name == "pandas"]
    limits = [each.specifier for each in wanted if not each.marker or each.marker.evaluate({"python_version": python})]

    assert limits
    assert all("3.1.2" in limit for limit in limits) is is_allowed


@pytest.fixture
def installed(monkeypatch):
    """The packages of an environment with pip, on the platform of TensorFlow Federated."""
    packages = set()
    monkeypatch.setattr(extras, "_is_installed", packages.__contains__)
    monkeypatch.setattr(extras, "installed_build", lambda: next(iter(packages & {"tensorflow-cpu"}), None))
    monkeypatch.setattr("hlf.osutil.pip_hint.has_pip", lambda: True)
    monkeypatch.setattr(extras, "has_pip", lambda: True)
    monkeypatch.setattr(extras, "tff_platform_problem", lambda: "")
    return packages


def arguments(*asked):
    return [call[call.index("install") + 1 :] for call in pip_calls(asked)]


def test_extras_are_resolved_together_with_our_own_requirements(installed):
    (call,) = arguments("flower", "web")

    assert set(call) == {*requirements(), *requirements("flower"), *requirements("web")}
    assert {"flwr", "fastapi", "hyperledger-fabric-protos"} <= names(call)


def test_an_earlier_extra_is_kept_working_in_the_version_that_it_has(installed):
    installed.update({"flwr", "torch"})

    listed, resolved = arguments("ca")

    assert listed == ("--no-deps", "-r", str(LISTS["ca"]))
    assert set(resolved) == {"--no-warn-conflicts", "flwr", "torch", *requirements()}


def test_beside_tensorflow_federated_other_extras_keep_to_its_versions(installed):
    resolved = ("--no-warn-conflicts", *requirements("s3"), "-c", str(LISTS["tff"]))

    assert arguments("s3", "tff") == [("--no-deps", "-r", str(LISTS["tff"])), resolved]
    installed.update({"tensorflow", "tensorflow-federated"})
    assert arguments("s3") == [resolved]


@pytest.mark.parametrize(
    ("asked", "present", "first"),
    [
        ("tensorflow", (), "tensorflow"),
        ("tensorflow", ["tensorflow-cpu"], "tensorflow-cpu"),
        ("s3", ["tensorflow-cpu"], "tensorflow-cpu"),
    ],
)
def test_beside_a_current_tensorflow_no_call_names_the_package_that_pins_protobuf(installed, asked, present, first):
    installed.update(present)

    ((option, *packages),) = arguments(asked)

    assert (option, packages[0]) == ("--no-warn-conflicts", first)
    assert names(requirements()) - names(packages) == {"hyperledger-fabric-protos"}


def run(monkeypatch, asked, status=0):
    """Run the command with an installer that only ends with `status`; return its last error and its number of calls."""
    calls = []
    monkeypatch.setattr(command.subprocess, "call", lambda call: calls.append(call) or status)
    result = CliRunner().invoke(command.main, asked)
    assert result.exit_code == 1
    return result.stderr.partition("Error: ")[2], len(calls)


@pytest.mark.parametrize(
    ("asked", "present"),
    [("flower tff", ()), ("flower", ("tensorflow", "tensorflow-federated")), ("tff", ("flwr", "packaging"))],
)
def test_flower_beside_tensorflow_federated_is_refused_before_anything_changes(installed, monkeypatch, asked, present):
    installed.update(present)

    error, calls = run(monkeypatch, asked)

    assert "Give each a separate environment" in error
    assert calls == 0


def test_a_current_tensorflow_beside_tensorflow_federated_is_refused_before_anything_changes(installed, monkeypatch):
    installed.update({"tensorflow", "tensorflow-federated"})

    assert run(monkeypatch, "tensorflow") == (
        "TensorFlow Federated needs TensorFlow 2.14. Give a current TensorFlow a separate environment.\n",
        0,
    )


def test_tensorflow_federated_on_another_platform_is_refused_before_anything_changes(monkeypatch):
    monkeypatch.setattr("platform.machine", lambda: "aarch64")

    error, calls = run(monkeypatch, "web tff")

    assert error.startswith("TensorFlow Federated runs on Linux x86-64 with Python 3.11 only, and this is ")
    assert calls == 0


def test_the_command_ends_at_the_first_call_that_fails(installed, monkeypatch):
    error, calls = run(monkeypatch, "ca web", status=2)

    assert error.startswith("The installation failed")
    assert calls == 1


def test_the_command_fails_if_an_installed_extra_cannot_be_imported(installed, monkeypatch, tmp_path):
    (tmp_path / "polars.py").write_text("raise ImportError('built for another processor')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))

    error, _ = run(monkeypatch, "polars")

    assert "ImportError: built for another processor\nInstall fabric-fl and these extras into a new" in error


def test_uv_ignores_the_overrides_of_the_project_in_whose_folder_it_is_called(tmp_path, monkeypatch):
    for version in "12":
        with zipfile.ZipFile(tmp_path / f"part-{version}-py3-none-any.whl", "w") as wheel:
            wheel.writestr(
                f"part-{version}.dist-info/METADATA", f"Metadata-Version: 2.1\nName: part\nVersion: {version}"
            )
    (tmp_path / "pyproject.toml").write_text('[tool.uv]\noverride-dependencies = ["part<2"]\n')
    monkeypatch.setattr("hlf.osutil.pip_hint.has_pip", lambda: False)
    uv, *arguments = package_argv("part>=2", "--dry-run", "--no-index", "--find-links", str(tmp_path))

    done = subprocess.run(
        [Path(sys.executable).with_name(uv), *arguments], cwd=tmp_path, capture_output=True, check=True
    )

    assert b"+ part==2" in done.stderr
