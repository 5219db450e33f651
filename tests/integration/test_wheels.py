"""The wheels: the full distribution, hlf on its own, and the contract on its own."""

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

import hlf

ROOT = Path(__file__).parents[2]
UV = Path(sys.executable).with_name("uv")


@pytest.fixture(scope="module")
def wheels(tmp_path_factory):
    """Return the files of each distribution's wheel by their names."""
    folder = tmp_path_factory.mktemp("wheels")
    contents = {}
    for part in (".", "hlf", "chaincode"):
        options = ["--offline", "--wheel", "--python", sys.executable, "--out-dir", folder / part]
        command = [UV, "build", *options, ROOT / part]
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
    assert {name: text for name, text in wheels["."].items() if name.startswith("hlf/")} == kit
    part = {name: text for name, text in wheels["chaincode"].items() if name.startswith("hlf/")}
    needed = ("hlf/__init__.py", "hlf/chaincode/")
    assert part == {name: text for name, text in kit.items() if name.startswith(needed)}


def test_a_checkout_imports_hlf_from_its_own_folder():
    assert Path(hlf.__file__).parent == ROOT / "hlf"


def test_the_contracts_server_needs_only_its_own_wheel(wheels, tmp_path):
    for name, text in wheels["chaincode"].items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(text)
    program = (
        "import sys\n"
        "pythons = (sys.prefix, sys.base_prefix)\n"  # Both can be within the checkout.
        "own = [place for place in sys.path if place.startswith(sys.argv[2]) and not place.startswith(pythons)]\n"
        "sys.path = [sys.argv[1], *(place for place in sys.path if place not in own)]\n"
        "import hlf, fl_chaincode.server\n"
        "print(hlf.__file__.startswith(sys.argv[1]), 'fabric_fl' in sys.modules)"
    )

    command = [sys.executable, "-c", program, str(tmp_path), str(ROOT)]
    shown = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout

    assert shown.split() == ["True", "False"]
