"""Convert a Parquet file's columns to the cells that the same table has as text or in a workbook."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from functools import partial
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import numpy as np
import polars as pl

from fabric_fl.data.identifiers import UuidText
from fabric_fl.data.words import decoded_bytes

_PER_SECOND = {"ms": 10**3, "us": 10**6, "ns": 10**9}
_EPOCH, _UTC_EPOCH, _FIRST_DAY = datetime(1970, 1, 1), datetime(1970, 1, 1, tzinfo=UTC), date(1970, 1, 1)
_INFINITE = (2**31 - 1, 2**63 - 1)  # DuckDB's infinite date and timestamp


@dataclass(frozen=True)
class ParquetColumn:
    """How one column is read.

    Attributes:
        name: Its header.
        kind: Its type in polars.
        values: The expression that selects its values.
        convert: A function that turns a value into a cell; None if the values are cells already.
    """

    name: str
    kind: pl.DataType
    values: pl.Expr
    convert: Callable[[Any], object] | None = None

    @classmethod
    def of(cls, position: int, name: str, kind: pl.DataType, *, is_uuid: bool) -> ParquetColumn:
        """Return how to read the column at this position.

        Dates and times are read as their integers, because polars panics at one that Python lacks.

        Raises:
            ValueError: The column holds lists or records, or its time zone is malformed.
            LookupError: Its time zone is unknown.
        """
        if kind.is_nested():
            raise ValueError("a cell holds several values")
        values = pl.nth(position)  # polars takes some names for patterns.
        column = partial(cls, name, kind)
        if kind == pl.Binary:
            return column(values, _uuid_text if is_uuid else decoded_bytes)
        if kind == pl.Float32:  # Through its text, it becomes 70.1, as in a CSV file, and not 70.09999847.
            return column(values.cast(pl.String).cast(pl.Float64))
        if isinstance(kind, pl.Datetime):
            return column(values.to_physical(), partial(_moment, kind.time_unit, _zone(kind.time_zone)))
        if isinstance(kind, pl.Duration):
            return column(values.to_physical(), partial(_duration, kind.time_unit))
        if kind in (pl.Date, pl.Time):
            return column(values.to_physical(), _day if kind == pl.Date else _time_of_day)
        return column(values)

    def cells(self, values: pl.Series) -> Sequence[object]:
        """Return the cells for what `values` has selected; None for an empty one."""
        if self.convert is None:
            return values.to_list()
        return [None if value is None else self.convert(value) for value in values.to_list()]


def _uuid_text(value: bytes) -> str:
    return UuidText(UUID(bytes=value))


def _zone(name: str | None) -> tzinfo | None:
    if name is None:
        return None
    return datetime.strptime(name, "%z").tzinfo if name.startswith(("+", "-")) else ZoneInfo(name)


def _day(days: int) -> date | str:
    try:
        return _FIRST_DAY + timedelta(days)
    except OverflowError:
        return _beyond_python(days, "D")


def _moment(unit: str, zone: tzinfo | None, count: int) -> datetime | str:
    try:
        elapsed = _timedelta(count, unit)
        return _EPOCH + elapsed if zone is None else (_UTC_EPOCH + elapsed).astimezone(zone)
    except OverflowError:
        return _beyond_python(count, unit)


def _beyond_python(count: int, unit: Any) -> str:
    """Return the text of a date outside the years 1 to 9999."""
    if abs(count) in _INFINITE:
        return "infinity" if count > 0 else "-infinity"
    return str(np.datetime64(count, unit))


def _duration(unit: str, count: int) -> timedelta | str:
    try:
        return _timedelta(count, unit)
    except OverflowError:
        return f"{count} {unit}"


def _time_of_day(nanoseconds: int) -> time:
    return (_EPOCH + _timedelta(nanoseconds, "ns")).time()


def _timedelta(count: int, unit: str) -> timedelta:
    return timedelta(0, 0, count * 10**6 // _PER_SECOND[unit])
