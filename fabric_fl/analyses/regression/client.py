"""A regression in rounds that leaves nobody out for being rare, and in which each organisation has a level of its own.

The first round counts whom each column tells apart, the next ones add up what Newton's method needs, and the last one
opens checks. What a committed model holds is enough for the table and for the next round: what earlier rounds opened is
repeated by all alike.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property
from typing import Any

import numpy as np

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import Model, require_records
from fabric_fl.analyses.multiround import BITS
from fabric_fl.analyses.regression.contrasts import Row
from fabric_fl.analyses.regression.design_matrix import Float64, Predictors, in_units
from fabric_fl.analyses.regression.diagnostic_sums import Examined, crude_spread, examined, only, risk_ranges
from fabric_fl.analyses.regression.extra_sums import Additions, stages_of
from fabric_fl.analyses.regression.fit import fit_of
from fabric_fl.analyses.regression.likelihood import COX, LINEAR, POISSON
from fabric_fl.analyses.regression.local_sums import OwnFit, Records, added_up, checked, expit
from fabric_fl.analyses.regression.newton import AGAIN, CHECKS, COUNTS, FIRST, FIT, LikelihoodSums, NewtonState
from fabric_fl.analyses.regression.shared import STAGED, SharedRegression
from fabric_fl.analyses.regression.stages import Known, Stages
from fabric_fl.analyses.regression.univariable import Crude
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.min_cell_size import People, of_enough_people
from fabric_fl.analyses.survival.risksets import check_periods
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask


class FederatedRegression(SharedRegression):
    """A linear, logistic, Poisson or Cox regression, as an organisation takes part in it."""

    def usable(self, table: Table) -> Table:
        """Return the records that take part: all that have every value, if there are enough of them."""
        records = table.take(self._usable(table))
        if self.start is not None:
            check_periods(records, self.time or "")
        return records if self.version < STAGED else of_enough_people(records)

    @property
    def left_out(self) -> str:
        """Return why an organisation's other records take no part."""
        return f"others lack a value, or fewer than {self.terms.schema.least} have all values"

    def _usable(self, table: Table) -> Mask:
        whole = self._complete(table)
        return whole if np.count_nonzero(whole) >= self.terms.schema.least else np.zeros_like(whole)

    def _complete(self, table: Table) -> Mask:
        return np.asarray(~np.any([*self.missing(table).values()], axis=0))

    def missing(self, table: Table) -> dict[str, Mask]:
        """Return for each required column which records have no usable value."""
        missing = super().missing(table)
        if self.time is not None and self.kind == POISSON:
            missing[self.time] = table.values[self.time] <= 0  # Nothing is counted in a person who was not observed.
        return missing

    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return the course, which all write alike, and an organisation's own sums."""
        course, crude, repeated = self.after(before)
        if course.phase == COUNTS:
            own = self._counts(table)
        elif course.phase in (FIRST, FIT):
            own = self._sums(table, course, crude)
        elif course.phase == CHECKS:
            fitted = repeated[: self.fitted]
            own = np.concatenate([fitted, self._checks(table, course, crude, self.opened(course, fitted))])
        else:
            own = repeated if course.phase == AGAIN else np.zeros(0, object)
        known = self.known(before)
        if self.is_adding(course, known):
            staged = self.stages.own(known, self._staged(table, course, known, repeated) if len(table) else {})
            own = np.concatenate([own, np.zeros(self.fit_room - len(own), object), staged])
        return self.joint(self.written(course, crude, known), own)

    @cached_property
    def stages(self) -> Stages:
        """Return the totals that are added alongside the fit."""
        return stages_of(self) if self.version >= STAGED else Stages()

    def _staged(self, table: Table, course: NewtonState, known: Known, repeated: encoding.Integers) -> dict[str, Any]:
        """Return an organisation's totals for the stage that is due."""
        records, kept, fit = self._records(table, course if known else None), self.kept(course), None
        if self.stages.needs_fit(known):
            inverse, _ = self.errors(course, self.opened(course, repeated), self.rows(course))
            fit = OwnFit(records, course.good[kept], course.deviation[kept], inverse[np.ix_(kept, kept)])
        return Additions(self, course).totals(records, known, fit)

    def _counts(self, table: Table) -> encoding.Integers:
        """Return what the first round opens: who takes part, who does not and why, and whom each column tells apart."""
        records, schema = self._records(table, None), self.terms.schema
        people = People(table, schema.least, self.chance)
        answers = records.answers
        scalars = [np.float64(answers.sum()), (answers * answers).sum() if self.kind == LINEAR else records.time.sum()]
        unknown = [people.about(~table.given(name), f"{name} unknown") for name in self.of_table]
        cells: list[int] = []
        for index in self.design.marks:
            term = self.design.terms.terms[index]
            has = Predictors((term,)).matrix(table)[:, 0] > 0
            told = records.tell and bool(has.any()) and not bool(has.all())
            for side, word in ((has, "yes"), (~has, "no")):
                for answer in (True, False):
                    label = f"{term.name} {word}, {self.target.name} {answer}"
                    cells.append(people.anybody(side & ((answers > 0) == answer), label) if told else 0)
        groups = self.design.count(table, people, any_sums=records.tell)
        first = [len(table), people.with_several(), *encoding.steps(np.array(scalars), BITS)]
        return np.array([int(number) for number in (*first, *self._left_out(), *unknown, *groups, *cells)], object)

    def _left_out(self) -> list[int]:
        """Return what analyses without a flow count: records that were excluded, by column and in all, in threes."""
        if self.has_flow:
            return [0] * (len(self.of_table) + 2)
        whole = self._table
        assert whole is not None  # It comes with the chance.
        people = People(whole, self.terms.schema.least, self.chance)
        taken, rest, lacking = self._usable(whole), ~self._complete(whole), self.missing(whole)
        told = dict.fromkeys(self.of_table, 0)
        for name in sorted(lacking, key=lambda name: -int(np.count_nonzero(lacking[name]))):
            told[name] = people.anybody(lacking[name] & rest, f"{name} lacking")
            rest &= ~lacking[name]
        few = people.anybody(self._complete(whole) & ~taken, "too few")
        return [*told.values(), few, people.about(~taken, "left out")]

    def _records(self, table: Table, course: NewtonState | None) -> Records:
        """Return an organisation's records with the columns that are left; None for all."""
        values = table.values[self.target.name]
        answers = in_units(self.target, values)
        if self.kind == LINEAR:
            answers = (answers - self.center) / self.scale
        time = np.ones(len(table))
        if self.time is not None:
            time = in_units(self.terms.schema.column(self.time), table.values[self.time])
        predictors = self.design.terms
        if course is not None:
            predictors, table = self.predictors(course), self.design.joined(table, self.verdicts(course).why)
        start = None
        if self.start is not None:  # A record from time 0 is at risk of an event at time 0, too.
            start = in_units(self.terms.schema.column(self.start), table.values[self.start])
            start[start <= 0] = -1
        return Records(self.kind, table, predictors, answers, time, self.common, start)

    def _sums(self, table: Table, course: NewtonState, crude: Crude) -> encoding.Integers:
        """Return what a round of the fit opens; the first one has the moments of each column, too."""
        kept, records = self.kept(course), self._records(table, course)
        made = added_up(records, course.point[kept], course.scale[kept])
        matrix, slope = np.zeros((self.columns, self.columns)), np.zeros(self.columns)
        matrix[np.ix_(kept, kept)], slope[kept] = made.matrix, made.slope
        scalars = np.array([made.likelihood, made.failed])
        numbers: list[Float64] = [matrix[np.triu_indices(self.columns)], slope, scalars]
        if course.phase == FIRST:
            for moment in records.moments():
                whole = np.zeros(self.columns)
                whole[kept] = moment
                numbers.append(whole)
        else:
            numbers += self._alone(records, course, crude)
        return encoding.steps(np.concatenate(numbers), BITS)

    def _alone(self, records: Records, course: NewtonState, crude: Crude) -> Iterator[Float64]:
        """Yield what the regressions of single columns open, at their own coefficients."""
        order = np.cumsum(self.kept(course)) - 1
        for block, point in self.alone.points(crude):
            there = [place for place, column in enumerate(block) if self.kept(course)[column]]
            matrix, slope, scalars = np.zeros((len(block), len(block))), np.zeros(len(block)), np.zeros(2)
            if point is not None and there:
                own = only(records, [int(order[block[place]]) for place in there])
                made = added_up(own, point[there], course.deviation[[block[place] for place in there]])
                matrix[np.ix_(there, there)], slope[there] = made.matrix, made.slope
                scalars = np.array([made.likelihood, made.failed])
            yield np.concatenate([matrix[np.triu_indices(len(block))], slope, scalars])

    def _checks(self, table: Table, course: NewtonState, crude: Crude, opened: LikelihoodSums) -> encoding.Integers:
        kept, rows = self.kept(course), self.rows(course)
        inverse, errors = self.errors(course, opened, rows)
        forms = np.array([self.form(row, course) for row in rows])[:, kept]
        told = forms / np.where(errors > 0, errors, np.inf)[:, np.newaxis]
        records = self._records(table, course)
        made = checked(records, course.good[kept], course.deviation[kept], inverse[np.ix_(kept, kept)], told)
        link = np.zeros(self.columns + 2)
        link[np.append(kept, [True, True])] = made.link
        more = self._examined(records, course, crude, rows)
        return encoding.steps(np.concatenate([made.robust, [made.pearson, made.level], link, more.numbers()]), BITS)

    def _examined(self, records: Records, course: NewtonState, crude: Crude, rows: tuple[Row, ...]) -> Examined:
        """Return what the last round opens beside the table."""
        kept, nothing, robust = self.kept(course), self.examined(course), self.is_robust(course)
        if not self.is_examined:
            return nothing
        forms, measure = np.array([self.form(row, course) for row in rows]), None
        if self.time is not None and self.tests_time(course):
            center, scale = map(float, self.terms.scaling[self.time])
            measure = (records.time - center) / scale
        beta, scales = course.good[kept], course.deviation[kept]
        made = examined(records, beta, scales, forms[:, kept], robust=robust, measure=measure)
        if len(nothing.ranges):
            made = replace(made, ranges=risk_ranges(records, beta, scales))
        if len(made.time):
            inside, time, first, second = np.ix_(kept, kept), nothing.time, nothing.first, nothing.second.copy()
            time[kept], first[inside], second[inside] = made.time, made.first, made.second
            made = replace(made, time=time, first=first, second=second)
        if robust:
            fits = list(self.alone.found(crude))
            alone = np.array([self.crude_form(row, course) for row in rows])
            made = replace(made, spread=crude_spread(records, fits, kept, course.deviation, alone))
        return made

    def report(self, model: Model) -> Report:
        """Return the table of coefficients, or why there is none."""
        from fabric_fl.analyses.regression.coefficient_table import ratios

        return ratios(self, model)

    def check(self) -> None:
        """Reject a regression with too few outcomes, or too few records for its columns."""
        super().check()
        require_records(self.terms, self.design.told.terms, 2 * self.terms.schema.least)

    @property
    def needed(self) -> tuple[str, ...]:
        """Return the columns without which the model says nothing of a record."""
        columns = [column.name for column in self.design.terms.columns if not column.flagged]
        return (*columns, *([self.time] if self.time is not None and self.kind == POISSON else []))

    def outputs(self, model: Model, table: Table) -> dict[str, Float64]:
        """Return what the model says of each record: probabilities, or a number in its unit.

        Of a Cox model it is a ratio of hazards, against the average patient of the study.
        """
        fit = fit_of(self, model)
        predictors = self.predictors(fit.course)
        table = self.design.joined(table, self.verdicts(fit.course).why)
        predicted = predictors.matrix(table) @ fit.slopes + (0.0 if self.common else fit.level)
        if self.kind == LINEAR:
            return {self.target.name: predicted * self.scale + self.center}
        if self.kind == COX:
            return {"hazard ratio": np.exp(predicted)}
        if self.kind == POISSON:
            column = self.terms.schema.column(self.time or self.target.name)
            time = in_units(column, table.values[column.name]) if self.time else 1.0
            return {self.target.name: np.exp(predicted) * time}
        yes = expit(predicted)
        return {"yes": yes, "no": 1 - yes}
