"""Survival analysis that averages the organisations' Kaplan-Meier curves, with the same weights in every group.

The rounds count the groups, then their follow-up, then their events, and finally add the curves
(`standardised_curves.py`) and the log-rank test, in which each organisation is a stratum.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property
from typing import Any

import numpy as np

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import Model, too_few_records_error
from fabric_fl.analyses.findings import ColumnFindings, Curve, Curves, Findings
from fabric_fl.analyses.options import Options
from fabric_fl.analyses.regression.column_selection import Design
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.group_contrasts import ComparedColumn, levels_of, max_settings
from fabric_fl.analyses.regression.stages import Known, Stages, symmetric, triangle, triangle_size
from fabric_fl.analyses.report import Report, equals_p
from fabric_fl.analyses.stats.inference import Wald, wald
from fabric_fl.analyses.stats.min_cell_size import of_enough_people
from fabric_fl.analyses.survival.kaplanmeier import time_and_groups
from fabric_fl.analyses.survival.lifetable import LifeTable, headings
from fabric_fl.analyses.survival.pooled_km import GroupedSurvival
from fabric_fl.analyses.survival.risksets import Observed, check_periods, check_start, log_rank
from fabric_fl.analyses.survival.standardised_curves import OwnCurves, StandardisedCurves, curve_sizes
from fabric_fl.analyses.survival.time_grid import Timeline
from fabric_fl.data.labels import as_words, event_of
from fabric_fl.data.table import Table

VERSION = 4
"""The version of the options in a task's record."""


class WeightedCurves(GroupedSurvival):
    """Computes survival curves as weighted averages of the organisations' own Kaplan-Meier curves.

    An organisation has the same weight in every group, so that differences between organisations do not confound the
    comparison.
    """

    options = LifeTable.options
    rounds = 4

    def _read(self, options: Options) -> None:
        options.whole("v", VERSION, VERSION, VERSION)
        self._names = options.name("time"), options.name("by")

    def _prepare(self) -> None:
        """Look up the time and grouping columns in the schema, and check any start time column."""
        self.time, self.by = time_and_groups(self.terms, *self._names)
        check_start(self.terms.schema, self.time.name)
        self.design = None if self.by is None else Design(self.terms, [self.by.name], {}, ())
        self.fields |= {"v": VERSION, "time": self.time.name} | ({"by": self.by.name} if self.by else {})

    @property
    def required(self) -> tuple[str, ...]:
        """Return the columns in which a missing value excludes a record."""
        return (*super().required, *filter(None, [self.terms.schema.start]))

    def usable(self, table: Table) -> Table:
        """Return the records with a value in each required column, if they are of enough people."""
        records = of_enough_people(super().usable(table))
        check_periods(records, self.time.name)
        return records

    @cached_property
    def timeline(self) -> Timeline:
        """Return the grid of times at which the survival curves may be published."""
        return Timeline(self.terms, self.time, self.organisations)

    @cached_property
    def stages(self) -> Stages:
        """Return the schedule of the arrays that organisations sum in each of the four rounds.

        The rounds sum group sizes; how long follow-up lasts; events and people at risk; and the curves with the
        log-rank statistics.
        """
        groups = max_settings(self.by) or 1
        reach, events, curves, _ = curve_sizes(len(self.timeline), groups)
        counts = {"groups": 1 + (self.design.groups if self.design else 0), "people": 1, "outcomes": 1}
        return Stages(counts, reach, events, curves | {"log-rank": groups - 1 + triangle_size(groups - 1)})

    @property
    def length(self) -> int:
        """Return the length of the vector of earlier rounds' sums that each organisation copies into its update."""
        return self.stages.length

    @property
    def max_totals(self) -> int:
        """Return the most totals (sums over records) that an organisation sends in any round of this analysis."""
        return self.stages.max_totals

    def known(self, model: Model | None) -> Known:
        """Return, by name, the sums over all organisations that a committed model holds; {} if `model` is None."""
        return {} if model is None else self.stages.known(*self.unpack_model(model))

    def expected_state(self, before: Model | None) -> Float64:
        """Return the vector that carries the analysis's progress into the round after the committed model `before`.

        It holds all earlier rounds' sums over the organisations. Every organisation puts an identical copy into its
        update, so that the newest model is enough to continue.
        """
        known = self.known(before)
        return self.stages.shared_state(known, is_adding=bool(self.stages.due(known)))

    def mix(self, known: Known) -> StandardisedCurves:
        """Return the `StandardisedCurves` that averages the organisations' Kaplan-Meier curves.

        It has a curve for each group with enough people, according to the summed counts in `known`. If fewer than two
        groups have enough, it has one curve for everyone.
        """
        verdicts, compared = self.verdicts(known["groups"][1:]), None
        if self.design is not None and self.by is not None and verdicts is not None:
            compared = levels_of(self.design, verdicts, self.by, with_unknown=True)
        return StandardisedCurves(self.timeline, compared or ComparedColumn(), None, False, self.organisations)

    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return an organisation's update for the round after the committed model `before`.

        The update starts with a copy of the earlier rounds' sums over all organisations. Then come this organisation's
        counts or, in the last round, its weighted Kaplan-Meier curves and log-rank sums.
        """
        known = self.known(before)
        return self.pack_update(
            self.expected_state(before), self.stages.own(known, self._local_totals(table, known) if len(table) else {})
        )

    def _local_totals(self, table: Table, known: Known) -> dict[str, Any]:
        """Return an organisation's totals for this round by name: counts first, later curves and log-rank sums."""
        observed = Observed.of(table, self.time.name)
        if not known:
            return {
                "groups": self.counted(table),
                "people": observed.people.max() + 1,
                "outcomes": observed.event.sum(),
            }
        mix, table = self.mix(known), self.merge_small_groups(table, self.verdicts(known["groups"][1:]))
        totals = OwnCurves(mix, table, self.time.name, self.chance).totals(known, self.columns_read)
        if "log-rank" in self.stages.due(known) and mix.compared.has_levels:
            members = mix.compared.members(table)
            excess, covariance = log_rank(observed, members, mix.compared.groups, by_patient=_is_robust(known))
            totals["log-rank"] = np.append(excess, triangle(covariance))
        return totals

    def report(self, model: Model) -> Report:
        """Return the survival table: survival and the number at risk, at selected times."""
        known = self.known(model)
        if self.stages.due(known):
            return Report("The curves are not complete yet.", (), (), ())
        records = round(known["groups"][0])
        if not records:
            raise too_few_records_error("no records are left")
        mix, flow, unit = self.mix(known), self.flow(model, records), self.time.unit or ""
        test = _log_rank(known, mix.compared.groups - 1)
        findings = Findings(
            kind=self.kind,
            organisations=self.organisations,
            records=records,
            people=round(known["people"][0]),
            outcomes=round(known["outcomes"][0]),
            is_robust=_is_robust(known),
            columns=() if self.by is None else (ColumnFindings(self.by.name, (), None if test is None else test.p),),
            about="" if self.by is None else self.by.name,
            comparison=mix.comparison(known),
            curves=mix.curves(known),
        )
        facts: dict[str, float] = {"records": records, "events": round(known["outcomes"][0])}
        if test is not None:
            facts |= {"log_rank": test.chi_squared, "degrees_of_freedom": test.freedom, "log_rank_p": test.p}
        report = Report(
            title=f"{self.target.name}: {flow.summary}, {findings.outcomes:,} yes",
            header=(),
            lines=(),
            records=(),
            facts=facts,
            notes=(*self._notes(known, findings, test), *self.notes(self.verdicts(known["groups"][1:])), *flow.notes),
            flow=flow,
            findings=findings,
        )
        if findings.curves is None:
            return report
        times = [time.value for time in findings.curves.times]
        shown = [times.index(time) for time in headings(times[1:])]
        return replace(
            report,
            header=("", *(f"{times[at]:g} {unit}".rstrip() for at in shown), f"median{f', {unit}' if unit else ''}"),
            lines=[self._format_survival_row(curve, times, shown) for curve in findings.curves.curves],
            records=list(self._records(known, findings, findings.curves)),
            picture="curves",
        )

    def _curve_label(self, curve: Curve) -> str:
        """Return a survival curve's label, such as "therapy: yes", or "all" if there are no groups."""
        return f"{self.by.name}: {curve.level}" if self.by and curve.level else "all"

    def _format_survival_row(self, curve: Curve, times: list[float], shown: list[int]) -> tuple[str, ...]:
        cells = (f"{curve.survival[at]:.2f} ({curve.at_risk[at]:,})" for at in shown)
        return self._curve_label(curve), *cells, _median(times, curve)

    def _records(self, known: Known, findings: Findings, curves: Curves) -> Iterator[dict[str, Any]]:
        """Yield a record for each step of each curve. Only the time horizon has a confidence interval."""
        events = np.diff(
            known["events"].reshape(-1, len(self.timeline))[:, self.mix(known).steps(known).ends], prepend=0
        )
        for index, curve in enumerate(curves.curves):
            for at, time in enumerate(curves.times[1:], 1):
                record = {"group": self._curve_label(curve), "from": curves.times[at - 1].value, "time": time.value}
                record |= {"at_risk": curve.at_risk[at - 1], "watched": curve.at_risk[at]}
                step_events = round(events[index, at - 1])  # The counts are rounded, so that they need not add up.
                left = max(curve.at_risk[at - 1] - curve.at_risk[at] - step_events, 0)
                record |= {"events": step_events, "left_within": left, "left_last": 0}
                record |= {"survival": curve.survival[at], "low": None, "high": None}
                if findings.comparison is not None and time == findings.horizon:
                    risk = findings.comparison.groups[index].estimate
                    if risk.low is not None and risk.high is not None:
                        record |= {"low": 1 - risk.high, "high": 1 - risk.low}
                yield record

    def _notes(self, known: Known, findings: Findings, test: Wald | None) -> Iterator[str]:
        """Yield the survival table's footnotes: the log-rank test, what the cells mean, or why there are no curves."""
        if test is not None:
            name = "robust score test by individual" if findings.is_robust else "log-rank"
            result = f"χ²({test.freedom}) = {test.chi_squared:.2f}, {equals_p(test.p)}"
            yield f"Do the groups differ ({name}, within organisations)? {result}."
        event, least = event_of(self.target.name), self.terms.schema.least
        if findings.curves is not None:
            yield f"Each cell: the share without {event} by then, and about how many were still observed."
            same = ", so that all groups have the same mix of organisations" if test else ""
            yield f"Each organisation's Kaplan-Meier curves are rounded and weighted by its {self.terms.noun}{same}."
        elif known["changing"][0] and self.by is not None:
            yield f"There are no curves, because {as_words(self.by.name)} changes over time. Use a Cox regression."
        elif not self.mix(known).end(known):
            yield (
                f"There are no curves: they need {(least + 1) // 2} {self.terms.noun} of every group at each of three "
                f"organisations, or {least} at each of two, who were observed from time 0."
            )
        else:
            yield f"There are no curves, because {event} occurred in too few {self.terms.noun}."


def _median(times: list[float], curve: Curve) -> str:
    """Return the median survival time as text: the time step that contains it, or "over" the last time.

    The totals do not show where in the step the median lies.
    """
    at = next((at for at, share in enumerate(curve.survival) if share <= 0.5), None)
    return f"over {times[-1]:g}" if at is None else f"{times[at - 1]:g} to {times[at]:g}"


def _is_robust(known: Known) -> bool:
    """Return whether some patients have several records, so that the log-rank test needs a cluster-robust variance."""
    return bool(known["people"][0] < known["groups"][0])


def _log_rank(known: Known, size: int) -> Wald | None:
    """Return the log-rank test from the combined observed-minus-expected events; None if there is one group."""
    return wald(known["log-rank"][:size], symmetric(known["log-rank"][size:], size)) if size else None
