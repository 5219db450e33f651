"""Choose the trainer that calls a user's own code: `fit` and `evaluate` functions, or a Flower-style client."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from fabric_fl.learning.errors import OptionError
from fabric_fl.learning.keras.compiled import FIT_OPTIONS
from fabric_fl.learning.own_code.base import OwnCodeTrainer
from fabric_fl.learning.own_code.client_trainer import ClientTrainer
from fabric_fl.learning.own_code.compiled_trainer import CompiledTrainer, uses_keras_fit
from fabric_fl.learning.own_code.fit_trainer import CALL, FitTrainer
from fabric_fl.learning.own_code.site import Site
from fl_chaincode.records import Task

_OPTIONS = ("model", "fit", "evaluate", "examples", "loss", "client")


def own_code_trainer(task: Task, site: Site, data: Any, holdout: Any, options: Mapping[str, Any]) -> OwnCodeTrainer:
    """Return a trainer that calls the user's `fit` and `evaluate`, or the Flower-style `client` in the options.

    Raises:
        OptionError: An argument is unknown, missing, or would have no effect.
    """
    given = {name: value for name, value in options.items() if value is not None}
    is_compiled = uses_keras_fit(given)
    if is_compiled:
        require_keras_options(given, (*_OPTIONS, *FIT_OPTIONS))
    elif given.keys() & FIT_OPTIONS and given.keys().isdisjoint({"model", "fit", "client"}):
        raise OptionError(f"{task.id} is trained with your own code, and `model` is missing", remedy=CALL)
    elif unknown := [name for name in given if name not in _OPTIONS]:
        raise OptionError(
            f"{task.id} is trained with your own code, so `{unknown[0]}` would have no effect",
            remedy=f"Apply it in your `fit`. The options of such a task are {', '.join(_OPTIONS)}.",
        )
    if "client" not in given:
        return (CompiledTrainer if is_compiled else FitTrainer)(task, site, data, holdout, **given)
    client = given.pop("client")
    if others := [name for name, value in {"data": data, "holdout": holdout, **given}.items() if value is not None]:
        raise OptionError(
            f"a client has its own model and data, so `{others[0]}` would have no effect",
            remedy="Pass either `client`, or data with `model`, `fit` and `evaluate`.",
        )
    return ClientTrainer(task, site, client)


def require_keras_options(given: Mapping[str, Any], known: Collection[str]) -> None:
    """Raise OptionError for an unknown option. If Keras's `fit` has it, the error says what takes its place."""
    if unknown := [name for name in given if name not in known]:
        raise OptionError(f"`train` has no option {' or '.join(unknown)}", remedy=_keras_remedy(unknown, given))


def _keras_remedy(unknown: list[str], given: Mapping[str, Any]) -> str:
    moved = ", ".join(f"{name}={given[name]!r}" for name in unknown if name in ("epochs", "batch_size"))
    advice = f"Move `{moved}` to `create_task`, because all organisations train alike. " if moved else ""
    if "steps_per_epoch" in unknown:
        advice += f"Give `create_task` `steps={given['steps_per_epoch']}` for the steps of a round. "
    if "validation_split" in unknown:
        advice += "`holdout` takes the place of `validation_split`. "
    return f"{advice}Keras's `fit` gets only {', '.join(FIT_OPTIONS)}. For others, see `fabric-fl docs own-code`."
