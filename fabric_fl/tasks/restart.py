"""Draw new initial values for a task's model, without the code that has built it."""

from __future__ import annotations

import hashlib
from contextlib import suppress

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors, decode_model, encode
from fabric_fl.blobs import BlobReader, BlobUnavailableError
from fabric_fl.learning.own_code.architecture import Architecture
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.models import CommittedModels
from fabric_fl.tasks.running_statistics import statistics_of
from fl_chaincode.records import Task

_LARGEST_NOISE = 0.1
"""The deviation of the values that are added to a small model whose arrays are all constant."""


def before_and_after_training(ledger: FLLedger, reader: BlobReader, task: Task) -> tuple[bytes, bytes]:
    """Return the blobs of a task's first and newest model, whose difference shows which arrays are trained.

    If the task has trained no model, they are those of another task that has its first model, and has trained one.
    """
    first, ledger = CommittedModels(ledger, reader, task).weights(0).path.read_bytes(), ledger.tolerant()
    if trained := ledger.head(task.id).j:
        return first, CommittedModels(ledger, reader, task).weights(trained).path.read_bytes()
    for model in ledger.models_with_digest(task.model.initial):
        if trained := ledger.head(model.task).j:
            models = CommittedModels(ledger, reader, ledger.task(model.task), patience=0)
            with suppress(BlobUnavailableError):
                return models.weights(0).path.read_bytes(), models.weights(trained).path.read_bytes()
    return first, first


def redrawn_model(task: Task, first: bytes, newest: bytes, name: str) -> bytes:
    """Return a task's first model with normal random values that have each array's mean and deviation.

    Running statistics, integers and arrays that training has not changed stay as they are. If all others are constant,
    as in a model of zeros, they get small random values.

    Args:
        task: The task.
        first: The blob of its model before training.
        newest: That after training.
        name: The ID of the new task. It seeds the draw, so that a repeated command gives the same task.
    """
    tensors, trained = decode_model(first).tensors, decode_model(newest).tensors
    fixed = set(statistics_of(task.model.kind, task.model.architecture, tensors.names))
    if kind_of(task.model.kind).own_code:
        fixed |= set(Architecture.from_text(task.model.architecture).integers)
    drawn = [key for place, key in enumerate(tensors.names) if place not in fixed and tensors[key].size]
    drawn = [key for key in drawn if not np.array_equal(tensors[key], trained[key])] or drawn
    is_constant = not any(np.ptp(tensors[key]) for key in drawn)
    random = np.random.default_rng(list(hashlib.sha256(f"{name}\n{task.model.initial}".encode()).digest()))
    arrays = dict(tensors.items())
    for key in drawn:
        old = tensors[key]
        deviation = min(_LARGEST_NOISE, old.size**-0.5) if is_constant else old.std(dtype=np.float64)
        arrays[key] = random.normal(old.mean(dtype=np.float64), deviation, old.shape).astype(np.float32)
    return encode(ModelBlob(Tensors(arrays)))
