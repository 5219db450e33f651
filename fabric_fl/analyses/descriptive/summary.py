"""Compute means, proportions and correlations over all organisations' records, in two federated rounds.

No record is excluded because a value is rare.

The first round counts the people in each column's groups, and the second adds the sums of the columns whose groups are
large enough. If only a few records lack a value, it is replaced by their organisation's mean, so that no two sums
differ by just those records.
"""

from __future__ import annotations

from dataclasses import replace
from functools import cached_property
from itertools import combinations

import numpy as np

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import Model, too_few_records_error
from fabric_fl.analyses.descriptive.summary_table import SummaryCounts, summary_report
from fabric_fl.analyses.multiround import BITS, MultiRoundStudy, Reader
from fabric_fl.analyses.options import COLUMNS, Options
from fabric_fl.analyses.regression.column_selection import Design
from fabric_fl.analyses.regression.design_matrix import Float64, chosen_columns
from fabric_fl.analyses.regression.likelihood import chunk_slices
from fabric_fl.analyses.regression.shared import VERSION
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.min_cell_size import GroupCounts, PeopleCounter
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask


class Description(MultiRoundStudy):
    """Summary statistics of the `columns`, by default all of the schema's."""

    options = COLUMNS | {"by": "a column whose groups are described side by side, as in a journal's Table 1"}
    rounds = 2

    def _read(self, options: Options) -> None:
        options.whole("v", VERSION, VERSION, VERSION)
        self._names = options.names("columns")

    def _prepare(self) -> None:
        self.columns = chosen_columns(self.terms.schema, self._names)
        names = [column.name for column in self.columns]
        # Missing values are counted separately.
        unflagged = tuple(replace(column, flagged=False) for column in self.terms.schema.columns)
        schema = replace(self.terms.schema, columns=unflagged)
        self.design = Design(replace(self.terms, schema=schema), names, {}, ())
        self.fields |= {"v": VERSION, "columns": names}

    def check(self) -> None:
        """Do nothing: unlike a regression, summary statistics need no minimum number of outcomes."""

    @property
    def left_out(self) -> str:
        """Return a phrase that says how many records an organisation needs to take part."""
        return f"an organisation takes part with {self.terms.schema.least} or more"

    @cached_property
    def _column_index_pairs(self) -> tuple[tuple[int, int], ...]:
        return tuple(combinations(range(len(self.columns)), 2))

    @cached_property
    def _source_column_indices(self) -> tuple[int, ...]:
        """Return the index of the table column from which each variable is made."""
        names = [column.name for column in self.columns]
        return tuple(names.index(term.factors[0].column.name) for term in self.design.terms.terms)

    @property
    def length(self) -> int:
        """Return the length of the vector that carries the first round's summed counts of people into round 2."""
        return 1 + self.design.groups + len(self.columns) + 2 * len(self._column_index_pairs)

    @property
    def max_totals(self) -> int:
        """Return the most totals (sums over records) that an organisation sends in any round of this analysis."""
        count = len(self.design)
        return max(self.length, count * (count + 1) + 2 * count * count)

    def usable(self, table: Table) -> Table:
        """Return the whole table, or an empty one if it has fewer records than the minimum cell size."""
        return table if len(table) >= self.terms.schema.least else table.take(np.zeros(len(table), np.bool_))

    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return an organisation's update: counts of people in round 1, then its variables' sums and products.

        The update starts with a copy of round 1's counts over all organisations, or with zeros in round 1. `before` is
        the previous round's committed model.
        """
        shared_state = self.expected_state(before)
        return self.pack_update(
            shared_state,
            self._sums(table, self.counted(shared_state)) if before is not None else self._first_round_counts(table),
        )

    def _first_round_counts(self, table: Table) -> encoding.Integers:
        """Return the counts that an organisation sends in the first round of summary statistics.

        They are its number of records, and rounded numbers of people: per level, without a value in each column, and,
        for each ordered pair of columns, with a value in the first but not in the second.
        """
        people, known = PeopleCounter(table, self.terms.schema.least, self.chance), self._non_missing_masks(table)
        counts = [len(table), *self.design.count(table, people, any_sums=True)]
        names = [column.name for column in self.columns]
        counts += [
            people.encoded_count(~given, f"{name} lacking", exactly_none=True)
            for name, given in zip(names, known, strict=True)
        ]
        for first, second in self._column_index_pairs:
            for present, absent in ((first, second), (second, first)):
                label = f"{names[present]} known, {names[absent]} lacking"
                counts.append(people.encoded_count(known[present] & ~known[absent], label, exactly_none=True))
        return np.array(counts, object)

    def _non_missing_masks(self, table: Table) -> list[Mask]:
        return [table.given(column.name) for column in self.columns]

    def counted(self, shared_state: Float64) -> SummaryCounts:
        """Decode round 1's summed counts, and decide which statistics cover enough people to be published."""
        reader, least = Reader(shared_state.astype(np.int64)), self.terms.schema.least
        records = int(reader.take(1)[0])
        verdicts = self.design.select(reader.take(self.design.groups), least)
        gaps = GroupCounts.of(reader.take(len(self.columns)))
        filled = (gaps.sizes > 0) & (gaps.sizes < 2 * least)
        fine = gaps.enough(least) | (gaps.sizes == 0)
        cells = GroupCounts.of(reader.take(2 * len(self._column_index_pairs)))
        cells_fine = iter((cells.enough(least) | (cells.sizes == 0)).tolist())
        together = np.ones((len(self.columns), len(self.columns)), np.bool_)
        for first, second in self._column_index_pairs:
            # A pair's sums cover the records with both values. Subtracting them from the sums of `one` isolates the
            # records that lack only `other`, so these must be none or enough. A mean-filled column lacks no values.
            for one, other in ((first, second), (second, first)):
                cell = next(cells_fine)
                if not (filled[other] or (fine[other] if filled[one] else cell)):
                    together[first, second] = together[second, first] = False
        lacking = gaps.sizes.astype(np.float64)
        return SummaryCounts(self.terms, self.columns, self.design, records, verdicts, lacking, filled, together)

    def _sums(self, table: Table, counts: SummaryCounts) -> encoding.Integers:
        """Return an organisation's sums, squares and products of variables, over pairwise complete records."""
        count, of = len(self.design), list(self._source_column_indices)
        upper = np.triu_indices(count)
        known, values, squares, products = (np.zeros((count, count)) for _ in range(4))
        table = self.design.merge_small_levels(table, counts.verdicts.why)
        means = self._means(table)
        for rows in chunk_slices(len(table)):
            x = self.design.terms.matrix(table, rows)
            given = np.column_stack([mask[rows] for mask in self._non_missing_masks(table)])[:, of]
            x = np.where(given, x, means)
            included = (given | counts.filled[of]).astype(np.float64)
            x *= included
            known += included.T @ included
            values += x.T @ included
            squares += (x * x).T @ included
            products += x.T @ x
        kept = counts.verdicts.kept
        publishable = counts.together[np.ix_(of, of)] & kept & kept[:, np.newaxis]
        for part in (known, values, squares, products):
            part[~publishable] = 0.0
        return encoding.steps(
            np.concatenate([known[upper], values.reshape(-1), squares.reshape(-1), products[upper]]), BITS
        )

    def _means(self, table: Table) -> Float64:
        """Return the mean of each scaled numeric column and level indicator in `table`, ignoring missing values."""
        total, number = np.zeros(len(self.design)), np.zeros(len(self.design))
        for rows in chunk_slices(len(table)):
            given = np.column_stack([mask[rows] for mask in self._non_missing_masks(table)])[
                :, list(self._source_column_indices)
            ]
            total += np.where(given, self.design.terms.matrix(table, rows), 0.0).sum(axis=0)
            number += given.sum(axis=0)
        means: Float64 = total / np.maximum(number, 1)
        return means

    def report(self, model: Model) -> Report:
        """Return the table of summary statistics: each column's mean, standard deviation and correlations."""
        shared_state, combined = self.unpack_model(model)
        if not shared_state.any():
            return Report("The data are counted, and not added up yet (round 1).", (), (), ())
        counts = self.counted(shared_state)
        if not counts.records:
            raise too_few_records_error("no records are left")
        return summary_report(counts, encoding.from_steps(combined, BITS), self.flow(model, counts.records))
