"""Curves as pictures that need no program: page.js adds the values under the pointer."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from fabric_fl.aggregation.millionths import NUM_EXAMPLES
from fabric_fl.reporting.contributions import Contributions
from fabric_fl.reporting.model_quality import decimals, main_metric, rises
from fabric_fl.web.queries import Curve

WIDTH, HEIGHT = 640, 270
LEFT, RIGHT, TOP, BOTTOM = 56, 10, 34, 46
COLOURS = 8
"""How many lines can have different colours."""


@dataclass(frozen=True)
class Line:
    """One curve of a chart.

    Attributes:
        msp_id: The organisation that measured it; "" for all together.
        last: The text of its value in the chart's last round.
        values: The text of each point.
        task: Its task, in a chart that compares tasks; otherwise "".
    """

    msp_id: str
    style: str
    path: str
    last: str
    values: str
    task: str = ""


@dataclass(frozen=True)
class Tick:
    """A mark on an axis, at `at` in the picture's units."""

    at: float
    text: str


@dataclass(frozen=True)
class Plot:
    """A metric over the rounds.

    Attributes:
        better: more or less: which values are good.
        guess: What the simplest guess reaches; None where nobody knows.
        guess_name: What the legend calls that line.
        overall: What the legend calls the line of all organisations together.
    """

    metric: str
    better: str
    first: int
    last: int
    lines: tuple[Line, ...]
    across: tuple[Tick, ...]
    up: tuple[Tick, ...]
    guess: Tick | None = None
    guess_name: str = "simplest guess"
    overall: str = "median"


@dataclass(frozen=True)
class Sparkline:
    """A small curve without axes.

    Attributes:
        path: Its SVG path, in a box of 100 by 30.
        first: The text of its first value.
        last: The text of its newest value.
    """

    metric: str
    path: str
    first: str
    last: str


def plots(
    curves: Iterable[Curve], guesses: Mapping[str, float] | None = None, told: str = "", order: Sequence[str] = ()
) -> list[Plot]:
    """Return a picture for each metric, the main one first and then the loss.

    Args:
        curves: The median of each metric, and the organisations' own.
        guesses: What the simplest guess reaches, by metric.
        told: The first one's metric.
        order: Organisations by MSP ID, so that each has the same colour in all pictures.
    """
    by_metric, digits = _by_metric(curves)
    ordered = sorted(by_metric, key=lambda metric: (metric != told, metric != "loss", metric))
    return [_plot(metric, by_metric[metric], (guesses or {}).get(metric), digits, order) for metric in ordered]


def comparison_plots(tasks: Mapping[str, Sequence[Curve]]) -> list[Plot]:
    """Return a chart for each metric with one line for each task, from the overall curves of each task by its ID."""
    labelled = [replace(curve, msp_id=task) for task, curves in tasks.items() for curve in curves]
    counts = [curve for curves in tasks.values() for curve in curves if curve.metric == NUM_EXAMPLES]
    metrics = {curve.metric for curve in labelled} - {NUM_EXAMPLES}
    ends = {(curve.metric, curve.msp_id): curve.points[-1][0] for curve in labelled if curve.points}

    def of_task(plot: Plot, line: Line) -> Line:
        has_last_round = ends[plot.metric, line.msp_id] == plot.last
        return replace(line, msp_id="", task=line.msp_id, last=line.last if has_last_round else "\N{EN DASH}")

    drawn = plots([*labelled, *counts], told=main_metric(metrics) if metrics else "", order=tuple(tasks))
    return [replace(plot, lines=tuple(of_task(plot, line) for line in plot.lines)) for plot in drawn]


def sparkline(curves: Iterable[Curve]) -> Sparkline | None:
    """Return the main one of a task's overall curves; None if nothing has been measured."""
    by_metric, digits = _by_metric(curves)
    if not by_metric:
        return None
    (curve,) = by_metric[main_metric(by_metric)]
    rounds, values = zip(*curve.points, strict=True)
    across, low, height = max(1, rounds[-1] - rounds[0]), min(values), max(values) - min(values)
    points = [
        f"{100 * (round_ - rounds[0]) / across:.1f} {30 * (1 - (value - low) / height) if height else 15:.1f}"
        for round_, value in curve.points
    ]
    return Sparkline(curve.metric, _path(points), *(f"{value / 1e6:.{digits}f}" for value in (values[0], values[-1])))


def _by_metric(curves: Iterable[Curve]) -> tuple[dict[str, list[Curve]], int]:
    """Return the curves that have points by their metric, and how many decimals the held-out records justify."""
    by_metric: dict[str, list[Curve]] = {}
    examples = None
    for curve in curves:
        if curve.metric == NUM_EXAMPLES and curve.points and not curve.msp_id:
            examples = curve.points[-1][1] // 10**6
        elif curve.points and curve.metric != NUM_EXAMPLES:
            by_metric.setdefault(curve.metric, []).append(curve)
    return by_metric, decimals(examples)


def _path(points: list[str]) -> str:
    """Return an SVG path. A single point is repeated, so that a round cap draws it as a dot."""
    return "M" + "L".join(points if len(points) > 1 else points * 2)


def contribution_plot(scored: Contributions, order: Sequence[str] = ()) -> Plot | None:
    """Return each organisation's contribution over the rounds; None unless at least two rounds were scored."""
    curves = [
        Curve("contribution", msp_id, tuple((number, round(1e6 * value)) for number, value in curve.items()))
        for msp_id, curve in scored.curves().items()
    ]
    if all(len(curve.points) < 2 for curve in curves):
        return None
    return replace(_plot("contribution", curves, 1, 2, order, floor=0), better="more", guess_name="average")


def _plot(
    metric: str, curves: list[Curve], guess: float | None, digits: int, order: Sequence[str], floor: float | None = None
) -> Plot:
    rounds = [round_ for curve in curves for round_, _ in curve.points]
    values = [value / 1e6 for curve in curves for _, value in curve.points]
    shown = [value for value in (*values, guess, floor) if value is not None]
    first, last = min(rounds), max(rounds)
    ticks = round_numbers(min(shown), max(shown), 4)
    low, high = min(ticks[0], *shown), max(ticks[-1], *shown)

    def x(round_: float) -> float:
        return LEFT + (WIDTH - LEFT - RIGHT) * (round_ - first) / max(1, last - first)

    def y(value: float) -> float:
        return TOP + (HEIGHT - TOP - BOTTOM) * (1 - (value - low) / ((high - low) or 1))

    lines = []
    colours = list(dict.fromkeys((*order, *(curve.msp_id for curve in curves if curve.msp_id))))
    for curve in curves:
        points = [f"{x(round_):.1f} {y(value / 1e6):.1f}" for round_, value in curve.points]
        style = "median" if not curve.msp_id else f"line-{colours.index(curve.msp_id) % COLOURS}"
        texts = [f"{value / 1e6:.{digits}f}" for _, value in curve.points]
        lines.append(Line(curve.msp_id, style, _path(points), texts[-1], " ".join(texts)))
    across = [
        Tick(round(x(at), 1), f"{at:g}")
        for at in round_numbers(first, last, 8)
        if at == int(at) and first <= at <= last
    ]
    return Plot(
        metric=metric,
        better="more" if rises(metric) else "less",
        first=first,
        last=last,
        # The last line is drawn on top, and page.js takes the rounds from it.
        lines=tuple(sorted(lines, key=lambda line: (line.style == "median", line.values.count(" ")))),
        across=tuple(across),
        up=tuple(Tick(round(y(at), 1), f"{at:.6g}") for at in ticks),
        guess=None if guess is None else Tick(round(y(guess), 1), f"{guess:.{digits}f}"),
    )


def round_numbers(low: float, high: float, count: int) -> list[float]:
    """Return round numbers from about `low` to about `high`."""
    if high <= low:
        return [low]
    rough = (high - low) / count
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= rough * 0.999)
    start = math.floor(low / step + 1e-9)
    end = math.ceil(high / step - 1e-9)
    return [round(index * step, 12) for index in range(start, end + 1)]
