"""Draft a schema for the new-task form from a table that a user has chosen in the browser."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from fabric_fl.data.mapping.infer_schema import draft_schema, headers_of, inline_yaml


def drafted_columns(table: Path, target: str) -> dict[str, Any]:
    """Return a table file's headers and, if a target column is named, a proposed schema for the new-task form.

    The result's `ranges` lists the columns for which the user must still enter a minimum and a maximum. In each entry,
    `line` is the text with which that column's line starts in the schema's YAML, so that the page's script can find
    the line and insert the range. `around` is a rounded range around the column's values, as a hint.

    Raises:
        TableError: The file is not a table, or has no such column.
    """
    headers = headers_of(table)
    if not target:
        return {"headers": headers}
    schema = draft_schema(table, target)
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
    notes = [f"{note.rstrip('.')}." for note in schema.notes]
    return {"headers": headers, "schema": schema.to_yaml(), "ranges": ranges, "left_out": about, "notes": notes}
