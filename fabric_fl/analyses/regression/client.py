"""An organisation's side of a federated regression: the totals that it sends in each round of IRLS.

The first round counts the people in each predictor's groups, the next rounds add the information matrix and score for
Newton's method, and the last adds diagnostics. No record is excluded because a value is rare, and by default each
organisation has its own intercept. A committed model is enough for the results table and for the next round, because
every organisation repeats in it what earlier rounds revealed.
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
    """A linear, logistic, Poisson or Cox regression that computes totals from an organisation's records."""

    def usable(self, table: Table) -> Table:
        """Return the complete records, or no records if there are too few of them."""
        records = table.take(self._usable(table))
        if self.start is not None:
            check_periods(records, self.time or "")
        return records if self.version < STAGED else of_enough_people(records)

    @property
    def left_out(self) -> str:
        """Return the reason why an organisation's other records are excluded."""
        return f"others lack a value, or fewer than {self.terms.schema.least} have all values"

    def _usable(self, table: Table) -> Mask:
        complete = self._complete(table)
        return complete if np.count_nonzero(complete) >= self.terms.schema.least else np.zeros_like(complete)

    def _complete(self, table: Table) -> Mask:
        return np.asarray(~np.any([*self.missing(table).values()], axis=0))

    def missing(self, table: Table) -> dict[str, Mask]:
        """Return for each required column which records have no usable value."""
        missing = super().missing(table)
        if self.time is not None and self.kind == POISSON:
            missing[self.time] = table.values[self.time] <= 0  # Nothing is counted in a person who was not observed.
        return missing

    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return an organisation's update: the shared state, followed by its own totals for this round."""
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
        """Return the first round's totals: included and excluded records, and the sizes of each predictor's groups."""
        records, schema = self._records(table, None), self.terms.schema
        people = People(table, schema.least, self.chance)
        answers = records.answers
        scalars = [np.float64(answers.sum()), (answers * answers).sum() if self.kind == LINEAR else records.time.sum()]
        unknown = [people.about(~table.given(name), f"{name} unknown") for name in self.of_table]
        cells: list[int] = []
        for index in self.design.marks:
            term = self.design.terms.terms[index]
            has = Predictors((term,)).matrix(table)[:, 0] > 0
            varies = records.tell and bool(has.any()) and not bool(has.all())
            for side, word in ((has, "yes"), (~has, "no")):
                for answer in (True, False):
                    label = f"{term.name} {word}, {self.target.name} {answer}"
                    cells.append(people.anybody(side & ((answers > 0) == answer), label) if varies else 0)
        groups = self.design.count(table, people, any_sums=records.tell)
        first = [len(table), people.with_several(), *encoding.steps(np.array(scalars), BITS)]
        return np.array([int(number) for number in (*first, *self._left_out(), *unknown, *groups, *cells)], object)

    def _left_out(self) -> list[int]:
        """Return rounded counts of excluded records, by column and in all; zeros if there is a participant flow."""
        if self.has_flow:
            return [0] * (len(self.of_table) + 2)
        full_table = self._table
        assert full_table is not None  # It is set together with the random function.
        people = People(full_table, self.terms.schema.least, self.chance)
        taken, rest, lacking = self._usable(full_table), ~self._complete(full_table), self.missing(full_table)
        by_column = dict.fromkeys(self.of_table, 0)
        for name in sorted(lacking, key=lambda name: -int(np.count_nonzero(lacking[name]))):
            by_column[name] = people.anybody(lacking[name] & rest, f"{name} lacking")
            rest &= ~lacking[name]
        few = people.anybody(self._complete(full_table) & ~taken, "too few")
        return [*by_column.values(), few, people.about(~taken, "left out")]

    def _records(self, table: Table, course: NewtonState | None) -> Records:
        """Return the records with the predictors that `course` keeps, or with all predictors if it is None."""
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
        """Return the information matrix, score and log-likelihood; in the first iteration, the moments too."""
        kept, records = self.kept(course), self._records(table, course)
        sums = added_up(records, course.point[kept], course.scale[kept])
        matrix, score = np.zeros((self.columns, self.columns)), np.zeros(self.columns)
        matrix[np.ix_(kept, kept)], score[kept] = sums.matrix, sums.slope
        scalars = np.array([sums.likelihood, sums.failed])
        numbers: list[Float64] = [matrix[np.triu_indices(self.columns)], score, scalars]
        if course.phase == FIRST:
            for moment in records.moments():
                padded = np.zeros(self.columns)
                padded[kept] = moment
                numbers.append(padded)
        else:
            numbers += self._alone(records, course, crude)
        return encoding.steps(np.concatenate(numbers), BITS)

    def _alone(self, records: Records, course: NewtonState, crude: Crude) -> Iterator[Float64]:
        """Yield the likelihood sums of each univariable regression, at its current coefficients."""
        order = np.cumsum(self.kept(course)) - 1
        for block, point in self.alone.points(crude):
            kept_indices = [index for index, column in enumerate(block) if self.kept(course)[column]]
            matrix, score, scalars = np.zeros((len(block), len(block))), np.zeros(len(block)), np.zeros(2)
            if point is not None and kept_indices:
                own = only(records, [int(order[block[index]]) for index in kept_indices])
                sums = added_up(own, point[kept_indices], course.deviation[[block[index] for index in kept_indices]])
                matrix[np.ix_(kept_indices, kept_indices)], score[kept_indices] = sums.matrix, sums.slope
                scalars = np.array([sums.likelihood, sums.failed])
            yield np.concatenate([matrix[np.triu_indices(len(block))], score, scalars])

    def _checks(self, table: Table, course: NewtonState, crude: Crude, opened: LikelihoodSums) -> encoding.Integers:
        kept, rows = self.kept(course), self.rows(course)
        inverse, errors = self.errors(course, opened, rows)
        forms = np.array([self.form(row, course) for row in rows])[:, kept]
        scaled_contrasts = forms / np.where(errors > 0, errors, np.inf)[:, np.newaxis]
        records = self._records(table, course)
        checks = checked(
            records, course.good[kept], course.deviation[kept], inverse[np.ix_(kept, kept)], scaled_contrasts
        )
        link = np.zeros(self.columns + 2)
        link[np.append(kept, [True, True])] = checks.link
        diagnostics = self._examined(records, course, crude, rows)
        return encoding.steps(
            np.concatenate([checks.robust, [checks.pearson, checks.level], link, diagnostics.numbers()]), BITS
        )

    def _examined(self, records: Records, course: NewtonState, crude: Crude, rows: tuple[Row, ...]) -> Examined:
        """Return an organisation's diagnostic totals for the last round."""
        kept, zeros, robust = self.kept(course), self.examined(course), self.is_robust(course)
        if not self.is_examined:
            return zeros
        forms, measure = np.array([self.form(row, course) for row in rows]), None
        if self.time is not None and self.tests_time(course):
            center, scale = map(float, self.terms.scaling[self.time])
            measure = (records.time - center) / scale
        beta, scales = course.good[kept], course.deviation[kept]
        diagnostics = examined(records, beta, scales, forms[:, kept], robust=robust, measure=measure)
        if len(zeros.ranges):
            diagnostics = replace(diagnostics, ranges=risk_ranges(records, beta, scales))
        if len(diagnostics.time):
            inside, time, first, second = np.ix_(kept, kept), zeros.time, zeros.first, zeros.second.copy()
            time[kept], first[inside], second[inside] = diagnostics.time, diagnostics.first, diagnostics.second
            diagnostics = replace(diagnostics, time=time, first=first, second=second)
        if robust:
            fits = list(self.alone.found(crude))
            crude_forms = np.array([self.crude_form(row, course) for row in rows])
            diagnostics = replace(diagnostics, spread=crude_spread(records, fits, kept, course.deviation, crude_forms))
        return diagnostics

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
        """Return the columns that a record needs for a prediction."""
        columns = [column.name for column in self.design.terms.columns if not column.flagged]
        return (*columns, *([self.time] if self.time is not None and self.kind == POISSON else []))

    def outputs(self, model: Model, table: Table) -> dict[str, Float64]:
        """Return the prediction for each record: probabilities, or a number in the outcome's unit.

        A Cox model predicts the hazard ratio relative to the average patient of the analysis.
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
