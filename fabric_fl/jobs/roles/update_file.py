"""Move an organisation's saved model update to its blob store, or find that file again to avoid retraining."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from fabric_fl.aggregation import MaskedBlob, decode_masked
from fabric_fl.aggregation.files import file_digest
from fabric_fl.blobs import BlobCorruptError, BlobMissingError, BlobUnavailableError
from fabric_fl.jobs.context import JobContext
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)


def hand_over(context: JobContext, number: int, digest: str | None) -> bool:
    """Publish this organisation's update of a round by moving its file from the private journal to the blob store.

    Every way of sending uses this. The file is moved only if it has `digest`, which the ledger names or commits to, and
    is deleted otherwise: a second job's update has other noise, for which nobody has paid. Return whether it was moved.
    """
    path = context.journal.update_path(number)
    if not path.exists():
        return False
    entry = context.journal.update(number)
    named = entry is not None and entry.digest == digest
    if named and digest is not None:
        if context.spending is not None:
            context.spending.save()
        if context.task.masking is not None:
            context.journal.keep_masked(number)
        context.store.adopt(path, digest, durable=False)  # Others are waiting, so publish first and sync afterwards.
        context.store.sync([digest])
        context.done("published", number)
    context.journal.forget_blob(number)  # Only the update that the ledger names may leave the folder.
    return named


def _is_intact(path: Path, digest: str) -> bool:
    """Return whether a file has its digest. If it were sent again damaged, it would get a new, valid one."""
    with path.open("rb", buffering=0) as file:
        return file_digest(file) == digest


def own_update(context: JobContext, number: int, digest: str, size: int, others: Sequence[str]) -> Path | None:
    """Return the path of this organisation's update for a round, from its private journal or from a blob store.

    Return None if the file is missing or damaged. Others may still have read most of a damaged one. If only
    a minority's stores cannot be read, they are waited for as long as for any file, and the update then counts as lost.

    Args:
        context: The job's context.
        number: The round's number.
        digest: The update's digest.
        size: The update's size in bytes.
        others: The MSP IDs of further organisations whose stores may hold it.
    """
    entry, path = context.journal.update(number), context.journal.masked_path(number)
    if entry is not None and entry.digest == digest and path.exists() and _is_intact(path, digest):
        return path
    try:
        path = context.reader.fetch(digest, size, [context.msp_id, *others])
        if _is_intact(path, digest):  # The own store trusts a file that `hand_over` has moved.
            return path
    except BlobUnavailableError as error:
        silent = {
            at for at, code in error.reasons.items() if code not in (BlobMissingError.code, BlobCorruptError.code)
        }
        is_minority = silent <= set(others) - {context.msp_id} and 2 * len(silent) < len(others)
        if silent and not (context.lost_updates.has_timed_out(digest) and is_minority):
            raise
    warn(
        logger, "FL-WARN-STORE", "%s trains again for round %d, whose update is lost or damaged", context.msp_id, number
    )
    return None


def own_fallback(context: JobContext, number: int, digest: str) -> MaskedBlob | None:
    """Return the 32 bits that were saved beside a round's update with this digest; None if they are lost or damaged."""
    entry, path = context.journal.update(number), context.journal.fallback_path(number)
    if entry is None or entry.digest != digest or entry.fallback is None or not path.exists():
        return None
    return decode_masked(path.read_bytes()) if _is_intact(path, entry.fallback["digest"]) else None


def publish_again(context: JobContext, status: TaskStatus) -> bool:
    """Put the private copy of a masked update into a store that lacks it; return whether validators can get the update.

    The copy must have the ledger's digest, so that no second file gets the same mask.
    """
    number = status.round.number
    entry = context.journal.update(number)
    submitted = status.reveals.get(context.msp_id) or entry
    if submitted is None:
        return False
    is_waiting = (
        entry is not None and entry.has_digest(submitted.digest) and context.journal.update_path(number).exists()
    )
    if is_waiting or context.store.has(submitted.digest):
        return True
    copy = context.journal.masked_path(number)
    with suppress(BlobCorruptError):
        if status.sealed and status.round.groups is not None and copy.exists():
            context.store.put(copy, submitted.digest)
            context.done("published", number)
            return True
    return False
