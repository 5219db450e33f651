"""Lay out an analysis's charts: risk curves, icon arrays, forest plots and bars.

Positions are percentages, so that text keeps its size on any screen.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, groupby
from typing import Any

from fabric_fl.analyses.findings import Comparison, Curve, Curves, Estimate, Findings, LevelOutcome, Time
from fabric_fl.analyses.kinds.comparative import ComparativeAnalysis
from fabric_fl.analyses.kinds.sentences import Scale, duration, group_phrase
from fabric_fl.analyses.presentation import Analysis, Headline, Picture
from fabric_fl.analyses.report import Report
from fabric_fl.data.labels import as_words
from fabric_fl.data.parsing.units import SECONDS
from fabric_fl.ledger.display_names import capitalised, in_words
from fabric_fl.web.charts.line_charts import round_numbers
from fabric_fl.web.queries.results import WIDTH, Row, chart_layout

_TICK_GAP = 17
"""The least distance between two time labels, in per cent of the width, so that four digits fit on a phone."""
_FEW_POINTS = 12
_STYLES = ("line-0", "line-1", "line-2", "line-5", "line-4", "line-6")


@dataclass(frozen=True)
class Mark:
    """A labelled position on an axis, in percent."""

    at: float
    text: str


@dataclass(frozen=True)
class Table:
    """A table as people read it, with sentences below it."""

    header: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    notes: tuple[str, ...] = ()


@dataclass(frozen=True)
class RiskLine:
    """One group's risk over time.

    Attributes:
        name: Name of the group.
        style: CSS class of its colour.
        points: Points of its SVG polyline, in percent from the left and from the top.
        at_risk: About how many people were still observed at each mark of the time axis; "" after its end.
        horizon: The curve's height in the chart, and its risk, at the time horizon; None if there is no horizon.
    """

    name: str
    style: str
    points: str
    at_risk: tuple[str, ...]
    horizon: Mark | None


@dataclass(frozen=True)
class RiskCurves:
    """A chart of cumulative risk over time, by group.

    Attributes:
        title: The chart's title.
        aloud: Alternative text for screen readers.
        lines: The curves, with the highest final risk first.
        across: Ticks of the time axis.
        up: Ticks of the risk axis, from the top.
        horizon: Position of the time at which the groups are compared; None without one.
        numbers: The same data as a table.
        note: Why the curves have few points; "" if they have many.
    """

    title: str
    aloud: str
    lines: tuple[RiskLine, ...]
    across: tuple[Mark, ...]
    up: tuple[Mark, ...]
    horizon: float | None
    numbers: Table
    note: str = ""


@dataclass(frozen=True)
class DotGroup:
    """A group's risk as a hundred dots, of which `dots` are coloured; `interval` is "" if it has none."""

    name: str
    risk: str
    dots: int
    interval: str


@dataclass(frozen=True)
class Dots:
    """An icon array: the risks of several groups, side by side."""

    title: str
    groups: tuple[DotGroup, ...]


@dataclass(frozen=True)
class ForestRow:
    """One row of a forest plot.

    Attributes:
        name: The column, or its level.
        detail: The reference level, or the increase in the column's value that the estimate refers to.
        estimate: The estimate as text, or the reason why there is none.
        interval: The confidence interval as text; "" if there is none.
        places: Positions of the lower limit, the estimate and the upper limit; None if the row is not drawn.
        is_clear: Whether the result in words names this column.
    """

    name: str
    detail: str
    estimate: str
    interval: str
    places: tuple[float, float, float] | None
    is_clear: bool


@dataclass(frozen=True)
class Forest:
    """A forest plot.

    Attributes:
        effect: What the estimates are called.
        groups: Rows below their headings; the heading is "" for columns with one row.
        nothing: Position of the line of no effect.
        ticks: The marks of the axis.
    """

    effect: str
    groups: tuple[tuple[str, tuple[ForestRow, ...]], ...]
    nothing: float
    ticks: tuple[Mark, ...]


@dataclass(frozen=True)
class Pictures:
    """All charts and tables of a result.

    Attributes:
        main: Which picture comes first: curves, dots, forest, calculator, bars or table.
        table: The results table.
        curves: For a time to event.
        dots: For a yes-or-no outcome that is compared between groups.
        forest: For a regression.
        bars: For trees: the length of a bar for each row of the table, in percent.
        calibration: For a prediction: expected and observed risks.
    """

    main: Picture
    table: Table
    curves: RiskCurves | None = None
    dots: Dots | None = None
    forest: Forest | None = None
    bars: tuple[float, ...] = ()
    calibration: Table | None = None


def pictures(
    analysis: Analysis | None, report: Report, headline: Headline, curves_report: Report | None = None
) -> Pictures:
    """Lay out the table and the charts of an analysis's result, such as a forest plot or risk curves.

    Args:
        analysis: The analysis that produced the results. If None, only the table is laid out.
        report: The task's results.
        headline: The summary of the result in words. The charts follow it in which estimates they show and emphasise.
        curves_report: Survival curves from a separate task, in which earlier releases computed them.
    """
    table = Table(report.header, tuple(report.lines), report.notes)
    if analysis is None or not report.records:
        return Pictures(Picture.TABLE, table)
    main, drawn = analysis.picture(report), chart_layout(report)
    findings = analysis.findings(report) if isinstance(analysis, ComparativeAnalysis) else None
    # If a single ratio for the exposure column would mislead, that column's rows have no estimates in the charts.
    column = None if findings is None or headline.shows_ratio else findings.column
    hidden = {effect.label for effect in column.effects if effect.estimate is not None} if column else set()
    rows = [_without_estimate(row) if row.cells[0] in hidden else row for row in drawn.rows]
    charts = Pictures(
        main, table, bars=tuple(_percent_of_plot_width(row.high) for row in rows) if main == Picture.BARS else ()
    )
    if drawn.nothing is not None:
        groups = _forest_groups(rows, findings, headline)
        ticks = tuple(Mark(_percent_of_plot_width(tick.at), tick.text) for tick in drawn.ticks)
        forest = Forest(capitalised(report.header[1]), groups, _percent_of_plot_width(drawn.nothing), ticks)
        charts = replace(charts, forest=forest if groups else None)
    if isinstance(analysis, ComparativeAnalysis) and findings is not None:
        curves = findings.curves or _legacy_survival_curves(report) or _legacy_survival_curves(curves_report)
        groups_of = _Groups(analysis, findings, headline)
        charts = replace(
            charts, calibration=_calibration_table(findings), curves=groups_of.curves(curves) if curves else None
        )
        if main == Picture.DOTS and findings.comparison is not None:
            charts = replace(charts, dots=groups_of.dots(findings.comparison))
        if analysis.is_timed:  # One hazard ratio would mislead, so no table has it.
            charts = replace(charts, table=replace(table, rows=tuple(row.cells for row in rows)))
    if charts.curves is not None:
        return replace(charts, main=Picture.CURVES)
    is_missing = main == Picture.CURVES or (main == Picture.FOREST and charts.forest is None)
    return replace(charts, main=Picture.TABLE) if is_missing else charts


@dataclass(frozen=True)
class _Groups:
    """Lays out charts that compare groups of patients, with the same names and rounding as the result's text."""

    analysis: ComparativeAnalysis
    findings: Findings
    headline: Headline

    def dots(self, comparison: Comparison) -> Dots:
        """Return an icon array that shows each compared group's risk as coloured dots out of a hundred."""
        scale, groups = self._risk_scale(comparison), comparison.groups
        return Dots(
            capitalised(self.analysis.measure.subject(comparison)),
            tuple(
                DotGroup(
                    self._group_label(group),
                    scale.value(risk.value),
                    round(100 * risk.value),
                    _risk_interval_text(scale, risk),
                )
                for group in (groups[::-1] if len(groups) == 2 else groups)
                for risk in (group.estimate,)
            ),
        )

    def curves(self, curves: Curves) -> RiskCurves:
        """Lay out survival curves as a chart of each group's cumulative risk over time, with numbers at risk."""
        times, comparison = curves.times, None if curves.is_pooled else self.findings.comparison
        horizon = None if comparison is None else comparison.time
        highest = max(1 - min(curve.survival) for curve in curves.curves)
        scale = Scale.of_risks([highest]) if comparison is None else self._risk_scale(comparison)
        levels = round_numbers(0, max(highest, 0.001), 3)
        marked = _time_axis_labels(times, horizon)

        def x(time: Time) -> float:
            return round(100 * time.value / (times[-1].value or 1), 2)

        def y(risk: float) -> float:
            return round(100 - 100 * risk / levels[-1], 2)

        risks = {(group.level, group.number): group.estimate.value for group in comparison.groups} if comparison else {}
        lines = []
        for index, curve in sorted(enumerate(curves.curves), key=lambda each: each[1].survival[-1]):
            risk = risks.get((curve.level, curve.number))
            line = RiskLine(
                name=self._group_label(curve),
                style=_STYLES[index % len(_STYLES)],
                points=" ".join(
                    f"{x(time)},{y(1 - share)}" for time, share in zip(times, curve.survival, strict=False)
                ),
                at_risk=tuple(f"{curve.at_risk[place]:,}" if place < len(curve.at_risk) else "" for place in marked),
                horizon=None if risk is None else Mark(y(risk), scale.digits(risk)),
            )
            lines.append(line)
        title = f"{capitalised(self.analysis.measure.subject())} up to each time, in {scale.base:,}"
        compared = [f"{line.horizon.text} {line.name.lower()}" for line in lines if line.horizon]
        horizon_text = f" Within {duration(horizon)}: {', '.join(compared)}." if horizon and compared else ""
        rows = tuple(
            (
                capitalised(duration(time)),
                *(
                    scale.digits(1 - each.survival[place]) if place < len(each.survival) else ""
                    for each in curves.curves
                ),
            )
            for place, time in enumerate(times)
            if place and (place in marked or len(times) <= 25)
        )
        return RiskCurves(
            title=title,
            aloud=f"{title}.{horizon_text} A table below has the numbers.",
            lines=tuple(lines),
            across=tuple(Mark(x(times[place]), label) for place, label in marked.items()),
            up=tuple(Mark(y(level), f"{round(level * scale.base, 6):,g}") for level in reversed(levels)),
            horizon=None if horizon is None else x(horizon),
            numbers=Table(("Within", *map(self._group_label, curves.curves)), rows, (f"{title}.",)),
            note=_few_points_note(curves, self.analysis.terms.schema.least),
        )

    def _risk_scale(self, comparison: Comparison) -> Scale:
        """Return how a chart writes the compared groups' risks, such as "in 100", matching the result's sentences."""
        return self.analysis.measure.scale(comparison, difference=comparison.difference, is_shown=self.headline.claims)

    def _group_label(self, group: LevelOutcome | Curve) -> str:
        if not group.level and group.number is None:
            return "All records"
        if not self.findings.about:
            return capitalised(group.level)
        column = self.analysis.terms.schema.column(self.findings.about)
        return capitalised(group_phrase(column, LevelOutcome(group.level, group.number, Estimate(0.0))))


def _legacy_survival_curves(report: Report | None) -> Curves | None:
    """Return the survival curves in a report of the format that earlier versions wrote; None if it has none."""
    if report is None or report.picture != "curves" or not report.records:
        return None
    if report.findings is not None and report.findings.curves is not None:
        return report.findings.curves if report.findings.curves.is_pooled else None
    unit, times = report.header[-1].partition(", ")[2], sorted({0.0, *(record["time"] for record in report.records)})
    groups: dict[str, list[Mapping[str, Any]]] = {}
    for record in report.records:
        groups.setdefault(record["group"].partition(": ")[2], []).append(record)

    def curve(level: str, steps: Sequence[Mapping[str, Any]]) -> Curve:
        shares, known = {step["time"]: step["survival"] for step in steps}, [step["time"] for step in steps]
        own = [time for time in times if time <= known[-1]]
        survival = accumulate(own[1:], lambda before, time: shares.get(time, before), initial=1.0)
        return Curve(level, None, tuple(survival), tuple(steps[bisect_left(known, time)]["at_risk"] for time in own))

    curves = tuple(curve(level, steps) for level, steps in groups.items())
    return Curves(tuple(Time(time, time, unit) for time in times), curves, is_pooled=True)


def _time_axis_labels(times: Sequence[Time], horizon: Time | None) -> dict[int, str]:
    """Return the labels of a risk chart's time axis, by index into `times`, chosen so that they do not overlap.

    If labels would overlap, priority goes to the start and to `horizon`, the time at which the analysis reports its
    risks, and then to times that are whole numbers.

    All labels use the same unit, which is written only after the last one, as in "0", "1", "2 years".
    """
    unit, gap = (horizon or times[-1]).unit, times[-1].value * _TICK_GAP / 100

    def count(time: Time) -> float:
        is_converted = time.unit != unit and {time.unit, unit} <= SECONDS.keys()
        return round(time.count * SECONDS[time.unit] / SECONDS[unit] if is_converted else time.count, 2)

    def rank(place: int) -> tuple[bool, ...]:
        time = times[place]
        is_whole = count(time) % 1 == 0
        return place == 0, time == horizon, is_whole and time.unit == "years", place == len(times) - 1, is_whole

    marked: list[int] = []
    for place in sorted(range(len(times)), key=rank, reverse=True):
        last = max((place, *marked))  # Its unit makes this label wider.
        rooms = ((other, gap * (1.5 if unit and last in (place, other) else 1)) for other in marked)
        if times[place] == horizon or all(
            abs(times[place].value - times[other].value) >= room for other, room in rooms
        ):
            marked.append(place)
    labels = {place: f"{count(times[place]):,g}" for place in sorted(marked)}
    last = max(marked)
    return labels | {last: f"{labels[last]} {unit.removesuffix('s') if labels[last] == '1' else unit}".rstrip()}


def _few_points_note(curves: Curves, least: int) -> str:
    """Return a note that explains why risk curves have few time points; "" if they have 12 or more.

    The reason is privacy: each point needs at least `least` further events in every group. Curves that an earlier
    release computed get no note.
    """
    points = len(curves.times) - 1
    if curves.is_pooled or points >= _FEW_POINTS:
        return ""
    return (
        f"Risks are published for only {in_words(points)} time{'s' * (points != 1)}, and straight lines join them. "
        f"To protect individuals, each further time needs at least {in_words(least)} more events in every group. The "
        "curves end when these run out, or when too few organisations still observe every group."
    )


def _risk_interval_text(scale: Scale, risk: Estimate) -> str:
    return "" if risk.low is None or risk.high is None else f"{scale.digits(risk.low)} to {scale.digits(risk.high)}"


def _calibration_table(findings: Findings) -> Table | None:
    """Return a table of predicted against observed risk, by range of risk; None if the analysis has no calibration."""
    ranges = () if findings.prediction is None else findings.prediction.calibration
    if not ranges:
        return None
    scale = Scale.of_risks([each.expected for each in ranges[len(ranges) // 2 :]])
    rows = ((scale.digits(each.expected), scale.digits(each.observed), f"{each.people:,}") for each in ranges)
    return Table((f"Predicted, in {scale.base:,}", f"Observed, in {scale.base:,}", "People"), tuple(rows))


def _without_estimate(row: Row) -> Row:
    """Return a row that says why it has no estimate. The table's own reason stays, such as a change over time."""
    return row if row.at is None else Row((row.cells[0], "-", "a single figure would mislead"))


def _forest_groups(
    rows: Sequence[Row], findings: Findings | None, headline: Headline
) -> tuple[tuple[str, tuple[ForestRow, ...]], ...]:
    """Return the rows of a forest plot, grouped under their headings, such as all levels of one category."""
    groups = groupby(_forest_rows(rows, findings, headline), key=lambda each: each[0])
    return tuple((heading, tuple(row for _, row in members)) for heading, members in groups)


def _forest_rows(rows: Sequence[Row], findings: Findings | None, headline: Headline) -> Iterator[tuple[str, ForestRow]]:
    """Yield (heading, row) for a forest plot. Levels of one category share a heading, and other rows have ""."""
    columns = () if findings is None else findings.columns
    effects = {effect.label: (column, effect) for column in columns for effect in column.effects}
    clear = {*headline.associated, *([findings.about] if findings and headline.claims else [])}
    for row in rows:
        label, estimate, interval = (*row.cells, "", "")[:3]
        if label == "intercept":
            continue
        heading, name, detail, is_clear = "", label, "", False
        if label in effects:
            column, effect = effects[label]
            name, is_clear = as_words(column.name), column.name in clear
            detail = label.removeprefix(column.name).removeprefix(":" if effect.level else ",").strip()
            if len(column.effects) > 1 and effect.against and detail == f"{effect.level}, against {effect.against}":
                heading, name, detail = f"{capitalised(name)}, compared with {effect.against}", effect.level, ""
        places = (
            None
            if row.at is None
            else (_percent_of_plot_width(row.low), _percent_of_plot_width(row.at), _percent_of_plot_width(row.high))
        )
        detail = "" if detail in ("yes", "yes, against no") else detail.replace(", against ", ", compared with ")
        yield heading, ForestRow(capitalised(name), detail, estimate, interval, places, is_clear)


def _percent_of_plot_width(place: float) -> float:
    return round(100 * place / WIDTH, 2)
