"""Model files that a released version saved with a proof still verify, and only with their own weights."""

from __future__ import annotations

import json
import shutil
import tarfile
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner, Result
from release_variants import folders_since
from safetensors import safe_open
from safetensors.numpy import load_file, save_file

from fabric_fl.cli import main

FILES = [
    pytest.param(version.name, name, model, id=f"{version.name}-{name}")
    for version in folders_since("84b5dc81")
    for name, model in json.loads((version / "model-files.json").read_text()).items()
]


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory) -> Path:
    """A folder with each version's files in a folder of its name."""
    folder = tmp_path_factory.mktemp("released")
    for path in Path(__file__).parent.glob("*/model-files.tar.xz"):
        with tarfile.open(path) as archive:
            archive.extractall(folder / path.parent.name, filter="data")
    return folder


def verify(*arguments: str | Path) -> Result:
    return CliRunner().invoke(main, ["models", "verify", *map(str, arguments)])


@pytest.mark.parametrize(("version", "name", "model"), FILES)
def test_a_model_file_verifies_with_and_without_the_members_roots(unpacked, version, name, model):
    file = unpacked / version / name

    plain = verify(file)
    trusted = verify(file, "--roots", file.with_name("roots"), "--task", model["task"], "--format", "json")

    assert (plain.exit_code, trusted.exit_code) == (0, 0), (plain.output, trusted.output)
    assert "holds" in plain.stdout
    assert json.loads(trusted.stdout)["digest"] == model["digest"]


def test_a_model_file_with_another_weight_is_rejected(unpacked, tmp_path):
    file = shutil.copy(unpacked / "84b5dc81" / "torch.safetensors", tmp_path)
    with safe_open(file, "np") as opened:
        label, arrays = opened.metadata(), load_file(file)

    save_file(arrays, file, label)
    unchanged = verify(file)
    save_file(arrays | {"head.bias": np.nextafter(arrays["head.bias"], np.float32(9))}, file, label)

    assert (unchanged.exit_code, verify(file).exit_code) == (0, 1)
