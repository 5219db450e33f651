"""Warn if a column's range is so wide that its scaling leaves a neural network almost no differences to learn from."""

from __future__ import annotations

from collections.abc import Iterator

from fabric_fl.data import DataSpec, Table
from fabric_fl.data.counts import is_crowded
from fabric_fl.data.schema import Number
from fabric_fl.data.table import CHUNK_RECORDS

_LEAST_DEVIATION = 0.25  # of scaled values, for which 1 is intended


def scaling_notices(terms: DataSpec, table: Table) -> Iterator[str]:
    """Yield a warning for each number whose scale, from the initial counts, is far above its spread in the table."""
    sample = table.take(slice(None, None, 1 + len(table) // CHUNK_RECORDS))
    for column in terms.schema.columns:
        counts = (terms.counts or {}).get(column.name)
        if not isinstance(column, Number) or column.usual or counts is None or not is_crowded(counts[1:]):
            continue
        values = sample.values[column.name][sample.given(column.name)]
        if not len(values) or values.min() == values.max():
            continue
        deviation = column.numbers(values, terms.scaling[column.name]).std()
        if deviation < _LEAST_DEVIATION:
            yield (
                f"The range of {column.name}, {column.low} to {column.high}, is so wide that its scaled values have a "
                f"standard deviation of {deviation:.2g} in your table, instead of about 1. The model may learn little "
                "from it. Ask the creator for a new task whose schema gives it `usual`, or a narrower range."
            )
