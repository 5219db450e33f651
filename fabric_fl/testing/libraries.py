"""`check_library`: try a `ModelLibrary` in a whole task, on a local network."""

from __future__ import annotations

import math
import subprocess
import sys
from collections.abc import Callable, Mapping
from numbers import Real
from typing import Any

import fabric_fl as fl
from fabric_fl.learning.library import ModelLibrary
from fabric_fl.learning.library_lookup import GROUP, library_of

_NAMES = ("North", "South")
_TASK = "check"


def check_library(
    library: type[ModelLibrary],
    build: Callable[[], Any],
    data: Any,
    *,
    fit: Callable[[Any, Any], object],
    evaluate: Callable[[Any, Any], Any],
    holdout: Any = 0.25,
    initial: Any = None,
) -> fl.Result:
    """Let two organisations train a library's model for two rounds, replay the task's export, and return the result.

    Args:
        library: The class to check. Its package must be installed.
        build: Returns a new model of that library.
        data: The data on which both organisations train.
        fit: As for `Participant.train`.
        evaluate: As for `Participant.train`. It must draw no random numbers.
        holdout: A share of `data`, or held-out data.
        initial: What the task's creator passes to `weights_of`; by default, a model from `build`.

    Raises:
        AssertionError: The class is not used for the model or loses some of its weights, or the replay fails.
        FabricFLError: The task cannot be created or trained.
    """
    from fabric_fl.learning.nested_arrays.library import NestedArrays

    if not isinstance(library_of(model := build()) or NestedArrays(), library):
        raise AssertionError(  # noqa: TRY004 - The check has failed.
            f"{library.__name__} is not used for a {type(model).__name__}. Its `is_model` must accept it, and an "
            f"installed entry point `{type(model).__module__.partition('.')[0]}` in the group {GROUP} must name it."
        )
    evaluated: list[Any] = [None]

    def evaluate_and_note_data(model: Any, held_out: Any) -> Any:
        evaluated[0] = held_out
        return evaluate(model, held_out)

    with fl.local_network(_NAMES) as network:
        me = network[_NAMES[0]]
        me.create_task(_TASK, fl.weights_of(model if initial is None else initial), rounds=2)
        held_out = holdout if isinstance(holdout, Real) else dict.fromkeys(_NAMES, holdout)
        options: dict[str, Any] = {"model": build, "fit": fit, "evaluate": evaluate_and_note_data, "progress": False}
        result = network.train(_TASK, dict.fromkeys(_NAMES, data), holdout=held_out, **options)
        # The organisation's model has been trained, whereas `result.model` has only received the committed weights.
        trained, new = me.evaluate(result.committed)["loss"], evaluate(result.model, evaluated[0])
        if not math.isclose(trained, new := float(new["loss"] if isinstance(new, Mapping) else new), rel_tol=1e-5):
            raise AssertionError(
                f"With the committed weights, a trained model has the loss {trained:g}, and a new model {new:g}. "
                f"{library.__name__} must read and replace everything that `fit` changes."
            )
        export = f"{me.profile}/{_TASK}.tar"
        _audit("export", _TASK, export, f"--profile={me.profile}")
        _audit("verify", export)
    return result


def _audit(*arguments: str) -> None:
    """Run `fabric-fl audit` in a separate process, because a library such as TensorFlow changes this one's rounding."""
    command = [sys.executable, "-m", "fabric_fl.cli", "audit", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise AssertionError(f"`fabric-fl audit {arguments[0]}` has failed:\n{done.stdout}{done.stderr}")
