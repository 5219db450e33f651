"""Split off a fraction of an organisation's examples as held-out data, by a hash of each example."""

from __future__ import annotations

import hashlib
import logging
import zlib
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.known_records import LOST_HOLDOUT_REMEDY, Hashes, Labels, first_hashes
from fabric_fl.learning.errors import DataError
from fabric_fl.notices import warn
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.json_files import DamagedFileError

logger = logging.getLogger(__name__)

_REMEDY = "split the data yourself, and pass the held-out part as `holdout`."
_DIVIDED = (
    "Few of the records differ, so equal ones are divided between training and the holdout. If they are copies of "
    f"each other, {_REMEDY}"
)
_TOGETHER = (
    "Few of the records differ, so the holdout may be far from its share, and may take whole outcomes from training. "
    f"Equal records stay together, because an earlier version may have held them out. To change that, {_REMEDY}"
)
_EARLIER_WORK = (
    ".holdouts",
    "*/horizon.json",
    "*/expired.json",
    "*/masking.json",
    "*/*/update.json",
    "*/*/scores-*.json",
)
"""Files whose presence in a private folder shows that the organisation has used its data in a task."""


class HoldoutMemory:
    """What an organisation has stored of its earlier splits, so that later ones never train on held-out records.

    Args:
        private: The organisation's private folder.
    """

    def __init__(self, private: Path) -> None:
        self._private = private
        self._rule = private / ".equal-records"  # Tasks have folders here, but no task's ID can be this name.

    def may_divide(self) -> bool:
        """Return whether identical records may be split, so that some are trained on and the others are held out.

        Earlier releases of fabric-fl never split them. The answer is False if such a release has used the
        organisation's private folder (its local state on disk), so that records which it held out stay held out.
        """
        try:
            return read_dividing_rule(self._rule)
        except OSError:
            return not any(any(self._private.glob(pattern)) for pattern in _EARLIER_WORK)

    def begin(self) -> None:
        """Store in the private folder, once, whether identical records may be split between training and holdout.

        Call this before the first task writes there, or `may_divide` takes that task's files for an earlier release's.
        """
        with suppress(OSError):  # The job reports a folder that cannot be written.
            self.store_rule()

    def store_rule(self) -> None:
        """Do what `begin` does, but raise OSError if the folder cannot be written."""
        if not self._rule.exists():
            self._write_private_file(self._rule, b"divided" if self.may_divide() else b"together")

    def with_earlier(self, share: float, repetitions: Hashes, held: npt.NDArray[np.bool_]) -> npt.NDArray[np.bool_]:
        """Return the mask `held` of held-out duplicate records, extended by those that earlier splits held out.

        `repetitions` has a hash for each duplicate record. The hashes of the held-out ones are stored on disk,
        separately for each holdout fraction `share`. They are needed because the rule for splitting duplicates depends
        on how common duplicates are, so adding data could otherwise move held-out records into training.

        Raises:
            DataError: The private folder cannot be read or written.
        """
        file = self._private / f".equal-records-{share}"
        with self._reporting_errors():
            earlier = read_held_out_hashes(file) if file.exists() else np.zeros(0, "<u8")
            known = np.isin(repetitions, earlier)
            if (held & ~known).any():
                self._write_private_file(file, np.union1d(earlier, repetitions[held]).astype("<u8").tobytes())
        return np.asarray(held | known)

    def first_hashes(self, hashes: Hashes, labels: Labels) -> Hashes:
        """Return the hash that each record had when it was first split, also if its columns were rescaled since.

        Raises:
            DataError: The private folder cannot be read or written.
        """
        with self._reporting_errors():
            return first_hashes(self._private, hashes, labels, self._write_private_file)

    @contextmanager
    def _reporting_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise DataError(
                f"the held-out records cannot be remembered in {self._private}: {error.strerror}",
                code="FL-DATA-HOLDOUT",
                remedy="Free some space, or let this process read and write there.",
            ) from error

    def _write_private_file(self, file: Path, content: bytes) -> None:
        self._private.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_atomically(file, content, mode=PRIVATE, durable=True)


def read_dividing_rule(file: Path) -> bool:
    """Return whether a file of `HoldoutMemory` lets equal records be divided, or raise DamagedFileError."""
    if (rule := file.read_bytes().strip()) not in (b"divided", b"together"):
        raise _damaged_error(file)
    return rule == b"divided"


def read_held_out_hashes(file: Path) -> Hashes:
    """Return the hashes in a file of `HoldoutMemory`, which has at least one, or raise DamagedFileError."""
    content = file.read_bytes()
    if not content or len(content) % 8:
        raise _damaged_error(file)
    return np.frombuffer(content, "<u8")


def _damaged_error(file: Path) -> DamagedFileError:
    return DamagedFileError(f"{file} cannot be read: it is damaged", remedy=LOST_HOLDOUT_REMEDY)


class _Hashed(NamedTuple):
    """A hash of each example and of its features, and a checksum of its label."""

    whole: Hashes
    features: Hashes
    labels: Labels


@dataclass
class HoldoutFraction:
    """The fraction of examples to hold out, such as 0.2.

    A hash of each example decides whether it is trained on or held out. So equal examples stay together, and adding or
    reordering examples does not move any. Equal examples are split only if the data have few distinct ones, as
    `by_hashes` explains.

    Attributes:
        memory: What earlier splits have stored. Without it, equal examples always stay together, and rescaled ones
            count as new.
        is_remembered: Whether each split is stored in `memory`, so that its examples are recognised after a rescaling.

    Raises:
        DataError: The fraction is not between 0 and 1.
    """

    value: float
    memory: HoldoutMemory | None = None
    is_remembered: bool = True
    _hashed: list[_Hashed] = field(default_factory=list, init=False, repr=False)  # the splits without a memory

    def __post_init__(self) -> None:
        if not 0 < self.value < 1:
            raise DataError(
                f"the holdout must be a share between 0 and 1, not {self.value:g}",
                code="FL-DATA-HOLDOUT",
                remedy="Give a share such as 0.2, or the held-out data themselves.",
            )

    def holdout_mask(
        self, parts: Iterable[tuple[Array, Array]], sequence: Labels | None = None
    ) -> npt.NDArray[np.bool_]:
        """Return a boolean mask of the examples to hold out, decided by hashing each example's features and label.

        `parts` yields the examples in chunks of (features, labels). After a rescaling, they are recognised by the
        sequence of their labels, or by `sequence` if they have no separate ones.
        """
        features, whole, labels = [], [], []
        for x, y in parts:
            for row, label in zip(x, y, strict=True):
                hashed = hashlib.sha256(row.tobytes())
                features.append(_first_64_bits(hashed.digest()))
                hashed.update(label_bytes := label.tobytes())
                labels.append(zlib.crc32(label_bytes))
                whole.append(_first_64_bits(hashed.digest()))
        sequence = np.array(labels, np.uint32) if sequence is None else sequence
        examples = _Hashed(np.array(whole, np.uint64), np.array(features, np.uint64), sequence)
        if self.memory is None:
            self._hashed.append(examples)
        return self._mask_of(examples)

    def use(self, memory: HoldoutMemory) -> bool:
        """Follow this memory from now on; return whether that changes any of the splits so far."""
        hashed, self._hashed = self._hashed, []
        before = [self._mask_of(examples) for examples in hashed]
        self.memory = memory
        changes = [not np.array_equal(mask, self._mask_of(each)) for mask, each in zip(before, hashed, strict=True)]
        return any(changes)

    def _mask_of(self, examples: _Hashed) -> npt.NDArray[np.bool_]:
        whole = examples.whole
        if self.memory is not None and self.is_remembered and len(whole):
            whole = self.memory.first_hashes(whole, examples.labels)
        return self.by_hashes(whole, examples.features)

    def by_hashes(self, whole: Hashes, features: Hashes) -> npt.NDArray[np.bool_]:
        """Return a mask of the examples to hold out: those whose 64-bit hash falls in this fraction of all hashes.

        `whole` has a hash of each example, and `features` a hash of its features only. In data that consist of
        categories or counts, different people have equal examples. Holding all of these out would remove a whole
        combination of features and label from training. So in such data, each duplicate is hashed together with its
        running number, and is held out or not independently of the others.
        """
        limit = np.uint64(int(self.value * 2**64))
        held = np.asarray(whole < limit)
        is_repeated = np.ones(len(whole), np.bool_)
        is_repeated[np.unique(whole, return_index=True)[1]] = False
        if self.memory is None or not is_repeated.any():
            return held
        numbered = np.fromiter(_hashes_with_occurrence_number(whole[is_repeated]), np.uint64)
        if _has_many_duplicates(whole, features):
            if self.memory.may_divide():
                held[is_repeated] = numbered < limit
            warn(logger, "FL-WARN-EQUAL-RECORDS", _DIVIDED if self.memory.may_divide() else _TOGETHER)
        held[is_repeated] = self.memory.with_earlier(self.value, numbered, held[is_repeated])
        return held

    def empty_side_error(self, *, is_held_out: bool) -> DataError:
        """Return the error for a holdout fraction that leaves no held-out examples, or none to train on."""
        return DataError(
            f"a share of {self.value:g} holds out {'none' if is_held_out else 'all'} of the examples",
            code="FL-DATA-HOLDOUT" if is_held_out else "FL-DATA-EMPTY",
            remedy="There are too few different examples for a share. Give the held-out data themselves.",
        )


def example_hashes(parts: Iterable[tuple[Array, Array]]) -> Iterator[int]:
    """Yield 64 bits of a hash of each example's features and labels."""
    for x, y in parts:
        for features, label in zip(x, y, strict=True):
            yield _first_64_bits(hashlib.sha256(features.tobytes() + label.tobytes()).digest())


def _first_64_bits(digest: bytes) -> int:
    """Return the first eight bytes of a hash as an unsigned big-endian integer."""
    return int.from_bytes(digest[:8], "big")


def _has_many_duplicates(whole: Hashes, features: Hashes) -> bool:
    """Return whether identical examples are so common that they should be split between training and held-out data.

    Usually, identical examples are all trained on or all held out. If there are many, that rule would miss the
    requested holdout fraction, or treat different people as copies. `whole` has a hash of each example, and `features`
    a hash of its features only.
    """
    _, first, counts = np.unique(whole, return_index=True, return_counts=True)
    pairs = float(np.square(counts, dtype=np.float64).sum())
    # Each group of equal examples is one random draw, so there are effectively n^2 / pairs draws. Below 50 draws, with
    # groups of typically 10 or more, the held-out fraction would be off by over 5 percentage points.
    if pairs >= 10 * len(whole) and len(whole) ** 2 < 50 * pairs:
        return True
    # Copies have the same label, so equal features with different labels show different people. So split if at least
    # half of the examples are repeats, and over a tenth have such features.
    _, kind, labels = np.unique(features[first], return_inverse=True, return_counts=True)
    return 2 * len(counts) <= len(whole) and 10 * int(counts[labels[kind] > 1].sum()) > len(whole)


def _hashes_with_occurrence_number(repetitions: Hashes) -> Iterator[int]:
    """Yield a distinct hash for each duplicate example, made from its hash and how often that has occurred so far."""
    seen: Counter[int] = Counter()
    for hash_ in repetitions.tolist():
        seen[hash_] += 1
        yield _first_64_bits(hashlib.sha256(f"{hash_}/{seen[hash_]}".encode()).digest())
