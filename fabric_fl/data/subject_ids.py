"""Recognise columns of patient or machine IDs, and replace each ID by a hash (its fingerprint)."""

from __future__ import annotations

import hashlib
import json
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Self, TypeVar
from uuid import UUID

import numpy as np

from fabric_fl.data.identifiers import Notation, UuidText, identifier, is_rounded, may_be_garbled
from fabric_fl.data.schema import Schema
from fabric_fl.data.values import Block, Integers
from fabric_fl.data.words import NOTHING, decoded_bytes, heading, without_zeros, word_of

T = TypeVar("T")

FINGERPRINT_LIMIT = 1 << 63
"""Fingerprints are uniformly distributed from 0 up to this bound, which is excluded."""
GARBLED_ID = -2
"""What replaces the fingerprint of an ID that may be garbled. No table with such a record may be used."""
_TOP_CELLS = 20  # So many of the most frequent cells are checked for words that mean a missing ID.
_CACHE_SIZE = 200_000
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
"""Patterns for the headers of ID columns, likeliest first: of a person, a machine, a case, and a bare "machine"."""
_MAX_DISTINCT = 1 << 20  # Counting stops after this many distinct cells.
_PLAIN = r"[^\W\d_][\w.-]*( [\w.-]+)*"  # Such a header needs no quotation marks in YAML.
_MIN_REPEATED_SHARE = 0.05  # IDs count as repeated if at least this share of the records repeats an earlier ID.
_MISSING_ID = int(np.iinfo(np.int64).min)
_ROUNDED = -1  # Marks an ID that has lost digits. No fingerprint is negative.
_MAX_DIGITS, _MAX_DECIMALS = 20, 18  # Erasure tries a number's spellings up to these lengths.
_NOUNS: Mapping[int | None, str] = {0: "people", 1: "machines", 3: "machines"}


def id_header_rank(header: str) -> int | None:
    """Return how likely a header is that of a patient or machine ID: 0 for most likely, None for not at all."""
    words = heading(header)
    for index, names in enumerate(_RANKS):
        # A pattern must match the whole header, unless it found a noun (its first group) followed by a word for "ID".
        if any(match.group() == words or (match.re.groups and match[1]) for match in names.finditer(words)):
            return index
    return None


def counted_noun(schema: Schema) -> str:
    """Return what an analysis counts: the people, machines or groups of the schema's `group`, or else "records"."""
    return "records" if schema.group is None else _NOUNS.get(id_header_rank(schema.group.name), "groups")


def is_identity(header: str) -> bool:
    """Return whether a header names an individual's ID, such as "device id", and not a kind, such as "device"."""
    return id_header_rank(header) in range(len(_RANKS) - 1)


def likeliest_id_column(headers: Mapping[T, str]) -> T | None:
    """Return the key in `headers` whose header most likely names a patient or machine ID; None if no header does."""
    ranks = {key: header_rank for key, header in headers.items() if (header_rank := id_header_rank(header)) is not None}
    return min(ranks, key=ranks.__getitem__, default=None)


def are_repeated(counts: Counter[T]) -> bool:
    """Return whether enough IDs are repeated to treat the records as grouped. `counts` has the records per ID."""
    records = counts.total()
    return len(counts) > 1 and records - len(counts) >= _MIN_REPEATED_SHARE * records > 0


class UndeclaredIdColumn:
    """A column that seems to hold patient or machine IDs, although the schema declares no ID column (`group`).

    It counts the records per ID, so that the table's owner can be warned if IDs recur.

    Args:
        position: The column's index in a row.
        header: The column's header.
    """

    def __init__(self, position: int, header: str) -> None:
        self.position = position
        self._header = " ".join(header.split())
        self._counts: Counter[object] = Counter()

    @classmethod
    def among(cls, row: Sequence[object], unused: Iterable[int]) -> Self | None:
        """Return the likeliest ID column among the `unused` positions of the header `row`; None if there is none."""
        position = likeliest_id_column({position: str(row[position]) for position in unused})
        return None if position is None else cls(position, str(row[position]))

    def add(self, cells: Iterable[object]) -> None:
        """Add these cells of the ID column to the tally of how often each patient or machine ID occurs."""
        if len(self._counts) < _MAX_DISTINCT:
            self._counts.update(cells)

    @property
    def counts(self) -> Counter[object]:
        """Return the number of records for each patient or machine ID, without frequent placeholders for "no ID"."""
        are_single = self._counts.total() == len(self._counts)  # If no ID repeats, sorting by count is needless.
        for cell, _ in (
            [*islice(self._counts.items(), _TOP_CELLS)] if are_single else self._counts.most_common(_TOP_CELLS)
        ):
            if word_of(cell) in NOTHING | {""}:
                del self._counts[cell]
        return self._counts

    def doubt(self) -> str | None:
        """Return a warning if patient or machine IDs recur in a column that the schema does not declare; else None.

        Unless the schema names that column as its `group`, one patient's records can be both trained on and held out.
        """
        if not are_repeated(self.counts):
            return None
        return (
            f"{self._header} has the same value in several records, and the schema names no group: records of one "
            "person or machine can be both trained on and held out. "
            f"Ask the creator to write {group_line(self._header)} into the schema"
        )


def group_line(header: str) -> str:
    """Return the line of YAML that declares a column as the schema's `group`, the patient or machine ID."""
    return f"group: {{name: {header if re.fullmatch(_PLAIN, header) else json.dumps(header, ensure_ascii=False)}}}"


class GroupCells:
    """Converts the cells of a patient or machine ID column to 64-bit hashes (fingerprints).

    The same patient has the same fingerprint in every file, even if a spreadsheet turned the ID 0017 into 17 or 17,0.

    Args:
        missing: Normalised texts that mean a missing ID.
        guess: The code page in which the file is read, if that is a guess.
    """

    def __init__(self, missing: frozenset[str], guess: str | None = None) -> None:
        self._known = _Fingerprints(missing | NOTHING | {""}, guess)

    def glance(self, cells: Sequence[object]) -> Integers:
        """Return a 64-bit hash (fingerprint) of the patient or machine ID in each cell."""
        return np.fromiter(map(self._known.__getitem__, cells), np.int64, len(cells))

    def read(self, seen: Sequence[Integers]) -> Block:
        """Join hashes of patient or machine IDs, one array per batch of rows in `seen`, into one `Block` of values.

        A long numeric ID whose last digits a spreadsheet has rounded away is marked as invalid.
        """
        prints = np.concatenate(seen)
        rounded = prints == _ROUNDED
        return Block(np.where(rounded, _MISSING_ID, prints), rounded) if rounded.any() else Block(prints)

    @property
    def former(self) -> Mapping[int, int]:
        """By fingerprint, the different one that an earlier release gave the same cell, such as 17,0."""
        return self._known.former

    def settle(self, prints: Integers) -> Integers:
        """Return a whole column's fingerprints, in which 17.000 is 17 unless its mark may separate thousands."""
        numbers = self._known.notation.whole_numbers()
        self._known.former |= {_hash(number): _hash(word) for word, number in numbers.items() if "," in word}
        return replaced(prints, {_hash(word): self._known[number] for word, number in numbers.items()})


def replaced(prints: Integers, changes: Mapping[int, int]) -> Integers:
    """Return fingerprints in which each key of `changes` is replaced by its value."""
    if not changes:
        return prints
    known, places = np.unique(prints, return_inverse=True)
    return np.array([changes.get(each, each) for each in known.tolist()], np.int64)[places]


def fingerprint(name: str) -> int:
    """Return the 64-bit hash (fingerprint) of a patient or machine ID, as the table reader computes it."""
    found = int(GroupCells(frozenset()).glance([name])[0])
    return _hash(identifier(name)) if found == GARBLED_ID else found  # Earlier releases stored such IDs.


def possible_fingerprints(name: str) -> set[int]:
    """Return the fingerprints under which this or an earlier release may have stored a patient or machine ID."""
    word, spellings = identifier(name), {_former_identifier(word_of(name))}
    if word.isdecimal() and len(word) <= _MAX_DIGITS:
        padded = {word.zfill(width) for width in range(_MAX_DIGITS + 1)}
        spellings |= {f"{whole},{'0' * count}" for whole in padded for count in range(1, _MAX_DECIMALS + 1)}
        spellings |= {f"{int(word):.{count}e}" for count in range(_MAX_DECIMALS + 1)}
        spellings = {each for each in spellings if identifier(each) == word}
    elif word.endswith(",000"):
        spellings.add(word.removesuffix(",000"))
    with suppress(ValueError):
        spellings |= {str(UUID(word)), _former_uuid(word)}
    return {fingerprint(name), *map(_hash, spellings)}


def _former_identifier(word: str) -> str:
    word = without_zeros(word)
    return (word.lstrip("0") or "0") if word.isdecimal() else word


def _former_uuid(text: str) -> str:
    """Return a Parquet file's UUID as releases up to 0.10.0 stored it, which took its bytes for text."""
    return identifier(decoded_bytes(UUID(text).bytes))


def _hash(word: str) -> int:
    return int.from_bytes(hashlib.sha256(f"fabric-fl/group/v1\0{word}".encode()).digest()[:8], "big") >> 1


class _Fingerprints(dict[object, int]):
    """A cache of the hash (fingerprint) of each distinct ID cell."""

    def __init__(self, missing: frozenset[str], guess: str | None) -> None:
        self._missing = missing
        self._guess = guess
        self.notation = Notation()
        self.former: dict[int, int] = {}

    def __missing__(self, cell: object) -> int:
        written = word_of(cell)
        word = identifier(written)
        if word in self._missing or written in self._missing:
            fingerprint = _MISSING_ID
        elif is_rounded(cell):
            fingerprint = _ROUNDED
        elif may_be_garbled(cell, self._guess):
            fingerprint = GARBLED_ID
        else:
            fingerprint = _hash(word)
            self.notation.add(written)
            if isinstance(cell, UuidText):
                self.former[fingerprint] = _hash(_former_uuid(cell))
            elif word != written and (former := _former_identifier(written)) != word:
                self.former[fingerprint] = _hash(former)
        if len(self) < _CACHE_SIZE:
            self[cell] = fingerprint
        return fingerprint
