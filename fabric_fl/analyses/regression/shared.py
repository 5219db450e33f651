"""The base class of federated regressions: it reads the options, and decodes the fit's state and combined totals.

All organisations derive the same state from the committed model (`newton.py`). The rounds reveal counts first, then the
sums for Newton's method, and finally diagnostics.
"""

from __future__ import annotations

from dataclasses import replace
from functools import cached_property
from typing import Any

import numpy as np

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import STEP, Model
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.multiround import BITS, MultiRoundStudy, Reader
from fabric_fl.analyses.options import Options
from fabric_fl.analyses.regression.column_selection import KEPT, Design, Verdicts
from fabric_fl.analyses.regression.contrasts import Contrasts, Row
from fabric_fl.analyses.regression.design_matrix import Float64, Predictors, Term, levels
from fabric_fl.analyses.regression.diagnostic_sums import DiagnosticSums
from fabric_fl.analyses.regression.likelihood import COX, LINEAR, LOGISTIC, POISSON, check_outcome
from fabric_fl.analyses.regression.newton import (
    AGAIN,
    CHECKS,
    COUNTS,
    FIRST,
    FIT,
    ROUNDS,
    STOPPED,
    LikelihoodSums,
    NewtonState,
    logarithm,
    next_state,
)
from fabric_fl.analyses.regression.stages import Known, Stages
from fabric_fl.analyses.regression.univariable import UnivariableModels, UnivariableState
from fabric_fl.analyses.stats.sweep import sweep
from fabric_fl.analyses.survival.risksets import check_start
from fabric_fl.data.participant_flow import MISSING, TOO_SMALL, Exclusion, Flow
from fabric_fl.data.schema import Column
from fabric_fl.data.values import Mask

VERSION = 2
"""The oldest version of the options that this class reads. A release that changes a round's bytes adds a version."""
STAGED = 4
"""The first version that collects further totals (`stages.py`). Version 3 added crude ratios and diagnostics."""
NEWEST = 4
"""The version that new regressions get."""
_MAX_MATRICES_BEFORE_TIME_TEST = 7
"""The proportional hazards test reveals two more information matrices, so it is skipped after more than this."""
COMMON = "common"


class SharedRegression(MultiRoundStudy):
    """The base class of federated regressions: it reads their options, and decodes the fit from committed models.

    It needs no records, so any member can use it. The subclass `FederatedRegression` computes an organisation's sums.

    Its options are `columns`, `reference`, `penalty`, `robust`, `intercept`, `within`, and `time` of a Cox or Poisson
    regression; see `fabric-fl docs statistics`.

    Attributes:
        design: The candidate predictors.
        common: Whether all organisations share one intercept.
    """

    def _read(self, options: Options) -> None:
        """Read the regression's options, such as predictors, reference levels, penalty and common intercept."""
        self.version = options.whole("v", NEWEST, VERSION, NEWEST)
        self.time = options.name("time") if self.kind in (COX, POISSON) else None
        self._names = options.names("columns")
        self._reference = options.words("reference")
        self.penalty = options.number("penalty", 0, 0, 1e6)
        self.within = options.name("within")
        self._robust = options.choice("robust")
        intercepts = {name: options.name(name) for name in ("intercept", "level")}  # The ledger has `level`.
        for name, value in intercepts.items():
            if value not in (None, COMMON) or (value and self.kind == COX):
                raise StudyError(
                    f"{name} is {value!r}; the one choice is `common`, one intercept for all organisations, and cox "
                    "has none"
                )
        self.common = COMMON in intercepts.values()

    def _prepare(self) -> None:
        """Check the outcome and the options against the schema, and build the candidate predictors."""
        check_outcome(self.kind, self.target, self.time, self.terms.schema)
        schema = self.terms.schema
        self.start = schema.start if self.kind == COX else None
        if self.start is not None:
            check_start(schema, self.time or "")
        taken = self._outcome_and_time_columns
        names = self._names or [column.name for column in schema.features if column.name not in taken]
        constant = {name for name, codes in self.impossible.items() if levels(schema.column(name)) - len(codes) < 2}
        names = [name for name in names if not constant & {name, *name.split(":")}]
        self._reference = {name: level for name, level in self._reference.items() if name not in constant}
        self.design = Design(self.terms, names, self._reference, taken)
        if self.within is not None and not self.design.products_with(self.within):
            raise StudyError(
                f"within is {self.within!r}; expected a category or a yes-no column with a product among the columns, "
                f'such as "treated:{self.within}"'
            )
        self.rounds = 3 if self.kind == LINEAR else ROUNDS + (self.version >= STAGED)
        given = {
            "reference": self._reference,
            "time": self.time,
            "penalty": self.penalty,
            "level": COMMON if self.common else None,
            "within": self.within,
        }
        self.fields |= {"v": self.version, "columns": names} | {name: value for name, value in given.items() if value}
        if self._robust is not None:
            self.fields["robust"] = self._robust

    def is_robust(self, state: NewtonState) -> bool:
        """Return whether the standard errors are robust (sandwich) errors.

        By default, robust errors are used in a Poisson regression, and whenever any person has several records.
        """
        return self.kind == POISSON or state.several > 0 if self._robust is None else self._robust

    @property
    def may_be_robust(self) -> bool:
        """Return whether robust standard errors may be needed, judging from the options and the schema alone."""
        return self.kind == POISSON or self.terms.schema.group is not None if self._robust is None else self._robust

    @property
    def levels(self) -> int:
        """Return the number of intercepts: one for each organisation, or one for all."""
        return 1 if self.common else self.organisations

    def freedom(self, state: NewtonState, rank: int) -> float:
        """Return the residual degrees of freedom: the number of records minus the number of parameters, at least 1.

        The parameters are the intercepts and `rank` other coefficients.
        """
        return max(1.0, state.records - rank - self.levels)

    @cached_property
    def about(self) -> Column | None:
        """Return the exposure column: the one that the plan asks about, or the only predictor; otherwise None."""
        columns, plan = self.design.terms.columns, self.terms.plan
        planned = (column for column in columns if plan is not None and column.name == plan.about)
        return next(planned, columns[0] if len(columns) == 1 else None)

    @cached_property
    def stages(self) -> Stages:
        """Return the schedule of the sums for standardised risks, curves and tests: empty in this base class."""
        return Stages()

    def known(self, model: Model | None) -> Known:
        """Decode the extra totals (for risks, curves and tests) that earlier rounds have summed, up to `model`.

        The result maps each total's name to its sum over all organisations, and is empty if `model` is None.
        """
        if model is None:
            return {}
        shared_state, combined = self.unpack_model(model)
        return self.stages.known(shared_state[self._fit_length :], combined[self.max_fit_totals :])

    def is_adding(self, state: NewtonState, known: Known) -> bool:
        """Return whether this round collects further sums for standardised risks, survival curves or tests.

        That is so while `known`, the sums collected so far, is incomplete and the fit has not been abandoned. Sums that
        need the final coefficients wait until the fit has converged.
        """
        can_go_on = state.has_converged if self.stages.needs_fit(known) else state.phase != STOPPED
        return bool(self.stages.due(known)) and can_go_on

    def shared_state(self, state: NewtonState, crude: UnivariableState, known: Known) -> Float64:
        """Serialise the regression's progress, which every organisation repeats identically in its update.

        The vector holds the main Newton fit, the univariable fits, and the extra totals that have been summed so far.
        """
        stages = self.stages.shared_state(known, is_adding=self.is_adding(state, known))
        return np.concatenate([state.numbers(), crude.numbers(), stages])

    @cached_property
    def table_columns(self) -> tuple[str, ...]:
        """Return the columns of the table that the regression reads."""
        return tuple(
            dict.fromkeys((*self._outcome_and_time_columns, *(column.name for column in self.design.terms.columns)))
        )

    @cached_property
    def required(self) -> tuple[str, ...]:
        """Return the columns in which a missing value excludes a record."""
        flagged = {column.name for column in self.design.terms.columns if column.flagged}
        return tuple(name for name in self.table_columns if name not in flagged)

    def flow(self, model: Model, records: int) -> Flow:
        """Return how many people were available, excluded and analysed, according to a committed model.

        Tasks from older releases count only exclusions for missing values and for too small organisations.
        """
        if self.has_flow:
            return super().flow(model, records)
        *lacking, few, _ = (round(number) for number in self.read(model)[0].missing)
        missing = (Exclusion(MISSING, count, name) for name, count in zip(self.table_columns, lacking, strict=True))
        counted = [each for each in (Exclusion(TOO_SMALL, few), *missing) if each.people]
        return Flow.not_recorded(records, self.organisations, counted)

    @property
    def _outcome_and_time_columns(self) -> tuple[str, ...]:
        return tuple(name for name in (self.target.name, self.time, self.start) if name)

    @cached_property
    def _initial_newton_state(self) -> NewtonState:
        return NewtonState.start(self.columns, len(self.table_columns))

    @cached_property
    def univariable(self) -> UnivariableModels:
        """Return the univariable regressions, which give the crude estimates.

        No univariable regressions are fitted if the model has a common intercept or a penalty.
        """
        by_column: dict[str, list[int]] = {}
        for index, term in enumerate(self.design.terms.terms):
            if len(term.factors) == 1 and self.has_diagnostics and not self.common and not self.penalty:
                by_column.setdefault(term.factors[0].column.name, []).append(index)
        return UnivariableModels(
            tuple(map(tuple, by_column.values())), self.columns if by_column else 0, self.kind == LINEAR
        )

    @cached_property
    def _fit_length(self) -> int:
        """Return the length of the serialised progress of the main fit and the univariable fits together."""
        return len(self._initial_newton_state.numbers()) + len(self.univariable.start().numbers())

    @property
    def length(self) -> int:
        """Return the length of the vector that carries the regression's progress from round to round.

        It holds the Newton states, and the sums collected so far for standardised risks, survival curves and tests.
        """
        return self._fit_length + self.stages.length

    @property
    def columns(self) -> int:
        """Return the size of the information matrix: one per candidate predictor, plus one for any shared intercept.

        That intercept comes first.
        """
        return len(self.design) + self.common

    @property
    def likelihood_count(self) -> int:
        """Return how many numbers an organisation sends for one Newton step of the regression.

        They are the information matrix's upper triangle, the score, the log-likelihood, and a flag that is 1 if the
        organisation's sums overflowed or were not finite.
        """
        return self.columns * (self.columns + 3) // 2 + 2

    @property
    def max_totals(self) -> int:
        """Return the largest number of sums over its records that an organisation sends in one round.

        These include the sums that fit the coefficients, and those for standardised risks, survival curves and tests.
        """
        return self.max_fit_totals + self.stages.max_totals

    @cached_property
    def max_fit_totals(self) -> int:
        """Return the most totals (sums over records) that an organisation sends in a round for fitting the regression.

        The extra totals for risks, curves and tests are not included; see `stages`.
        """
        # `_after_counts` decodes the first round's totals, and `fit.fit_of` the last round's checks.
        first = 4 + 2 * len(self.table_columns) + 2 + self.design.groups + 4 * len(self.design.indicators)
        checks = (
            len(self.rows(self._initial_newton_state))
            + self.columns
            + 4
            + len(self.zero_diagnostics(self._initial_newton_state).numbers())
        )
        return max(first, self.likelihood_count + max(2 * self.columns, self.univariable.count, checks))

    def zero_diagnostics(self, state: NewtonState) -> DiagnosticSums:
        """Return all-zero sums for the regression's diagnostic tests, with the array shapes that this fit needs."""
        if not self.has_diagnostics:
            return DiagnosticSums.zeros("", 0, 0)
        has_ranges = self.kind == LOGISTIC and self.version < STAGED
        return DiagnosticSums.zeros(self.kind, len(self.rows(state)), self.columns, has_ranges=has_ranges)

    def tests_time(self, state: NewtonState) -> bool:
        """Return whether this is a Cox regression that includes the test of proportional hazards.

        Each published information matrix discloses something about individuals, so an analysis publishes at most nine.
        The test needs two of them, and is skipped if the Newton iterations have used too many.
        """
        return self.kind == COX and self.has_diagnostics and state.matrices <= _MAX_MATRICES_BEFORE_TIME_TEST

    def read(self, model: Model) -> tuple[NewtonState, encoding.Integers]:
        """Decode a committed model into the Newton fit's state and the fit's sums over all organisations.

        Raises:
            StudyError: The organisations' updates held different copies of the fit's state (FL-MODEL-STATE).
        """
        shared_state, combined = self.unpack_model(model)
        state, combined = self._initial_newton_state.read(shared_state), combined[: self.max_fit_totals]
        # After convergence, all organisations repeat the same combined totals, so their sum must be divided back.
        again = {CHECKS: self.likelihood_count, AGAIN: len(combined)}.get(int(state.phase), 0)
        combined[:again] = self.per_organisation(combined[:again])
        return state, combined

    def after(self, before: Model | None) -> tuple[NewtonState, UnivariableState, encoding.Integers]:
        """Take the next Newton step of the main and the univariable fits, from the committed model `before`.

        In round 1, `before` is None and the fits get their initial state. After the round that counts people, the
        predictors are selected instead, and a fit that has ended takes no further step.

        Returns:
            The state of the regression with all predictors, the state of the univariable regressions, and the sums over
            all organisations that `before` holds.
        """
        if before is None:
            return self._initial_newton_state, self.univariable.start(), np.zeros(0, object)
        (state, combined), crude = self.read(before), self.crude(before)
        if state.phase == COUNTS:
            return self._after_counts(combined), crude, combined
        if state.phase in (FIRST, FIT):
            is_first = state.phase == FIRST
            if is_first:
                state = self._with_moments(state, combined)
            sums = self.likelihood_sums(state, combined)
            if self.univariable.blocks:
                crude_totals = combined[self.likelihood_count : self.likelihood_count + self.univariable.count]
                parts = (
                    self.univariable.first_sums(sums)
                    if is_first
                    else self.univariable.decode(encoding.from_steps(crude_totals, BITS))
                )
                crude = self.univariable.advance(crude, state, parts)
            sums = sums.penalised(state, self.penalty, int(self.common))
            return next_state(state, sums, one_step=self.kind == LINEAR), crude, combined
        return (replace(state, phase=AGAIN) if state.phase == CHECKS else state), crude, combined

    def crude(self, model: Model) -> UnivariableState:
        """Decode from a committed model the progress of the univariable (unadjusted) regressions."""
        shared_state, _ = self.unpack_model(model)
        return self.univariable.start().read(shared_state[len(self._initial_newton_state.numbers()) : self._fit_length])

    def expected_state(self, before: Model | None) -> Float64:
        """Return the vector that carries the regression's progress into the round after the committed model `before`.

        Every organisation puts an identical copy into its update, and the audit compares it with the committed one. It
        holds the Newton states, and the sums collected so far for standardised risks, survival curves and tests.
        """
        state, crude, _ = self.after(before)
        return self.shared_state(state, crude, self.known(before))

    def _after_counts(self, combined: encoding.Integers) -> NewtonState:
        """Return the Newton fit's starting state, from the counts of people that the first federated round summed.

        The state says which predictors describe enough people to be kept. If a predictor separates the outcomes
        perfectly, the state also marks the indicators that get a prior to keep their coefficients finite.
        """
        reader = Reader(combined)
        records, several = (int(number) for number in reader.take(2))
        outcomes, second = encoding.from_steps(reader.take(2), BITS).tolist()
        missing, unknown = (reader.take(len(self.table_columns) + more).astype(np.float64) for more in (2, 0))
        verdicts = self.design.select(reader.take(self.design.groups), self.terms.schema.least)
        indicators = list(self.design.indicators)
        cells = reader.take(4 * len(indicators)).astype(np.float64).reshape(-1, 4)
        yes, no, separated = (np.zeros(len(self.design)) for _ in range(3))
        yes[indicators], no[indicators] = cells[:, 0], cells[:, 1]
        if self.kind != LINEAR:
            separated[indicators] = (cells if self.kind == LOGISTIC else cells[:, ::2]).min(axis=1) == 0
        kept = verdicts.kept
        separated = separated * kept
        has_prior = np.zeros(len(self.design))
        has_prior[indicators] = separated.any()
        columns: dict[str, Any] = {
            "why": verdicts.why.astype(np.float64),
            "about": verdicts.about.astype(np.float64),
            "sizes": verdicts.sizes.astype(np.float64),
            "separated": separated,
            "has_prior": has_prior * kept,
            "yes": yes,
            "no": no,
        }
        if self.common:  # The intercept comes first.
            columns = {name: np.append(0.0, values) for name, values in columns.items()}
        state = replace(
            self._initial_newton_state,
            phase=FIRST if kept.any() and records else STOPPED,
            matrices=1.0 if kept.any() and records else 0.0,
            records=float(records),
            outcome_sum=outcomes,
            squares=second,
            several=float(several),
            log_likelihood=-np.inf,
            missing=missing,
            unknown=unknown,
            deviation=np.ones(self.columns),
            **columns,
        )
        if self.common and state.phase == FIRST:
            state.beta[0] = self._common_start(records, outcomes, second)
        return state

    def _common_start(self, records: int, outcomes: float, time: float) -> float:
        """Return the intercept that fits all organisations' records without predictors, as the fit's starting value."""
        if self.kind == LINEAR:
            return outcomes / records
        if self.kind == POISSON:
            return logarithm((outcomes or 0.5) / time)
        return logarithm((outcomes or 0.5) / (records - outcomes or 0.5))

    def _with_moments(self, state: NewtonState, combined: encoding.Integers) -> NewtonState:
        """Return a copy of the Newton state with the predictors' means and standard deviations and the null likelihood.

        They are decoded from `combined`, the first Newton iteration's sums over all organisations.
        """
        reader = Reader(combined[self.likelihood_count :])
        mean, squares = (encoding.from_steps(reader.take(self.columns), BITS) / state.records for _ in range(2))
        variance = squares - mean * mean
        deviation = np.sqrt(np.where(variance > 1e-12, variance, 1.0))
        if self.common:
            deviation[0] = 1.0
        null = encoding.from_steps(combined[self.likelihood_count - 2 : self.likelihood_count - 1], BITS)[0]
        return replace(state, mean=mean, deviation=deviation, null=float(null))

    def likelihood_sums(self, state: NewtonState, combined: encoding.Integers) -> LikelihoodSums:
        """Decode the information matrix, score and log-likelihood for standardised predictors from a round's sums.

        `combined` holds these sums over all organisations as fixed-point integers.
        """
        numbers = Reader(encoding.from_steps(combined[: self.likelihood_count], BITS))
        matrix = np.zeros((self.columns, self.columns))
        upper = np.triu_indices(self.columns)
        matrix[upper] = numbers.take(len(upper[0]))
        matrix = matrix + np.triu(matrix, 1).T
        score = numbers.take(self.columns)
        likelihood, failed = numbers.take(2).tolist()
        sums = LikelihoodSums(matrix, score, likelihood, round(failed))
        return sums.divided(state.deviation) if state.matrices == 1 else sums

    def kept(self, state: NewtonState) -> Mask:
        """Return a mask of the predictors that are in the model."""
        return np.asarray(state.why == KEPT)

    def predictors(self, state: NewtonState) -> Predictors:
        """Return the predictors that passed the minimum cell size check, preceded by any common intercept."""
        all_ = (*([Term(())] if self.common else []), *self.design.terms.terms)
        return Predictors(tuple(term for term, kept in zip(all_, self.kept(state), strict=True) if kept))

    def verdicts(self, state: NewtonState) -> Verdicts:
        """Return for each candidate predictor whether it is kept in the model, or why it was dropped."""
        first = int(self.common)
        return Verdicts(*(part[first:].astype(np.int64) for part in (state.why, state.about, state.sizes)))

    def rows(self, state: NewtonState, *, by_subgroup: bool = True) -> tuple[Row, ...]:
        """Return the results table's rows as contrasts of coefficients, split by subgroup if `by_subgroup` is true."""
        first, least = int(self.common), self.terms.schema.least
        contrasts = Contrasts(self.design, self.verdicts(state), state.mean[first:], state.deviation[first:], least)
        return tuple(contrasts.rows(self.within if by_subgroup else None))

    def form(self, row: Row, state: NewtonState) -> Float64:
        """Return the weights that turn the standardised coefficients into the estimate in one results table row.

        In a linear regression, the estimate is in the outcome's unit.
        """
        form = np.append(np.zeros(int(self.common)), row.form)
        weights: Float64 = form / state.deviation * self.scale
        return weights

    @property
    def has_diagnostics(self) -> bool:
        """Return whether the last round collects sums for diagnostic tests, as all tasks from version 3 on do."""
        return self.version > VERSION

    def crude_row(self, row: Row) -> Float64:
        """Return the coefficient weights that give the unadjusted estimate in a row of the results table.

        They are the row's contrast without its interaction terms, in the columns' original units. All are 0 if the row
        has no unadjusted estimate, as for an interaction or a subgroup.
        """
        if len(row.term.factors) > 1 or row.where or row.why or not self.univariable.blocks:
            return np.zeros(len(self.design))
        return np.asarray(row.form * [len(term.factors) == 1 for term in self.design.terms.terms])

    def crude_form(self, row: Row, state: NewtonState) -> Float64:
        """Return the weights that turn the standardised univariable coefficients into a row's unadjusted estimate.

        In a linear regression, the estimate is in the outcome's unit.
        """
        return self.form(replace(row, form=self.crude_row(row)), state)

    def errors(self, state: NewtonState, combined: LikelihoodSums, rows: tuple[Row, ...]) -> tuple[Float64, Float64]:
        """Return the inverse information matrix, and each table row's standard error for a dispersion of 1."""
        penalised = combined.penalised(state, self.penalty, int(self.common))
        inverse, _, _, _ = sweep(penalised.matrix, penalised.score, 0.0)
        forms = np.array([self.form(row, state) for row in rows])
        return inverse, np.sqrt(np.maximum(((forms @ inverse) * forms).sum(axis=1), 0.0))

    @cached_property
    def center(self) -> float:
        """Return the value subtracted from a linear regression's outcome to standardise it; 0 in other regressions."""
        return float(self.terms.scaling[self.target.name][0]) if self.kind == LINEAR else 0.0

    @cached_property
    def scale(self) -> float:
        """Return the divisor that standardises a linear regression's outcome; 1 for other kinds."""
        return float(self.terms.scaling[self.target.name][1]) if self.kind == LINEAR else 1.0

    def evaluate(self, model: Model) -> dict[str, float]:
        """Return the convergence metric of a committed model: the length of the last Newton step, or 1 if unfinished.

        The analysis is unfinished until the fit has converged and all further sums, such as those for standardised
        risks, have been collected. The metric is 0 if there was nothing to fit.
        """
        state, _ = self.read(model)
        if state.phase == STOPPED and not state.matrices:
            return {STEP: 0.0}  # no column is left, and nothing will follow
        return {STEP: state.step_length if state.has_converged and not self.stages.due(self.known(model)) else 1.0}

    def why_no_table(self, state: NewtonState) -> str:
        """Return a sentence that explains why there is no coefficient table, such as a fit that has not converged."""
        name = self.target.name
        if state.phase != STOPPED:
            number = round(state.matrices) + 1
            return f"{name} has not settled yet (round {number})."
        if not state.matrices:
            return f"{name}: no column tells enough people apart, so there is no table."
        place = int(np.abs(state.step).argmax())
        column = (*([Term(())] if self.common else []), *self.design.terms.terms)[place].name
        return (
            f"{name} did not settle in {ROUNDS} rounds, so there is no table. Leave out {column}, or take penalty: 1."
        )
