"""Small tables and schemas, written in a test's own folder."""

import csv
from pathlib import Path

from fabric_fl.data import ReadingOptions, SchemaError, examine, read_table
from fabric_fl.data.schemafile import schema_of
from hlf.osutil.strictyaml import loads


def schema_with(*columns: str, more: str = ""):
    """Return a schema with these columns, each the inside of a YAML mapping, and the outcome `sick`."""
    lines = [f"- {{{column}}}" for column in (*columns, "name: sick, kind: yes-no")]
    return schema_of(loads("\n".join(["columns:", *lines, "target: sick", more]), "the schema", SchemaError))


def number(name: str, more: str = "", high: int = 1000) -> str:
    return f"name: {name}, kind: number, low: 0, high: {high}, {more}".rstrip(", ")


def with_outcome(header, rows):
    """Return a table with the column `sick` added, which alternates."""
    return [[*header, "sick"], *([*row, ("yes", "no")[index % 2]] for index, row in enumerate(rows))]


def write_csv(folder: Path, rows, encoding: str = "utf-8") -> Path:
    path = folder / "table.csv"
    with path.open("w", encoding=encoding, newline="") as file:
        csv.writer(file).writerows(rows)
    return path


def column_of(path, schema, name, **options):
    return [record[name] for record in read_table(path, schema, ReadingOptions(**options)).records()]


def open_questions(path, schema, **options):
    """Return by key the assumed answer of each open question; "" if the table is rejected until it is answered."""
    examined = examine(path, schema, ReadingOptions(**options))
    questions = [*(problem.question for problem in examined.problems), *examined.questions]
    return {question.key: question.assumed for question in questions if question is not None}
