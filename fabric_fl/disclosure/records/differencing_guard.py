"""Prevent differencing attacks: make two analyses of one population differ in enough local patients, or in none.

Otherwise, subtracting their totals would reveal the few patients in whom they differ. "Enough" means the schema's
minimum cell size, ten by default. The rule applies to the set of patients, and to each column that both analyses read.
Masked training counts as an analysis. The rule does not protect subgroups, for which results also have totals.

Each organisation checks this before it joins. New patients wait until there are enough of them. If a few earlier
patients are missing or have changed values, further patients are excluded until the difference is large enough; they
are drawn anew for each analysis.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import copy
from itertools import count
from typing import Self

import numpy as np

from fabric_fl._util.text import in_words
from fabric_fl.data import Table
from fabric_fl.data.participant_flow import OwnFlow
from fabric_fl.data.values import Mask
from fabric_fl.disclosure.records.cohort_difference import CohortDifference, RecordChoice, exclusion, random_sort_keys
from fabric_fl.disclosure.records.cohort_match import Verdict
from fabric_fl.disclosure.records.history_store import AnalysisHistory, PastAnalysis
from fabric_fl.disclosure.records.populations import Patients
from fabric_fl.disclosure.records.record_hashes import Hashes, RecordHashes
from fabric_fl.learning.errors import DataError

_MAX_EXCLUSION_STEPS = 50
"""How often further patients are excluded before the organisation cannot join with this table."""


class DifferencingGuard(AnalysisHistory):
    """Compare a new analysis with the organisation's earlier ones, and choose the records that it may use."""

    _patients = Patients()

    def about(self, patients: Patients) -> Self:
        """Return a copy of this guard against differencing attacks, set up for a new analysis of the given patients."""
        studies = copy(self)
        studies._patients = patients
        return studies

    def choose(self, study: str, read: RecordHashes, least: int) -> RecordChoice:
        """Choose the records that a new analysis may use without exposing patients by comparison with earlier ones.

        With the chosen records, the new analysis differs from each earlier one either in enough patients or in none.

        Args:
            study: A text that identifies the analysis.
            read: Hashes of all records, in the columns that the analysis reads.
            least: Minimum number of patients in which two analyses must differ, from the analysis's schema.

        Raises:
            DataError: The organisation cannot take part with this table (FL-DATA-EARLIER).
        """
        choice = RecordChoice(np.ones(len(read), np.bool_))
        draws = random_sort_keys(read.patients, self.hasher.of("draw", study))
        for _ in range(_MAX_EXCLUSION_STEPS):
            step = self._next_exclusion(study, read.take(choice.taken), least, draws[choice.taken])
            if step is None:
                if np.count_nonzero(choice.taken) < min(least, len(read)):
                    break
                return choice
            choice = choice.then(step)
        fewer = f"fewer than {in_words(choice.least)} people"
        raise DataError(
            f"this table and that of {choice.study or 'an earlier analysis'} differ in {fewer}, and too many others "
            "would have to be excluded to protect them",
            code="FL-DATA-EARLIER",
            remedy=f"Use the earlier table again, or wait until {in_words(choice.least)} people are new.",
        )

    def resume(self, task: str, read: RecordHashes) -> tuple[str, Mask | None]:
        """Return the text that identifies a task with these records, and a mask of those with which it began.

        The mask is None if the task has not begun, or if any of its records has changed or is missing. It then counts
        as a further analysis.

        Args:
            task: A text that identifies the task, whatever its records.
            read: Hashes of all records.
        """
        for edition in count():
            study = f"{task}\n{edition}"
            begun = self.find(study)
            again = None if begun is None else read.original_records(begun.read)
            if begun is None or again is not None:
                break
        return study, again

    def _next_exclusion(self, study: str, read: RecordHashes, least: int, draws: Hashes) -> RecordChoice | None:
        """Return the next records to exclude to prevent a differencing attack; None if no exclusion is needed.

        They are chosen against the newest comparable earlier analysis that differs from this one in too few patients.
        """
        for earlier in self.others(study):
            if self._patients.can_be_subtracted(read, earlier):
                difference, needed = CohortDifference.of(read, earlier.read), max(least, earlier.least)
                if difference.is_too_small(needed) and not self._patients.are_strangers(read, earlier):
                    return exclusion(difference, earlier.task, needed, draws)
        return None

    def begin(
        self,
        study: str,
        task: str,
        read: RecordHashes,
        least: int,
        table: Table | None = None,
        *,
        compare: bool = True,
        flow: OwnFlow | None = None,
        price: str = "",
    ) -> bool:
        """Add an analysis to the organisation's history of analyses, before its first statistics are sent to others.

        Later analyses are compared with this history to prevent differencing attacks. The caller must hold the lock
        `locked()`.

        Args:
            study: A text that identifies the analysis.
            task: The task's ID.
            read: Hashes of the records that the analysis will use, as the method `choose` selected them.
            least: Minimum number of patients in which two analyses must differ, from the analysis's schema.
            table: A copy of the table to store, so that the analysis can continue if the organisation's table changes.
            compare: Whether to check the records against earlier analyses again. False if they were chosen while this
                lock was held, or if their statistics were sent already.
            flow: The organisation's exact counts of analysed and excluded people, which must be the same in all rounds.
            price: A sentence on what the analysis's protection costs on these records, to be shown with its result.

        Returns:
            False if nothing was added, because another analysis has begun meanwhile and the records must be selected
            again.
        """
        if self._file(study) is None:
            if compare and not self.choose(study, read, least).taken.all():
                return False
            patients = self._patients
            self.add(study, PastAnalysis(task, least, read, patients.population, patients.numbers, flow, price), table)
        return True

    def comparable(self, study: str, read: RecordHashes) -> Iterator[tuple[PastAnalysis, CohortDifference]]:
        """Yield the earlier analyses that had a column and some of these records, each with its difference."""
        patients = self._patients
        for earlier in self.others(study):
            if read.columns.keys() & earlier.read.columns.keys() and patients.can_be_subtracted(read, earlier):
                difference = CohortDifference.of(read, earlier.read)
                if not difference.new.all() and not patients.are_strangers(read, earlier):
                    yield earlier, difference

    def subgroup_warnings(self, study: str, read: RecordHashes) -> list[str]:
        """Return a warning if an earlier analysis had some of these records, but not exactly the same ones."""
        for earlier, difference in self.comparable(study, read):
            if difference.has_changed:
                return [
                    f"Your records differ from those in {earlier.task}. If only one person of a subgroup differs, "
                    "such as one woman, both results together can reveal that person's values. Use one export for "
                    "all questions of a study."
                ]
        return []

    def newest(self, study: str) -> PastAnalysis | None:
        """Return the newest analysis other than `study` that may concern the same patients; None if there is none."""
        return next((each for each in self.others(study) if not self._patients.is_other_population(each)), None)

    def number(self, study: str, read: RecordHashes, least: int, tables: Mapping[str, int]) -> int:
        """Return a version number for the organisation's table, which rises only when enough patients have changed.

        The check against differencing attacks uses it to tell new data from a nearly unchanged table. The number
        exceeds that of an earlier analysis of the same patients only if each column has at least `least` patients whose
        value is new or changed.

        Args:
            study: A text that identifies the analysis.
            read: Hashes of the records that the analysis uses.
            least: Minimum number of patients in which two analyses must differ, from the analysis's schema.
            tables: The version number with which this organisation joined each task, by task ID. A missing task counts
                as 1.
        """
        patients, lowest = self._patients, 1
        # For each column, `new` marks the records whose value none of the analyses compared so far has read.
        new = {name: np.ones(len(read), np.bool_) for name in read.columns}
        others = [earlier for earlier in self.others(study) if not patients.is_other_population(earlier)]
        for earlier in sorted(others, key=lambda each: tables.get(each.task, 1)):
            number = tables.get(earlier.task, 1)
            lowest = max(lowest, number)
            is_repeated = read.columns.keys() == earlier.read.columns.keys()
            if not (is_repeated or patients.shares_properties(read, earlier)):
                continue
            difference = CohortDifference.of(read, earlier.read)
            if (
                is_repeated
                or difference.has_patient_numbers
                or patients.verdict(read, earlier) in (Verdict.SAME, Verdict.SAME_NUMBERS)
            ):
                for name in new:
                    new[name] &= (difference.pairs < 0) | difference.changed.get(name, np.False_)
                if any(len(np.unique(read.patients[records])) < least for records in new.values()):
                    return number
            elif patients.are_strangers(read, earlier):
                continue
            elif difference.differing < least:  # The columns do not show who is new, but it may be the same table.
                return number
            elif difference.count(difference.new) < least:
                continue
            lowest = number + 1
        return lowest
