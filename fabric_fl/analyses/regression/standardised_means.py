"""Compute a linear regression's adjusted means: the mean prediction if everyone had been in each group.

The model is linear, so these standardised means follow from the coefficients and the predictors' means only.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass

from fabric_fl.analyses.findings import Comparison, Estimate
from fabric_fl.analyses.regression.design_matrix import Float64, Term
from fabric_fl.analyses.regression.group_contrasts import ComparedColumn, Setting
from fabric_fl.analyses.regression.newton import NewtonState
from fabric_fl.analyses.regression.shared import SharedRegression
from fabric_fl.analyses.stats.inference import Coefficients


@dataclass(frozen=True)
class LinearMeans:
    """Computes a linear regression's standardised means: the mean prediction if everyone had one value of a column.

    All other columns keep their observed values.
    """

    study: SharedRegression
    state: NewtonState

    def comparison(
        self, coefficients: Coefficients, compared: ComparedColumn, subgroup: Mapping[str, Setting]
    ) -> Comparison:
        """Return the standardised mean outcome at each level or value of a column, optionally within a subgroup."""
        overall = self.state.outcome_sum / self.state.records * self.study.scale + self.study.center
        forms = [self.form({**subgroup, compared.name: setting}) for setting in compared.settings]
        groups = compared.named([Estimate(overall + float(form @ coefficients.values)) for form in forms])
        difference = coefficients.estimate(forms[1] - forms[0]) if len(forms) == 2 else None
        return Comparison(groups, round(self.state.records), difference)

    def form(self, settings: Mapping[str, Setting]) -> Float64:
        """Return the contrast vector for the change in the mean outcome if columns are set to the given values."""
        design, first = self.study.design, int(self.study.common)
        means = self.state.mean.copy()
        for place, term in enumerate(design.terms.terms, first):
            rest = Term(tuple(factor for factor in term.factors if factor.column.name not in settings))
            values = [
                settings[factor.column.name].value(factor) for factor in term.factors if factor.column.name in settings
            ]
            if values:
                means[place] = math.prod(values) * (
                    self.state.mean[first + design.places[rest.key]] if rest.factors else 1
                )
        change = (means - self.state.mean) * self.study.kept(self.state)
        return change / self.state.deviation * self.study.scale
