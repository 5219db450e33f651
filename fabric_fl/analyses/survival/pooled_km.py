"""Pooled Kaplan-Meier curves by group, in which small groups are merged instead of excluded.

The first round counts the groups, and the second the events. A group that is too small is merged with the largest one,
as in a regression. If only one group is left, there is one curve for all.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import Model, too_few_records_error
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.legacy.survival import Survival
from fabric_fl.analyses.multiround import MultiRoundStudy
from fabric_fl.analyses.options import Options
from fabric_fl.analyses.regression.column_selection import BASE, KEPT, Design, Verdicts
from fabric_fl.analyses.regression.design_matrix import Factor, Float64, complete
from fabric_fl.analyses.regression.shared import VERSION
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.min_cell_size import PeopleCounter
from fabric_fl.data.participant_flow import Flow
from fabric_fl.data.schema import Column, Number
from fabric_fl.data.table import Table
from fabric_fl.data.values import Integers, missing_in


class GroupedSurvival(MultiRoundStudy):
    """The base class of survival analyses whose first round counts the people in each group, to merge small groups.

    Attributes:
        time: The column with the time until the event, or the end of observation.
        by: The column whose groups are compared; None if there is one curve for all.
        design: The levels of `by`, as indicators.
    """

    time: Number
    by: Column | None
    design: Design | None

    @property
    def required(self) -> tuple[str, ...]:
        """Return the columns in which a missing value excludes a record."""
        return (self.target.name, self.time.name, *([self.by.name] if self.by and not self.by.flagged else []))

    def usable(self, table: Table) -> Table:
        """Return the complete records, or no records if there are too few of them."""
        is_complete = complete(table, [], self.required)
        return table.take(
            is_complete if np.count_nonzero(is_complete) >= self.terms.schema.least else np.zeros_like(is_complete)
        )

    @property
    def left_out(self) -> str:
        """Return a phrase that explains why some of an organisation's records are excluded from the analysis."""
        return f"others lack a value, or fewer than {self.terms.schema.least} have all values"

    def counted(self, table: Table) -> list[int]:
        """Return an organisation's number of records, followed by its counts of people in each group to be compared.

        Each count of people is randomly rounded, and packed into one integer with flags that say whether the group
        reaches the minimum cell size. `GroupCounts` decodes the sums of these integers.
        """
        if self.design is None:
            return [len(table)]
        people = PeopleCounter(table, self.terms.schema.least, self.chance)
        return [len(table), *self.design.count(table, people, any_sums=True)]

    def verdicts(self, counts: Float64) -> Verdicts | None:
        """Return whether each group is large enough for its own survival curve; None without a grouping column."""
        return None if self.design is None else self.design.select(counts.astype(np.int64), self.terms.schema.least)

    def merge_small_groups(self, table: Table, verdicts: Verdicts | None) -> Table:
        """Return the records with each small group recoded as the group into which it is merged."""
        if self.design is None or self.by is None or verdicts is None:
            return table
        table = self.design.merge_small_levels(table, verdicts.why)
        groups = [(term.factors[0], int(why)) for term, why in zip(self.design.terms.terms, verdicts.why, strict=True)]
        base = next((factor for factor, why in groups if why == BASE), None)
        if base is None:
            return table
        values = table.values[self.by.name]
        codes = values.copy()
        for factor, why in groups:
            if why not in (KEPT, BASE):
                codes[values == _code(factor, values)] = _code(base, values)
        return replace(table.in_memory(), values={**table.in_memory().values, self.by.name: codes})

    def notes(self, verdicts: Verdicts | None) -> Iterator[str]:
        """Yield notes on the small groups that were merged."""
        if self.design is None or self.by is None or verdicts is None:
            return
        if not verdicts.kept.any():
            least = self.terms.schema.least
            enough = f"{2 * least} {self.terms.noun} or more"
            yield f"There is one curve: of the groups of {self.by.name} only one has {enough}."
            return
        yield from self.design.merge_notes(verdicts)


class Curves(GroupedSurvival):
    """Pooled Kaplan-Meier curves by group, with steps of a fixed length. The options are those of `Survival`."""

    options = {  # noqa: RUF012 - nobody changes it
        "time": "the column with the time until the event, or the end of observation",
        "by": "the column whose groups are compared",
        "step": "the length of a step of the curve; by default, long enough for ten events",
    }
    width = 7
    rounds = 2
    design: Design

    def _read(self, options: Options) -> None:
        options.whole("v", VERSION, VERSION, VERSION)
        step = options.number("step", 1, 1e-9, 1e15)
        self._given = {"organisations": self.organisations, "time": options.name("time"), "step": step}
        self._by = options.name("by")

    def _prepare(self) -> None:
        """Set up the Kaplan-Meier analyses by group and of all records, and require a grouping column."""
        self.by_group = Survival(self.kind, self._given | {"by": self._by}, self.terms)
        self.overall = Survival(self.kind, self._given, self.terms)
        if self.by_group.by is None:
            raise StudyError("by is missing: whose groups are compared?")
        self.by, self.time = self.by_group.by, self.by_group.time
        self.design = Design(self.terms, [self.by.name], {}, ())
        self.fields |= self.by_group.fields | {"v": VERSION}

    @property
    def length(self) -> int:
        """Return the length of the vector that carries the first round's counts of records and groups into round 2."""
        return 1 + self.design.groups

    @property
    def max_totals(self) -> int:
        """Return the most totals (sums over records) that an organisation sends in any round of this analysis."""
        return max(self.length, self.by_group.count)

    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return an organisation's update: its group sizes in round 1, then its event and censoring counts per step.

        The update starts with a copy of round 1's counts over all organisations, or with zeros in round 1. `before` is
        the previous round's committed model.
        """
        shared_state = self.expected_state(before)
        if before is None:
            return self.pack_update(shared_state, np.array(self.counted(table)))
        verdicts = self._verdicts(shared_state)
        return self.pack_update(shared_state, self._study(verdicts).totals(self.merge_small_groups(table, verdicts)))

    def _verdicts(self, shared_state: Float64) -> Verdicts:
        """Return whether each group is large enough for its own survival curve, from the first round's counts."""
        return self.design.select(shared_state[1:].astype(np.int64), self.terms.schema.least)

    def _study(self, verdicts: Verdicts) -> Survival:
        """Return the Kaplan-Meier analysis by group, or of all records if fewer than two groups have enough people."""
        return self.by_group if verdicts.kept.any() else self.overall

    def report(self, model: Model) -> Report:
        """Return the survival table: survival and the number at risk, at selected times."""
        shared_state, combined = self.unpack_model(model)
        if not shared_state.any():
            return Report("The groups are counted, and not their events yet (round 1).", (), (), ())
        if not shared_state[0]:
            raise too_few_records_error("no records are left")
        verdicts = self._verdicts(shared_state)
        study = self.counted_by(model)
        counts = combined[: study.count].astype(np.int64).reshape(len(study.groups), study.steps, 2)
        report = study.report_of(counts)
        flow = self.flow(model, int(shared_state[0]))
        title = report.title.replace(Flow.not_recorded(flow.records, self.organisations).summary, flow.summary)
        return replace(report, title=title, notes=(*report.notes, *self.notes(verdicts), *flow.notes), flow=flow)

    def counted_by(self, model: Model) -> Survival:
        """Return the Kaplan-Meier analysis whose layout matches the event counts in a committed model.

        That is the analysis by group, or the one of all records if fewer than two groups were large enough.
        """
        return self._study(self._verdicts(self.unpack_model(model)[0]))


def _code(factor: Factor, values: Integers) -> int:
    """Return the integer by which a table stores a factor's level, or its missing value."""
    return missing_in(values) if factor.kind == "missing" else factor.level
