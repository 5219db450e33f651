"""Name a model's running statistics in a new task's server step, so that validators give them the plain mean."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from fabric_fl.aggregation import decode_model
from fabric_fl.learning.registry import kind_of

_UNNAMED = (
    "the model's arrays have no names, so running statistics, such as BatchNorm's, cannot be told apart from trained "
    "weights, and this server step can make a variance negative. If the model has any, give their positions, as in "
    'weights_of(model, statistics=["2", "3"]), or create the task from the PyTorch module or Keras model'
)


def with_statistics(spec: Mapping[str, Any], initial: bytes) -> tuple[Any, list[str]]:
    """Return a task's `server` with the positions of its model's running statistics, and any warning for the creator.

    A step that is the plain mean anyway stays as it is, and so does one that names its `statistics`.
    """
    server, model = spec["server"], spec["model"]
    if not isinstance(server, dict) or "statistics" in server or _is_plain_mean(server):
        return server, []
    names = [name.partition(":")[2] for name in decode_model(initial).tensors.names]
    places = [place for place, name in enumerate(names) if name.endswith(("running_mean", "running_var"))]
    if kind_of(model["kind"]).own_code:
        from fabric_fl.learning.own_code.architecture import Architecture

        places = list(Architecture.from_text(model["architecture"]).statistics)
        if not places and len(names) > 1 and all(re.fullmatch(r"[0-9.]+", name) for name in names):
            return server, [_UNNAMED]
    return server | ({"statistics": places} if places else {}), []


def _is_plain_mean(server: Mapping[str, Any]) -> bool:
    return server["step"] == "fedavg" and re.fullmatch(r"1(\.0+)?", str(server["learning_rate"])) is not None
