"""Warn if a table's rows follow each other in time, and neighbouring rows have similar outcomes.

Neither is enough: patients are often listed by their date of admission, and neighbouring districts are alike.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import pairwise

import numpy as np

from fabric_fl.data.formats.source import Row
from fabric_fl.data.table import CHUNK_RECORDS, Table
from fabric_fl.data.words import heading, word_of
from fabric_fl.notices import Notice

_MIN_ROWS, _MIN_STEPS = 30, 10
_MIN_SHARE = 0.7  # This share of steps must agree. Weekends are gaps, and each machine starts again.
_MIN_CORRELATION = 0.3  # From here on, the interval of a mean is at least a quarter too short.
_STANDARD_ERRORS = 3
_MAX_CLASSES = 10
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_MONTH = re.compile(rf"\b({'|'.join(_MONTHS)})[a-z]*")
_DATE = re.compile(r"\d{1,4}[-/. ]+\d\d?[-/., ]+\d|\d\d?:\d\d|(19|20)\d\d[-/ qmw]+\d\d?$|\d\d?[-/ ](19|20)\d\d$")
_STAMPS = re.compile(r"\b(time ?stamp|date|datetime|ts|datum|zeitstempel|fecha)\b|日期")
_COUNTERS = re.compile(
    r"^t$|\b(time|year|yr|quarter|month|week|day|hour|minute|second|period|cycle|step|zeit|jahr|monat|woche|tag|"
    r"stunde|zyklus|temps|année|mois|jour|heure|tiempo|año|mes|día|hora)s?\b|时间|時間"
)


def series_warning(header: Row, rows: Sequence[Row], outcome: Sequence[int], table: Table) -> Notice | None:
    """Return a warning if a table is a time series; else None.

    Args:
        header: The row with the columns' names.
        rows: The file's first records, with the columns that the schema does not use.
        outcome: The positions of the cells from which the target is read.
        table: What was read from the file.
    """
    if len(rows) < _MIN_ROWS:
        return None
    for position, (name, cells) in enumerate(zip(header, zip(*rows, strict=False), strict=False)):
        steps = [] if position in outcome else _time_steps(heading(str(name)), cells)
        moves = [step for step in steps if step]
        # If the time starts again with each patient, the schema's group already accounts for their rows.
        needed = _MIN_SHARE if table.groups is None else 1
        if len(moves) < _MIN_STEPS or max(moves.count(1), moves.count(-1)) < needed * len(moves):
            continue
        rows_at_once = round(np.median(np.diff(np.flatnonzero(steps))))  # Several sensors may share each time.
        if any(_is_autocorrelated(table, lag) for lag in {1, rows_at_once}):
            return Notice(
                "FL-WARN-TIME-SERIES",
                f"the rows are in time order ({' '.join(str(name).split()) or f'column {position + 1}'}), and "
                f"neighbouring rows have similar values of {table.schema.target}. Intervals and p-values assume "
                "independent rows, and a model needs a later period as its holdout: see `fabric-fl docs time-series`",
            )
    return None


def _time_steps(name: str, cells: Sequence[object]) -> list[int]:
    """Return 1, 0 or -1 as the time rises, stays or falls from each row to the next; nothing for another column."""
    if any(_date_parts(cell) for cell in cells[:_MIN_STEPS]):
        dates = [parts for cell in cells if (parts := _date_parts(cell))]
        day_first = [(*parts[:3][::-1], *parts[3:]) for parts in dates]
        month_first = [(*parts[2:3], *parts[:2], *parts[3:]) for parts in dates]
        readings = ([(a < b) - (a > b) for a, b in pairwise(times)] for times in (dates, day_first, month_first))
        return max(readings, key=lambda steps: abs(sum(steps)))
    if not (_STAMPS.search(name) or _COUNTERS.search(name)):
        return []
    words = (word_of(cell).replace(",", ".") for cell in cells)
    gaps = np.diff([float(word) for word in words if re.fullmatch(r"-?\d{1,20}(\.\d+)?", word)])
    if len(gaps) < _MIN_STEPS:
        return []
    # A table may be sorted by a duration, such as the days until a relapse. Its steps are irregular.
    is_regular = np.median(gaps) != 0 and np.isclose(gaps, np.median(gaps), rtol=0.2).mean() >= _MIN_SHARE
    return [int(step) for step in np.sign(gaps)] if is_regular or _STAMPS.search(name) else []


def _date_parts(cell: object) -> tuple[int, ...]:
    word = _MONTH.sub(lambda match: str(_MONTHS.index(match[1]) + 1), word_of(cell)[:40])
    return tuple(map(int, re.findall(r"\d+", word))) if _DATE.match(word) else ()


def _is_autocorrelated(table: Table, lag: int) -> bool:
    """Return whether the outcome's ranks correlate with those `lag` rows before, unless it is sorted into classes."""
    first, target = table.take(slice(CHUNK_RECORDS)), table.schema.target
    given = first.given(target)
    _, kinds, counts = np.unique(first.values[target][given], return_inverse=True, return_counts=True)
    if len(kinds) < _MIN_ROWS or np.count_nonzero(np.diff(kinds)) < len(counts) <= _MAX_CLASSES:
        return False
    ranks = np.zeros(len(first))  # They are centred, so a missing outcome adds nothing.
    ranks[given] = (np.cumsum(counts) - counts / 2)[kinds] - len(kinds) / 2
    correlation = ranks[lag:] @ ranks[:-lag] / (ranks @ ranks)
    return bool(correlation > max(_MIN_CORRELATION, _STANDARD_ERRORS / len(kinds) ** 0.5))
