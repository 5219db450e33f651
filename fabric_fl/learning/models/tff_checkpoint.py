"""Save a task's model as a checkpoint that TensorFlow Federated's `FileProgramStateManager` can load."""

from __future__ import annotations

import asyncio
import os
import sys
from importlib import import_module
from pathlib import Path

from fabric_fl.aggregation import ModelBlob, StateBlob
from fabric_fl.learning.errors import LearningError
from fabric_fl.learning.models.export import learning_process, learning_process_state, require_keras
from fabric_fl.learning.tff.runtime import libraries
from fl_chaincode.records import Task

_SWITCH = "WRAPT_DISABLE_EXTENSIONS"


def save_program_state(folder: Path, task: Task, number: int, model: ModelBlob, state: StateBlob | None) -> Path:
    """Save a committed model as a TensorFlow Federated (TFF) checkpoint, from which plain TFF can continue training.

    The checkpoint holds the weights and the server optimizer's state, and its version number is `number`. Loading it
    needs only TFF's `FileProgramStateManager`, and a learning process with the same model and kind of server optimizer.

    Args:
        folder: The folder to write to. It must be new or empty, so that this checkpoint is the newest in it.
        task: The task's record.
        number: The model's number in its task, 0 for the initial one.
        model: The weights.
        state: The server optimizer's state; None before the first round.

    Returns:
        The checkpoint's path, `folder/program_state_<number>`.

    Raises:
        ModelError: The task's model is not a Keras model.
        LearningError: The folder is not empty, or this process has already imported `wrapt` with its C extension, with
            which TensorFlow cannot save the checkpoint.
    """
    require_keras(task)
    _require_new_or_empty_folder(folder)
    _require_savable()
    process = learning_process(task)
    process_state = learning_process_state(task, process, model, state)
    manager = libraries().tff.program.FileProgramStateManager(folder)
    asyncio.run(manager.save(process_state, number))
    return folder / f"program_state_{number}"


def _require_new_or_empty_folder(folder: Path) -> None:
    if folder.exists() and not (folder.is_dir() and not any(folder.iterdir())):
        raise LearningError(
            f"{folder} already exists and is not an empty folder",
            code="FL-EXPORT-EXISTS",
            remedy="Name a new folder; a program that loads the newest state in it must find the exported one.",
        )


def _require_savable() -> None:
    """Import `wrapt` without its C extension, so that TensorFlow 2.14 can save a TensorFlow Federated checkpoint.

    Raise LearningError if the extension is already loaded. TensorFlow wraps dictionaries in `wrapt` proxies, which
    `typing_extensions` examines with `inspect.getattr_static`. That fails on the C proxies, but not on the Python ones.

    `wrapt` reads WRAPT_DISABLE_EXTENSIONS only while it is imported, so the variable is set just for that moment, and
    child processes do not inherit it. Loading a checkpoint needs none of this.
    """
    if "wrapt" not in sys.modules:
        before = os.environ.get(_SWITCH)
        os.environ[_SWITCH] = "1"
        try:
            import_module("wrapt")
        finally:
            if before is None:
                del os.environ[_SWITCH]
            else:
                os.environ[_SWITCH] = before
    if "wrapt._wrappers" in sys.modules:
        raise LearningError(
            "TensorFlow was loaded in this process with wrapt's extensions, so it cannot save program state",
            code="FL-EXPORT-PROCESS",
            remedy=f"Export before TensorFlow is imported, or start the program with {_SWITCH}=1 in its environment.",
        )
