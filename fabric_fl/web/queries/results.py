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
    """One row of the table.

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
    """A group's survival curve. `at_risk` has a number for each tick of the time axis; None after the curve's end."""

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
    """Return an analysis's results with the geometry of their chart."""
    if report.picture in ("ratios", "differences"):
        return _forest(report, ratios=report.picture == "ratios")
    if report.picture == "curves":
        return _curves(report)
    if report.picture == "importance":
        shares = [record["share"] for record in report.records]
        rows = (
            Row(cells, 0.0, 0.0, WIDTH * share / max(*shares, 1e-9))
            for cells, share in zip(report.lines, shares, strict=True)
        )
        return ChartLayout(report, tuple(rows))
    return ChartLayout(report, tuple(map(Row, report.lines)))


def _forest(report: Report, *, ratios: bool) -> ChartLayout:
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
    marks = _ratio_ticks(low, high) if ratios else _round(low, high, 3)
    ticks = tuple(Tick(place(mark), f"{mark:g}") for mark in marks)
    return ChartLayout(report, tuple(rows), place(1.0 if ratios else 0.0), ticks)


def _ratio_ticks(low: float, high: float) -> list[float]:
    """Return some ratios between two logarithms, 1 among them: as many as have room side by side."""
    coarse, fine = (0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50), (0.5, 0.7, 0.8, 0.9, 1, 1.1, 1.2, 1.5, 2)
    for known in (coarse, fine):
        factors = [ratio for ratio in known if low - 1e-9 <= math.log(ratio) <= high + 1e-9]
        if len(factors) > 1:
            break
    step = 1
    while len(factors[factors.index(1) % step :: step]) > _MAX_RATIO_TICKS:
        step *= 2
    return factors[factors.index(1) % step :: step]


def _round(low: float, high: float, count: int) -> list[float]:
    """Return round numbers within these two."""
    rough = (high - low) / count or 1.0
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= rough * 0.999)
    first, last = math.ceil(low / step - 1e-9), math.floor(high / step + 1e-9)
    return [round(index * step, 12) for index in range(first, last + 1)]


def _curves(report: Report) -> ChartLayout:
    groups: dict[str, list[dict[str, Any]]] = {}
    for record in report.records:
        groups.setdefault(record["group"], []).append(dict(record))
    last = max(record["time"] for record in report.records) or 1.0
    is_straight = "watched" in report.records[0]  # each step of a life table goes on where the last one ended
    marks = [0.0, *headings([record["time"] for record in report.records])] if is_straight else _round(0.0, last, 6)
    corners, watched = (_ends, _watched) if is_straight else (_steps, _at_risk)
    across = (CURVES_WIDTH - _LEFT - _RIGHT) / last

    def x(time: float) -> float:
        return round(_LEFT + time * across, 1)

    def band(records: Sequence[dict[str, Any]]) -> str:
        if report.findings is not None:  # New curves have an interval only at the time horizon.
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
    """Return the vertical position of a survival probability, from the top of the chart."""
    return round(_TOP + (CURVES_HEIGHT - _TOP - _BOTTOM) * (1 - share), 1)


def _steps(records: Sequence[dict[str, Any]], name: str, x: Any) -> Iterator[str]:
    """Yield the corners of a curve that falls at each event."""
    before = 1.0
    yield f"{x(0.0)} {height(before)}"
    for record in records:
        yield f"{x(record['time'])} {height(before)}"
        yield f"{x(record['time'])} {height(record[name])}"
        before = record[name]


def _ends(records: Sequence[dict[str, Any]], name: str, x: Any) -> Iterator[str]:
    """Yield the points of a life-table curve, which has values only at the ends of its intervals."""
    yield f"{x(0.0)} {height(1.0)}"
    yield from (f"{x(record['time'])} {height(record[name])}" for record in records)


def _watched(records: Sequence[dict[str, Any]], time: float) -> int | None:
    """Return the number still under observation at the end of a life-table interval."""
    if not time:
        return int(records[0]["at_risk"])
    return next((record["watched"] for record in records if record["time"] == time), None)


def _at_risk(records: Sequence[dict[str, Any]], time: float) -> int:
    """Return the number at risk at a given time."""
    return next((record["at_risk"] for record in records if record["time"] >= time), 0)
