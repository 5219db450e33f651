"""Compare the patients of two analyses, and choose some to exclude if so few differ that they could be exposed.

If two analyses differ in only a few patients, subtracting their totals reveals these patients' values (a differencing
attack). So they must differ in none, or in at least `least` patients, the minimum group size.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Self

import numpy as np
import numpy.typing as npt

from fabric_fl._util.text import count_of, in_words
from fabric_fl.data.values import Mask
from fabric_fl.disclosure.records.record_hashes import DIGEST, Hashes, RecordHashes, make_unique


@dataclass(frozen=True)
class CohortDifference:
    """How the patients of a later analysis differ from an earlier one's, judged by the columns that both have read.

    Attributes:
        patients: A patient identifier for each record of the later analysis.
        new: Mask of the later analysis's records whose patient was not in the earlier one.
        both: Mask of the later analysis's records whose patient has as many records in the earlier one.
        differing: Number of patients who are in only one analysis, or have more records in one.
        gone: Number of patients who are missing from the later analysis.
        changed: For each column, a mask of the records whose value has changed.
        has_patient_numbers: Whether the records of both analyses have patient IDs.
        pairs: For each record of the later analysis, its index in the earlier one; -1 if it is not there.
    """

    patients: Hashes
    new: Mask
    both: Mask
    differing: int
    gone: int
    changed: Mapping[str, Mask]
    has_patient_numbers: bool
    pairs: npt.NDArray[np.int64]

    @classmethod
    def of(cls, now: RecordHashes, before: RecordHashes) -> Self:
        """Match two analyses' hashed records, and return which patients are new, missing or have changed values."""
        common = sorted(now.columns.keys() & before.columns.keys())
        has_patient_numbers = now.has_patient_numbers and before.has_patient_numbers
        if not has_patient_numbers:
            now, before = (replace(read, people=np.zeros_like(read.people)) for read in (now, before))
        pairs = _match_records(now, before, common)
        paired = pairs >= 0
        changed = {}
        for name in common:
            changed[name] = np.zeros(len(now), np.bool_)
            changed[name][paired] = now.columns[name][paired] != before.columns[name][pairs[paired]]
        lost = np.ones(len(before), np.bool_)
        lost[pairs[paired]] = False
        here, there = now.patients, before.patients
        # Without IDs, a missing and a new record may be one patient, several of whose values were corrected.
        if not has_patient_numbers:
            gone = int(np.count_nonzero(lost))
            differing = max(int(np.count_nonzero(~paired)), gone)
            return cls(here, ~paired, paired, differing, gone, changed, has_patient_numbers, pairs)
        others = np.union1d(here[~paired], there[lost])
        new = ~np.isin(here, there)
        both = ~new & ~np.isin(here, others)
        return cls(here, new, both, len(others), len(np.setdiff1d(there, here)), changed, has_patient_numbers, pairs)

    @property
    def has_changed(self) -> bool:
        """Whether the two analyses differ in any patient or value."""
        return bool(self.differing) or any(records.any() for records in self.changed.values())

    def count(self, records: Mask) -> int:
        """Return the number of distinct patients among the records that a boolean mask selects."""
        return len(np.unique(self.patients[records]))

    def is_too_small(self, least: int) -> bool:
        """Return whether two analyses differ in some but fewer than `least` patients, whom subtraction would expose."""
        if self.differing:
            return self.differing < least  # Every column then differs in at least as many patients.
        return any(0 < self.count(records) < least for records in self.changed.values() if records.any())


def _match_records(now: RecordHashes, before: RecordHashes, common: Sequence[str]) -> npt.NDArray[np.int64]:
    """Return, for each record of a new analysis, the index of the same record in an earlier analysis; -1 if none.

    Records are compared by their hashes in the `common` columns. Identical records are paired first, then those that
    differ in one column, and then any remaining records with the same patient ID.
    """
    pairs = np.full(len(now), -1, np.int64)
    left, right = np.arange(len(now)), np.arange(len(before))
    own, others = now.combined_hashes(common), before.combined_hashes(common)

    def keys() -> Iterator[tuple[Hashes, Hashes]]:
        yield own, others
        for name in () if DIGEST in common else common:
            yield own - now.columns[name], others - before.columns[name]  # A record's hash is a sum: drop a column.
        if now.has_patient_numbers:
            yield now.people, before.people

    for mine, theirs in keys():
        if not len(left) or not len(right):
            break
        here, there = make_unique(mine[left]), make_unique(theirs[right])
        if mine is now.people:  # Records without a patient ID (0) must not match each other.
            here, there = np.where(mine[left] == 0, 0, here), np.where(theirs[right] == 0, 1, there)
        _, i, j = np.intersect1d(here, there, return_indices=True)
        pairs[left[i]] = right[j]
        left, right = np.delete(left, i), np.delete(right, j)
    return pairs


def random_sort_keys(patients: Hashes, seed: int) -> Hashes:
    """Return a pseudo-random sort key for each patient hash (SplitMix64), to pick patients for exclusion at random.

    The choice is repeatable, but others cannot predict it, because only the organisation knows the hashes and the seed.
    """
    mixed = patients ^ np.uint64(seed)
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        mixed = (mixed ^ (mixed >> np.uint64(shift))) * np.uint64(factor)
    return np.asarray(mixed ^ (mixed >> np.uint64(31)))


@dataclass(frozen=True)
class RecordChoice:
    """The records that an analysis may use without enabling a differencing attack, and why others are excluded.

    Attributes:
        taken: Mask of the records to use, `[n]`.
        least: Minimum number of patients in which two different analyses must differ.
        waiting: How many new patients are excluded for now, because there are fewer than `least` of them.
        left_out: How many other patients are excluded, at random, to enlarge the difference from an earlier analysis.
        gone: How many patients an earlier analysis had and this one lacks, if that is why patients are excluded.
        corrected: How many values differ from those of an earlier analysis, if that is why patients are excluded.
        study: The ID of that earlier analysis.
    """

    taken: Mask = field(repr=False)
    least: int = 0
    waiting: int = 0
    left_out: int = 0
    gone: int = 0
    corrected: int = 0
    study: str = ""

    def then(self, step: RecordChoice) -> RecordChoice:
        """Return this selection of records without those that a second selection, `step`, excludes from it."""
        taken = self.taken.copy()
        taken[taken] = step.taken
        return RecordChoice(
            taken,
            max(self.least, step.least),
            self.waiting + step.waiting,
            self.left_out + step.left_out,
            self.gone or step.gone,
            self.corrected or step.corrected,
            self.study or step.study,
        )

    @property
    def why(self) -> str:
        """Sentences that tell the organisation's staff why patients are excluded from an analysis; "" if none is."""
        return self._explanation("individual", "analysis", "analyses", "other records")

    @property
    def why_of_arrays(self) -> str:
        """As `why`, for records without a schema, which need not be about people."""
        return self._explanation("record", "task", "tasks", "other values")

    def _explanation(self, unit: str, task: str, tasks: str, change: str) -> str:
        least, sentences = in_words(self.least), []
        if self.waiting:
            wait = f"1 new {unit} waits" if self.waiting == 1 else f"{self.waiting} new {unit}s wait"
            sentences.append(f"{wait} until there are {least}, to protect them.")
        if self.left_out:
            why = []
            if self.gone:
                who = f"{count_of(self.gone, unit)} of {self.study}"
                why.append(f"{who} {'is' if self.gone == 1 else 'are'} not in this {task}")
            if self.corrected:
                values = count_of(self.corrected, "value")
                why.append(f"{values} {'was' if self.corrected == 1 else 'were'} corrected since {self.study}")
            others = f"{self.left_out} {'other is' if self.left_out == 1 else 'others are'} excluded"
            sentences.append(
                f"{' and '.join(why) or f'A few {unit}s of {self.study} have {change}'}: {others}, so that both "
                f"{tasks} differ in {least} {unit}s."
            )
        return " ".join(sentences)


def exclusion(difference: CohortDifference, task: str, least: int, draws: Hashes) -> RecordChoice:
    """Choose records to exclude from an analysis, so that subtracting an earlier one's results exposes no patient.

    This is needed if the two analyses differ in fewer than `least` patients. If the only difference is a few new
    patients, these are excluded. Otherwise, randomly chosen patients of both analyses are excluded to enlarge the
    difference.

    Args:
        difference: The difference between the two analyses.
        task: Task ID of the earlier analysis.
        least: Minimum number of patients in which the two analyses must differ.
        draws: The records' random sort keys, from `random_sort_keys`.
    """
    new = difference.count(difference.new)
    if new and new == difference.differing and not difference.gone:
        return RecordChoice(~difference.new, least, waiting=new)
    # Without IDs, only missing patients certainly differ, so only they count towards `least`.
    lacking = least - (difference.differing if difference.has_patient_numbers else difference.gone)
    drawn = np.unique(draws[difference.both])[:lacking]
    corrected = sum(int(np.count_nonzero(records)) for records in difference.changed.values())
    return RecordChoice(
        ~np.isin(draws, drawn), least, left_out=len(drawn), gone=difference.gone, corrected=corrected, study=task
    )
