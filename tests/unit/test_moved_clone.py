"""`make` in a clone that was moved or copied with its environment."""

import os
import shutil
import subprocess
import venv
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture
def clone(tmp_path):
    clone = tmp_path / "a clone"
    venv.create(clone / ".venv", symlinks=True)
    for name in ("Makefile", "pyproject.toml", "chaincode/pyproject.toml", "device/pyproject.toml", "uv.lock"):
        (clone / name).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / name, clone / name)
    (clone / ".venv/bin/fabric-fl").write_text(f"#!{clone}/.venv/bin/python\n")
    (clone / ".venv/bin/fabric-fl").chmod(0o755)
    (clone / ".venv/.synced-runtime").touch()
    (clone / ".venv/.synced").touch()
    return clone


def make(folder, *words):
    variables = {"PATH": os.environ["PATH"]}
    return subprocess.run(["make", *words], cwd=folder, env=variables, capture_output=True, text=True, check=False)


def test_make_installs_again_after_a_copy_or_a_move_but_not_behind_a_link(clone, tmp_path):
    def installs(folder):
        done = make(folder, ".venv/.synced", "PYTHON=no-such-python")  # The installation ends at its first step.
        return "found no Python" in done.stderr

    assert not installs(clone)
    assert installs(shutil.copytree(clone, tmp_path / "copy", symlinks=True))
    moved = clone.rename(tmp_path / "moved")
    clone.symlink_to(moved)
    assert not installs(moved)
    clone.unlink()
    assert installs(moved)


def test_a_moved_clone_can_be_cleaned(clone, tmp_path):
    moved = clone.rename(tmp_path / "moved")

    assert make(moved, "clean").returncode == 0
    assert not (moved / ".venv").exists()
