"""Build the table of summary statistics, with a row for each numeric column, yes-no column and category level."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np

from fabric_fl.analyses.multiround import Reader
from fabric_fl.analyses.regression.column_selection import BASE, FEW_ORGANISATIONS, KEPT, SAME, Design, Verdicts
from fabric_fl.analyses.regression.design_matrix import Float64, level_name, levels
from fabric_fl.analyses.report import Report, measured
from fabric_fl.data.participant_flow import Flow
from fabric_fl.data.schema import Column, Number, YesNo
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.values import Mask


@dataclass(frozen=True)
class SummaryCounts:
    """The counts from the first round of summary statistics, and which statistics they allow to be published.

    Attributes:
        terms: The task's data specification.
        columns: The columns of the table that are described.
        design: The encoding of these columns as numeric variables.
        records: The number of records.
        verdicts: For each variable, whether it describes enough people to be summed, or why not.
        lacking: For each column, the number of missing values, rounded to a multiple of three; 0 only if no value is
            missing.
        filled: For each column, whether so few values are missing that the mean replaces them.
        together: For each pair of columns, whether their joint sums may be published, `[columns, columns]`.
    """

    terms: DataSpec
    columns: tuple[Column, ...]
    design: Design
    records: int
    verdicts: Verdicts
    lacking: Float64
    filled: Mask
    together: Mask


def summary_report(counts: SummaryCounts, totals: Float64, flow: Flow) -> Report:
    """Return the table of summary statistics, from the first round's counts and the second round's totals."""
    records = list(_records(counts, totals))
    target = counts.terms.schema.column(counts.terms.schema.target)
    name = f"{target.name}: yes" if isinstance(target, YesNo) else target.name
    target_term = name if any(record["term"] == name for record in records) else None
    return Report(
        title=f"{flow.summary}. {flow.sentence}",
        flow=flow,
        header=(
            "",
            "known",
            "mean or share",
            "deviation",
            *([f"correlation with {target_term}"] if target_term else []),
        ),
        lines=[_format_summary_row(counts, record, target_term) for record in records],
        records=records,
        facts={"records": counts.records},
        notes=tuple(_notes(counts)),
    )


def _records(counts: SummaryCounts, numbers: Float64) -> Iterator[dict[str, Any]]:
    """Yield the mean, standard deviation and correlations of each number, yes-no column and level."""
    count = len(counts.design)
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
    rows = [(column, level) for column in counts.columns for level in _levels(column)]
    signs = [_variable_and_sign(counts, column, level) for column, level in rows]
    names = [column.name if level is None else f"{column.name}: {level_name(column, level)}" for column, level in rows]
    for name, (column, level), (place, sign) in zip(names, rows, signs, strict=True):
        index = counts.columns.index(column)
        lacking = round(counts.lacking[index])
        if place is not None and not counts.filled[index]:
            lacking = counts.records - round(known[place, place])
        record: dict[str, Any] = {"term": name, "known": counts.records - lacking, "missing": lacking}
        record |= {"mean": None, "deviation": None, **{f"r {other}": None for other in names}}
        if place is not None:
            number, mean = known[place, place], means[place, place]
            deviation = math.sqrt(max(0.0, variances[place, place] * number / max(1, number - 1)))
            if isinstance(column, Number):
                center, scale = map(float, counts.terms.scaling[column.name])
                mean, deviation = mean * scale + center, deviation * scale
            record |= {"mean": _finite_or_none(mean if sign > 0 else 1 - mean), "deviation": _finite_or_none(deviation)}
            for other, (other_place, other_sign) in zip(names, signs, strict=True):
                if other_place is not None:
                    record[f"r {other}"] = _finite_or_none(sign * other_sign * correlations[place, other_place])
        elif level is not None and (share := _base_share(counts, means, column, level)) is not None:
            record |= {"mean": share, "deviation": math.sqrt(share * (1 - share))}
        yield record | {"why": None if record["mean"] is not None else _why_suppressed(counts, name)}


def summed_rows(counts: SummaryCounts) -> list[dict[str, Any]]:
    """Return, for each row of the summary table, where a browser script finds the sums from which to recompute it.

    The sums are over variables, which are scaled numeric columns and 0/1 indicators of levels. A row's dict has its
    name (`term`), its column's scaling (`center`, `scale`), and the index of its variable (`place`). `sign` is -1 if
    that variable indicates the opposite level of a two-level column. `gap` is the position of the column's count of
    missing values among the first round's counts, or None if it is not needed.

    The largest level of a category has no variable. Its proportion is 1 minus those of the other levels, whose indices
    are in `base`.
    """
    rows: list[dict[str, Any]] = []
    for index, column in enumerate(counts.columns):
        for level in _levels(column):
            place, sign = _variable_and_sign(counts, column, level)
            name = column.name if level is None else f"{column.name}: {level_name(column, level)}"
            center, scale = map(float, counts.terms.scaling[column.name]) if level is None else (0.0, 1.0)
            counted_gap = place is None or bool(counts.filled[index])
            base = None if place is not None or level is None else _other_level_indices(counts, column, level)
            row = {"term": name, "place": place, "sign": sign, "center": center, "scale": scale, "base": base}
            rows.append(row | {"gap": 1 + counts.design.groups + index if counted_gap else None})
    return rows


def _other_level_indices(counts: SummaryCounts, column: Column, level: int) -> list[int] | None:
    """Return the variable indices of a category's other levels if `level` is its reference level, else None."""
    places = counts.design.alternatives.get(column.name, ())
    if not places or counts.verdicts.why[places[level]] != BASE:
        return None
    return [place for place in places if counts.verdicts.why[place] == KEPT]


def _why_suppressed(counts: SummaryCounts, name: str) -> str:
    verdicts, place = counts.verdicts, counts.design.places.get((name,))
    least = counts.terms.schema.least
    if place is not None and verdicts.why[place] == SAME:
        return f"nearly the same as {counts.design.terms.terms[int(verdicts.about[place])].name}"
    if place is not None and verdicts.why[place] == FEW_ORGANISATIONS:
        return f"too few organisations have {least} of each"
    if place is None or verdicts.sizes[place] >= 2 * least:  # there are two levels, and the other one is small
        return f"all but fewer than {2 * least}"
    return f"fewer than {2 * least}"


def _levels(column: Column) -> tuple[int | None, ...]:
    """Return the level indices of a column's rows in the summary table.

    A categorical column has a row for every level, a yes-no column only `(1,)` for yes, and a numeric column `(None,)`.
    """
    if isinstance(column, Number):
        return (None,)
    return (1,) if isinstance(column, YesNo) else tuple(range(levels(column)))


def _variable_and_sign(counts: SummaryCounts, column: Column, level: int | None) -> tuple[int | None, int]:
    """Return the index of the variable behind a summary row (None if suppressed), and the sign to apply to it.

    The sign is -1 if the variable indicates the other of the column's two levels, and otherwise 1.
    """
    name = column.name if level is None else f"{column.name}: {level_name(column, level)}"
    place, sign = counts.design.places.get((name,)), 1
    if place is None and level is not None:
        place, sign = counts.design.places[(f"{column.name}: {level_name(column, 1 - level)}",)], -1
    return (place, sign) if place is not None and counts.verdicts.why[place] == KEPT else (None, sign)


def _base_share(counts: SummaryCounts, means: Float64, column: Column, level: int) -> float | None:
    """Return the proportion of a category's largest level, as 1 minus the others; None for any other level."""
    kept = _other_level_indices(counts, column, level)
    return None if kept is None else 1 - math.fsum(float(means[place, place]) for place in kept)


def _finite_or_none(value: float) -> float | None:
    return float(value) if math.isfinite(value) else None


def _format_summary_row(counts: SummaryCounts, record: Mapping[str, Any], target: str | None) -> tuple[str, ...]:
    """Return one row of the summary table as text: name, count, mean, deviation and correlation with the target."""
    name, mean, deviation = record["term"], record["mean"], record["deviation"]
    column = next((column for column in counts.columns if column.name == name), None)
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


def _notes(counts: SummaryCounts) -> Iterator[str]:
    """Yield the footnotes of the summary table, about correlations, filled-in missing values and merged levels."""
    yield "--format csv has the correlation of each column with each; a pair counts where both are known."
    filled = [column.name for column, few in zip(counts.columns, counts.filled, strict=True) if few]
    if filled:
        yield (
            f"Fewer than {2 * counts.terms.schema.least} records lack a value in {', '.join(filled)}. "
            "They count with the mean of their organisation."
        )
    yield from counts.design.merge_notes(counts.verdicts)
