"""Combine two stored versions of one analysis, so that a patient who was erased from either is in neither.

Erasing replaces a patient's hashes by random numbers. So the versions show that a record was erased, but not from
which of them.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import numpy as np

from fabric_fl.disclosure.records.history_store import (
    PastAnalysis,
    load_past_analysis,
    load_table,
    save_past_analysis,
    with_records_randomised,
)
from fabric_fl.disclosure.records.record_hashes import Hashes, RecordHasher
from fabric_fl.learning.errors import DataError


def merge_erasures(source: Path, target: Path) -> bool:
    """Repeat the erasures of the file `source` in `target`; return False if they differ otherwise, or are damaged."""
    try:
        other, own = load_past_analysis(source), load_past_analysis(target)
    except DataError:
        return False
    read, numbers = own.read, own.numbers
    is_kept = np.isin(read.people, other.read.people)
    if len(read) != len(other.read) or read.columns.keys() != other.read.columns.keys() or not is_kept.any():
        return False
    if any((hashes != other.read.columns[name])[is_kept].any() for name, hashes in read.columns.items()):
        return False
    for patient in np.unique(read.people[~is_kept]):
        read = with_records_randomised(read, read.people == patient)
    if numbers is not None and other.numbers is not None:
        numbers = replace(numbers, hashes=numbers.hashes[np.isin(numbers.hashes, other.numbers.hashes)])
    save_past_analysis(target, replace(own, read=read, numbers=numbers))
    return True


def is_copy_current(copy: Path, record: Path) -> bool:
    """Return whether an analysis's copy of its table has no patient whom another folder's `record` may have erased.

    Raises:
        DataError: The copy or that record is damaged.
    """
    table = load_table(copy)
    if not record.exists():
        return True
    if table.groups is None:  # An erasure deletes such a copy, and leaves no trace in the record.
        return True
    hasher = RecordHasher(record.parents[2])
    unknown = np.setdiff1d(hasher.patients(table.groups), _patients(load_past_analysis(record)))
    with suppress(DataError):  # The copy's own record shows which of these patients the analysis has only excluded.
        unknown = np.intersect1d(unknown, _patients(load_past_analysis(copy.with_suffix(".npz"))))
    return not unknown.size


def _patients(analysis: PastAnalysis) -> Hashes:
    people = analysis.read.people
    return people if analysis.numbers is None else np.union1d(people, analysis.numbers.hashes)
