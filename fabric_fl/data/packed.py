"""Open a folder in which `data pack` stored an organisation's data as NumPy files, to read it a batch at a time.

`x.npy` and `y.npy` have one element per example, and so has `weights.npy` if examples are weighted. For a packed table,
`x.npy` has a field for each column but the target, with values as `Block` describes them, `y.npy` has the target's
values, and `terms.json` has the schema. The values are not scaled: scaling follows from all organisations' initial
counts, which are made from the same folder. If the schema names a `group`, `groups.npy` identifies each record's
patient or machine.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from fabric_fl.data.arrayfile import ArrayFile
from fabric_fl.data.errors import TableError
from fabric_fl.data.filecolumns import FileColumns
from fabric_fl.data.schema import Schema
from fabric_fl.data.schemafile import read_schema
from fabric_fl.data.table import Table

X, Y, WEIGHTS, GROUPS, TERMS = "x.npy", "y.npy", "weights.npy", "groups.npy", "terms.json"
_PACK_AGAIN = "Pack it again: `fabric-fl data pack FILE --task TASK --out FOLDER`."


class Arrays(NamedTuple):
    """The .npy files of features (`x`), labels (`y`) and optional weights in a folder that `data pack` wrote."""

    x: ArrayFile
    y: ArrayFile
    weights: ArrayFile | None


def is_folder(data: Any) -> bool:
    """Return whether `data` is the path of a folder, which is assumed to hold the output of `data pack`."""
    return isinstance(data, str | Path) and Path(data).is_dir()


def holds_table(folder: Path) -> bool:
    """Return whether a folder of packed data holds a table with a schema, rather than plain arrays."""
    return (folder / TERMS).exists()


def open_arrays(folder: Path) -> Arrays:
    """Open the .npy files of features, labels and optional weights in a folder of packed data, for lazy reading.

    Raises:
        TableError: A file is missing (FL-DATA-FILE), or their lengths differ (FL-DATA-SHAPE).
    """
    if not (folder / X).exists() or not (folder / Y).exists():
        raise TableError(
            f"{folder} is a folder without {X} and {Y}",
            code="FL-DATA-FILE",
            remedy=f"For images, save their pixels as {X} and their labels as {Y}, as `fabric-fl docs data` shows. "
            "For a table, name its file.",
        )
    x, y = ArrayFile(folder / X), ArrayFile(folder / Y)
    weights = ArrayFile(folder / WEIGHTS) if (folder / WEIGHTS).exists() else None
    for file in (y, weights):
        if file is not None and len(file) != len(x):
            message = f"{x.path} has {len(x)} rows, and {file.path} has {len(file)}"
            raise TableError(message, code="FL-DATA-SHAPE", remedy="Write both again. Nothing was sent.")
    return Arrays(x, y, weights)


def open_table(folder: Path, schema: Schema) -> Table:
    """Open a table that `data pack` wrote to a folder. Its records are read from disk on demand.

    Raises:
        TableError: The folder holds arrays or a table with another schema (FL-DATA-TYPE), or a file is damaged.
    """
    x, y, _ = open_arrays(folder)
    if not holds_table(folder):
        raise TableError(
            f"{folder} holds arrays, but this task has a schema and needs a table",
            code="FL-DATA-TYPE",
            remedy="Name a table, or pack one: `fabric-fl data pack FILE --task TASK --out FOLDER`.",
        )
    if read_schema(folder / TERMS) != schema:
        message = f"{folder} was packed for a task with another schema"
        raise TableError(message, code="FL-DATA-TYPE", remedy=_PACK_AGAIN)
    if x.dtype.names != tuple(column.name for column in schema.features) or y.dtype.kind != "i":
        raise TableError(f"{x.path} does not have the columns of {TERMS}", code="FL-DATA-SHAPE", remedy=_PACK_AGAIN)
    groups = None
    if schema.group is not None:
        file = ArrayFile(folder / GROUPS)
        if len(file) != len(x) or file.dtype != np.int64:
            raise TableError(
                f"{file.path} does not have the same records as {x.path}", code="FL-DATA-SHAPE", remedy=_PACK_AGAIN
            )
        groups = file[:]
    return Table(schema, FileColumns(x, y, schema.target), np.arange(1, len(x) + 1), groups=groups)
