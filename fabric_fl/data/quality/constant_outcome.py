"""Warn if all records have the same outcome, which often means that only the cases were exported."""

from __future__ import annotations

import numpy as np

from fabric_fl.data.schema import YesNo
from fabric_fl.data.table import Table
from fabric_fl.data.values import missing_in


def constant_outcome_question(table: Table) -> str | None:
    """Return a question to the table's owner if all records have the same outcome; otherwise None.

    A constant outcome suggests that only cases, or only non-cases, were exported. Very small tables are not checked.
    """
    schema = table.schema
    if schema.is_for_prediction:
        return None
    target, values = schema.column(schema.target), np.asarray(table.values[schema.target])
    given = values[values != missing_in(values)]
    if len(given) < schema.least or (given != given[0]).any():
        return None
    all_records = f"{target.name}: all {len(given):,} records"
    if isinstance(target, YesNo) and given[0]:
        return f"{all_records} say yes. Were only the cases exported?"
    if isinstance(target, YesNo):
        return f"{all_records} say no. Were the cases left out?"
    if target.answers:
        return f"{all_records} say {target.answers[given[0]]}. Were only these exported?"
    return f"{all_records} have the same value. Were only these exported?"
