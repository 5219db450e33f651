"""Collapse a table to one record per patient, so that descriptive statistics do not count visits."""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from fabric_fl.data.schema import Number, YesNo
from fabric_fl.data.table import Table
from fabric_fl.data.values import missing_in


def one_per_patient(table: Table, by: str, stop: str | None = None) -> Table:
    """Return one record for each patient in each group.

    A numeric column gets the mean of the patient's values, and any other column the first known value. If records are
    successive periods, numeric columns also get the first known value. A yes-no outcome is yes if any of the patient's
    records has yes.

    Args:
        table: Records with a value of `by`.
        by: The column whose levels are the groups. Unless this column is the outcome, a patient can be in several
            groups.
        stop: The column with the end of each period. The patient's record gets the latest end.
    """
    people, schema = table.by_group(), table.schema
    if people.max(initial=-1) + 1 == len(table):
        return table
    table = table.in_memory()
    outcome = schema.target if isinstance(schema.column(schema.target), YesNo) else None
    keys = people if by == outcome else people * len(schema.column(by).answers) + table.values[by]
    _, first, merged = np.unique(keys, return_index=True, return_inverse=True)
    order = np.arange(len(table)) if schema.start is None else np.argsort(table.values[schema.start], kind="stable")
    values = {}
    for name, column in table.values.items():
        known = order[table.given(name)[order]]
        own = np.full(len(first), missing_in(column), column.dtype)
        with_value, earliest, counts = np.unique(merged[known], return_index=True, return_counts=True)
        own[with_value] = column[known[earliest]]
        if name == outcome or (name == stop and schema.start is not None):
            np.maximum.at(own, merged[known], column[known])
        elif isinstance(schema.column(name), Number) and schema.start is None:
            own[with_value] = np.rint(np.bincount(merged[known], column[known])[with_value] / counts)
        values[name] = own
    return replace(table.take(first), values=values)
