"""Find the one person whose values a new analysis would reveal beside an earlier one.

Results have totals for each level of a yes-no or category column. If exactly one of the people in whom two analyses
differ has some level, the difference of that level's totals is that person's. This counts only if the person has
entered or left the organisation's table, or was corrected in it, also by filling an empty cell. An exclusion from an
unchanged table does not count, because the questions of one study exclude different people from the same table.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property

import numpy as np

from fabric_fl.data import Table
from fabric_fl.data.participant_flow import OwnFlow
from fabric_fl.data.schema import Category, YesNo
from fabric_fl.data.values import Mask
from fabric_fl.data.words import heading
from fabric_fl.disclosure.records.cohort_difference import CohortDifference
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.disclosure.records.history_store import PastAnalysis
from fabric_fl.disclosure.records.record_hashes import Hashes, RecordHashes


class SingleRecordSearch:
    """Compare a new analysis with the organisation's earlier ones.

    Args:
        guard: The organisation's history, set up for the new analysis's patients.
        available: The organisation's whole table.
        columns: The names of the columns that the analysis reads.
        read: Hashes of the records that it uses.
        flow: Its numbers of available and analysed people.
    """

    def __init__(
        self, guard: DifferencingGuard, available: Table, columns: Sequence[str], read: RecordHashes, flow: OwnFlow
    ) -> None:
        self._guard, self._available, self._columns = guard, available, columns
        self._read, self._flow = read, flow

    def finding(self, study: str) -> str:
        """Return a sentence that names the earlier analysis and the column; "" if no single person is revealed."""
        read = self._read
        # Training has no totals by level, and records no flow.
        compared = [each for each in self._guard.comparable(study, read) if each[0].flow is not None]
        if any(not each.has_changed and read.columns.keys() <= past.read.columns.keys() for past, each in compared):
            return ""  # These records and columns have been analysed before.
        for earlier, difference in compared:
            if difference.has_changed and (name := next(self._revealing_columns(earlier, difference), "")):
                return (
                    f"Of the people in whom your table has changed since {earlier.task}, only one has a certain value "
                    f"of {name}. Both results together can reveal that person's other values."
                )
        return ""

    def _revealing_columns(self, earlier: PastAnalysis, difference: CohortDifference) -> Iterator[str]:
        read, before = self._read, earlier.read
        is_new, is_corrected = difference.pairs < 0, _corrected(difference)
        is_lost = _unpaired(difference, len(before))
        is_gone, is_other_export = self._compare_export(earlier, difference)
        # The differing records: new ones, corrected ones as they are and as they were, and those that are lacking.
        now, then = np.flatnonzero(is_new | is_corrected), np.flatnonzero(is_lost)
        corrected = difference.pairs[is_corrected]
        people = np.concatenate([read.patients[now], read.patients[is_corrected], before.patients[then]])
        is_certain = np.concatenate([is_corrected[now] | is_other_export, np.ones(len(corrected), bool), is_gone[then]])
        for name in self._columns:
            column, key = self._available.schema.column(name), heading(name)
            if isinstance(column, YesNo | Category) and key in before.columns:
                levels = np.concatenate(
                    [read.columns[key][now], *(before.columns[key][at] for at in (corrected, then))]
                )
                is_filled = levels != np.uint64(self._guard.hasher.missing(column))
                if _has_level_of_one(levels[is_filled], people[is_filled], is_certain[is_filled]):
                    yield name

    def _compare_export(self, earlier: PastAnalysis, difference: CohortDifference) -> tuple[Mask, bool]:
        """Return a mask of an earlier analysis's records that have left the table, and whether the table differs."""
        assert earlier.flow is not None
        is_gone = _unpaired(CohortDifference.of(self._whole, earlier.read), len(earlier.read))
        has_other_people = bool(is_gone.any()) or self._flow.available != earlier.flow.available
        newcomers = difference.count(difference.new)
        return is_gone, has_other_people or _has_corrected_exclusions(earlier.flow, self._flow, newcomers)

    @cached_property
    def _whole(self) -> RecordHashes:
        return RecordHashes.of_table(self._guard.hasher, self._available, self._columns)


def _has_corrected_exclusions(earlier: OwnFlow, later: OwnFlow, newcomers: int) -> bool:
    """Return whether the exclusions of two analyses show that the table has changed among the excluded records.

    The history has no hashes of those records, but an unchanged table loses the same people to the same condition.

    Args:
        earlier: The earlier analysis's numbers of excluded people.
        later: The new analysis's numbers.
        newcomers: The number of people whom only the new analysis includes.
    """
    before, now = (
        {(each.reason, each.column): each.people for each in flow.exclusions if each.column}
        for flow in (earlier, later)
    )
    # Only people whom the earlier analysis excluded for a reason of its own can be new without a correction.
    explained = earlier.available - earlier.analysed - sum(before[condition] for condition in before.keys() & now)
    has_same_conditions = before.keys() == now.keys()
    return newcomers > explained or (has_same_conditions and (before != now or not explained))


def _corrected(difference: CohortDifference) -> Mask:
    return np.asarray(np.logical_or.reduce(list(difference.changed.values())))


def _unpaired(difference: CohortDifference, count: int) -> Mask:
    """Return a mask of the earlier analysis's `count` records that the later one lacks."""
    return ~np.isin(np.arange(count), difference.pairs)


def _has_level_of_one(levels: Hashes, people: Hashes, is_certain: Mask) -> bool:
    return any(len(np.unique(people[levels == level])) == 1 for level in np.unique(levels[is_certain]))
