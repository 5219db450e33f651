"""Privacy-preserving record linkage: find the same people in two tables by keyed hashes of their identifiers.

Two parties other than the tables' holders compare the hashes. They lack the hash key, so they cannot test guesses.
Identifiers are normalised before they are hashed, so that Müller, MUELLER and Muller match.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Mapping, Sequence

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.linked.mpc import UInt64, hashed, stream
from fabric_fl.data.identifiers import has_decimal_mark, identifier
from fabric_fl.data.words import NOTHING

Places = npt.NDArray[np.int64]
Key = tuple[str, ...]
"""A record's normalised identifying fields under one linkage rule; () if one of them is missing."""

_FIRST = "first"  # the field of which only the first word counts
_LETTERS = str.maketrans(
    {
        "ø": "o",
        "ł": "l",
        "đ": "d",
        "ð": "d",
        "þ": "th",
        "æ": "ae",
        "œ": "oe",
        "\N{LATIN SMALL LETTER DOTLESS I}": "i",
        "ß": "ss",
    }
)
_VOWELS = re.compile("([aou])e")
_WIDTH = 2  # 64-bit words per hash


def normalise(kind: str, word: str, text: str) -> str:
    """Return a person's name or ID number in a canonical spelling, so that variants match in record linkage.

    Args:
        kind: `number` or `name`; dates are read elsewhere.
        word: Name of the identifying field. Of several first names, only the first is kept.
        text: The field's text in the table.
    """
    if kind == "number":
        number = identifier(text)
        if has_decimal_mark(number):
            return number.replace(",", ".").lstrip("0")
        return "" if number in NOTHING else "".join(filter(str.isalnum, number.upper())).lstrip("0")
    if word == _FIRST:
        text = re.split(r"[\s-]", text.strip(), maxsplit=1)[0]
    plain = unicodedata.normalize("NFKD", text).casefold().translate(_LETTERS)
    letters = unicodedata.normalize("NFKD", plain)
    return _VOWELS.sub(r"\1", "".join(filter(str.isalnum, letters)))


def unique_keys(keys: Sequence[Sequence[Key]]) -> list[list[Key]]:
    """Return each record's linkage keys, with those that occur more than once replaced by ()."""
    counts = [Counter(record[rule] for record in keys) for rule in range(len(keys[0]) if keys else 0)]
    return [[key if count[key] == 1 else () for key, count in zip(record, counts, strict=True)] for record in keys]


def names(keys: Sequence[Sequence[Key]], secret: bytes, own: bytes, opened: str, message: str) -> UInt64:
    """Return the keyed hashes of people's identifiers by which an organisation's records are linked to another's.

    A matching rule is a combination of identifying fields, such as name and date of birth. Each record gets one 128-bit
    hash per rule, so the shape is `[records, rules, 2]`. A record that lacks a rule's fields gets a filler hash that
    matches nothing.

    Args:
        keys: Normalised identifying fields of each record under each rule, as `unique_keys` returns them.
        secret: Hash key that only the two organisations whose records are compared share.
        own: This organisation's private masking key, from which the filler hashes are derived.
        opened: Id of the transaction that opened the round.
        message: Name of the message in which the hashes are sent.
    """
    hashes = b"".join(
        (
            hashed("fl/cross/name/v1", secret, rule, *key)
            if key
            else hashed("fl/cross/none/v1", own, opened, message, place, rule)
        )[: 8 * _WIDTH]
        for place, record in enumerate(keys)
        for rule, key in enumerate(record)
    )
    return np.frombuffer(hashes, "<u8").astype(np.uint64).reshape(len(keys), -1, _WIDTH)


def records_in(sizes: Mapping[str, int], party: int, rules: int) -> int:
    """Return how many records an organisation submitted for linkage, from the size of its message of hashes."""
    name = next(name for name in sizes if name.startswith("names") and name.endswith(f".{party}"))
    return sizes[name] // (8 * _WIDTH * rules)


def places(key: bytes, records: int) -> Places:
    """Return a pseudorandom permutation that shuffles an organisation's records for record linkage.

    Matches are announced as positions in the shuffled list. That organisation does not know `key`, so it cannot work
    out which of its records matched.
    """
    return np.argsort(stream(key, "mix", (records,)), kind="stable")


def matches(mine: UInt64, theirs: UInt64) -> Places:
    """Return which records of two lists are of the same person, `[matches, 2]`.

    Rules are applied in order. A hash that occurs twice in a list is ignored, and each record matches at most once.
    """
    free, left = np.ones(len(mine), np.bool_), np.ones(len(theirs), np.bool_)
    pairs: list[Places] = []
    for rule in range(mine.shape[1]):
        one, other = (_hashes(table[:, rule]) for table in (mine, theirs))
        (first, places_of_first), (last, places_of_last) = _once(one), _once(other)
        _, at_first, at_last = np.intersect1d(first, last, assume_unique=True, return_indices=True)
        matched = np.stack([places_of_first[at_first], places_of_last[at_last]], axis=1)
        matched = matched[free[matched[:, 0]] & left[matched[:, 1]]]
        free[matched[:, 0]], left[matched[:, 1]] = False, False
        pairs.append(matched)
    return np.concatenate(pairs)


def matched_places(matched: Places, first: Places, other: Places) -> UInt64:
    """Return each matched pair of records as positions in two organisations' shuffled lists, `[matches, 2]`.

    The pairs are sorted by their position in the first list.

    Args:
        matched: Pairs of record indices, as `matches` returns them.
        first: Record index at each position of the first organisation's shuffled list.
        other: Record index at each position of the other organisation's shuffled list.
    """
    at = [np.argsort(order, kind="stable") for order in (first, other)]
    both = np.stack([at[0][matched[:, 0]], at[1][matched[:, 1]]], axis=1)
    return np.asarray(both[np.argsort(both[:, 0])], np.uint64)


def common(pairs: Sequence[UInt64]) -> list[Places]:
    """Return the positions of the people who occur in every organisation's table, as one array per organisation.

    Args:
        pairs: For each organisation but the first, its matches with the first, `[matches, 2]`: the position in the
            first organisation's list and in its own, sorted by the former.
    """
    everywhere = pairs[0][:, 0]
    for matched in pairs[1:]:
        everywhere = np.intersect1d(everywhere, matched[:, 0])
    following = [matched[np.searchsorted(matched[:, 0], everywhere), 1] for matched in pairs]
    return [places.astype(np.int64) for places in (everywhere, *following)]


def _hashes(table: UInt64) -> npt.NDArray[np.void]:
    """View each pair of uint64 words as one 128-bit hash value that NumPy can sort and compare."""
    return np.ascontiguousarray(table).view([("low", np.uint64), ("high", np.uint64)]).reshape(-1)


def _once(values: npt.NDArray[np.void]) -> tuple[npt.NDArray[np.void], Places]:
    """Return the sorted values that occur exactly once, and their indices."""
    distinct, index, counts = np.unique(values, return_index=True, return_counts=True)
    return distinct[counts == 1], index[counts == 1]
