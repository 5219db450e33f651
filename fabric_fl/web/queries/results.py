"""Compute the geometry of an analysis's charts: forest plots, survival curves and bars of feature importance.

Positions are in the pictures' own units, so that a template draws them without computing.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from fabric_fl.analyses.report import Report
from fabric_fl.analyses.survival.lifetable import headings

WIDTH = 300
"""The width of the picture in each row of a forest plot."""
CURVES_WIDTH, CURVES_HEIGHT = 640, 260
_LEFT, _RIGHT, _TOP, _BOTTOM = 52, 28, 10, 26
_PAD = 6
_MAX_RATIO_TICKS = 4
_MAX_LOG_RATIO = math.log(50)
"""Limit of a forest plot's log axis. Larger ratios would squeeze the others, so their intervals end at the edge."""


@dataclass(frozen=True)
class Tick:
    """A mark on an axis."""

    at: float
    text: str


@dataclass(frozen=True)
class Row:
    """One row of an analysis's results table, with the position of its estimate and interval in the chart.

    Attributes:
        cells: The row's formatted cells.
        at: Horizontal position of the estimate; None if it is not drawn.
        low: Position of the interval's lower limit, clipped to the plot.
        high: Position of its upper limit.
    """

    cells: tuple[str, ...]
    at: float | None = None
    low: float = 0.0
    high: float = 0.0


@dataclass(frozen=True)
class Line:
    """The survival curve of one group of patients, laid out as SVG paths for the curve and its confidence band.

    `at_risk` has the number of patients at risk at each tick of the time axis; None after the curve's end.
    """

    name: str
    style: str
    path: str
    band: str
    at_risk: tuple[int | None, ...]


@dataclass(frozen=True)
class ChartLayout:
    """An analysis's results with the geometry of their chart.

    Attributes:
        report: The formatted results table, with title and notes.
        rows: The table's rows, with their positions in a forest plot or bar chart.
        nothing: Position of the line of no effect; None unless it is a forest plot.
        ticks: Ticks of the horizontal axis.
        lines: Curves of a survival analysis.
    """

    report: Report
    rows: tuple[Row, ...]
    nothing: float | None = None
    ticks: tuple[Tick, ...] = ()
    lines: tuple[Line, ...] = field(default=())


def chart_layout(report: Report) -> ChartLayout:
    """Compute the coordinates with which an analysis's results are drawn: forest plot, survival curves or bars."""
    if report.picture in ("ratios", "differences"):
        return _forest_plot_layout(report, ratios=report.picture == "ratios")
    if report.picture == "curves":
        return _survival_chart_layout(report)
    if report.picture == "importance":
        shares = [record["share"] for record in report.records]
        rows = (
            Row(cells, 0.0, 0.0, WIDTH * share / max(*shares, 1e-9))
            for cells, share in zip(report.lines, shares, strict=True)
        )
        return ChartLayout(report, tuple(rows))
    return ChartLayout(report, tuple(map(Row, report.lines)))


def _forest_plot_layout(report: Report, *, ratios: bool) -> ChartLayout:
    """Compute the positions of estimates, intervals and ticks in a forest plot, on a log axis for ratios."""
    # `why` and `withheld` give reasons why a row has no estimate to show. Such rows are not drawn.
    records = {record["label"]: record for record in report.records if not record["why"] and not record.get("withheld")}
    drawn = [record for label, record in records.items() if label != "intercept" and record["low"] is not None]

    def along(value: float) -> float:
        return math.log(max(value, 1e-300)) if ratios else value

    ends = [along(record[end]) for record in drawn for end in ("low", "high")]
    low, high = min([0.0, *ends]), max([0.0, *ends])
    if ratios:
        low, high = max(low, -_MAX_LOG_RATIO), min(high, _MAX_LOG_RATIO)
    scale = (WIDTH - 2 * _PAD) / ((high - low) or 1.0)

    def place(value: float) -> float:
        return round(_PAD + (min(max(along(value), low), high) - low) * scale, 1)

    rows = []
    for cells in report.lines:
        record = records.get(cells[0])
        if record is None or record["term"] == "intercept" or record["low"] is None:
            rows.append(Row(cells))
        else:
            value = record["ratio"] if ratios else record["coefficient"]
            rows.append(Row(cells, place(value), place(record["low"]), place(record["high"])))
    marks = _ratio_ticks(low, high) if ratios else _round_number_ticks(low, high, 3)
    ticks = tuple(Tick(place(mark), f"{mark:g}") for mark in marks)
    return ChartLayout(report, tuple(rows), place(1.0 if ratios else 0.0), ticks)


def _ratio_ticks(low: float, high: float) -> list[float]:
    """Return up to four round ratios, including 1, as ticks of a log axis from exp(`low`) to exp(`high`)."""
    coarse, fine = (0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50), (0.5, 0.7, 0.8, 0.9, 1, 1.1, 1.2, 1.5, 2)
    for known in (coarse, fine):
        factors = [ratio for ratio in known if low - 1e-9 <= math.log(ratio) <= high + 1e-9]
        if len(factors) > 1:
            break
    step = 1
    while len(factors[factors.index(1) % step :: step]) > _MAX_RATIO_TICKS:
        step *= 2
    return factors[factors.index(1) % step :: step]


def _round_number_ticks(low: float, high: float, count: int) -> list[float]:
    """Return about `count` axis ticks between `low` and `high`, in steps of 1, 2 or 5 times a power of ten."""
    rough = (high - low) / count or 1.0
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= rough * 0.999)
    first, last = math.ceil(low / step - 1e-9), math.floor(high / step + 1e-9)
    return [round(index * step, 12) for index in range(first, last + 1)]


def _survival_chart_layout(report: Report) -> ChartLayout:
    """Compute the SVG paths, confidence bands, ticks and numbers at risk for a chart of survival curves."""
    groups: dict[str, list[dict[str, Any]]] = {}
    for record in report.records:
        groups.setdefault(record["group"], []).append(dict(record))
    last = max(record["time"] for record in report.records) or 1.0
    is_straight = "watched" in report.records[0]  # A life table, whose points are joined by lines, not steps.
    marks = (
        [0.0, *headings([record["time"] for record in report.records])]
        if is_straight
        else _round_number_ticks(0.0, last, 6)
    )
    corners, watched = (
        (_life_table_points, _observed_at_interval_end) if is_straight else (_step_curve_points, _at_risk)
    )
    across = (CURVES_WIDTH - _LEFT - _RIGHT) / last

    def x(time: float) -> float:
        return round(_LEFT + time * across, 1)

    def band(records: Sequence[dict[str, Any]]) -> str:
        if report.findings is not None:  # These results have an interval only at the time horizon, so no band.
            return ""
        return "M" + "L".join([*corners(records, "high", x), *reversed(list(corners(records, "low", x)))]) + "Z"

    lines = tuple(
        Line(
            name,
            f"line-{index % 8}",
            "M" + "L".join(corners(records, "survival", x)),
            band(records),
            tuple(watched(records, mark) for mark in marks),
        )
        for index, (name, records) in enumerate(groups.items())
    )
    ticks = tuple(Tick(x(mark), f"{mark:g}") for mark in marks)
    return ChartLayout(report, tuple(map(Row, report.lines)), ticks=ticks, lines=lines)


def height(share: float) -> float:
    """Convert a survival probability to its y coordinate in a chart of survival curves, measured from the top."""
    return round(_TOP + (CURVES_HEIGHT - _TOP - _BOTTOM) * (1 - share), 1)


def _step_curve_points(records: Sequence[dict[str, Any]], name: str, x: Any) -> Iterator[str]:
    before = 1.0
    yield f"{x(0.0)} {height(before)}"
    for record in records:
        yield f"{x(record['time'])} {height(before)}"
        yield f"{x(record['time'])} {height(record[name])}"
        before = record[name]


def _life_table_points(records: Sequence[dict[str, Any]], name: str, x: Any) -> Iterator[str]:
    """Yield the points of a life-table curve, which has values only at the ends of its intervals."""
    yield f"{x(0.0)} {height(1.0)}"
    yield from (f"{x(record['time'])} {height(record[name])}" for record in records)


def _observed_at_interval_end(records: Sequence[dict[str, Any]], time: float) -> int | None:
    """Return how many people remain under observation at the end of the life-table interval that ends at `time`.

    For time 0, return the number at risk at the start. Return None if no interval ends at `time`.
    """
    if not time:
        return int(records[0]["at_risk"])
    return next((record["watched"] for record in records if record["time"] == time), None)


def _at_risk(records: Sequence[dict[str, Any]], time: float) -> int:
    """Return how many people are at risk at a given time on a survival curve; 0 after its end."""
    return next((record["at_risk"] for record in records if record["time"] >= time), 0)
