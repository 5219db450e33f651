"""The wheels: the full distribution, hlf on its own, and the contract on its own."""

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

import hlf
from fabric_fl._moved import MOVED

ROOT = Path(__file__).parents[2]
UV = Path(sys.executable).with_name("uv")


@pytest.fixture(scope="module")
def wheels(tmp_path_factory):
    """Return the files of each distribution's wheel by their names."""
    folder = tmp_path_factory.mktemp("wheels")
    contents = {}
    for part in (".", "hlf", "chaincode"):
        command = [UV, "build", "--offline", "--wheel", "--out-dir", folder / part, ROOT / part]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if "hatchling" in done.stderr and "network" in done.stderr:
            pytest.skip("uv's cache does not have hatchling")
        assert done.returncode == 0, done.stderr
        (wheel,) = (folder / part).glob("*.whl")
        with zipfile.ZipFile(wheel) as archive:
            contents[part] = {name: archive.read(name) for name in archive.namelist() if ".dist-info/" not in name}
    return contents


def test_hlf_is_identical_in_every_wheel(wheels):
    kit = wheels["hlf"]

    assert len(kit) > 100
    assert all(name.startswith("hlf/") for name in kit)
    assert {name: text for name, text in wheels["."].items() if name.startswith("hlf/") and name[-4:] != ".pyi"} == kit
    part = {name: text for name, text in wheels["chaincode"].items() if name.startswith("hlf/")}
    needed = ("hlf/__init__.py", "hlf/_moved.py", "hlf/import_aliases.py", "hlf/chaincode/")
    assert part == {name: text for name, text in kit.items() if name.startswith(needed)}


def test_a_checkout_imports_hlf_from_its_own_folder():
    assert Path(hlf.__file__).parent == ROOT / "hlf"


def test_the_contracts_wheel_provides_fabric_ccaas_as_an_alias_of_hlf_chaincode(wheels, tmp_path):
    for name, text in wheels["chaincode"].items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(text)
    program = (
        "import sys\n"
        "pythons = (sys.prefix, sys.base_prefix)\n"  # Both can be within the checkout.
        "own = [place for place in sys.path if place.startswith(sys.argv[2]) and not place.startswith(pythons)]\n"
        "sys.path = [sys.argv[1], *(place for place in sys.path if place not in own)]\n"
        "import fabric_ccaas.transaction, hlf.chaincode.transaction, fl_chaincode.server\n"
        "from fabric_ccaas import Stub\n"
        "print(hlf.__file__.startswith(sys.argv[1]), 'fabric_fl' in sys.modules, Stub is hlf.chaincode.Stub,\n"
        "      fabric_ccaas.transaction is hlf.chaincode.transaction)"
    )

    command = [sys.executable, "-c", program, str(tmp_path), str(ROOT)]
    shown = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout

    assert shown.split() == ["True", "False", "True", "True"]


def test_type_checkers_find_the_earlier_path_of_every_module(wheels, tmp_path):
    for name, text in wheels["."].items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(text)
    stubs = {name for name in wheels["."] if name.endswith(".pyi")}
    assert all(
        f"{old.replace('.', '/')}.pyi" in stubs or f"{old.replace('.', '/')}/__init__.pyi" in stubs for old in MOVED
    )
    program = tmp_path / "program.py"
    program.write_text(
        "from fabric_fl.fabric.profile import ConnectionProfile\n"
        "from fabric_fl.gateway import connect\n"
        "from fabric_fl.task_status import TaskStatus\n"
        "from fabric_fl.explain.marks import Worth\n"
        "from fl_chaincode.kinds import KINDS\n"
        "from hlf.machine.strictyaml import Field\n"
        "from fabric_ccaas import Response\n"
        "reveal_type(ConnectionProfile.load)\n"
        "with connect(3) as gateway:\n"
        "    reveal_type(gateway)\n"
    )

    only_the_wheel = ("--config-file=", "--no-site-packages", "--ignore-missing-imports", "--follow-imports=silent")
    command = [sys.executable, "-m", "mypy", "--strict", *only_the_wheel, program.name]
    environment = {"MYPYPATH": str(tmp_path), "MYPY_CACHE_DIR": str(tmp_path / "cache")}
    shown = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False).stdout

    mistakes = [line for line in shown.splitlines() if line.startswith("program.py") and ": error:" in line]
    assert len(mistakes) == 1, shown
    assert 'Argument 1 to "connect" has incompatible type "int"' in mistakes[0]
    assert 'Revealed type is "hlf.gateway.gateway.Gateway"' in shown
