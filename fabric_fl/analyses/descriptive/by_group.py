"""Compute, over several federated rounds, the totals for a table of patient characteristics by group (Table 1).

The table has means, quartiles and proportions, and tests of whether the groups differ.

The first round counts the people in each group who have each value, and those in each histogram cell of a number. The
second adds the sums that cover enough people, and counts each group in refined cells, which gives quartiles. In the
third, each organisation interpolates its patients' ranks from these cells, and adds their sums. Cell counts are
rounded.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import Model, too_few_records_error
from fabric_fl.analyses.descriptive.per_patient import one_per_patient
from fabric_fl.analyses.descriptive.quantile_bins import first_ends, next_ends
from fabric_fl.analyses.descriptive.table1 import Table1Totals, table1
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.multiround import BITS, MultiRoundStudy, Reader
from fabric_fl.analyses.options import COLUMNS, Options
from fabric_fl.analyses.regression.design_matrix import Float64, in_units, levels
from fabric_fl.analyses.regression.shared import VERSION
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.min_cell_size import GroupCounts, PeopleCounter, of_enough_people
from fabric_fl.data.random_rounding import round_series
from fabric_fl.data.schema import CELLS, Column, Number
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask

OF_PATIENTS = 3
"""The version that counts patients instead of records, and uses quantile cells (`quantile_bins.py`)."""

COUNTING, ADDING, RANKING = range(3)
"""The phases, one for each round."""


class Groups(MultiRoundStudy):
    """Computes a table of patient characteristics by group (Table 1) in three federated rounds.

    The groups are the levels of the column that the option `by` names. The option `columns` lists the columns to
    describe, by default all others.
    """

    options = COLUMNS | {"by": "the column whose groups are described"}
    rounds = 3

    def _read(self, options: Options) -> None:
        self.version = options.whole("v", OF_PATIENTS, VERSION, OF_PATIENTS)
        self._names, self._by = options.names("columns"), options.name("by")

    def _prepare(self) -> None:
        """Check the grouping column and the described columns against the schema, and list the table's variables."""
        known = {column.name: column for column in self.terms.schema.columns}
        by = known.get(self._by or "")
        if by is None or not levels(by):
            raise StudyError(f"by is {self._by!r}; expected a category or a yes-no column of the schema")
        self.by: Column = by
        names = self._names or [name for name in known if name != by.name]
        if unknown := [name for name in names if name not in known or name == by.name]:
            raise StudyError(f"the columns cannot have {', '.join(unknown)} beside the groups of {by.name}")
        if len(set(names)) < len(names):
            raise StudyError("the columns name one twice")
        self.columns = tuple(known[name] for name in names)
        self.numbers = tuple(column for column in self.columns if isinstance(column, Number))
        self.values = tuple(
            (column, level)
            for column in self.columns
            for level in ([None] if isinstance(column, Number) else range(levels(column)))
        )
        self.fields |= {"v": self.version, "columns": names, "by": by.name}

    def check(self) -> None:
        """Do nothing: unlike a regression, a table of characteristics by group needs no minimum number of outcomes."""

    @property
    def columns_read(self) -> tuple[str, ...]:
        """Return the table columns about which the totals reveal something."""
        read = {self.by.name, *(column.name for column in self.columns)}
        return tuple(column.name for column in self.terms.schema.columns if column.name in read)

    @property
    def left_out(self) -> str:
        """Return a phrase that explains why some of an organisation's records are excluded from the Table 1."""
        return (
            f"others have no value of {self.by.name}, or are of an organisation with fewer than {self._min_cell_size}"
        )

    @property
    def _min_cell_size(self) -> int:
        return self.terms.schema.least

    @property
    def _group_count_totals(self) -> int:
        """Return how many counts of people the first round sends: one per group, and one per variable in each group.

        A group is a level of the column by which Table 1 is split. Histogram counts are not included.
        """
        return levels(self.by) * (len(self.values) + 1)

    @property
    def _totals_per_round(self) -> tuple[int, int, int]:
        """Return how many numbers an organisation sends in each round of a Table 1: counts, sums, and rank sums."""
        groups, numbers = levels(self.by), len(self.numbers)
        counted = self._group_count_totals + (numbers * CELLS + 1 if self.version >= OF_PATIENTS else 0)
        return counted, groups * (3 * numbers + len(self.values)) + numbers * groups * CELLS, numbers * (groups + 1)

    @property
    def length(self) -> int:
        """Return how many numbers are carried between rounds: the phase, and the first two rounds' combined totals."""
        return 1 + sum(self._totals_per_round[:2])

    @property
    def max_totals(self) -> int:
        """Return the most totals (sums over records) that an organisation sends in any round of the Table 1."""
        return max(self._totals_per_round)

    def expected_state(self, before: Model | None) -> Float64:
        """Return the vector that carries Table 1's progress into the round after the committed model `before`.

        It says whether that round collects counts, sums or ranks, and holds the earlier rounds' results over all
        organisations. Every organisation puts an identical copy into its update.
        """
        if before is None:
            return np.zeros(self.length)
        shared_state, combined = self.unpack_model(before)
        counted, added, _ = self._totals_per_round
        after, phase = shared_state.copy(), int(shared_state[0])
        if phase == COUNTING:
            after[1 : 1 + counted] = [float(total) for total in combined[:counted].tolist()]
        elif phase == ADDING:
            after[1 + counted :] = encoding.from_steps(combined[:added], BITS)
        after[0] = min(phase + 1, RANKING)
        return after

    @property
    def required(self) -> tuple[str, ...]:
        """Return the columns in which a missing value excludes a record: only the grouping column."""
        return (self.by.name,)

    def usable(self, table: Table) -> Table:
        """Return the records whose group is known, if there are enough of them."""
        known = table.given(self.by.name)
        records = table.take(known if np.count_nonzero(known) >= self._min_cell_size else np.zeros_like(known))
        return of_enough_people(records) if self.version >= OF_PATIENTS else records

    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return an organisation's update for Table 1: counts in round 1, sums in round 2, and rank sums in round 3.

        The update starts with a copy of the earlier rounds' sums over all organisations, read from the previous
        committed model, `before`.
        """
        shared_state, plan = self.expected_state(before), self.terms.plan
        if self.version >= OF_PATIENTS:
            table = one_per_patient(table, self.by.name, None if plan is None else plan.model.get("time"))
        if shared_state[0] == COUNTING:
            return self.pack_update(shared_state, self._first_round_counts(table))
        publishable = self._publishable(shared_state)
        own = (
            self._second_round_sums(table, publishable, shared_state)
            if shared_state[0] == ADDING
            else self._rank_sums(table, publishable, shared_state)
        )
        return self.pack_update(shared_state, encoding.steps(own, BITS))

    def _people_counter(self, table: Table) -> PeopleCounter:
        """Return a counter that rounds the numbers of people in an organisation's table before they are sent."""
        return PeopleCounter(table, self._min_cell_size, self.chance)

    def _group_masks(self, table: Table) -> list[Mask]:
        return [np.asarray(table.values[self.by.name] == level) for level in range(levels(self.by))]

    def _value_masks(self, table: Table) -> list[tuple[str, Mask]]:
        """Return (label, record mask) for each numeric column and each category level that Table 1 describes.

        The mask selects the records that have a value in the numeric column, or that have the level.
        """
        return [
            (
                f"{column.name} {level}",
                table.given(column.name) if level is None else table.values[column.name] == level,
            )
            for column, level in self.values
        ]

    def _first_round_counts(self, table: Table) -> encoding.Integers:
        """Return an organisation's rounded counts of people for Table 1: per group, and per variable in each group.

        Newer tasks add a histogram of each numeric column, and a flag that says whether a patient is in several groups.
        """
        people, counts = self._people_counter(table), list[int]()
        for number, group in enumerate(self._group_masks(table)):
            label = f"{self.by.name} {number}"
            counts.append(people.encoded_count(group, label))
            counts += [people.encoded_count(group & has, f"{label}|{value}") for value, has in self._value_masks(table)]
        if self.version >= OF_PATIENTS:
            for column in self.numbers:
                counts += self._rounded_histogram(
                    table, column, first_ends(self.terms, column), table.given(column.name), "all"
                )
            counts.append(int(table.by_group().max(initial=-1) + 1 < len(table)))
        return np.array(counts, object)

    def _rounded_histogram(
        self, table: Table, column: Number, ends: Sequence[int], chosen: Mask, label: str
    ) -> list[int]:
        counts = np.bincount(np.searchsorted(ends[1:-1], table.values[column.name][chosen]), minlength=CELLS)
        return round_series(counts.tolist(), f"{label}|{column.name} cells", self.chance)

    def _ends(self, column: Number, shared_state: Float64) -> list[int]:
        """Return the bin boundaries for the histogram of a numeric column that Table 1's second round collects.

        They are chosen from the first round's histogram in `shared_state`, so that the bins have about equally many
        people.
        """
        start = 1 + self._group_count_totals + self.numbers.index(column) * CELLS
        return next_ends(
            first_ends(self.terms, column), [round(count) for count in shared_state[start : start + CELLS]]
        )

    def _edges(self, column: Number, shared_state: Float64) -> Float64:
        """Return the 65 bin edges of a numeric column's histogram, in the column's unit."""
        if self.version < OF_PATIENTS:
            return np.linspace(float(column.low), float(column.high), CELLS + 1)
        ends = self._ends(column, shared_state)
        edges: Float64 = (np.pad(ends, (0, CELLS + 1 - len(ends)), "edge") + 0.5) / 10.0**column.decimals
        return edges

    def _publishable(self, shared_state: Float64) -> Mask:
        """Return a mask, `[groups, values]`, of the table cells that may be published.

        Small cells are suppressed, and so are cells from which a small count would follow by subtraction.
        """
        counted = shared_state[1 : 1 + self._group_count_totals].astype(np.int64)
        counts = GroupCounts.of(counted.astype(object))
        enough, sizes = (
            part.reshape(levels(self.by), -1) for part in (counts.enough(self._min_cell_size), counts.sizes)
        )
        publishable = enough[:, 1:] & enough[:, :1]
        for column in self.columns:
            places = [place for place, (other, _) in enumerate(self.values) if other is column]
            if len(places) == 1:
                continue
            groups = np.flatnonzero(enough[:, 0])
            shown = [place for place in places if publishable[groups, place].all()]
            # Secondary suppression: the suppressed levels' total follows from the group's size.
            while shown and len(shown) < len(places):
                suppressed = [place for place in places if place not in shown]
                if (sizes[groups][:, [place + 1 for place in suppressed]].sum(axis=1) >= 2 * self._min_cell_size).all():
                    break
                shown.remove(min(shown, key=lambda place: int(sizes[groups, place + 1].min())))
            for place in places:
                publishable[:, place] &= place in shown
        return np.asarray(publishable)

    def _standardised_values(self, column: Number, table: Table) -> Float64:
        """Return a numeric column's values, standardised with the centre and scale that all organisations share."""
        center, scale = map(float, self.terms.scaling[column.name])
        return (in_units(column, table.values[column.name]) - center) / scale

    def _equal_width_cell_indices(self, column: Number, table: Table) -> npt.NDArray[np.int64]:
        """Return each record's index among equally wide histogram cells over a numeric column's range."""
        low, high = float(column.low), float(column.high)
        share = (in_units(column, table.values[column.name]) - low) / ((high - low) or 1.0)
        return np.clip((share * CELLS).astype(np.int64), 0, CELLS - 1)

    def _second_round_sums(self, table: Table, publishable: Mask, shared_state: Float64) -> Float64:
        """Return an organisation's moments, level counts and histograms per group, for the publishable table cells."""
        people, groups, has = self._people_counter(table), self._group_masks(table), dict(self._value_masks(table))
        moments = np.zeros((len(self.numbers), len(groups), 3))
        cells = np.zeros((len(self.numbers), len(groups), CELLS))
        counts = np.zeros((len(groups), len(self.values)))
        for place, (column, level) in enumerate(self.values):
            for number, group in enumerate(groups):
                chosen = group & has[f"{column.name} {level}"]
                if not publishable[number, place]:
                    continue
                if not isinstance(column, Number):
                    counts[number, place] = np.count_nonzero(chosen)
                    continue
                index, x = self.numbers.index(column), self._standardised_values(column, table)[chosen]
                moments[index, number] = len(x), x.sum(), (x * x).sum()
                if self.version >= OF_PATIENTS:
                    ends, label = self._ends(column, shared_state), f"{self.by.name} {number}"
                    cells[index, number] = self._rounded_histogram(table, column, ends, chosen, label)
                    continue
                of_cell = self._equal_width_cell_indices(column, table)
                for cell in np.unique(of_cell[chosen]).tolist():
                    label = f"{self.by.name} {number}|{column.name} cell {cell}"
                    cells[index, number, cell] = people.rounded(chosen & (of_cell == cell), label)
        return np.concatenate([moments.reshape(-1), counts.reshape(-1), cells.reshape(-1)])

    def _combined_histograms(self, shared_state: Float64) -> Float64:
        """Return the histogram of each numeric column in each group, summed over all organisations.

        The shape is `[numeric columns, groups, 64 bins]`. The counts are read from `shared_state`, the vector that
        carries earlier rounds' sums.
        """
        count = len(self.numbers) * levels(self.by) * CELLS
        return shared_state[len(shared_state) - count :].reshape(len(self.numbers), levels(self.by), CELLS)

    def _rank_sums(self, table: Table, publishable: Mask, shared_state: Float64) -> Float64:
        """Return an organisation's rank sums per numeric column and group, for the Kruskal-Wallis test.

        Each value's rank among all organisations' values is scaled from 0 to 1, and is interpolated from the combined
        histogram. Each column's sums are followed by its sum of squared ranks.
        """
        groups, sums = self._group_masks(table), np.zeros((len(self.numbers), levels(self.by) + 1))
        for place, (column, _) in enumerate(self.values):
            if not isinstance(column, Number):
                continue
            index, known = self.numbers.index(column), table.given(column.name)
            cumulative = np.concatenate([[0.0], np.cumsum(self._combined_histograms(shared_state)[index].sum(axis=0))])
            if not cumulative[-1]:
                continue
            ranks = np.interp(
                in_units(column, table.values[column.name]),
                self._edges(column, shared_state),
                cumulative / cumulative[-1],
            )
            for number, group in enumerate(groups):
                if publishable[number, place]:
                    chosen = ranks[group & known]
                    sums[index, number] = chosen.sum()
                    sums[index, -1] += (chosen * chosen).sum()
        return sums.reshape(-1)

    def report(self, model: Model) -> Report:
        """Return the Table 1 of a committed model, or a placeholder if the rounds are not complete."""
        shared_state, combined = self.unpack_model(model)
        if shared_state[0] != RANKING:
            return Report("The groups are counted, and not described yet.", (), (), ())
        described = self._table_totals(shared_state, combined)
        if not sum(described.sizes):
            raise too_few_records_error("no records are left")
        return table1(described, self.flow(model, sum(described.sizes)))

    def _table_totals(self, shared_state: Float64, combined: encoding.Integers) -> Table1Totals:
        """Decode the counts, moments, histograms and rank sums over all organisations from which Table 1 is built.

        `shared_state` holds the sums of the first two federated rounds, and `combined` the rank sums of the third.
        """
        groups, numbers = levels(self.by), len(self.numbers)
        counted = GroupCounts.of(shared_state[1 : 1 + self._group_count_totals].astype(np.int64).astype(object))
        reader = Reader(shared_state[1 + self._totals_per_round[0] :])
        return Table1Totals(
            terms=self.terms,
            by=self.by,
            columns=self.columns,
            values=self.values,
            is_of_patients=self.version >= OF_PATIENTS,
            sizes=tuple(counted.sizes.reshape(groups, -1)[:, 0].tolist()),
            publishable=self._publishable(shared_state),
            moments=reader.take(3 * numbers * groups).reshape(numbers, groups, 3),
            counts=reader.take(groups * len(self.values)).reshape(groups, -1),
            cells=self._combined_histograms(shared_state),
            ranks=encoding.from_steps(combined[: self._totals_per_round[2]], BITS).reshape(numbers, groups + 1),
            edges=tuple(self._edges(column, shared_state) for column in self.numbers),
            are_independent=self.version < OF_PATIENTS or not shared_state[self._totals_per_round[0]],
        )
