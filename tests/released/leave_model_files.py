"""Write small model files with proof, in each way that a version can, and the root certificates that they need.

    python tests/released/leave_model_files.py tests/released/VERSION

runs it with the version on PYTHONPATH, which needs Keras 2 and PyTorch. All records are made up.
"""

from __future__ import annotations

import json
import shutil
import sys
import tempfile
from pathlib import Path

import numpy as np
from leave import pack
from leave_own_code import NAMES, create, register, train
from leave_unfinished import command

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.testing import Network

SAVED = {
    "guard-corrected": (".npz", ".safetensors"),
    "masked": (".safetensors",),
    "client": (".npz",),
    "keras": (".npz",),
    "torch": (".npz", ".safetensors"),
}
"""The formats in which `result.save` writes the last model of each task with own code."""
MANY_ARRAYS = {f"{'layer' * 30}{place}": np.zeros(1, np.float32) for place in range(500)}
"""A model whose proof is too long for an archive's comment."""


def write_models(home: Path, files: Path) -> dict[str, dict]:
    """Write the model files, and return the task, number and digest of each by its name."""
    written = {}
    for task, suffixes in SAVED.items():
        create(home, task)
        result = train(home, task)
        for suffix in suffixes:
            written[result.save(files / f"{task}{suffix}").name] = result.committed
    for task, suffix in ("keras", ".npz"), ("torch", ".safetensors"):
        exported = files / f"{task}-exported{suffix}"
        command(home, "models", "export", task, "--number", "4", "--out", str(exported))
        written[exported.name] = written[f"{task}{suffix}"]
    with fl.connect(home / "org1") as me:
        initial = {"described.flmodel": describe_mlp([2, 1]), "many-arrays.npz": fl.weights_of(MANY_ARRAYS)}
        for name, model in initial.items():
            written[name] = me.latest(me.create_task(Path(name).stem, model).id)
            me.save(written[name], files / name)
    return {name: {"task": it.task.id, "number": it.number, "digest": it.digest} for name, it in written.items()}


def leave(folder: Path) -> None:
    """Write ``model-files.tar.xz`` and ``model-files.json`` into a folder."""
    with tempfile.TemporaryDirectory() as temporary:
        home, files = Path(temporary, "home"), Path(temporary, "files")
        (files / "roots").mkdir(parents=True)
        with Network(len(NAMES), directory=home, command=None):
            register(home)
            expected = write_models(home, files)
        for number, name in enumerate(NAMES, 1):
            (root,) = (home / f"org{number}" / "msp" / "cacerts").iterdir()
            shutil.copy(root, files / "roots" / f"{name}.pem")
        pack(files, folder / "model-files.tar.xz")
        (folder / "model-files.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    leave(Path(sys.argv[1]))
