"""Describe a model as pure data, with its architecture as JSON text and its weights as tensors.

A description is never code: it has no pickle, and nothing to import.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from fabric_fl.aggregation import ModelBlob, digest, encode
from fabric_fl.data import DataSpec
from hlf.osutil.strictyaml import Field


class HasDigest(Protocol):
    """A written blob with a digest and a size, such as a `BlobFile` or a `StoredBlob`."""

    @property
    def digest(self) -> str:
        """The SHA-256 of the blob's bytes, in hex."""

    @property
    def size(self) -> int:
        """The size of the blob in bytes."""


@dataclass(frozen=True)
class ModelDescription:
    """All that a task says about its model, with the initial weights.

    Attributes:
        kind: The kind of model, such as `keras`.
        architecture: The architecture, in that kind's JSON format.
        task: Fields of the task that follow from the model, such as how many rounds it takes.
        noise_obstacle: Why the model cannot be trained with differential privacy; "" if no reason is known.
        earlier: Returns the description that 0.5.0 made of the same model, if that differs, for a task that exists.
        adapted: The names of the Keras `Normalization` layers whose statistics of records the task would publish.
    """

    kind: str
    architecture: str
    loss: str
    initial: ModelBlob
    task: Mapping[str, Any] = field(default_factory=dict)
    noise_obstacle: str = ""
    earlier: Callable[[], ModelDescription] | None = field(default=None, compare=False, repr=False)
    adapted: tuple[str, ...] = field(default=(), compare=False, repr=False)

    def to_spec(self, blob: HasDigest) -> dict[str, Any]:
        """Return the `model` field of a task specification, with the digest and size of the initial weights' blob."""
        return {
            "kind": self.kind,
            "architecture": self.architecture,
            "loss": self.loss,
            "initial": blob.digest,
            "size": blob.size,
        }

    def encoded(self) -> tuple[dict[str, Any], bytes]:
        """Serialise the initial weights; return the `model` field of a task specification, and the weights' blob."""
        blob = encode(self.initial)
        about = {"kind": self.kind, "architecture": self.architecture, "loss": self.loss}
        return about | {"initial": digest(blob), "size": len(blob)}, blob


@dataclass(frozen=True)
class ModelRequest:
    """The inputs for building a task's initial model when the task file gives options instead of model files.

    Attributes:
        fields: The fields under `model` besides `kind`. Each knows its file and line, for error messages.
        terms: The schema of all organisations' tables, with any counts of their records that were collected before the
            task; None if the file names no schema.
        trainers: Number of organisations that train.
        private: Whether the task trains with DP-SGD.
        seed: The seed of a network's initial weights.
    """

    kind: str
    fields: Mapping[str, Field]
    terms: DataSpec | None
    trainers: int
    private: bool = False
    seed: int = 0
