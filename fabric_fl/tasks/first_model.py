"""Keep statistics of the creator's records out of the first model, which neither masks nor noise protect."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import numpy as np

from fabric_fl._util.waivers import ADAPTED_LAYER, how_to_waive
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.keras.normalisation import are_computed, doubt_about
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import listed
from fabric_fl.notices import Notice
from fabric_fl.tasks.taskfile import TaskDraft

_NAMED = 3  # A message names at most so many layers.


def require_no_adapted_layer(ledger: FLLedger, draft: TaskDraft) -> tuple[Notice, ...]:
    """Raise ModelError if a new task's first model has a Keras `Normalization` that was adapted to records.

    Return a warning if its constants only look so, because they may as well be agreed ones.
    """
    layers = draft.adapted or _saved_layers(ledger, draft)
    if not layers or ledger.find_task(name := draft.spec["id"]) is not None:
        return ()
    if not draft.adapted:
        return (Notice("FL-WARN-FIRST-MODEL", doubt_about(_layers(layers))),)
    raise ModelError(
        f"all members can read the first model of {name}, and {_layers(layers)} would reveal the exact means and "
        "variances of records",
        code="FL-PRIVACY-FIRST-MODEL",
        remedy="Pass agreed constants as `mean` and `variance`, or the combined figures of `column_statistics`. If "
        f"those records are public, pass {how_to_waive(ADAPTED_LAYER)}. Nothing was sent.",
    )


def _saved_layers(ledger: FLLedger, draft: TaskDraft) -> list[str]:
    """Return the layers of an architecture that look adapted, unless the members already have this model."""
    model = draft.spec.get("model", {})
    layers = _with_computed_constants(model.get("architecture", ""))
    for each in ledger.tolerant().models_with_digest(model["initial"]) if layers else ():
        if each.j or ledger.task(each.task).model.architecture == model["architecture"]:
            return []
    return layers


def _layers(names: Sequence[str]) -> str:
    named = listed([*names[:_NAMED], f"{len(names) - _NAMED} more"] if names[_NAMED:] else names)
    return f"the Normalization layer{'s' * (len(names) > 1)} {named}"


def _with_computed_constants(architecture: str) -> list[str]:
    """Return the Keras `Normalization` layers in an architecture whose constants look as `adapt` leaves them."""
    layers = []

    def note(entry: dict[str, Any]) -> dict[str, Any]:
        if entry.get("class_name") == "Normalization":
            config = entry["config"]
            values = np.append(config["mean"], config["variance"]).astype(np.float64)
            # `adapt` computes in float32. Figures of `column_statistics` have more digits, and typed ones fewer.
            if np.array_equal(values, values.astype(np.float32)) and are_computed(config["mean"], config["variance"]):
                layers.append(config["name"])
        return entry

    with suppress(ValueError, KeyError, TypeError):  # Another kind of model may have any text as its architecture.
        json.loads(architecture, object_hook=note)
    return layers
