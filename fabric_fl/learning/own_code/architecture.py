"""The JSON description of a model that users train with their own code: tied, local and (by digest) frozen weights."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Any, Self

import numpy as np

from fabric_fl.learning.errors import ModelError

KIND = "weights"
LOSS = "own"


@dataclass(frozen=True)
class Unsent:
    """The description of a model's array that updates omit, but a Flower-style client expects among its parameters.

    Examples are integer counters and tied weights.

    Attributes:
        place: The array's index in the client's list of parameters.
        dtype: Its type, as numpy names it.
        values: Its initial values, as nested lists; None if the task does not list them.
        tied_to: For a tied weight, the index of the weight in updates that it equals; None for an array that stays
            local.
    """

    place: int
    dtype: str = "float32"
    values: Any = None
    tied_to: int | None = None


@dataclass(frozen=True)
class Architecture:
    """The description of a model that organisations train with their own code, stored as the task's `architecture`.

    It describes only the model's arrays, and neither contains nor names any code.

    Attributes:
        frozen: SHA-256 of the frozen weights; empty if there are none.
        statistics: Indices of the arrays in an update that are running statistics, as in BatchNorm.
        doubles: Indices of the arrays in an update that are float64 in the creator's model.
        unsent: The arrays that updates omit: integer arrays and tied weights.
    """

    frozen: str = ""
    statistics: tuple[int, ...] = ()
    doubles: tuple[int, ...] = ()
    unsent: tuple[Unsent, ...] = ()

    def to_text(self) -> str:
        """Return this description as the JSON text that a task stores in its `architecture` field."""
        given = {name: value for name, value in asdict(self).items() if value}
        return json.dumps(given, sort_keys=True, separators=(",", ":"))

    @classmethod
    def from_text(cls, text: str) -> Self:
        """Parse and validate the JSON in a task's `architecture` field, which another organisation may have written.

        Raises:
            ModelError: The text is not a valid architecture (FL-MODEL-SHAPE).
        """
        try:
            fields = json.loads(text)
            statistics, doubles = (tuple(map(int, fields.get(name, ()))) for name in ("statistics", "doubles"))
            unsent = tuple(map(_parse_unsent_array, fields.get("unsent", ())))
            return cls(str(fields.get("frozen", "")), statistics, doubles, unsent)
        except (ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError) as error:
            raise ModelError(
                f"the architecture is not one of `fabric_fl.weights_of`: {error}", code="FL-MODEL-SHAPE"
            ) from error


def _parse_unsent_array(fields: Any) -> Unsent:
    """Parse and validate the JSON description of a model's array that is not sent in updates."""
    dtype, values, tied_to = np.dtype(fields["dtype"]), fields["values"], fields["tied_to"]
    if dtype.kind not in "biuf":
        raise ValueError(f"an array has the type {dtype}")
    if values is not None:
        values = np.array(values, dtype).tolist()
    return Unsent(int(fields["place"]), dtype.name, values, None if tied_to is None else int(tied_to))
