"""The table of a description: a row for each number, for yes, and for each level."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from fabric_fl.analyses import sums
from fabric_fl.analyses.alike import BITS, Reader
from fabric_fl.analyses.columns import Float64, level_name, levels
from fabric_fl.analyses.describe import Counted, Description
from fabric_fl.analyses.design import BASE, KEPT, PLACES, SAME, Verdicts
from fabric_fl.analyses.report import Report, measured
from fabric_fl.analyses.study import Model, too_few
from fabric_fl.data.schema import Column, Number, YesNo


def described(study: Description, model: Model) -> Report:
    """Return what a committed model says of each column."""
    alike, opened = study.parts_of(model)
    if not alike.any():
        return Report(title="The data are counted, and not added up yet (round 1).", header=(), lines=(), records=())
    counts = study.counted(alike)
    if not counts.records:
        raise too_few("no records are left")
    records = list(_records(study, counts, sums.from_steps(opened, BITS)))
    target = study.terms.schema.column(study.terms.schema.target)
    name = f"{target.name}: yes" if isinstance(target, YesNo) else target.name
    told = name if any(record["term"] == name for record in records) else None
    flow = study.flow(model, counts.records)
    return Report(
        title=f"{flow.summary}. {flow.sentence}",
        flow=flow,
        header=("", "known", "mean or share", "deviation", *([f"correlation with {told}"] if told else [])),
        lines=[_line(study, record, told) for record in records],
        records=records,
        facts={"records": counts.records},
        notes=tuple(_notes(study, counts)),
    )


def _records(study: Description, counts: Counted, numbers: Float64) -> Iterator[dict[str, Any]]:
    """Yield what is told of each number, of yes, and of each level."""
    count = len(study.design)
    reader, upper = Reader(numbers), np.triu_indices(count)
    known, products = np.zeros((count, count)), np.zeros((count, count))
    known[upper] = reader.take(len(upper[0]))
    values, squares = (reader.take(count * count).reshape(count, count) for _ in range(2))
    products[upper] = reader.take(len(upper[0]))
    known, products = (part + np.triu(part, 1).T for part in (known, products))
    with np.errstate(all="ignore"):
        means = values / known
        variances = squares / known - means * means
        correlations = (products / known - means * means.T) / np.sqrt(variances * variances.T)
    rows = [(column, level) for column in study.columns for level in _levels(column)]
    signs = [_place(study, counts.verdicts, column, level) for column, level in rows]
    names = [column.name if level is None else f"{column.name}: {level_name(column, level)}" for column, level in rows]
    for name, (column, level), (place, sign) in zip(names, rows, signs, strict=True):
        index = study.columns.index(column)
        lacking = round(counts.lacking[index])
        if place is not None and not counts.filled[index]:
            lacking = counts.records - round(known[place, place])
        record: dict[str, Any] = {"term": name, "known": counts.records - lacking, "missing": lacking}
        record |= {"mean": None, "deviation": None, **{f"r {other}": None for other in names}}
        if place is not None:
            number, mean = known[place, place], means[place, place]
            deviation = math.sqrt(max(0.0, variances[place, place] * number / max(1, number - 1)))
            if isinstance(column, Number):
                center, scale = map(float, study.terms.scaling[column.name])
                mean, deviation = mean * scale + center, deviation * scale
            record |= {"mean": _none(mean if sign > 0 else 1 - mean), "deviation": _none(deviation)}
            for other, (there, way) in zip(names, signs, strict=True):
                if there is not None:
                    record[f"r {other}"] = _none(sign * way * correlations[place, there])
        elif level is not None and (share := _base_share(study, counts, means, column, level)) is not None:
            record |= {"mean": share, "deviation": math.sqrt(share * (1 - share))}
        yield record | {"why": None if record["mean"] is not None else _why(study, counts.verdicts, name)}


def summed_rows(study: Description, counts: Counted) -> list[dict[str, Any]]:
    """Return for each row from which sums it follows, and from which count how many lack a value.

    `place` is its column of numbers, with `sign` -1 where that is of the other one of two levels. The largest level of
    a category has none, and is what the levels in `base` leave.
    """
    rows: list[dict[str, Any]] = []
    for index, column in enumerate(study.columns):
        for level in _levels(column):
            place, sign = _place(study, counts.verdicts, column, level)
            name = column.name if level is None else f"{column.name}: {level_name(column, level)}"
            center, scale = map(float, study.terms.scaling[column.name]) if level is None else (0.0, 1.0)
            counted_gap = place is None or bool(counts.filled[index])
            base = None if place is not None or level is None else _kept_beside(study, counts, column, level)
            row = {"term": name, "place": place, "sign": sign, "center": center, "scale": scale, "base": base}
            rows.append(row | {"gap": 1 + study.design.groups + index if counted_gap else None})
    return rows


def _kept_beside(study: Description, counts: Counted, column: Column, level: int) -> list[int] | None:
    """Return the columns of numbers of a category's other levels, where this one is the largest; None otherwise."""
    places = study.design.alternatives.get(column.name, ())
    if not places or counts.verdicts.why[places[level]] != BASE:
        return None
    return [place for place in places if counts.verdicts.why[place] == KEPT]


def _why(study: Description, verdicts: Verdicts, name: str) -> str:
    """Return why nothing is told of a row."""
    place = study.design.places.get((name,))
    least = study.terms.schema.least
    if place is not None and verdicts.why[place] == SAME:
        return f"nearly the same as {study.design.terms.terms[int(verdicts.about[place])].name}"
    if place is not None and verdicts.why[place] == PLACES:
        return f"too few organisations have {least} of each"
    if place is None or verdicts.sizes[place] >= 2 * least:  # there are two levels, and the other one is small
        return f"all but fewer than {2 * least}"
    return f"fewer than {2 * least}"


def _levels(column: Column) -> tuple[int | None, ...]:
    """Return of which levels there is a row: of a number one for itself, of yes and no one for yes."""
    if isinstance(column, Number):
        return (None,)
    return (1,) if isinstance(column, YesNo) else tuple(range(levels(column)))


def _place(study: Description, verdicts: Verdicts, column: Column, level: int | None) -> tuple[int | None, int]:
    """Return the column of numbers for a row; -1 with it where that is of the other one of two levels."""
    name = column.name if level is None else f"{column.name}: {level_name(column, level)}"
    place, sign = study.design.places.get((name,)), 1
    if place is None and level is not None:
        place, sign = study.design.places[(f"{column.name}: {level_name(column, 1 - level)}",)], -1
    return (place, sign) if place is not None and verdicts.why[place] == KEPT else (None, sign)


def _base_share(study: Description, counts: Counted, means: Float64, column: Column, level: int) -> float | None:
    """Return the share of a category's largest level, which the sums have no column for; None of a small one."""
    kept = _kept_beside(study, counts, column, level)
    return None if kept is None else 1 - math.fsum(float(means[place, place]) for place in kept)


def _none(value: float) -> float | None:
    return float(value) if math.isfinite(value) else None


def _line(study: Description, record: Mapping[str, Any], target: str | None) -> tuple[str, ...]:
    name, mean, deviation = record["term"], record["mean"], record["deviation"]
    column = next((column for column in study.columns if column.name == name), None)
    if mean is None:
        cells = ["-", record["why"]]
    elif isinstance(column, Number):
        name = f"{name}, {column.unit}" if column.unit else name
        cells = [measured(mean, deviation / 10), measured(deviation, deviation / 10)]
    else:
        cells = [f"{mean:.1%}", ""]
    if target is not None:
        value = record[f"r {target}"]
        cells.append("" if value is None or record["term"] == target else f"{value:.3f}")
    return name, f"{record['known']:,}", *cells


def _notes(study: Description, counts: Counted) -> Iterator[str]:
    yield "--format csv has the correlation of each column with each; a pair counts where both are known."
    filled = [column.name for column, few in zip(study.columns, counts.filled, strict=True) if few]
    if filled:
        yield (
            f"Fewer than {2 * study.terms.schema.least} lack a value in {', '.join(filled)}: there they count with the "
            "mean of their organisation."
        )
    yield from study.design.includes(counts.verdicts)
