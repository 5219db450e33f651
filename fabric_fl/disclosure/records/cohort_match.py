"""Decide locally, from keyed hashes, whether a table holds the same people as an earlier analysis."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum
from itertools import combinations

import numpy as np
import numpy.typing as npt

from fabric_fl.disclosure.records.record_hashes import Hashes, RecordHashes

_MIN_UNIQUE_FRACTION = 0.3  # Columns identify people if this fraction of the records is unique in them.
_MIN_MATCH_FRACTION = 0.5  # Two tables hold the same people if this fraction of those records is in the earlier one.
_MAX_IGNORED_COLUMNS = 2  # An export may format some columns differently, and values such as age change over time.
_COLUMNS, _SAMPLE = 10, 1000  # At most so many columns and records are compared, to keep large tables fast.


class Verdict(Enum):
    """The result of comparing two tables to judge whether they hold the same people."""

    SAME = "same"
    SAME_NUMBERS = "same numbers"
    """Only the patient numbers match. That proves nothing, because unrelated tables may both number from 1."""
    OTHERS = "others"
    UNKNOWN = "unknown"


@dataclass(frozen=True)
class PatientNumbers:
    """The hashed IDs of the patients, or other subjects, in a table.

    Attributes:
        kind: Whether the IDs identify people, machines or cases; see `data.subject_ids.id_header_rank`.
        hashes: One hash for each distinct ID.
    """

    kind: int
    hashes: Hashes = field(repr=False)


def compare_numbers(now: PatientNumbers | None, before: PatientNumbers | None) -> Verdict:
    """Judge from hashed patient numbers (IDs) whether two tables hold the same people.

    The verdict is `SAME_NUMBERS` if at least half of the smaller table's IDs occur in the other table. Otherwise it is
    `OTHERS` (different people), or `UNKNOWN` if a table has no IDs or the two use different kinds of ID.
    """
    if now is None or before is None:
        return Verdict.UNKNOWN
    if np.isin(now.hashes, before.hashes).sum() >= _MIN_MATCH_FRACTION * min(len(now.hashes), len(before.hashes)):
        return Verdict.SAME_NUMBERS
    return Verdict.OTHERS if now.kind == before.kind else Verdict.UNKNOWN  # One patient has many case numbers.


def compare_columns(now: RecordHashes, before: RecordHashes) -> Verdict:
    """Judge from the hashed values of their shared columns whether two tables hold the same people.

    Records are matched on all shared columns, and again with any one or two columns ignored.

    The verdict is `SAME` if one of these comparisons matches clearly more records than chance would. It is `OTHERS`
    (different people) only if the records still do not match when any single column is ignored, because one column may
    just be coded differently. Otherwise it is `UNKNOWN`.
    """
    if not len(now) or not len(before):
        return Verdict.UNKNOWN
    sample = np.linspace(0, len(now) - 1, min(len(now), _SAMPLE)).astype(np.int64)
    shared = sorted(now.columns.keys() & before.columns.keys())
    shared = sorted(shared, key=lambda name: -len(np.unique(now.columns[name][sample])))[:_COLUMNS]
    verdict = Verdict.OTHERS if len(shared) > 1 else Verdict.UNKNOWN
    for ignored, own, earlier in _hashes_per_column_subset(now, before, shared):
        looked_up = own[sample]
        distinguished = looked_up[_occurrences(looked_up, own) == 1]  # Only unique records can identify a person.
        if len(distinguished) < _MIN_UNIQUE_FRACTION * len(sample):
            if not ignored:  # Fewer columns cannot identify people either.
                return Verdict.UNKNOWN
            verdict = Verdict.UNKNOWN if ignored == 1 else verdict
        elif (share := np.mean(_occurrences(distinguished, earlier) > 0)) >= _MIN_MATCH_FRACTION:
            chance = _chance_of_a_match(earlier)
            if share >= chance + _MIN_MATCH_FRACTION * (1 - chance):  # the same threshold, corrected for chance
                return Verdict.SAME
            verdict = Verdict.UNKNOWN
    return verdict


def _chance_of_a_match(hashes: Hashes) -> float:
    """Estimate the probability that an unrelated person's record equals one of these hashed records by chance.

    The estimate is the fraction of these records whose hash is not unique among them.
    """
    return float(np.mean(_occurrences(hashes[:: 1 + len(hashes) // _SAMPLE], hashes) > 1))


def _hashes_per_column_subset(
    now: RecordHashes, before: RecordHashes, shared: list[str]
) -> Iterator[tuple[int, Hashes, Hashes]]:
    """For each subset of the shared columns, yield how many it omits and both tables' record hashes over it."""
    for ignored in range(min(_MAX_IGNORED_COLUMNS + 1, len(shared))):
        for names in combinations(shared, len(shared) - ignored):
            # A combined hash is a sum that includes the patient ID's hash, which is subtracted to compare only values.
            yield ignored, now.combined_hashes(names) - now.people, before.combined_hashes(names) - before.people


def _occurrences(wanted: Hashes, hashes: Hashes) -> npt.NDArray[np.int64]:
    ordered = np.sort(hashes)
    return np.asarray(np.searchsorted(ordered, wanted, "right") - np.searchsorted(ordered, wanted))
