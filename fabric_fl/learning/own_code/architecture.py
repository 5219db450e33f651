"""The JSON description of a model that users train with their own code: tied, local and (by digest) frozen weights."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field
from typing import Any, Self

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.own_code.listing import Listing, parse_listing
from fabric_fl.learning.own_code.roles import CHOICES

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

    Attributes:
        frozen: SHA-256 of the frozen weights; empty if there are none.
        statistics: Indices of the arrays in an update that are running statistics, as in BatchNorm.
        doubles: Indices of the arrays in an update that are float64 in the creator's model.
        unsent: The arrays that updates omit and that are not frozen: integer arrays, local arrays and tied weights.
        checksums: The short checksums of the frozen weights, integer arrays and vocabularies, one after another.
        chosen: The patterns that the creator has given to `weights_of`, by the names of its arguments.
        local: The places, among all of the model's arrays, of those that the creator has declared local.
        integers: The type of each array in an update that holds integers or booleans, by its index.
        listing: The names of the arrays that are not sent, for a file's proof. Tasks of 0.5.0 or earlier have none.
        settings: The checksums of the settings of a Keras model's layers. Tasks of 0.7.0 or earlier have none.
        pairs: Indices of the arrays in an update whose last axis has the two parts of complex numbers.
    """

    frozen: str = ""
    statistics: tuple[int, ...] = ()
    doubles: tuple[int, ...] = ()
    unsent: tuple[Unsent, ...] = ()
    checksums: str = ""
    chosen: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    local: tuple[int, ...] = ()
    integers: Mapping[int, str] = field(default_factory=dict)
    listing: Listing = field(default=(), compare=False)  # Keras names the arrays of the same model anew each time.
    settings: str = field(default="", compare=False)
    pairs: tuple[int, ...] = ()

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
            statistics, doubles, local, pairs = (
                tuple(map(int, fields.get(name, ()))) for name in ("statistics", "doubles", "local", "pairs")
            )
            unsent = tuple(map(_parse_unsent_array, fields.get("unsent", ())))
            frozen, checksums, settings = (str(fields.get(name, "")) for name in ("frozen", "checksums", "settings"))
            patterns = fields.get("chosen", {})
            chosen = {choice: tuple(map(str, patterns[choice])) for choice in CHOICES if choice in patterns}
            integers = {int(index): _parse_type(name).name for index, name in fields.get("integers", {}).items()}
            listing = parse_listing(fields.get("listing", ()))
            return cls(
                frozen, statistics, doubles, unsent, checksums, chosen, local, integers, listing, settings, pairs
            )
        except (ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError, SyntaxError) as error:
            raise ModelError(
                f"the architecture is not one of `fabric_fl.weights_of`: {error}", code="FL-MODEL-SHAPE"
            ) from error


def frozen_digest(arrays: Iterable[Array]) -> str:
    """Return the SHA-256 of the shapes and values of a model's frozen weights; "" if there are none."""
    known, is_empty = hashlib.sha256(), True
    for array in arrays:
        known.update(f"{list(array.shape)}\n".encode())
        known.update(np.ravel(array).view(np.uint8).data)
        is_empty = False
    return "" if is_empty else known.hexdigest()


def _parse_type(name: Any) -> np.dtype[Any]:
    dtype: np.dtype[Any] = np.dtype(name)
    if dtype.kind not in "biuf":
        raise ValueError(f"an array has the type {dtype}")
    return dtype


def _parse_unsent_array(fields: Any) -> Unsent:
    dtype, values, tied_to = _parse_type(fields["dtype"]), fields["values"], fields["tied_to"]
    if values is not None:
        values = np.array(values, dtype).tolist()
    return Unsent(int(fields["place"]), dtype.name, values, None if tied_to is None else int(tied_to))
