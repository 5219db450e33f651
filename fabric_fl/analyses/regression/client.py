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
from fabric_fl.analyses.regression.diagnostic_sums import (
    DiagnosticSums,
    crude_spread,
    diagnostic_sums,
    risk_ranges,
    with_predictors,
)
from fabric_fl.analyses.regression.extra_sums import Additions, stages_of
from fabric_fl.analyses.regression.fit import fit_of
from fabric_fl.analyses.regression.likelihood import COX, LINEAR, POISSON
from fabric_fl.analyses.regression.local_sums import OwnFit, Records, expit, final_checks, local_likelihood_sums
from fabric_fl.analyses.regression.newton import AGAIN, CHECKS, COUNTS, FIRST, FIT, LikelihoodSums, NewtonState
from fabric_fl.analyses.regression.shared import STAGED, SharedRegression
from fabric_fl.analyses.regression.stages import Known, Stages
from fabric_fl.analyses.regression.univariable import UnivariableState
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.min_cell_size import PeopleCounter, of_enough_people
from fabric_fl.analyses.survival.risksets import check_periods
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask


class FederatedRegression(SharedRegression):
    """Computes the sums over an organisation's records for a linear, logistic, Poisson or Cox regression.

    It also reports the results and predicts from a committed model.
    """

    def usable(self, table: Table) -> Table:
        """Return the complete records, or no records if there are too few of them."""
        records = table.take(self._usable(table))
        if self.start is not None:
            check_periods(records, self.time or "")
        return records if self.version < STAGED else of_enough_people(records)

    @property
    def left_out(self) -> str:
        """Return a phrase that explains why some of an organisation's records are excluded from the regression."""
        return f"others lack a value, or fewer than {self.terms.schema.least} have all values"

    def _usable(self, table: Table) -> Mask:
        """Return a mask of the complete records; all False if there are fewer than the minimum cell size."""
        complete = self._complete(table)
        return complete if np.count_nonzero(complete) >= self.terms.schema.least else np.zeros_like(complete)

    def _complete(self, table: Table) -> Mask:
        """Return a mask of the records that have a usable value in every required column."""
        return np.asarray(~np.any([*self.missing(table).values()], axis=0))

    def missing(self, table: Table) -> dict[str, Mask]:
        """Return for each required column which records have no usable value."""
        missing = super().missing(table)
        if self.time is not None and self.kind == POISSON:
            missing[self.time] = table.values[self.time] <= 0  # A record without observation time is excluded.
        return missing

    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return an organisation's update for the round after the committed model `before`, as a vector of integers.

        The update starts with the fit's progress, which all organisations send identically. The organisation's sums
        follow: counts of people in round 1, then likelihood sums for each Newton step, and finally sums for
        diagnostics. Any sums for standardised risks, survival curves and tests come after those.
        """
        state, crude, repeated = self.after(before)
        if state.phase == COUNTS:
            own = self._counts(table)
        elif state.phase in (FIRST, FIT):
            own = self._sums(table, state, crude)
        elif state.phase == CHECKS:
            fitted = repeated[: self.likelihood_count]
            own = np.concatenate(
                [fitted, self._final_round_sums(table, state, crude, self.likelihood_sums(state, fitted))]
            )
        else:
            own = repeated if state.phase == AGAIN else np.zeros(0, object)
        known = self.known(before)
        if self.is_adding(state, known):
            staged = self.stages.own(known, self._staged(table, state, known, repeated) if len(table) else {})
            own = np.concatenate([own, np.zeros(self.max_fit_totals - len(own), object), staged])
        return self.pack_update(self.shared_state(state, crude, known), own)

    @cached_property
    def stages(self) -> Stages:
        """Return which further sums each round collects, besides those that fit the coefficients.

        They serve standardised risks, survival curves and tests. Tasks of older versions collect none.
        """
        return stages_of(self) if self.version >= STAGED else Stages()

    def _staged(self, table: Table, state: NewtonState, known: Known, repeated: encoding.Integers) -> dict[str, Any]:
        """Return, by name, this organisation's sums for standardised risks, survival curves or tests in this round.

        `known` holds such sums from earlier rounds, and `repeated` the fit's sums in the previous committed model.
        """
        records, kept, fit = self._records(table, state if known else None), self.kept(state), None
        if self.stages.needs_fit(known):
            inverse, _ = self.errors(state, self.likelihood_sums(state, repeated), self.rows(state))
            fit = OwnFit(records, state.beta[kept], state.deviation[kept], inverse[np.ix_(kept, kept)])
        return Additions(self, state).totals(records, known, fit)

    def _counts(self, table: Table) -> encoding.Integers:
        """Return the first round's totals: included and excluded records, and the sizes of each predictor's groups."""
        records, schema = self._records(table, None), self.terms.schema
        people = PeopleCounter(table, schema.least, self.chance)
        outcomes = records.outcomes
        scalars = [
            np.float64(outcomes.sum()),
            (outcomes * outcomes).sum() if self.kind == LINEAR else records.time.sum(),
        ]
        unknown = [people.rounded(~table.given(name), f"{name} unknown") for name in self.table_columns]
        cells: list[int] = []
        for index in self.design.indicators:
            term = self.design.terms.terms[index]
            has = Predictors((term,)).matrix(table)[:, 0] > 0
            varies = records.is_informative and bool(has.any()) and not bool(has.all())
            for side, word in ((has, "yes"), (~has, "no")):
                for answer in (True, False):
                    label = f"{term.name} {word}, {self.target.name} {answer}"
                    cells.append(people.rounded_nonzero(side & ((outcomes > 0) == answer), label) if varies else 0)
        groups = self.design.count(table, people, any_sums=records.is_informative)
        first = [len(table), people.with_several(), *encoding.steps(np.array(scalars), BITS)]
        return np.array(
            [int(number) for number in (*first, *self._exclusion_counts(), *unknown, *groups, *cells)], object
        )

    def _exclusion_counts(self) -> list[int]:
        """Return an organisation's rounded counts of the people who are excluded from the regression.

        There is a count for missing values in each column, one for exclusion because the table has too few records, and
        the total. All are 0 in newer tasks, which send their counts of excluded people in another part of the update.
        """
        if self.has_flow:
            return [0] * (len(self.table_columns) + 2)
        full_table = self._table
        assert full_table is not None  # It is set together with the random function.
        people = PeopleCounter(full_table, self.terms.schema.least, self.chance)
        taken, rest, lacking = self._usable(full_table), ~self._complete(full_table), self.missing(full_table)
        by_column = dict.fromkeys(self.table_columns, 0)
        for name in sorted(lacking, key=lambda name: -int(np.count_nonzero(lacking[name]))):
            by_column[name] = people.rounded_nonzero(lacking[name] & rest, f"{name} lacking")
            rest &= ~lacking[name]
        few = people.rounded_nonzero(self._complete(full_table) & ~taken, "too few")
        return [*by_column.values(), few, people.rounded(~taken, "left out")]

    def _records(self, table: Table, state: NewtonState | None) -> Records:
        """Prepare a table for fitting: outcomes, times, and the predictors that `state` keeps (all if it is None)."""
        values = table.values[self.target.name]
        outcomes = in_units(self.target, values)
        if self.kind == LINEAR:
            outcomes = (outcomes - self.center) / self.scale
        time = np.ones(len(table))
        if self.time is not None:
            time = in_units(self.terms.schema.column(self.time), table.values[self.time])
        predictors = self.design.terms
        if state is not None:
            predictors, table = self.predictors(state), self.design.merge_small_levels(table, self.verdicts(state).why)
        start = None
        if self.start is not None:  # A record from time 0 is at risk of an event at time 0, too.
            start = in_units(self.terms.schema.column(self.start), table.values[self.start])
            start[start <= 0] = -1
        return Records(self.kind, table, predictors, outcomes, time, self.common, start)

    def _sums(self, table: Table, state: NewtonState, crude: UnivariableState) -> encoding.Integers:
        """Return the information matrix, score and log-likelihood; in the first iteration, the moments too."""
        kept, records = self.kept(state), self._records(table, state)
        sums = local_likelihood_sums(records, state.point[kept], state.scale[kept])
        matrix, score = np.zeros((self.columns, self.columns)), np.zeros(self.columns)
        matrix[np.ix_(kept, kept)], score[kept] = sums.matrix, sums.score
        scalars = np.array([sums.likelihood, sums.failed])
        numbers: list[Float64] = [matrix[np.triu_indices(self.columns)], score, scalars]
        if state.phase == FIRST:
            for moment in records.moments():
                padded = np.zeros(self.columns)
                padded[kept] = moment
                numbers.append(padded)
        else:
            numbers += self._univariable_sums(records, state, crude)
        return encoding.steps(np.concatenate(numbers), BITS)

    def _univariable_sums(self, records: Records, state: NewtonState, crude: UnivariableState) -> Iterator[Float64]:
        """Yield the likelihood sums of each univariable regression, at its current coefficients."""
        order = np.cumsum(self.kept(state)) - 1
        for block, point in self.univariable.points(crude):
            kept_indices = [index for index, column in enumerate(block) if self.kept(state)[column]]
            matrix, score, scalars = np.zeros((len(block), len(block))), np.zeros(len(block)), np.zeros(2)
            if point is not None and kept_indices:
                own = with_predictors(records, [int(order[block[index]]) for index in kept_indices])
                sums = local_likelihood_sums(
                    own, point[kept_indices], state.deviation[[block[index] for index in kept_indices]]
                )
                matrix[np.ix_(kept_indices, kept_indices)], score[kept_indices] = sums.matrix, sums.score
                scalars = np.array([sums.likelihood, sums.failed])
            yield np.concatenate([matrix[np.triu_indices(len(block))], score, scalars])

    def _final_round_sums(
        self, table: Table, state: NewtonState, crude: UnivariableState, combined: LikelihoodSums
    ) -> encoding.Integers:
        """Return an organisation's last-round totals for robust errors, dispersion, the link test and diagnostics."""
        kept, rows = self.kept(state), self.rows(state)
        inverse, errors = self.errors(state, combined, rows)
        forms = np.array([self.form(row, state) for row in rows])[:, kept]
        scaled_contrasts = forms / np.where(errors > 0, errors, np.inf)[:, np.newaxis]
        records = self._records(table, state)
        checks = final_checks(
            records, state.beta[kept], state.deviation[kept], inverse[np.ix_(kept, kept)], scaled_contrasts
        )
        link = np.zeros(self.columns + 2)
        link[np.append(kept, [True, True])] = checks.link
        diagnostics = self._diagnostic_sums(records, state, crude, rows)
        return encoding.steps(
            np.concatenate([checks.robust, [checks.pearson, checks.intercept_sum], link, diagnostics.numbers()]), BITS
        )

    def _diagnostic_sums(
        self, records: Records, state: NewtonState, crude: UnivariableState, rows: tuple[Row, ...]
    ) -> DiagnosticSums:
        """Return an organisation's sums for the checks that follow the regression's convergence.

        Depending on the model, they serve the tests of heterogeneity between organisations and of proportional hazards,
        the AUC, and the robust variances of the unadjusted estimates.
        """
        kept, zeros, robust = self.kept(state), self.zero_diagnostics(state), self.is_robust(state)
        if not self.has_diagnostics:
            return zeros
        forms, measure = np.array([self.form(row, state) for row in rows]), None
        if self.time is not None and self.tests_time(state):
            center, scale = map(float, self.terms.scaling[self.time])
            measure = (records.time - center) / scale
        beta, scales = state.beta[kept], state.deviation[kept]
        diagnostics = diagnostic_sums(records, beta, scales, forms[:, kept], robust=robust, measure=measure)
        if len(zeros.ranges):
            diagnostics = replace(diagnostics, ranges=risk_ranges(records, beta, scales))
        if len(diagnostics.time):
            inside, time, first, second = np.ix_(kept, kept), zeros.time, zeros.first, zeros.second.copy()
            time[kept], first[inside], second[inside] = diagnostics.time, diagnostics.first, diagnostics.second
            diagnostics = replace(diagnostics, time=time, first=first, second=second)
        if robust:
            fits = list(self.univariable.estimates(crude))
            crude_forms = np.array([self.crude_form(row, state) for row in rows])
            diagnostics = replace(diagnostics, spread=crude_spread(records, fits, kept, state.deviation, crude_forms))
        return diagnostics

    def report(self, model: Model) -> Report:
        """Return the table of coefficients, or why there is none."""
        from fabric_fl.analyses.regression.coefficient_table import coefficient_report

        return coefficient_report(self, model)

    def check(self) -> None:
        """Reject a regression with too few outcomes, or too few records for its columns."""
        super().check()
        require_records(self.terms, self.design.shown.terms, 2 * self.terms.schema.least)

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
        predictors = self.predictors(fit.state)
        table = self.design.merge_small_levels(table, self.verdicts(fit.state).why)
        predicted = predictors.matrix(table) @ fit.slopes + (0.0 if self.common else fit.intercept)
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
