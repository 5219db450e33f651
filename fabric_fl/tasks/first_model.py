"""Warn a task's creator of statistics of records in the first model, which neither masks nor noise protect."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import numpy as np

from fabric_fl.aggregation import BlobError, decode_model
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import listed

_STATISTIC = re.compile(r"(?<![a-z])(mean|var|variance|std)s?_?(:\d+)?$", re.IGNORECASE)
_NAMED = 3  # The warning names at most so many parts.


def first_model_warning(ledger: FLLedger, spec: Mapping[str, Any], initial: bytes) -> str:
    """Return a warning if a task has masks or noise, and its first model has means or variances; otherwise ""."""
    model = spec["model"]
    if not (spec.get("masking") or spec.get("privacy")) or kind_of(model["kind"]).adapter:
        return ""
    parts = [*_adapted_layers(model["architecture"]), *_filled_statistics(initial)]
    if not parts or any(each.j for each in ledger.tolerant().models_with_digest(model["initial"])):
        return ""  # The members already have a committed model.
    named = listed([*parts[:_NAMED], f"{len(parts) - _NAMED} more"] if parts[_NAMED:] else parts)
    return (
        f"All members can read the first model of {spec['id']}, without masks or noise. It has means or variances in "
        f"{named}. If these come from your records, they can reveal single values. Use agreed constants instead, or "
        "the combined figures of `column_statistics`."
    )


def _adapted_layers(architecture: str) -> list[str]:
    """Return the Keras `Normalization` layers in an architecture whose constants look as `adapt` leaves them."""
    layers = []

    def note(entry: dict[str, Any]) -> dict[str, Any]:
        if entry.get("class_name") == "Normalization":
            config = entry["config"]
            values = np.append(config["mean"], config["variance"]).astype(np.float64)
            # `adapt` computes in float32. Figures of `column_statistics` have more digits, and typed ones fewer.
            if np.array_equal(values, values.astype(np.float32)) and not np.array_equal(values, values.round(4)):
                layers.append(f"the Normalization layer {config['name']}")
        return entry

    with suppress(ValueError, KeyError, TypeError):  # Another kind of model may have any text as its architecture.
        json.loads(architecture, object_hook=note)
    return layers


def _filled_statistics(initial: bytes) -> Iterator[str]:
    """Yield the arrays that are named as means or variances, such as BatchNorm's, and are not all 0 or 1."""
    with suppress(BlobError):  # The trainers report a model that cannot be read.
        for name, array in decode_model(initial).tensors.items():
            if _STATISTIC.search(name) and not np.isin(array, (0, 1)).all():
                yield name.partition(":")[2]
