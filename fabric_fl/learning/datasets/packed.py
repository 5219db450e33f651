"""Open a folder written by `fabric-fl data pack` as examples that are read on demand."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from fabric_fl.data import TableError
from fabric_fl.data.packed import holds_table, is_folder, open_arrays
from fabric_fl.learning.datasets.examples import Examples
from fabric_fl.learning.errors import DataError


def open_packed(data: Any) -> Any:
    """Open a folder of arrays written by `fabric-fl data pack` as `Examples`; return other data unchanged.

    Raises:
        DataError: The folder's files are missing or damaged.
    """
    return _open_packed_arrays(Path(data)) if is_folder(data) and not holds_table(Path(data)) else data


def _open_packed_arrays(folder: Path) -> Examples:
    try:
        arrays = open_arrays(folder)
    except TableError as error:
        raise DataError(error.message, code=error.code, remedy=error.remedy) from error
    return Examples.of([part for part in arrays if part is not None])
