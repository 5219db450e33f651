"""Draft a schema from the first rows of a table that a user has chosen in the browser, without storing the table."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from fabric_fl._util.text import format_bytes
from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.workbook import is_workbook
from fabric_fl.data.mapping.infer_schema import draft_schema, headers_of, inline_yaml

MAX_BYTES = 900_000
"""The number of bytes of a file that the page's script sends. A longer text file is truncated."""
_ONLY_THE_TOP = (
    f"This form has read only the first {format_bytes(MAX_BYTES)}. `fabric-fl task draft --help` shows how to "
    "draft from all rows, which a sorted table needs."
)


def drafted_columns(content: bytes, target: str) -> dict[str, Any]:
    """Return a table file's headers and, if a target column is named, a proposed schema for the new-task form.

    The result's `ranges` lists the columns for which the user must still enter a minimum and a maximum. In each entry,
    `line` is the text with which that column's line starts in the schema's YAML, so that the page's script can find
    the line and insert the range. `around` is a rounded range around the column's values, as a hint.

    Raises:
        TableError: The content is not a table, or has no such column.
    """
    notes = []
    if len(content) >= MAX_BYTES and not is_workbook(content[:8]):
        content = content[: content.rfind(b"\n") + 1]  # without the row that was cut
        notes.append(_ONLY_THE_TOP)
    with _temporary_path_for(content) as table:
        try:
            headers = headers_of(table)
            if not target:
                return {"headers": headers}
            schema = draft_schema(table, target)
        except TableError as error:
            message = error.message.replace(table.name, "the file")
            raise TableError(message, code=error.code, remedy=" ".join([*notes, error.remedy])) from error
    about = [f"{header}: {why}" for header, why in schema.left_out.items()]
    ranges = [
        {
            "line": f"- {inline_yaml({'name': column['name']}).removesuffix('}')},",
            "name": column["name"],
            "unit": column.get("unit", ""),
            "around": schema.around.get(column["name"], ("", "")),
        }
        for column in schema.columns
        if column["name"] in schema.questions
    ]
    drafted = {"schema": schema.to_yaml(), "ranges": ranges, "left_out": about, "notes": [*notes, *schema.notes]}
    return {"headers": headers, **drafted}


@contextmanager
def _temporary_path_for(content: bytes) -> Iterator[Path]:
    """Yield a path from which these bytes can be read: a file in memory if Python offers one, else a private file."""
    if not hasattr(os, "memfd_create"):
        with tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder:
            path = Path(folder, "table")
            path.write_bytes(content)
            yield path
        return
    with os.fdopen(os.memfd_create("table"), "wb") as file:
        file.write(content)
        file.flush()
        yield Path(f"/proc/self/fd/{file.fileno()}")
