"""Standardised survival curves, Kaplan-Meier or Cox-adjusted, that give every group the same mix of organisations.

Pooled curves mislead if a therapy is given most often where most people die. So each organisation computes its own
curves S and adds n·(1 - S), with the same weight n for all groups. Without other columns, S is the Kaplan-Meier curve.
With them, it is the mean of exp(-H·r) over all its people, where r is a person's hazard ratio in the Cox model and H is
Breslow's baseline of the group, so that the groups' hazards need not be proportional.

An organisation's weight n is its number of people, but at most three times its smallest group. To hide single events,
it rounds n·(1 - S) to multiples of three. At the horizon, the one time at which the groups' risks are compared, that
would move a small analysis's result by half a standard error. So it rounds these risks and their variances to whole
numbers instead. It sends no variances for other times.

References:
    Zhang, Loberiza, Klein and Zhang 2007, direct adjusted survival curves from a stratified Cox model.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from fabric_fl.analyses.findings import Comparison, Curve, Curves
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.group_contrasts import ComparedColumn, Means
from fabric_fl.analyses.regression.local_sums import OwnFit, by_person
from fabric_fl.analyses.regression.stages import Known, symmetric, triangle, triangle_size
from fabric_fl.analyses.regression.standardisation import ROUNDING
from fabric_fl.analyses.stats.min_cell_size import are_enough, size_flags, smallest_group
from fabric_fl.analyses.survival.risksets import FROM_THE_START, Integers, KaplanMeier, Observed, RiskSets
from fabric_fl.analyses.survival.time_grid import Steps, Timeline
from fabric_fl.data.random_rounding import KeyedUniform, round_curve
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask


def curve_sizes(times: int, settings: int, subgroups: int = 0, columns: int = 0) -> tuple[dict[str, int], ...]:
    """Return the name and length of each array that is summed for standardised survival curves, as one dict per round.

    The four rounds sum how long follow-up lasts, the events and people at risk, the curves, and the variances of
    Cox-adjusted curves. The last dict is empty for unadjusted curves. Cox-adjusted curves need the fitted model for the
    last two rounds.

    Args:
        times: Number of candidate time points.
        settings: Maximum number of curves.
        subgroups: Maximum number of subgroups.
        columns: Number of the Cox model's predictors; 0 if the curves are not adjusted.
    """
    squares = triangle_size(settings)
    counts = {"events": settings * times, "at risk": settings * times}
    curves = {"weight": 2, "curves": settings * times, "curve squares": squares}
    curves |= {"mean times": settings, "mean time squares": squares}
    if subgroups:
        counts |= {"subgroup reach": 2 * times}
        curves |= {"subgroup weights": 2 * subgroups, "subgroup risks": subgroups * settings}
        curves |= {"subgroup squares": triangle_size(subgroups * settings)}
    if not columns:
        return {"reach": 3 * times, "changing": 1}, counts, curves, {}
    curves |= {"curve gradients": settings * columns}
    return {"reach": 3 * times, "changing": 1}, counts, curves, {"adjusted squares": squares}


@dataclass(frozen=True)
class StandardisedCurves:
    """The standardised survival curves of an analysis, as decoded from the combined totals.

    Attributes:
        timeline: The grid of times.
        compared: The levels or values that each have a curve.
        within: The subgroups, in which risks at the time horizon are compared without adjustment; None if none.
        uses_model: Whether the curves come from a Cox model.
        organisations: Number of organisations that take part.
    """

    timeline: Timeline
    compared: ComparedColumn
    within: ComparedColumn | None
    uses_model: bool
    organisations: int

    def end(self, known: Known) -> int:
        """Return the index of the latest candidate time that the survival curves may reach; 0 if there are no curves.

        There are no curves if a model column changes between the follow-up periods (records) of one patient.
        """
        return 0 if known["changing"][0] else self.timeline.end(known["reach"].reshape(3, -1))

    def steps(self, known: Known) -> Steps:
        """Return the times at which survival may be published, and the time (horizon) at which risks are compared.

        All are indices into the time grid, chosen from the combined counts of events and people at risk.
        """
        return self.timeline.steps(
            self.end(known), self._by_group_and_time(known["events"]), self._by_group_and_time(known["at risk"])
        )

    def _by_group_and_time(self, totals: Float64) -> Float64:
        """Reshape a flat vector of combined counts to `[groups, times]`."""
        return totals.reshape(-1, len(self.timeline))[: self.compared.groups]

    def _risks(self, known: Known, steps: Steps) -> Float64:
        """Return each curve's cumulative risk at the end of each time step, `[curves, steps]`.

        There is one curve per compared level or value. Each risk is a weighted sum over organisations, not yet divided
        by the total weight.
        """
        settings = len(self.compared.settings)
        risks = known["curves"][: settings * len(steps.ends)].reshape(settings, -1)
        if steps.horizon is None:
            return risks
        # Clip the coarsely rounded other steps, so that the risk never falls here.
        at = steps.ends.index(steps.horizon)
        return np.hstack([np.minimum(risks[:, :at], risks[:, [at]]), np.maximum(risks[:, at:], risks[:, [at]])])

    def comparison(self, known: Known) -> Comparison | None:
        """Return the groups' standardised risks at the time horizon; None if there is no horizon or no data."""
        steps = self.steps(known)
        if steps.horizon is None or not known["weight"][0]:
            return None
        squares = known.get("adjusted squares" if self.uses_model else "curve squares")
        return self._comparison_at(known, steps, steps.horizon, squares)

    def _comparison_at(self, known: Known, steps: Steps, time: int, squares: Float64 | None) -> Comparison:
        """Return the comparison of the groups' standardised risks at the time with index `time` in the time grid.

        `squares` is the upper triangle of the covariance of the summed risks. Without it, there are no intervals.
        """
        risks = self._risks(known, steps)[:, steps.ends.index(time)]
        covariance = None if squares is None else symmetric(squares, len(risks))
        means = Means.of(risks, covariance, known["weight"][:1], self.organisations * ROUNDING)
        comparison = means.comparison(self.compared, 0, known["weight"][1])
        return replace(comparison, time=self.timeline.times[time])

    def curves(self, known: Known) -> Curves | None:
        """Return each group's standardised survival curve, from the organisations' summed risks in `known`.

        The result is None if there are too few events for any time step, or if no organisation contributed.
        """
        steps, weight = self.steps(known), known["weight"][0]
        if not steps.ends or not weight:
            return None
        survival = 1 - self._risks(known, steps) / weight
        at_risk = self._by_group_and_time(known["at risk"])[:, [0, *steps.ends]].astype(np.int64).tolist()
        curves = tuple(
            Curve(setting.level, setting.number, (1.0, *shares), tuple(at_risk[index * self.compared.has_levels]))
            for index, (setting, shares) in enumerate(zip(self.compared.settings, survival.tolist(), strict=True))
        )
        plain = Curves(tuple(self.timeline.times[at] for at in (0, *steps.ends)), curves)
        if steps.horizon is None:
            return plain
        early = _least_proportional(survival[:, : steps.ends.index(steps.horizon) + 1])
        return replace(
            plain,
            early=None if early is None else self._comparison_at(known, steps, steps.ends[early], None),
            mean_time=None if self.uses_model else self._mean_time(known, steps.horizon),
        )

    def _mean_time(self, known: Known, horizon: int) -> Comparison:
        """Return the comparison of the groups' restricted mean survival times up to the horizon."""
        settings, time = len(self.compared.settings), self.timeline.times[horizon]
        squares = symmetric(known["mean time squares"], settings)
        weight = known["weight"][:1] / time.value
        means = Means.of(known["mean times"][:settings], squares, weight, self.organisations * ROUNDING)
        return replace(means.comparison(self.compared, 0, known["weight"][1], highest=time.value), time=time)

    def subgroups(self, known: Known) -> tuple[list[Comparison], float | None]:
        """Return the risks at the time horizon in each subgroup, and the p-value for effect modification."""
        horizon = self.steps(known).horizon
        if self.within is None or horizon is None or not known["subgroup weights"].any():
            return [], None
        weights, people = known["subgroup weights"][: 2 * self.within.groups].reshape(-1, 2).T
        cells = self.within.groups * self.compared.groups
        squares = symmetric(known["subgroup squares"], cells)
        means = Means.of(known["subgroup risks"][:cells], squares, weights, self.organisations * ROUNDING)
        comparisons = [means.comparison(self.compared, index, count) for index, count in enumerate(people)]
        return [replace(each, time=self.timeline.times[horizon]) for each in comparisons], means.differences_p(0)


def _least_proportional(survival: Float64) -> int | None:
    """Return the time step, except the last, at which survival curves deviate most from proportional hazards.

    `survival` has the shape `[curves, steps]`. The result is None with fewer than two curves or steps.
    """
    if min(survival.shape) < 2:
        return None
    hazards = -np.log(np.clip(survival[:, -1:], 1e-9, 1 - 1e-9))
    return int(np.abs(survival - survival[0] ** (hazards / hazards[0]))[:, :-1].max(axis=0).argmax())


class _Groups:
    """One organisation's records, or a subgroup of them, split into the groups whose survival curves are compared.

    Args:
        observed: Times of all the organisation's records.
        members: The index of each record's group.
        count: Number of groups.
        chosen: Mask of the records to include.

    Attributes:
        masks: The records of each group.
        smallest: How many people the smallest group has at time 0.
        people: Number of people, rounded to a multiple of three.
        weight: Weight of this organisation's curves in the average over organisations.
    """

    def __init__(self, observed: Observed, members: Integers, count: int, chosen: Mask) -> None:
        self._observed, self.masks = observed, [chosen & (members == group) for group in range(count)]
        first = chosen & (observed.start == FROM_THE_START)
        self.smallest = smallest_group(observed.people[first], members[first], count)
        self.people = 3 * round(len(np.unique(observed.people[chosen])) / 3)
        self.weight = min(self.people, 3 * self.smallest)

    def reach(self, borders: Integers, least: int) -> Float64:
        """Return this organisation's weight and group-size flags at each time in `borders`, `[3, times]`.

        Their sums over all organisations decide where the averaged survival curves end. The weight is that of the
        organisation's curves in the average. The flags say whether its smallest group has half the minimum cell size
        `least`, and the full size. All three are 0 if that group has less than half, and after follow-up has ended in
        any group whose curve has not reached 0.
        """
        some, many = size_flags(self.smallest, least)
        reaches = np.full(len(borders), bool(some))
        for mask in self.masks if some else ():
            stop, event = self._observed.stop[mask], self._observed.event[mask]
            if not event[stop == stop.max()].all():  # Otherwise the curve has reached 0.
                reaches &= borders <= stop.max()
        return np.outer([self.weight, some, many], reaches).astype(np.float64)

    def kaplan_meier(self) -> list[KaplanMeier]:
        """Return the Kaplan-Meier curve of each group of the organisation's records."""
        return [KaplanMeier(self._observed.take(mask)) for mask in self.masks]

    def weighted(self, influences: Sequence[Float64]) -> Float64:
        """Return each record's influence on each group's estimate, times the organisation's weight.

        The shape is `[records, groups]`. `influences` has one array per group, for that group's records. A record's
        influence on other groups is 0.
        """
        spread = np.zeros((len(self._observed.stop), len(self.masks)))
        for group, (mask, influence) in enumerate(zip(self.masks, influences, strict=True)):
            spread[mask, group] = self.weight * influence
        return spread


class OwnCurves:
    """Computes the sums that one organisation sends for standardised survival curves.

    Args:
        mix: The groups, subgroups and candidate times of the curves.
        table: The organisation's records.
        time: Name of the column with the follow-up time.
        chance: The organisation's secret pseudorandom function, which decides how each count is rounded.
    """

    def __init__(self, mix: StandardisedCurves, table: Table, time: str, chance: KeyedUniform) -> None:
        self._mix, self._table, self._chance = mix, table, chance
        self._borders, self._least = mix.timeline.borders, table.schema.least
        self._observed, members = Observed.of(table, time), mix.compared.members(table)
        self._all = _Groups(self._observed, members, mix.compared.groups, np.ones(len(table), np.bool_))
        self._subgroups = []
        if mix.within is not None and mix.compared.has_levels:
            chosen = (mix.within.members(table) == index for index in range(mix.within.groups))
            self._subgroups = [_Groups(self._observed, members, mix.compared.groups, each) for each in chosen]
        self._label = f"{table.schema.target} by {time}, {mix.compared.name}"

    def totals(self, known: Known, columns: Sequence[str], fit: OwnFit | None = None) -> dict[str, Any]:
        """Return, by name, the arrays that this organisation sends next for the standardised survival curves.

        Successive rounds sum how long follow-up lasts, the events and people at risk, the weighted curves, and, for
        Cox-adjusted curves, their variances.

        Args:
            known: The arrays of earlier rounds, summed over all organisations.
            columns: The names of the columns that the curves depend on.
            fit: The fitted Cox model applied to the organisation's records; None until adjusted curves need it.
        """
        reach = self._all.reach(self._borders, self._least)
        if "reach" not in known:
            return {"reach": reach, "changing": any(map(self._is_changing, columns))}
        end = self._mix.end(known)
        contributes = bool(end and reach[0, end])
        if "events" not in known:
            return self._event_and_at_risk_counts(end) if contributes else {}
        steps = self._mix.steps(known)
        if "curves" in known:
            return self._adjusted_squares(known, steps, fit, contributes=contributes) if fit else {}
        if not contributes or not steps.ends:
            return {}
        curves = (
            self._cox_adjusted_totals(steps, fit) if fit and self._mix.uses_model else self._kaplan_meier_totals(steps)
        )
        return {"weight": [self._all.weight, self._all.people], **curves, **self._subgroup_totals(known, steps.horizon)}

    def _is_changing(self, column: str) -> bool:
        """Return whether any patient has different values of a column in their records for successive periods."""
        if self._table.schema.start is None:
            return False
        values, people = self._table.values[column], self._observed.people
        return bool((values != values[np.unique(people, return_index=True)[1]][people]).any())

    def _round_to_base_3(self, rows: Any, what: str) -> Float64:
        """Randomly round each row of cumulative counts to multiples of three, for disclosure control.

        `what` names the counts. It is part of the label from which the rounding is derived.
        """
        rounded = [round_curve(row, f"{what} {self._label} {at}", self._chance) for at, row in enumerate(rows)]
        return np.array(rounded, np.float64)

    def _event_and_at_risk_counts(self, end: int) -> dict[str, Any]:
        """Return, for each group and time, how many people have had the event and how many are still observed."""
        events, at_risk = [], []
        for mask in self._all.masks:
            group = self._observed.take(mask)
            people = np.unique(group.people, return_inverse=True)[1]
            first_event, entry = (np.full(people.max() + 1, np.iinfo(np.int64).max) for _ in range(2))
            last = np.full(len(entry), FROM_THE_START)
            np.minimum.at(first_event, people[group.event], group.stop[group.event])
            np.minimum.at(entry, people, group.start)
            np.maximum.at(last, people, group.stop - group.event)
            events.append(np.searchsorted(np.sort(first_event), self._borders, "right"))
            entered, left = (np.searchsorted(np.sort(times), self._borders) for times in (entry, last))
            at_risk.append(np.append(entered[0], (entered - left)[1:]))
        counts = {
            "events": self._round_to_base_3(events, "events"),
            "at risk": self._round_to_base_3(at_risk, "at risk"),
        }
        counts |= {"subgroup reach": self._subgroup_reach()} if self._subgroups else {}
        return {name: total * (np.arange(len(self._borders)) <= end) for name, total in counts.items()}

    def _subgroup_reach(self) -> Float64:
        """Return for each time in the grid whether the organisation has large enough groups in all its subgroups.

        The two rows are the flags of `size_flags`: half the minimum cell size, and the full size. Both are 0 after
        follow-up has ended in any subgroup.
        """
        return np.asarray(np.min([each.reach(self._borders, self._least)[1:] for each in self._subgroups], axis=0))

    def _influence_products(self, influence: Float64) -> Float64:
        """Return this organisation's cluster-robust covariance terms for some estimates, as a rounded upper triangle.

        `influence` holds each record's influence function values, `[records, estimates]`. The result is Σ u·uᵀ over
        patients, where u is the sum of the rows of one patient's records.
        """
        influence = by_person(self._observed.people, influence)
        return np.asarray(np.rint(triangle(influence.T @ influence)))

    def _rounded(self, curves: Sequence[KaplanMeier | _CoxCurve], steps: Steps) -> Float64:
        """Return each curve's cumulative risk at the end of each time step, weighted and rounded, `[curves, steps]`.

        The risks are multiplied by this organisation's weight in the average over organisations. For disclosure
        control, they are then randomly rounded to multiples of three. Only those at the time horizon, where the groups
        are compared, are rounded to the nearest integer.
        """
        risks = [self._all.weight * (1 - curve.survival(self._borders[list(steps.ends)])) for curve in curves]
        return np.where(
            [end == steps.horizon for end in steps.ends], np.rint(risks), self._round_to_base_3(risks, "curve")
        )

    def _kaplan_meier_totals(self, steps: Steps) -> dict[str, Any]:
        """Return the organisation's weighted Kaplan-Meier risks and restricted mean times, with their variances."""
        groups, curves = self._all, self._all.kaplan_meier()
        totals = {"curves": self._rounded(curves, steps)}
        if steps.horizon is None:
            return totals
        time = int(self._borders[steps.horizon])
        shares, influences = zip(*(curve.mean_share(time) for curve in curves), strict=True)
        return totals | {
            "curve squares": self._influence_products(groups.weighted([curve.influence(time) for curve in curves])),
            "mean times": np.rint(groups.weight * np.array(shares)),
            "mean time squares": self._influence_products(groups.weighted(influences)),
        }

    def _subgroup_totals(self, known: Known, horizon: int | None) -> dict[str, Any]:
        """Return this organisation's Kaplan-Meier risks by subgroup and exposure group at the time index `horizon`.

        Within a subgroup, the organisations' risks are averaged with weights. So each risk is multiplied by this
        organisation's weight, and the result also holds the weights and variance terms. It is {} without subgroups or a
        horizon, or if a group has too few people.
        """
        if not self._subgroups or horizon is None or not self._subgroup_reach()[0, horizon]:
            return {}
        if not are_enough(*known["subgroup reach"].reshape(2, -1)[:, horizon]):
            return {}
        time, risks, influences = int(self._borders[horizon]), [], []
        for groups in self._subgroups:
            curves = groups.kaplan_meier()
            risks += [groups.weight * (1 - float(curve.survival(time))) for curve in curves]
            influences.append(groups.weighted([curve.influence(time) for curve in curves]))
        return {
            "subgroup weights": [[groups.weight, groups.people] for groups in self._subgroups],
            "subgroup risks": np.rint(risks),
            "subgroup squares": self._influence_products(np.hstack(influences)),
        }

    def _cox_adjusted_totals(self, steps: Steps, fit: OwnFit) -> dict[str, Any]:
        """Return the organisation's weighted Cox-adjusted risks, and their gradients at the time horizon."""
        time = 0 if steps.horizon is None else int(self._borders[steps.horizon])
        curves = list(self._cox_curves(fit))
        gradients = [self._all.weight * curve.gradient(time) for curve in curves] if time else []
        return {"curves": self._rounded(curves, steps), "curve gradients": np.rint(gradients)}

    def _adjusted_squares(self, known: Known, steps: Steps, fit: OwnFit, *, contributes: bool) -> dict[str, Any]:
        """Return the organisation's totals for the variance of the Cox-adjusted risks at the time horizon.

        The totals sum the square of each patient's influence on the risks, through the coefficients and through the
        local baseline hazard.
        """
        if steps.horizon is None or not self._mix.uses_model:
            return {}
        settings, time = len(self._mix.compared.settings), int(self._borders[steps.horizon])
        gradients = known["curve gradients"][: settings * len(fit.beta)].reshape(settings, -1)
        influence = fit.scores(fit.inverse @ gradients.T)
        for index, curve in enumerate(self._cox_curves(fit) if contributes else ()):
            influence[curve.chosen, index] += self._all.weight * curve.influence(time)
        return {"adjusted squares": self._influence_products(influence)}

    def _cox_curves(self, fit: OwnFit) -> Iterator[_CoxCurve]:
        """Yield a Cox-adjusted survival curve for each compared level or value, as if all patients had it."""
        compared, x = self._mix.compared, np.concatenate([x for _, x in fit.records.chunks(fit.scale)])
        has_periods = self._table.schema.start is not None
        standard = np.unique(self._observed.people, return_index=True)[1] if has_periods else slice(None)
        for index, setting in enumerate(compared.settings):
            places, changes = compared.changes(fit.records.predictors, self._table, setting)
            as_if = x.copy()
            as_if[:, places] += changes / fit.scale[places]
            yield _CoxCurve(self._observed, self._all.masks[index * compared.has_levels], x, as_if[standard], fit.beta)


class _CoxCurve:
    """A survival curve adjusted by a Cox model: the mean of the curves that the model predicts for a set of records.

    Args:
        observed: Follow-up times and events of all the organisation's records.
        chosen: Mask of the records from which the baseline hazard is estimated.
        x: Design matrix of all records.
        as_if: Design matrix of the records whose curves are averaged, with the exposure set to the compared value.
        beta: The coefficients.
    """

    def __init__(self, observed: Observed, chosen: Mask, x: Float64, as_if: Float64, beta: Float64) -> None:
        self.chosen, self._x, self._as_if = chosen, x[chosen], as_if
        highest = (self._x @ beta).max()  # Only ratios count, and this way none overflows.
        self._risk, self._ratios = np.exp(self._x @ beta - highest), np.exp(np.minimum(as_if @ beta - highest, 300))
        self._sets = RiskSets(observed.take(chosen))
        self._at_risk = self._sets.at_risk(self._risk)
        self._hazards = self._sets.events / self._at_risk

    def _cumulative_baseline_hazard(self, times: Any) -> Float64:
        """Return the organisation's cumulative baseline hazard at each of these times."""
        hazards: Float64 = np.append(0.0, np.cumsum(self._hazards))[self._sets.until(times)]
        return hazards

    def _derivatives(self, time: int) -> Float64:
        """Return the derivative of each record's survival at `time` with respect to the cumulative baseline hazard.

        Each is divided by the number of records, so that their sum is the derivative of the mean survival.
        """
        return np.asarray(
            -np.exp(-self._cumulative_baseline_hazard(time) * self._ratios) * self._ratios / len(self._ratios)
        )

    def survival(self, times: Integers) -> Float64:
        """Return the mean survival probability at these times."""
        return np.array(
            [np.exp(-baseline * self._ratios).mean() for baseline in self._cumulative_baseline_hazard(times)]
        )

    def gradient(self, time: int) -> Float64:
        """Return the gradient of survival at a time with respect to the coefficients."""
        derivatives, weights = self._derivatives(time), (self._sets.moments <= time) * self._hazards / self._at_risk
        through_baseline = np.array([weights @ self._sets.at_risk(self._risk * column) for column in self._x.T])
        return np.asarray(
            self._cumulative_baseline_hazard(time) * (derivatives @ self._as_if) - derivatives.sum() * through_baseline
        )

    def influence(self, time: int) -> Float64:
        """Return each record's influence function value for the mean survival at `time`, with coefficients held fixed.

        The result covers only the records from which the baseline hazard is estimated.
        """
        weights = (self._sets.moments <= time) / self._at_risk
        return float(self._derivatives(time).sum()) * self._sets.residuals(weights, self._hazards, self._risk)
