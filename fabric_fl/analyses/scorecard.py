"""Trees of depth 1 as a scorecard: what each value of each column adds, for people who add by hand."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any

import numpy as np

from fabric_fl.analyses.report import Report, counted, measured
from fabric_fl.analyses.trees import BITS, Feature, Grown, Trees
from fabric_fl.data.schema import Number

DOUBLING = 20
"""How many more points double the odds of yes."""


def scorecard(study: Trees, grown: Grown) -> Report:
    """Return the scorecard that so many trees of depth 1 make."""
    number = isinstance(study.target, Number)
    center, scale = base_and_scale(study)
    added, base = _added(study, grown)
    rows: list[dict[str, Any]] = []
    for feature, values in zip(study.features, added, strict=True):
        least = float(values.min()) if feature.is_number else float(values[1])
        base += least
        rows += [{**row, "adds": row["adds"] * scale} for _, row in _rows(feature, values - least)]
    rows.insert(0, {"term": "base", "column": None, "from": None, "to": None, "adds": base * scale + center})
    unit = study.target.unit if isinstance(study.target, Number) else None
    spread = max(abs(row["adds"]) for row in rows[1:]) if len(rows) > 1 else 1.0
    lines = [(row["term"], measured(row["adds"], spread / 10) if number else f"{row['adds']:.0f}") for row in rows]
    trees = counted(grown.levels, "tree")
    note = f"0 points in all are odds of 1 to 1; each {DOUBLING} more double the odds of {study.target.name}."
    return Report(
        title=f"{study.target.name}: a scorecard of {trees}, grown by {counted(study.organisations, 'organisation')}",
        header=("", f"adds{f', {unit}' if unit else ''}" if number else "points"),
        lines=lines,
        records=rows,
        facts={"trees": grown.levels},
        notes=("Add the points for each of a record's values to the base.", *(() if number else (note,))),
    )


def base_and_scale(study: Trees) -> tuple[float, float]:
    """Return what is added to each sum of leaves, and how much a leaf of 1 is, in units or points."""
    if not isinstance(study.target, Number):
        return 0.0, DOUBLING / math.log(2)
    center, scale = map(float, study.terms.scaling[study.target.name])
    return center, scale


def places(study: Trees, grown: Grown) -> list[tuple[int, int]]:
    """Return for each row but the base whose bin says what it adds: the places of feature and bin."""
    added, _ = _added(study, grown)
    return [
        (index, bin_)
        for index, (feature, values) in enumerate(zip(study.features, added, strict=True))
        for bin_, _ in _rows(feature, values - (values.min() if feature.is_number else values[1]))
    ]


def _added(study: Trees, grown: Grown) -> tuple[np.ndarray[Any, np.dtype[np.float64]], float]:
    """Return what each bin of each feature adds, `[features, bins]`, and what everybody has."""
    added = np.zeros((len(study.features), study.bins))
    base = study.start * 2.0**-BITS
    for tree in range(grown.levels):
        left, right = (float(leaf) * 2.0**-BITS for leaf in grown.leaves[tree])
        code = int(grown.splits[tree, 0])
        if not code:
            base += left
            continue
        feature, last = divmod(code - 1, study.bins)
        added[feature] += np.where(np.arange(study.bins) <= last, left, right)
    return added, base


def _rows(feature: Feature, values: np.ndarray[Any, np.dtype[np.float64]]) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield a row for each range of values that add the same, with a bin of it; nothing of what never adds."""
    if not values.any():
        return
    column = feature.column.name
    if not feature.is_number:
        name = f"{column}: yes" if feature.level is None else feature.name
        yield 2, {"term": name, "column": column, "from": None, "to": None, "adds": float(values[2])}
        if values[0] != values[1]:
            yield (
                0,
                {"term": f"{column}: not known", "column": column, "from": None, "to": None, "adds": float(values[0])},
            )
        return
    assert isinstance(feature.column, Number)
    half = 0.5 * 10.0**-feature.column.decimals
    bins = len(feature.cells) + 1  # without the one of missing values
    ends = [place for place in range(1, bins) if values[place] != values[place + 1]]
    start: float | None = None
    for end in (*ends, bins):
        limit = None if end == bins else feature.limit(end)
        low = None if start is None else round(start + half, 12)
        high = None if limit is None else round(limit - half, 12)
        yield (
            end,
            {
                "term": f"{column}: {_range(low, high)}",
                "column": column,
                "from": low,
                "to": high,
                "adds": float(values[end]),
            },
        )
        start = limit
    if values[0] != values[1]:
        yield 0, {"term": f"{column}: not known", "column": column, "from": None, "to": None, "adds": float(values[0])}


def _range(low: float | None, high: float | None) -> str:
    if low == high and low is not None:
        return f"{low:,.12g}"
    if low is None:
        return "any" if high is None else f"up to {high:,.12g}"
    return f"{low:,.12g} or more" if high is None else f"{low:,.12g} to {high:,.12g}"
