"""Whose record it is: patients and machines by a fingerprint, so that no name or number of theirs is kept."""

from __future__ import annotations

import hashlib
import json
import math
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Self, TypeVar

import numpy as np

from fabric_fl.data.values import Block, Integers
from fabric_fl.data.words import NOTHING, heading, without_zeros, word_of

T = TypeVar("T")

HIGHEST = 1 << 63
"""Fingerprints lie evenly from 0 to below this."""
_NAMELESS = 20  # of the most frequent cells may say that there is no name
_MEMORY = 200_000  # cells whose fingerprint is remembered
_ID = r" ?(id|ids|nr|no|num|number|nummer|code|key|identifier|pseudonym)"
_PERSON = (
    "patient|patienten|patientin|pat|subject|person|participant|proband|probanden|individual|client|customer|kunden?"
)
_THING = "machine|maschinen?|device|geräte?|sensor|engine|motor|motoren|turbine|vehicle|fahrzeug"
_RANKS = (
    re.compile(
        rf"\b({_PERSON}|animal|tier){_ID}\b|({_PERSON})|u?subj ?id|pid|mrn|nhs( number)?|ssn"
        r"|(患者|病人)(编号|編號|番号|号|id)|(病案|病历|病歷)[号號]|身份[证證](号码?|號碼?)?"
    ),
    re.compile(rf"\b({_THING}|asset|well|unit|plant){_ID}\b|serial( number| no)?|serien ?(nr|nummer)"),
    re.compile(rf"\b(case|fall|record|study|studien?){_ID}\b|id|(住院|门诊|門診|就诊|登记)[号號]|[编編][号號]"),
    re.compile(_THING),
)
"""Headers that tell patients or machines apart; the first kind is the likeliest."""
_MOST = 1 << 20  # different cells, after which no more are looked at
_PLAIN = r"[^\W\d_][\w.-]*( [\w.-]+)*"  # needs no quotation marks in YAML
_REPEATED = 0.05  # of the records at least must be of somebody who has others
_NOBODY = int(np.iinfo(np.int64).min)
_ROUNDED = -1  # stands for a number that has lost digits; no fingerprint is negative
_SCIENTIFIC = re.compile(r"[0-9](?:[.,]([0-9]+))?e\+?([1-9][0-9])")
ROUNDED = (
    "is a long number that a spreadsheet has rounded, so that different patients get the same one: export the table "
    "again, with this column as text"
)
"""Why a cell such as 1.23457E+11 identifies no patient."""


def rank(header: str) -> int | None:
    """Return how likely a column with this header tells patients or machines apart, 0 for most; None for not at all."""
    words = heading(header)
    for place, names in enumerate(_RANKS):
        if any(match.group() == words or (match.re.groups and match[1]) for match in names.finditer(words)):
            return place
    return None


def is_identity(header: str) -> bool:
    """Return whether a column with this header says who or which one it is, and not of what kind."""
    return rank(header) in range(len(_RANKS) - 1)


def chosen(headers: Mapping[T, str]) -> T | None:
    """Return which of these headers most likely tells patients or machines apart; None where none does."""
    ranks = {place: found for place, header in headers.items() if (found := rank(header)) is not None}
    return min(ranks, key=ranks.__getitem__, default=None)


def are_repeated(counts: Counter[T]) -> bool:
    """Return whether cells tell apart who has several records, by how often each of them stands there."""
    records = counts.total()
    return len(counts) > 1 and records - len(counts) >= _REPEATED * records > 0


class Unnamed:
    """A column that seems to tell patients or machines apart, in a file whose schema names none.

    Args:
        position: Of its cells in a row.
        header: What stands above it.
    """

    def __init__(self, position: int, header: str) -> None:
        self.position = position
        self._header = " ".join(header.split())
        self._counts: Counter[object] = Counter()

    @classmethod
    def among(cls, row: Sequence[object], unused: Iterable[int]) -> Self | None:
        """Return the likeliest of the columns of which the schema names none; None where none is likely.

        Args:
            row: The file's header.
            unused: Positions of these columns.
        """
        position = chosen({position: str(row[position]) for position in unused})
        return None if position is None else cls(position, str(row[position]))

    def add(self, cells: Iterable[object]) -> None:
        """Look at the next records."""
        if len(self._counts) < _MOST:
            self._counts.update(cells)

    @property
    def counts(self) -> Counter[object]:
        """Return how many records each patient or machine has."""
        are_single = self._counts.total() == len(self._counts)  # Then the first are the most common, without a search.
        for cell, _ in (
            [*islice(self._counts.items(), _NAMELESS)] if are_single else self._counts.most_common(_NAMELESS)
        ):
            if word_of(cell) in NOTHING | {""}:
                del self._counts[cell]
        return self._counts

    def doubt(self) -> str | None:
        """Return what the file's owner should know; None where each record is of somebody else."""
        if not are_repeated(self.counts):
            return None
        return (
            f"{self._header} has the same value in several records, and the schema names no group: records of one "
            "patient or machine can be both trained on and held out. "
            f"Ask the creator to write {group_line(self._header)} into the schema"
        )


def group_line(header: str) -> str:
    """Return the schema's line that names a column as its group."""
    return f"group: {{name: {header if re.fullmatch(_PLAIN, header) else json.dumps(header, ensure_ascii=False)}}}"


class GroupCells:
    """Read the cells of the column that tells patients or machines apart.

    The same patient has the same fingerprint in every file, also where a spreadsheet made 17 or 17.0 of 0017.

    Args:
        missing: Folded words that name nobody.
    """

    def __init__(self, missing: frozenset[str]) -> None:
        self._known = _Fingerprints(missing | NOTHING | {""})

    def glance(self, cells: Sequence[object]) -> Integers:
        """Return the fingerprints of some cells."""
        return np.fromiter(map(self._known.__getitem__, cells), np.int64, len(cells))

    def read(self, seen: Sequence[Integers]) -> Block:
        """Return what was seen of some cells and of the next ones."""
        prints = np.concatenate(seen)
        rounded = prints == _ROUNDED
        return Block(np.where(rounded, _NOBODY, prints), rounded) if rounded.any() else Block(prints)


def is_rounded(cell: object) -> bool:
    """Return whether a cell is a number of 12 or more digits, of which a spreadsheet has dropped the last ones."""
    if isinstance(cell, float):
        return 1e16 <= cell < math.inf  # spreadsheets keep 15 digits, and floating point hardly more
    match = _SCIENTIFIC.fullmatch(cell.strip().lower()) if isinstance(cell, str) and "+" in cell else None
    return match is not None and int(match[2]) > max(10, len(match[1] or ""))


def fingerprint(name: str) -> int:
    """Return the fingerprint of a patient or machine by the name or number that tables have for it."""
    return int(GroupCells(frozenset()).glance([name])[0])


class _Fingerprints(dict[object, int]):
    def __init__(self, missing: frozenset[str]) -> None:
        self._missing = missing

    def __missing__(self, cell: object) -> int:
        word = without_zeros(word_of(cell))
        if word.isdecimal():
            word = word.lstrip("0") or "0"
        if word in self._missing:
            fingerprint = _NOBODY
        elif is_rounded(cell):
            fingerprint = _ROUNDED
        else:
            digest = hashlib.sha256(f"fabric-fl/group/v1\0{word}".encode()).digest()
            fingerprint = int.from_bytes(digest[:8], "big") >> 1
        if len(self) < _MEMORY:
            self[cell] = fingerprint
        return fingerprint
