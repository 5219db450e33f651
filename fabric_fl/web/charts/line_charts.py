"""Lay out SVG line charts of metrics by round. They work without scripts; page.js adds the values on hover."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from fabric_fl.reporting.best_model import is_higher_better
from fabric_fl.reporting.contributions import Contributions
from fabric_fl.reporting.history import RoundMetrics
from fabric_fl.reporting.metric_rounding import EXACT, Rounding
from fabric_fl.reporting.model_quality import curve_metric, decimals, main_metric
from fabric_fl.web.filters import NOTHING, figure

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
        better: "more" or "less": the direction in which the metric improves.
        guess: The metric's value for the simplest guess, drawn as a baseline; None if it is unknown.
        guess_name: What the legend calls the baseline.
        precision: How coarsely a masked task has rounded the metric, such as "±0.1"; "" if it is no such proportion.
        conversion: What a scaled metric means, such as "1 means 70 cycles"; "" if it is not scaled.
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
    precision: str = ""
    conversion: str = ""

    @property
    def has_median(self) -> bool:
        """Whether one of the lines is the validators' median."""
        return any(line.style == "median" for line in self.lines)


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


_Points = Sequence[tuple[int, float]]
"""Rounds with their values, in order."""


def plots(
    measured: Mapping[int, RoundMetrics],
    guesses: Mapping[str, float],
    first_metric: str = "",
    order: Sequence[str] = (),
    rounding: Rounding = EXACT,
) -> list[Plot]:
    """Return a line chart over rounds for each metric, with a line for each validator and one for their median.

    A metric that only one validator has measured has no median.

    Args:
        measured: The metrics that the validators measured, by round.
        guesses: Each metric's value for a model that always predicts the same, drawn as a baseline.
        first_metric: The metric of the first chart. The chart of the loss comes next.
        order: Organisations by MSP ID, so that each has the same colour in all charts.
        rounding: How the task has rounded its metrics.
    """
    overall, digits = _median_curves(measured), _decimals_for_metrics(measured)
    charts = []
    for metric in _metrics_in_display_order(overall, first_metric):
        curves = _validator_curves(measured, metric)
        if len(curves) != 1:
            curves = {"": overall[metric], **curves}
        charts.append(_line_chart(metric, curves, guesses.get(metric), digits, order, dict.fromkeys(curves, rounding)))
    return charts


def comparison_plots(tasks: Mapping[str, Mapping[int, RoundMetrics]], roundings: Mapping[str, Rounding]) -> list[Plot]:
    """Return a chart for each metric with one line for each task, from each task's measurements by its ID."""
    overall = {task: _median_curves(measured) for task, measured in tasks.items()}
    names = {metric for curves in overall.values() for metric in curves}
    digits, charts = max(map(_decimals_for_metrics, tasks.values())), []
    for metric in _metrics_in_display_order(names, main_metric(names) if names else ""):
        curves = {task: curves[metric] for task, curves in overall.items() if metric in curves}
        plot = _line_chart(metric, curves, None, digits, tuple(tasks), roundings)
        lines = tuple(replace(line, msp_id="", task=line.msp_id) for line in plot.lines)
        charts.append(replace(plot, lines=lines))
    return charts


def sparkline(measured: Mapping[int, RoundMetrics], rounding: Rounding = EXACT) -> Sparkline | None:
    """Return a small chart without axes of a task's main metric over rounds; None if nothing has been measured."""
    overall, digits = _median_curves(measured), _decimals_for_metrics(measured)
    if not overall:
        return None
    metric = curve_metric(overall, is_counted=all(metrics.examples for metrics in measured.values()))
    rounds, values = zip(*overall[metric], strict=True)
    across, low, height = max(1, rounds[-1] - rounds[0]), min(values), max(values) - min(values)
    points = [
        f"{100 * (round_ - rounds[0]) / across:.1f} {30 * (1 - (value - low) / height) if height else 15:.1f}"
        for round_, value in overall[metric]
    ]
    first, last = (figure(metric, value, digits, rounding) for value in (values[0], values[-1]))
    return Sparkline(rounding.label(metric), _svg_path(points), first, last)


def _median_curves(measured: Mapping[int, RoundMetrics]) -> Mapping[str, _Points]:
    curves: dict[str, list[tuple[int, float]]] = {}
    for number, metrics in measured.items():
        for metric, value in metrics.median.items():
            curves.setdefault(metric, []).append((number, value))
    return curves


def _validator_curves(measured: Mapping[int, RoundMetrics], metric: str) -> dict[str, _Points]:
    """Return each validator's (round, value) points for one metric, by MSP ID; at most 16 validators are kept."""
    curves: dict[str, list[tuple[int, float]]] = {}
    for number, metrics in measured.items():
        for msp_id, own in metrics.validators.items():
            if metric in own.metrics:
                curves.setdefault(msp_id, []).append((number, own.metrics[metric]))
    return _lowest_and_highest_curves(curves)


def _lowest_and_highest_curves(curves: Mapping[str, _Points]) -> dict[str, _Points]:
    """Return all curves if there are at most 16, otherwise the eight that end lowest and the eight that end highest."""
    ranked = sorted(curves, key=lambda msp_id: curves[msp_id][-1][1])
    hidden = set(ranked[COLOURS:-COLOURS])
    return {msp_id: curve for msp_id, curve in curves.items() if msp_id not in hidden}


def _metrics_in_display_order(metrics: Iterable[str], first: str) -> list[str]:
    return sorted(metrics, key=lambda metric: (metric != first, metric != "loss", metric))


def _decimals_for_metrics(measured: Mapping[int, RoundMetrics]) -> int:
    """Return how many decimals to show for metrics, based on the mean number of held-out records per validator."""
    newest = measured[max(measured)] if measured else None
    return decimals(newest.examples // len(newest.validators) if newest and newest.examples else None)


def _svg_path(points: list[str]) -> str:
    """Join points into an SVG path. A single point is repeated, so that a round line cap draws it as a dot."""
    return "M" + "L".join(points if len(points) > 1 else points * 2)


def contribution_plot(scored: Contributions, order: Sequence[str] = ()) -> Plot | None:
    """Return a line chart of how much each organisation's updates contributed over rounds, where 1 is average.

    Return None if fewer than two rounds have been scored.
    """
    curves = _lowest_and_highest_curves({msp_id: list(curve.items()) for msp_id, curve in scored.curves().items()})
    if all(len(curve) < 2 for curve in curves.values()):
        return None
    return replace(
        _line_chart("contribution", curves, 1, None, order, {}, floor=0), better="more", guess_name="average"
    )


def _line_chart(
    metric: str,
    curves: Mapping[str, _Points],
    guess: float | None,
    digits: int | None,
    order: Sequence[str],
    roundings: Mapping[str, Rounding],
    floor: float | None = None,
) -> Plot:
    """Lay out a line chart of one metric over rounds, with a line for each key of `curves`.

    A key is an MSP ID, a task ID, or "" for the line that combines all validators. If `guess` is given, a horizontal
    reference line is drawn at that value. Values are shown with `digits` decimals, or with two if it is None.
    `roundings` says how each curve's values were rounded.
    """
    rounds = [round_ for curve in curves.values() for round_, _ in curve]
    values = [value for curve in curves.values() for _, value in curve]
    shown = [value for value in (*values, guess, floor) if value is not None]
    first, last = min(rounds), max(rounds)
    ticks = round_numbers(min(shown), max(shown), 4)
    low, high = min(ticks[0], *shown), max(ticks[-1], *shown)

    def x(round_: float) -> float:
        return LEFT + (WIDTH - LEFT - RIGHT) * (round_ - first) / max(1, last - first)

    def y(value: float) -> float:
        return TOP + (HEIGHT - TOP - BOTTOM) * (1 - (value - low) / ((high - low) or 1))

    def text(value: float, rounding: Rounding = EXACT) -> str:
        return f"{value:.2f}" if digits is None else figure(metric, value, digits, rounding)

    step = max((each.step for each in roundings.values() if each.is_stepped(metric, values[-1])), default=0)
    conversions = {each.conversion(metric) for name, each in roundings.items() if name in curves}

    lines = []
    colours = [msp_id for msp_id in dict.fromkeys((*order, *curves)) if msp_id]
    for msp_id, curve in curves.items():
        path = _svg_path([f"{x(round_):.1f} {y(value):.1f}" for round_, value in curve])
        style = f"line-{colours.index(msp_id) % COLOURS}" if msp_id else "median"
        texts = [text(value, roundings.get(msp_id, EXACT)) for _, value in curve]
        lines.append(Line(msp_id, style, path, texts[-1] if curve[-1][0] == last else NOTHING, " ".join(texts)))
    across = [
        Tick(round(x(at), 1), f"{at:g}")
        for at in round_numbers(first, last, 8)
        if at == int(at) and first <= at <= last
    ]
    return Plot(
        metric=metric,
        better="more" if is_higher_better(metric) else "less",
        first=first,
        last=last,
        # The last line is drawn on top, and page.js takes the rounds from it.
        lines=tuple(sorted(lines, key=lambda line: (line.style == "median", line.values.count(" ")))),
        across=tuple(across),
        up=tuple(Tick(round(y(at), 1), f"{at:.6g}") for at in ticks),
        guess=None if guess is None else Tick(round(y(guess), 1), text(guess)),
        precision=f"±{step / 2:g}" if step else "",
        conversion=max(conversions, default="") if len(conversions) < 2 else "differently in each task",
    )


def round_numbers(low: float, high: float, count: int) -> list[float]:
    """Return about `count` axis ticks that cover `low` to `high`, in steps of 1, 2 or 5 times a power of ten."""
    if high <= low:
        return [low]
    rough = (high - low) / count
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= rough * 0.999)
    start = math.floor(low / step + 1e-9)
    end = math.ceil(high / step - 1e-9)
    return [round(index * step, 12) for index in range(start, end + 1)]
