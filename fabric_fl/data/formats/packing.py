"""Writing a table into a packed folder: once, in parts, so that it may be larger than the memory."""

from __future__ import annotations

import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.data.arrayfile import ArrayWriter
from fabric_fl.data.errors import TableError
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.packed import GROUPS, TERMS, X, Y, is_folder, open_table
from fabric_fl.data.reader import read_table
from fabric_fl.data.schema import Schema
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table
from fabric_fl.errors import FabricFLError
from hlf.osutil.atomic_write import sync


def pack_table(data: Any, schema: Schema, folder: Path, options: ReadingOptions | None = None) -> Table:
    """Read a table once and write it into a packed folder. The table may be larger than the memory.

    Args:
        data: A file, a DataFrame, or a database cursor after its query.
        schema: What the columns mean.
        folder: The folder to make, which nobody else can read.
        options: What the table leaves open.

    Returns:
        The packed table, with what its owner should know of the reading.

    Raises:
        TableError: It does not fit the schema.
        FabricFLError: The folder exists, or cannot be written (FL-OUTPUT-FILE). Nothing is left of it.
    """
    if is_folder(data):
        raise TableError(f"{data} is a folder", code="FL-DATA-FILE", remedy="Name the table that is to be packed.")
    if not schema.features:
        raise TableError("a table needs at least two columns to be packed", remedy="Name the file itself.")
    with _new_folder(folder) as place:
        scratch = place / "parts"
        scratch.mkdir()
        table = read_table(data, schema, options, scratch)
        kinds = [(column.name, table.values[column.name].dtype) for column in schema.features]
        target = table.values[schema.target]
        with ArrayWriter(place / X, np.dtype(kinds)) as x, ArrayWriter(place / Y, target.dtype) as y:
            for stretch in table.stretches():
                rows = np.empty(len(stretch), x.dtype)
                for name, _ in kinds:
                    rows[name] = stretch.values[name]
                x.append(rows)
                y.append(stretch.values[schema.target])
        if table.groups is not None:
            with ArrayWriter(place / GROUPS, np.dtype(np.int64)) as groups:
                for stretch in table.stretches():
                    groups.append(np.asarray(stretch.groups))
        (place / TERMS).write_text(DataSpec(schema).to_text(), encoding="utf-8")
        notes, doubts, questions = table.notes, table.doubts, table.questions
        del table, target
        shutil.rmtree(scratch)
    return replace(open_table(folder, schema), notes=notes, doubts=doubts, questions=questions)


@contextmanager
def _new_folder(folder: Path) -> Iterator[Path]:
    """Give an empty folder to write to, which gets its own name when that was done; otherwise nothing is left."""
    place = folder.with_name(f".{secrets.token_hex(8)}-{folder.name}")
    try:
        if folder.exists():
            raise _unwritable(folder, "it exists already")
        place.mkdir(mode=0o700)
        yield place
        for file in place.iterdir():
            sync(file)
        place.rename(folder)
        sync(folder.parent)
    except OSError as error:
        raise _unwritable(folder, error.strerror or str(error)) from error
    finally:
        shutil.rmtree(place, ignore_errors=True)


def _unwritable(folder: Path, why: str) -> FabricFLError:
    return FabricFLError(
        f"cannot write {folder}: {why}",
        code="FL-OUTPUT-FILE",
        remedy="Choose a new folder in a place that is writable and has free space. No partial files were left.",
    )
