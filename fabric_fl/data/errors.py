"""Errors in a schema or a table. No message quotes a cell, because messages end up in logs."""

from __future__ import annotations

from dataclasses import dataclass, field

from fabric_fl.data.clarifications import Clarification
from fabric_fl.errors import FabricFLError

CELL, MORE_CELLS, MEANING, RANGE = "cell", "more cells", "meaning", "range"
"""Kinds of problem: an invalid cell; further invalid cells; unclear words for yes and no; implausible values."""


class SchemaError(FabricFLError):
    """A schema is not valid."""

    code = "FL-DATA-SCHEMA"
    remedy = "Correct that line; `fabric-fl docs data` shows a complete schema."


class TableError(FabricFLError):
    """A table cannot be read as the schema says."""

    code = "FL-DATA-TABLE"
    remedy = "`fabric-fl data check FILE --schema SCHEMA` shows the details and the values, on your screen only."


class OpenQuestionError(TableError):
    """A table cannot be read until its owner has answered a question.

    Attributes:
        question: That question.
        column: The column that raised it; empty if it is about the whole file.
    """

    code = "FL-DATA-AMBIGUOUS"

    def __init__(self, message: str, question: Clarification, remedy: str = "", column: str = "") -> None:
        super().__init__(message, remedy=remedy or f"{question.remedy}.")
        self.question = question
        self.column = column


@dataclass(frozen=True)
class Problem:
    """One reason why a table cannot be read.

    Attributes:
        text: The problem and its position. It quotes no cell, so that it can be logged.
        shown: The file's content at that position, to be shown only to the table's owner.
        column: The column's name in the schema; "" if the problem is not in a single column.
        row: The cell's row number; 0 if the problem is not in a single cell.
        question: The question whose answer solves it; None if only the file or the schema can be corrected.
        kind: `CELL` for an invalid cell, `MORE_CELLS` for the count of further invalid cells, `MEANING` if it is not
            known which value means yes, `RANGE` for many implausible values; empty for any other problem.
        fault: What is wrong, without the place and the remedy, such as "is not a number".
        choices: For `MEANING`, the values to ask about. For `RANGE`, the units in which the values would be plausible.
    """

    text: str
    shown: str = field(default="", repr=False)
    column: str = field(default="", compare=False)
    row: int = field(default=0, compare=False)
    question: Clarification | None = field(default=None, compare=False)
    kind: str = field(default="", compare=False)
    fault: str = field(default="", compare=False)
    choices: tuple[str, ...] = field(default=(), compare=False, repr=False)

    @classmethod
    def in_cell(cls, row: int, column: str, cell: str, fault: str) -> Problem:
        """Build the `Problem` for one invalid cell of a table, from its row, column, content and fault."""
        return cls(f"row {row}, {column}: {fault}", cell, column, row, kind=CELL, fault=fault)

    @classmethod
    def asking(cls, question: Clarification, column: str = "") -> Problem:
        """Build a `Problem` that blocks reading a table until its owner answers `question`."""
        return cls(question.sentence, column=column, question=question)

    def describe(self, values: bool) -> str:
        """Return the problem's message; if `values` is true, append the offending text from the file."""
        return f"{self.text}: {self.shown}" if values and self.shown else self.text
