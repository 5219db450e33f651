"""Fetch a freed task's files without filling the organisation's store again."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from fabric_fl.blobs import BlobReader, BlobStore


class ScratchReader(BlobReader):
    """A reader that keeps its copies in `folder`, and only reads the organisation's own store."""

    def __init__(self, folder: Path, own: BlobStore, others: Mapping[str, BlobStore], msp_id: str) -> None:
        super().__init__(BlobStore(folder), {**others, msp_id: own})
        self._first = msp_id

    def fetch(self, digest: str, size: int, sources: Iterable[str]) -> Path:
        """Return a verified copy of a blob, from the organisation's own store or the first source that has it."""
        return super().fetch(digest, size, (self._first, *sources))
