"""Keras 3 on its default backend. TensorFlow gets a separate environment, because Keras imports it if it is there."""

import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TENSORFLOW = ("tensorflow==2.20.*", "numpy<2.5")  # It cannot be imported with numpy 2.6.


@pytest.mark.release
@pytest.mark.timeout(3000)
def test_the_checks_of_keras_hold_on_tensorflow(tmp_path):
    uv, python = [ROOT / ".venv/bin/uv", "--quiet", "--no-config"], tmp_path / "venv/bin/python"
    locked = [
        f"{name}=={version(name)}" for name in ("keras", "hypothesis", "pytest", "pytest-timeout", "pytest-xdist")
    ]
    subprocess.run([*uv, "venv", "--python", sys.executable, tmp_path / "venv"], check=True)
    subprocess.run([*uv, "pip", "install", "--python", python, *TENSORFLOW, *locked, "--editable", ROOT], check=True)

    tests = [python, "-m", "pytest", "-q", "-W", "default", "tests/support/keras_on_tensorflow.py"]

    assert subprocess.run(tests, cwd=ROOT, check=False).returncode == 0
