"""Find a model's running statistics, such as BatchNorm's, and list them in a new task's server step (`server`).

Validators give the listed tensors the plain mean. A step with momentum or another rate could make a variance negative.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from fabric_fl.aggregation import decode_model
from fabric_fl.learning.keras.batch_normalisation import STATISTICS, learns_statistics
from fabric_fl.learning.registry import kind_of

_UNNAMED = (
    "the model's arrays have no names, so running statistics, such as BatchNorm's, cannot be told apart from trained "
    "weights, and {} can make a variance negative. If the model has any, give their positions, as in "
    'weights_of(model, statistics=["2", "3"]), or create the task from the PyTorch module or Keras model'
)


def statistics_of(kind: str, architecture: str, names: Sequence[str]) -> list[int]:
    """Return the positions of the running statistics among a model's tensors, which have these names."""
    if kind_of(kind).own_code:
        from fabric_fl.learning.own_code.architecture import Architecture

        return list(Architecture.from_text(architecture).statistics)
    # Stored Keras tasks with only frozen statistics list none, and a repeated creation must still match them.
    endings = STATISTICS if learns_statistics(kind, architecture) else ("running_mean", "running_var")
    return [place for place, name in enumerate(names) if name.endswith(endings)]


def with_statistics(spec: Mapping[str, Any], initial: bytes) -> tuple[Any, list[str]]:
    """Return a task's `server` with the positions of its model's running statistics, and any warning for the creator.

    `server` is returned unchanged if it is the plain mean, or already lists its `statistics`.
    """
    server, model = spec["server"], spec["model"]
    if not isinstance(server, dict) or "statistics" in server or (_is_plain_mean(server) and "bits" not in spec):
        return server, []
    names = decode_model(initial).tensors.names
    if places := statistics_of(model["kind"], model["architecture"], names):
        return server if _is_plain_mean(server) else server | {"statistics": places}, []
    is_unnamed = len(names) > 1 and all(re.fullmatch(r"[0-9.:]+", name) for name in names)
    cause = "rounding to fewer `bits`" if _is_plain_mean(server) else "this server step"
    return server, [_UNNAMED.format(cause)] if is_unnamed and kind_of(model["kind"]).own_code else []


def _is_plain_mean(server: Mapping[str, Any]) -> bool:
    return server["step"] == "fedavg" and re.fullmatch(r"1(\.0+)?", str(server["learning_rate"])) is not None
