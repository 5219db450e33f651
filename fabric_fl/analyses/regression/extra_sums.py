"""Define the further totals that a regression collects for adjusted risks, survival curves, predictions and tests.

Regressions of version 4 and later send them alongside the sums that fit the coefficients, one stage per round, because
each stage depends on the combined totals of earlier ones (`known`). The last two stages need the final coefficients.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import Any

from fabric_fl.analyses.regression.column_selection import KEPT
from fabric_fl.analyses.regression.group_contrasts import ComparedColumn, levels_of, max_settings, percentiles_of
from fabric_fl.analyses.regression.likelihood import COX, LOGISTIC, POISSON
from fabric_fl.analyses.regression.local_sums import OwnFit, Records
from fabric_fl.analyses.regression.newton import NewtonState
from fabric_fl.analyses.regression.prediction import Predictions, outcome_sizes, prediction_sizes
from fabric_fl.analyses.regression.sandwich import own_squares
from fabric_fl.analyses.regression.shared import SharedRegression
from fabric_fl.analyses.regression.stages import Known, Stages, triangle_size
from fabric_fl.analyses.regression.standardisation import Risks, column_risks, risk_sizes
from fabric_fl.analyses.survival.standardised_curves import OwnCurves, StandardisedCurves, curve_sizes
from fabric_fl.analyses.survival.time_grid import Timeline
from fabric_fl.data.schema import Column, Number


def stages_of(study: SharedRegression) -> Stages:
    """Return the order in which a regression collects the sums for standardised risks, survival curves and tests.

    These sums are sent in addition to those that fit the coefficients. The order depends only on the task's options and
    data specification, so it is known before the first round.
    """
    counts, groups, events, at_fit, squares = ({"people": 1}, *(dict[str, int]() for _ in range(4)))
    settings, subgroups = max_settings(study.about), max_settings(subgroup_column(study))
    if study.may_be_robust and study.columns > 1:
        at_fit |= {"robust squares": triangle_size(study.columns)}
    if study.kind == COX and study.about is not None:
        groups, events, curves, squares = curve_sizes(len(_timeline(study)), settings, subgroups, study.columns)
        at_fit |= curves
    if study.kind in (LOGISTIC, POISSON):
        first, predictions, squares = prediction_sizes(study.kind)
        counts, at_fit = counts | first, at_fit | predictions
        if study.about is None:
            at_fit |= {"column risks": sum(map(max_settings, study.design.terms.columns))}
        else:
            groups, risks, robust = risk_sizes(settings, subgroups, study.columns)
            at_fit, squares = at_fit | risks, squares | (robust if study.may_be_robust else {})
    return Stages(counts, groups, events, later=(at_fit, squares))


def subgroup_column(study: SharedRegression) -> Column | None:
    """Return the categorical column that defines subgroups, because it interacts with the exposure; else None.

    Of several such columns, the one that the option `within` names is preferred.
    """
    about = "" if study.about is None else study.about.name
    others = [column for column in study.design.terms.columns if about in study.design.products_with(column.name)]
    return min(others, key=lambda column: column.name != study.within, default=None)


def _timeline(study: SharedRegression) -> Timeline:
    """Return the candidate follow-up times at which a Cox regression's survival curves can be published."""
    time = study.terms.schema.column(study.time or "")
    assert isinstance(time, Number)  # Every Cox model has a numeric time column.
    return Timeline(study.terms, time, study.organisations)


@dataclass(frozen=True)
class Additions:
    """Sets up what a regression computes besides its coefficients: standardised risks, curves and predictions.

    It needs a `state` in which the predictors have been selected.
    """

    study: SharedRegression
    state: NewtonState

    def compared(self, column: Column | None) -> ComparedColumn | None:
        """Return a column's levels, or a numeric column's percentiles, at which predicted outcomes are compared.

        The result is None if `column` is None, or if too few people have the values that a comparison needs.
        """
        study, state, design = self.study, self.state, self.study.design
        if column is None:
            return None
        verdicts = study.verdicts(state)
        if not isinstance(column, Number):
            return levels_of(design, verdicts, column)
        place, square = design.places[(column.name,)], design.places.get((column.name, column.name))
        if verdicts.why[place] != KEPT:
            return None
        factor, place = design.terms.terms[place].factors[0], place + study.common
        mean, deviation = factor.center + factor.scale * state.mean[place], factor.scale * state.deviation[place]
        has_square = square is not None and verdicts.why[square] == KEPT
        return percentiles_of(study.terms, column, mean, deviation, with_median=has_square)

    @cached_property
    def about(self) -> ComparedColumn | None:
        """Return the exposure column with the levels or values at which outcomes are compared; None if it has none.

        The exposure is the column whose effect the analysis plan asks about, or the only predictor.
        """
        return self.compared(self.study.about)

    @cached_property
    def within(self) -> ComparedColumn | None:
        """Return the levels of the column that divides people into subgroups; None if there is no subgroup analysis."""
        return self.compared(subgroup_column(self.study))

    @property
    def all_columns(self) -> list[ComparedColumn]:
        """Return, for each of the regression's columns, the levels or values at which predicted outcomes are compared.

        Columns with too few people for a comparison are omitted.
        """
        return [compared for column in self.study.design.terms.columns if (compared := self.compared(column))]

    @property
    def has_other_columns(self) -> bool:
        """Return whether the regression's kept predictors come from several columns, so that estimates are adjusted."""
        return len(self.study.predictors(self.state).columns) > 1

    @property
    def unit(self) -> float:
        """Return the mean exposure time per record in a Poisson regression; 1 if there is no time column."""
        return self.state.squares / self.state.records  # Except in linear regressions, `squares` is the total time.

    @property
    def risks(self) -> Risks | None:
        """Return the `Risks` that computes standardised risks or rates at each level or value of the exposure.

        The result is None unless this is a logistic or Poisson model with an exposure for which `compared` finds levels
        or values.
        """
        if self.about is None or self.study.kind not in (LOGISTIC, POISSON):
            return None
        return Risks(self.about, self.within, self.unit)

    @cached_property
    def standardised_curves(self) -> StandardisedCurves | None:
        """Return the `StandardisedCurves` that computes a survival curve for each level or value of the exposure.

        The result is None unless this is a Cox model with an exposure for which `compared` finds levels or values.
        """
        if self.about is None or self.study.kind != COX:
            return None
        uses_model = self.has_other_columns or not self.about.has_levels
        return StandardisedCurves(_timeline(self.study), self.about, self.within, uses_model, self.study.organisations)

    @property
    def predictions(self) -> Predictions:
        """Return the object that computes a logistic or Poisson model's AUC and calibration.

        It also finds one intercept for all organisations, which the risk calculator needs.
        """
        return Predictions(self.study.kind, self.state, self.study.common)

    def totals(self, records: Records, known: Known, fit: OwnFit | None) -> dict[str, Any]:
        """Return, by name, an organisation's sums in this round for standardised risks, survival curves and tests.

        Args:
            records: The organisation's records; at least one.
            known: The sums of earlier rounds, by name, added over all organisations.
            fit: The converged regression applied to these records; None if this round does not need it.
        """
        study, table, due = self.study, records.table, self.study.stages.due(known)
        if not known:
            sizes = {"outcome sizes": outcome_sizes(records)} if study.kind == LOGISTIC else {}
            return {"people": table.by_group().max() + 1, **sizes}
        totals: dict[str, Any] = {}
        if self.standardised_curves is not None:
            columns = [column.name for column in records.predictors.columns]
            totals = OwnCurves(self.standardised_curves, table, study.time or "", study.chance).totals(
                known, columns, fit
            )
        if self.risks is not None and "group sizes" in due:
            totals["group sizes"] = self.risks.group_sizes(table)
        return totals if fit is None else totals | self._at_fit(fit, known)

    def _at_fit(self, fit: OwnFit, known: Known) -> dict[str, Any]:
        """Return, by name, this organisation's sums for the current round that need the final coefficients.

        They serve robust standard errors, predictions, standardised risks and calibration. `known` holds the sums that
        earlier rounds have collected, which determine what is due now.
        """
        due, is_robust = self.study.stages.due(known), self.study.is_robust(self.state)
        totals: dict[str, Any] = {}
        if "robust squares" in due and is_robust:
            totals["robust squares"] = own_squares(fit, self.state)
        if "predicted" in due:
            totals |= self.predictions.at_fit(fit, known, self.study.chance)
        if "column risks" in due:
            totals["column risks"] = column_risks(fit, self.all_columns, self.unit)
        if "risks" in due and self.risks is not None:
            totals |= self.risks.at_fit(fit, known)
        if "risk squares" in due and self.risks is not None and is_robust:
            totals["risk squares"] = self.risks.squares(fit, known)
        if "calibration" in due:
            totals["calibration"] = self.predictions.calibration(fit, known)
        return totals
