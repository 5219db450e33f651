"""Standardised risks and rates: the mean prediction of a regression if everyone had been in each group.

With a record's prediction p in one setting, its derivative p', its weight w in the fit, and x̄ = Σ w·x / Σ w, an
organisation adds Σ p, the gradient G = Σ p'·(x - x̄), and B·B / Σ w with B = Σ p', which stands for its own intercept.
With the covariance C of the coefficients, the variance of Σ p is G·C·G + Σ B·B / Σ w: the delta method for the pooled
records. For robust errors, a second round adds the squares of each patient's influence instead.

An organisation rounds each sum to a whole number, so that its digits do not identify it.

References:
    Muller and MacLehose 2014, Estimating Predicted Probabilities from Logistic Regression: marginal standardisation.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.group_contrasts import ComparedColumn, Means, Setting
from fabric_fl.analyses.regression.local_sums import OwnFit, by_person, mean_and_weight
from fabric_fl.analyses.regression.stages import Known, symmetric, triangle, triangle_size
from fabric_fl.analyses.stats.min_cell_size import are_enough, size_flags, smallest_group
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask

ROUNDING = 1 / 12
"""The variance that rounding to a whole number adds."""


def risk_sizes(settings: int, subgroups: int, columns: int) -> tuple[dict[str, int], ...]:
    """Return the name and length of each array that organisations sum to compute standardised risks, as three dicts.

    The dicts list the arrays that are sent before the regression is fitted, those computed at its final coefficients,
    and those for robust standard errors. `settings` is the number of compared exposure levels or values, `subgroups`
    the number of subgroups, and `columns` the number of predictors.
    """
    cells = settings * (1 + subgroups)
    at_fit = {"risk people": 1 + subgroups, "risks": cells, "gradients": cells * columns}
    return (
        {"group sizes": 4},
        at_fit | {"intercept squares": triangle_size(cells)},
        {"risk squares": triangle_size(cells)},
    )


@dataclass(frozen=True)
class Risks:
    """Computes standardised risks or rates at each level or value of the exposure, overall and in each subgroup.

    Attributes:
        compared: The exposure column, with the levels or values that are compared.
        within: The column whose levels are the subgroups; None if there are none.
        unit: The exposure time by which each predicted rate is multiplied, so that summed rates are numbers of events;
            1 for a risk.
    """

    compared: ComparedColumn
    within: ComparedColumn | None
    unit: float

    @property
    def sets(self) -> int:
        """Return the number of populations whose risks are standardised: one for all people, plus one per subgroup."""
        return 1 + (0 if self.within is None else self.within.groups)

    def group_sizes(self, table: Table) -> list[int]:
        """Return four 0/1 flags that say whether an organisation's smallest exposure group has enough people.

        The first two say whether the group has half the minimum cell size, and the full size. The last two say the same
        of the smallest exposure group within any subgroup.
        """
        members, least = self.compared.members(table), table.schema.least
        smallest = [
            smallest_group(table.by_group()[chosen], members[chosen], self.compared.groups)
            for chosen in self._population_masks(table)
        ]
        return [*size_flags(smallest[0], least), *size_flags(min(smallest[1:], default=0), least)]

    def _population_masks(self, table: Table) -> list[Mask]:
        """Return a mask of all records, followed by a mask for each subgroup."""
        subgroups = [] if self.within is None else [self.within.members(table) == s for s in range(self.within.groups)]
        return [np.ones(len(table), np.bool_), *subgroups]

    def _contributed(self, table: Table, known: Known) -> Float64:
        """Return 0/1 weights that say which of an organisation's records enter the standardised risks.

        The shape is `[1 + subgroups, records]`: one row for all people, and one per subgroup. A row is all zeros unless
        the compared exposure groups have enough people, both in this organisation and over all organisations.
        """
        own, combined = self.group_sizes(table), known["group sizes"]
        overall, subgroups = (bool(own[at] and are_enough(*combined[at : at + 2])) for at in (0, 2))
        counts = [overall, *[subgroups] * (self.sets - 1)]
        return np.array(
            [chosen & each for chosen, each in zip(self._population_masks(table), counts, strict=True)], np.float64
        )

    def at_fit(self, own: OwnFit, known: Known) -> dict[str, Float64]:
        """Return an organisation's rounded totals for the standardised risks, computed at the final coefficients.

        The totals are the number of records, their summed predicted risks as if all had each compared level or
        value, the gradients of these sums, and the covariance that comes from the organisation's intercept.
        """
        sets = self._contributed(own.records.table, known)
        risks, derivatives, gradients = [], [], []
        for setting in self.compared.settings:
            risk, derivative, places, changes = _counterfactual(own, self.compared, setting, self.unit)
            weighted = sets * derivative
            gradient = np.sum([weighted[:, rows] @ x for rows, x in own.centred()], axis=0)
            gradient[:, places] += weighted @ changes
            risks.append(sets @ risk)
            derivatives.append(weighted.sum(axis=1))
            gradients.append(gradient)
        through_intercept = np.stack(derivatives, axis=1).reshape(-1)
        totals = {
            "risk people": sets.sum(axis=1),
            "risks": np.stack(risks, axis=1),
            "gradients": np.stack(gradients, axis=1),
            "intercept squares": triangle(np.outer(through_intercept, through_intercept) * own.intercept_variance),
        }
        return {name: np.rint(total) for name, total in totals.items()}

    def squares(self, own: OwnFit, known: Known) -> Float64:
        """Return an organisation's summand of the robust covariance of standardised risks, as a rounded upper triangle.

        The summand is Σ u·uᵀ over its patients, where u holds a patient's influence function values for all the risks.
        """
        sets = self._contributed(own.records.table, known)
        derivatives = [
            sets @ _counterfactual(own, self.compared, setting, self.unit)[1] for setting in self.compared.settings
        ]
        through_intercept = np.stack(derivatives, axis=1).reshape(-1) * own.intercept_variance
        influence = own.scores(own.inverse @ self._gradients(known, len(own.beta)).T)
        influence += np.outer(own.records.outcomes - own.fitted.mean, through_intercept)
        influence = by_person(own.records.table.by_group(), influence)
        return np.rint(triangle(influence.T @ influence))

    def _gradients(self, known: Known, columns: int) -> Float64:
        """Return the gradients of the summed predicted risks with respect to the coefficients, `[risks, columns]`.

        They are read from `known`, the sums over all organisations. `columns` is the number of coefficients.
        """
        cells = self.sets * len(self.compared.settings)
        return known["gradients"][: cells * columns].reshape(cells, columns)

    def means(self, known: Known, inverse: Float64 | None, organisations: int, *, is_robust: bool) -> Means:
        """Return the standardised risks and their covariance, from the totals of all organisations.

        Args:
            known: The combined totals of the finished stages, by name.
            inverse: The covariance of the coefficients; None if there are to be no intervals.
            organisations: Number of organisations, each of which adds rounding error.
            is_robust: Whether the errors are to be robust.
        """
        cells, squares = self.sets * len(self.compared.settings), None
        if inverse is not None and not is_robust:
            gradients = self._gradients(known, len(inverse))
            squares = gradients @ inverse @ gradients.T + symmetric(known["intercept squares"], cells)
        elif inverse is not None and "risk squares" in known:
            squares = symmetric(known["risk squares"], cells)
        weights = np.maximum(known["risk people"][: self.sets], 1) * self.unit
        return Means.of(known["risks"][:cells], squares, weights, organisations * ROUNDING)


def column_risks(own: OwnFit, columns: Sequence[ComparedColumn], unit: float) -> Float64:
    """Return the sum of an organisation's predicted risks with each column set to each of its compared values."""
    return np.rint(
        [_counterfactual(own, each, setting, unit)[0].sum() for each in columns for setting in each.settings]
    )


def _counterfactual(
    own: OwnFit, compared: ComparedColumn, setting: Setting, unit: float
) -> tuple[Float64, Float64, list[int], Float64]:
    """Predict each record's outcome as if the compared column had the given level or value.

    Return the predictions, their derivatives, the indices of the changed predictors, and the changes.
    """
    records = own.records
    places, changes = compared.changes(records.predictors, records.table, setting)
    changes = changes / own.scale[places]
    if not records.is_informative:  # All local records have one outcome, which is predicted at any exposure.
        return records.outcomes, np.zeros(len(changes)), places, changes
    mean, derivative = mean_and_weight(records.family, own.fitted.predicted + changes @ own.beta[places])
    return mean * unit, derivative * unit, places, changes
