"""Train a model on a device's examples, and quantise the update for sending."""

from __future__ import annotations

import hashlib
import json
from math import prod
from typing import Any

import numpy as np
import numpy.typing as npt

from fl_device import network
from fl_device.errors import DeviceError


def train(work: dict[str, Any], model: bytes, x: npt.NDArray[Any], y: npt.NDArray[Any], device: str) -> bytes:
    """Train the model on a device's examples; return the quantised update, initial minus final weights, as bytes.

    The values are little-endian int32, with all tensors in the model's order. If one exceeds the round's `bound`, and
    the round has a `wide` bound, all are int64.

    The result is deterministic, so a device that trains again after a restart reveals nothing new.

    Args:
        work: The round's ID and its settings for training and quantisation, from the organisation's server.
        model: The serialised weights of the global model.
        x: Features.
        y: Labels.
        device: The device's name, which seeds the shuffling of the examples together with the round's ID.

    Raises:
        DeviceError: Training diverged.
    """
    task, initial = work["task"], weights_of(model)
    seed = int(hashlib.sha256(f"{work['round']} {device}".encode()).hexdigest()[:15], 16)
    with np.errstate(all="ignore"):  # Overflows are detected below.
        trained = network.train(
            initial,
            x.astype(np.float64),
            y,
            task["loss"],
            rate=float(task["learning_rate"]),
            batches=network.batches_of(len(x), task["batch_size"], seed, task["epochs"]),
        )
    largest = 0.0
    for before, after in zip(initial, trained):
        if not np.isfinite(after).all():
            raise DeviceError("FL-TRAIN-DIVERGED", "training diverged: the weights are not finite any more")
        np.subtract(before, after, out=after)  # in place, to save memory
        np.multiply(after, 2.0 ** work["f"], out=after)  # exact, because the factor is a power of two
        largest = max(largest, float(after.max(initial=0)), -float(after.min(initial=0)))
    bound, dtype = (work["wide"], "<i8") if largest > work["bound"] and "wide" in work else (work["bound"], "<i4")
    update, start = np.empty(sum(array.size for array in initial), dtype), 0
    for values in trained:
        np.clip(values, -bound, bound, out=values)
        update[start : start + values.size] = np.rint(values, out=values).reshape(-1)  # rounds halves to even
        start += values.size
    return update.tobytes()


def weights_of(model: bytes) -> list[npt.NDArray[Any]]:
    """Return a model blob's float32 weights as views without copying; codec.md describes the format."""
    length = int.from_bytes(model[:8], "little")
    header = json.loads(model[8 : 8 + length])
    header.pop("__metadata__")
    weights = []
    for name in sorted(header):
        shape, (start, _) = header[name]["shape"], header[name]["data_offsets"]
        weights.append(np.frombuffer(model, "<f4", prod(shape), 8 + length + start).reshape(shape))
    return weights
