"""Recognise tabular data (a path, DataFrame or database cursor) without importing a reader."""

from __future__ import annotations

from pathlib import Path
from typing import Any


def is_table(data: Any) -> bool:
    """Return whether `data` is a source of tabular records: a file or folder path, a DataFrame or a database cursor.

    Unlike arrays, such a source needs a schema before a model can be trained on it.
    """
    return isinstance(data, str | Path) or is_frame(data) or is_cursor(data)


def is_frame(data: Any) -> bool:
    """Return whether data are a DataFrame of pandas or polars."""
    return hasattr(data, "columns") and (hasattr(data, "itertuples") or hasattr(data, "iter_rows"))


def is_cursor(data: Any) -> bool:
    """Return whether data are a database cursor that has run a query."""
    return hasattr(data, "fetchmany") and bool(getattr(data, "description", None))
