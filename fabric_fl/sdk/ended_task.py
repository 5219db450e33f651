"""Tell whether a call for an ended task has the records with which the organisation has trained in it."""

from __future__ import annotations

import hmac
import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from numbers import Real
from pathlib import Path

import numpy as np

from fabric_fl.jobs.context import Participation
from fabric_fl.learning.datasets.record_sum import record_sum
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.factory import load_npz
from fabric_fl.learning.privacy.keys import own_key
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.torch.distributed import rank
from fabric_fl.learning.trainer import runs_own_code
from fabric_fl.notices import Notice
from fl_chaincode.records import RUNNING, Task
from hlf.osutil.atomic_write import PRIVATE, replacing

logger = logging.getLogger(__name__)

_FOLDER = ".records"  # Tasks have folders beside it, but no task's ID can be this name.
_DIGEST_BYTES = 32


@contextmanager
def comparing_records(part: Participation, task: Task, stop: threading.Event | None) -> Iterator[None]:
    """Remember the training records of the job in a block. For an ended task, compare them with the last job's first.

    Raises:
        DataError: The task has ended, and the records are certainly others (FL-DATA-ENDED).
    """
    if part.made_for is None or rank():  # The ranks share the private folder, and may have different records.
        yield
        return
    head = part.organisation.outage.call_with_retry(partial(part.ledger.head, task.id), stop)
    file = part.private / _FOLDER / task.id
    if head.status != RUNNING:
        _compare(part, task, file, is_settled=not head.unsettled)
        yield
        return
    # A table must first be read by the job, which reports what is wrong with it.
    before = _digest(part, task) if part.table is None else None
    has_changed = file.exists() and before not in _stored(file)
    _store(file, before)
    try:
        yield
    except Exception:
        if has_changed:  # The job may have been refused for these very records, so it is unknown which have trained.
            _store(file)
        raise
    if part.table is not None or (before and runs_own_code(part.trainer)):
        _store(file, before, _digest(part, task))  # Own code may have changed the arrays that its user passes again.


def _store(file: Path, *digests: bytes | None) -> None:
    with suppress(OSError):  # The job itself explains a disk's fault.
        file.unlink(missing_ok=True)
        if content := b"".join(filter(None, digests)):
            file.parent.mkdir(mode=0o700, exist_ok=True)
            with replacing(file, mode=PRIVATE) as new:
                new.write_bytes(content)


def _stored(file: Path) -> list[bytes]:
    content = file.read_bytes()
    return [content[start : start + _DIGEST_BYTES] for start in range(0, len(content), _DIGEST_BYTES)]


def _compare(part: Participation, task: Task, file: Path, *, is_settled: bool) -> None:
    digest = _digest(part, task) if file.exists() else None
    if digest and digest in _stored(file):
        return
    if digest and is_settled:  # Otherwise the job may still have payments to settle.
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


def _digest(part: Participation, task: Task) -> bytes | None:
    """Return a keyed digest of the records, whatever their order; None if they cannot be read safely."""
    if kind_of(task.model.kind).adapter:  # An analysis's follow-up tasks may still need the table.
        return None
    data, is_share = part.data.sources.data, isinstance(part.data.sources.holdout, Real)
    try:
        if part.table is not None:
            trained, held_out = part.table.examples(task.data)
            sides = [trained, held_out] if is_share and held_out is not None else [trained]
            data = np.concatenate([side.x for side in sides]), np.concatenate([side.y for side in sides])
        if (total := record_sum(load_npz(data))) is None:
            return None
        return hmac.digest(own_key(part.private), f"fl/records/v1 {task.id} {total}".encode(), "sha256")
    except Exception as error:  # noqa: BLE001 - The user's container may raise anything.
        logger.info("the records cannot be compared: %r", error)
        return None
