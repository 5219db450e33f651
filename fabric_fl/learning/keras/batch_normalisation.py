"""Find out from a Keras task's architecture whether training changes the running statistics of BatchNormalization."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

from fabric_fl.learning.errors import ModelError

STATISTICS = ("moving_mean", "moving_variance")


def learns_statistics(kind: str, architecture: str) -> bool:
    """Return whether a task describes a Keras model with a BatchNormalization that is not frozen."""
    if kind != "keras":
        return False
    configs = []

    def collect(entry: dict[str, Any]) -> dict[str, Any]:
        if entry.get("class_name") == "BatchNormalization":
            configs.append(entry.get("config"))
        return entry

    with suppress(ValueError, RecursionError):  # No trainer builds such an architecture.
        json.loads(architecture, object_hook=collect)
    return not all(isinstance(config, dict) and config.get("trainable") is False for config in configs)


def require_frozen_statistics(kind: str, architecture: str) -> None:
    """Reject a model whose training with noise would reveal statistics of the batches.

    Raises:
        ModelError: A BatchNormalization is not frozen (FL-MODEL-OPTION).
    """
    if learns_statistics(kind, architecture):
        raise ModelError(
            "BatchNormalization mixes the records of a batch and keeps their statistics, which no noise hides",
            code="FL-MODEL-OPTION",
            remedy="With `privacy`, use GroupNormalization or LayerNormalization, or set trainable=False on a "
            "pretrained layer.",
        )
