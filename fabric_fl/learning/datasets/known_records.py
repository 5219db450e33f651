"""Recognise records whose columns were rescaled, so that each stays on its side of a holdout's split.

A record's first hash decides its side for ever. A known hash leads to that first one. An unknown record is the one that
was at its position, if the labels begin with the same sequence as they did then. Positions alone would mix up the
records of a table that is sorted by label.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from hlf.osutil.json_files import DamagedFileError

Hashes = npt.NDArray[np.uint64]
Labels = npt.NDArray[np.uint32]

LOST_HOLDOUT_REMEDY = (
    "Restore it from a backup. If you delete it, later tasks may train on records that were held out, and the reverse."
)
PATTERN = ".records-*"
"""The files in a private folder, each with one `Version` as little-endian uint64."""


class Version(NamedTuple):
    """The records of one split, in their order.

    Attributes:
        serial: A number that is higher in later versions.
        labels: The digest of the sequence of labels.
        hashes: The hash of each record.
        first: The hash that each record had when it was first split.
    """

    serial: int
    labels: int
    hashes: Hashes
    first: Hashes

    def encoded(self) -> bytes:
        """Return the content of its file."""
        numbers: Hashes = np.concatenate([np.array(self[:2], np.uint64), self.hashes, self.first])
        return numbers.astype("<u8").tobytes()


def read_version(file: Path) -> Version:
    """Return the version in a file, or raise DamagedFileError."""
    content = file.read_bytes()
    if len(content) < 32 or len(content) % 16:
        raise DamagedFileError(f"{file} cannot be read: it is damaged", remedy=LOST_HOLDOUT_REMEDY)
    numbers = np.frombuffer(content, "<u8")
    hashes, first = numbers[2:].reshape(2, -1)
    return Version(int(numbers[0]), int(numbers[1]), hashes, first)


def first_hashes(private: Path, hashes: Hashes, labels: Labels, write: Callable[[Path, bytes], None]) -> Hashes:
    """Return the hash that each record had when it was first split, and remember these records.

    Args:
        private: The organisation's private folder.
        hashes: The hash of each record.
        labels: A checksum of each record's label.
        write: Writes a file of that folder durably.
    """
    stored = _stored_versions(private)
    versions = sorted(stored.values(), key=lambda version: version.serial)
    first = _recognised(hashes, labels, versions)
    if versions and np.array_equal(versions[-1].hashes, hashes):
        return first
    own = Version(versions[-1].serial + 1 if versions else 1, _digest(labels), hashes, first)
    file = private / PATTERN.replace("*", f"{_digest(hashes):016x}")
    write(file, own.encoded())
    for other, version in stored.items():
        if other != file and len(version.hashes) <= len(hashes) and np.isin(version.hashes, hashes).all():
            other.unlink(missing_ok=True)
    return first


def _stored_versions(private: Path) -> dict[Path, Version]:
    try:
        return {file: read_version(file) for file in sorted(private.glob(PATTERN))}
    except FileNotFoundError:  # Another job has just replaced a version.
        return _stored_versions(private)


def _recognised(hashes: Hashes, labels: Labels, versions: list[Version]) -> Hashes:
    """Return each record's first hash, which is its own if it is new. `versions` begins with the oldest."""
    distinct, earliest, inverse = np.unique(hashes, return_index=True, return_inverse=True)
    first, is_known = distinct.copy(), np.zeros(len(distinct), np.bool_)
    for version in reversed(versions):
        _, here, there = np.intersect1d(distinct, version.hashes, return_indices=True)
        first[here], is_known[here] = version.first[there], True
    alike = [each for each in versions if _digest(labels[: len(each.hashes)]) == each.labels]
    if alike and not is_known.all():
        before = max(alike, key=lambda version: (len(version.hashes), version.serial)).first
        unknown = np.flatnonzero(~is_known & (earliest < len(before)))
        candidates = before[earliest[unknown]]
        is_free = ~np.isin(candidates, first[is_known])  # Otherwise the record that was there has only moved.
        first[unknown[is_free]] = candidates[is_free]
    return first[inverse]


def _digest(numbers: Hashes | Labels) -> int:
    return int.from_bytes(hashlib.sha256(numbers.astype("<u8").tobytes()).digest()[:8], "big")
