"""Tell whether a call for an ended task has the records with which the organisation has trained in it."""

from __future__ import annotations

import hashlib
import hmac
import logging
import os
import threading
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any

import numpy as np

from fabric_fl.jobs.context import Participation
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.digests import digests_of
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.factory import load_npz
from fabric_fl.learning.nested_arrays.convert import as_array, leaves
from fabric_fl.learning.privacy.keys import own_key
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.tff.unwrap import is_from
from fabric_fl.learning.torch.distributed import rank
from fabric_fl.notices import Notice
from fl_chaincode.records import RUNNING, Task
from hlf.osutil.atomic_write import PRIVATE, replacing

logger = logging.getLogger(__name__)

_FOLDER = ".records"  # Tasks have folders beside it, but no task's ID can be this name.
_MOST_BYTES = 10**9  # Hashing more would delay every start of a job.
_MOST_PARTS = 3  # A longer list holds records or batches, and not features, labels and weights.
_CHUNK_BYTES = 2**22


def require_same_records(part: Participation, task: Task, data: Any, stop: threading.Event | None) -> None:
    """Remember a job's training records. If the task has ended, compare them with those of the last job instead.

    Raises:
        DataError: The task has ended, and the records are certainly others (FL-DATA-ENDED).
    """
    if rank():  # The ranks share the private folder, and may have different records.
        return
    head = part.organisation.outage.call_with_retry(partial(part.ledger.head, task.id), stop)
    file, digest = part.private / _FOLDER / task.id, _digest(part, task, data)
    if head.status == RUNNING:
        with suppress(OSError):  # The job itself explains a disk's fault.
            file.unlink(missing_ok=True)
            if digest:
                file.parent.mkdir(mode=0o700, exist_ok=True)
                with replacing(file, mode=PRIVATE) as new:
                    new.write_bytes(digest)
        return
    known = file.read_bytes() if digest and file.exists() else None
    if known is not None and known == digest:
        return
    if known is not None and not head.unsettled:  # Otherwise the job may still have payments to settle.
        raise DataError(
            f"{task.id} has ended, and was trained on other records than these",
            code="FL-DATA-ENDED",
            remedy=f"To train on these, create a task with another ID. `me.result({task.id!r})` returns the earlier "
            "model.",
        )
    text = (
        f"{task.id} had already ended, so this call trains nothing: the model and its history come from the data and "
        "options of the earlier call. To train with other ones, create a task with another ID."
    )
    part.notify(Notice("FL-WARN-TASK-ENDED", text))


def _digest(part: Participation, task: Task, data: Any) -> bytes | None:
    """Return a keyed digest of the records, whatever their order; None if they cannot be read safely."""
    if kind_of(task.model.kind).adapter:  # An analysis's follow-up tasks may still need the table.
        return None
    try:
        if part.table is None:
            columns = _columns(load_npz(data) if isinstance(data, str | os.PathLike) else data)
        else:
            sides = [side for side in part.table.examples(task.data) if side is not None]
            columns = [np.concatenate([side.x for side in sides]), np.concatenate([side.y for side in sides])]
        if not columns or len({len(each) for each in columns}) > 1 or sum(c.nbytes for c in columns) > _MOST_BYTES:
            return None
        total = sum(int.from_bytes(hashlib.sha256(row).digest()) for row in _rows(columns))
        return hmac.digest(own_key(part.private), f"fl/records/v1 {task.id} {total}".encode(), "sha256")
    except Exception as error:  # noqa: BLE001 - The user's container may raise anything.
        logger.info("the records cannot be compared: %r", error)
        return None


def _columns(data: Any) -> list[Array]:
    """Return the parallel arrays of the data; none if they hold anything else.

    A data set is not read: it may augment its records, and reading may change its state.
    """
    if is_from(data, "torch") and type(data).__name__ == "DataLoader":
        data = data.dataset
    if is_from(data, "torch") and type(data).__name__ == "TensorDataset":
        data = data.tensors
    if isinstance(data, list) and (len(data) > _MOST_PARTS or not all(hasattr(part, "shape") for part in data)):
        return []
    parts = [part for _, part in sorted(leaves(data), key=lambda named: named[0])]
    are_arrays = all(isinstance(part, np.ndarray) or _is_tensor_or_frame(part) for part in parts)
    return [as_array(part) for part in parts] if are_arrays else []


def _is_tensor_or_frame(part: Any) -> bool:
    return hasattr(part, "__array__") and is_from(part, "torch", "tensorflow", "jax", "jaxlib", "pandas", "polars")


def _rows(columns: list[Array]) -> Iterator[bytes]:
    """Yield the bytes of each record. Numbers count as float32, so that their type does not matter."""
    count = len(columns[0])
    step = max(1, _CHUNK_BYTES * count // max(1, sum(column.nbytes for column in columns)))
    for start in range(0, count, step):
        parts = [_as_bytes(column[start : start + step]) for column in columns]
        yield from map(bytes, np.hstack(parts))


def _as_bytes(rows: Array) -> Array:
    if rows.dtype.kind in "biuf":
        with np.errstate(over="ignore"):
            rows = rows.astype(np.float32) + np.float32(0)  # The sum turns -0 into 0.
    elif rows.dtype.kind != "c":
        if (digests := digests_of(rows)) is None:
            raise TypeError("the values of an object are unknown")
        rows = np.array([list(digest) for digest in digests], np.uint8)
    return np.ascontiguousarray(rows.reshape(len(rows), -1)).view(np.uint8)
