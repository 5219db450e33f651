"""What this organisation has sent for a model before: it is sent again, and not trained anew."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from pathlib import Path

from fabric_fl.blobs import BlobMissingError, BlobUnavailableError
from fabric_fl.jobs.participation import Participation

logger = logging.getLogger(__name__)


def own_update(part: Participation, number: int, digest: str, size: int, others: Iterable[str]) -> Path | None:
    """Return where the own update of a round lies, or None where nobody has it: then nobody has summed it either.

    Args:
        part: the organisation's means.
        number: of the round.
        digest: of the blob.
        size: bytes of it.
        others: in whose stores it may be as well.
    """
    entry, path = part.journal.update(number), part.journal.masked_path(number)
    if entry is not None and entry.digest == digest and path.exists():
        return path
    try:
        return part.reader.fetch(digest, size, [part.msp_id, *others])
    except BlobUnavailableError as error:
        if set(error.reasons.values()) != {BlobMissingError.code}:
            raise
        logger.warning("%s trains again for round %d, whose update is in no store", part.msp_id, number)
        return None
