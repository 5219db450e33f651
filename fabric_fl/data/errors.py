"""What goes wrong with a schema or a table. No message quotes a cell, because messages end up in logs."""

from __future__ import annotations

from dataclasses import dataclass, field

from fabric_fl.data.clarifications import Question
from fabric_fl.errors import FabricFLError

CELL, MORE_CELLS, MEANING, RANGE = "cell", "more cells", "meaning", "range"
"""Kinds of problems: a cell does not fit; more cells do not; which word means yes; many values are implausible."""


class SchemaError(FabricFLError):
    """The schema says something that cannot be."""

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

    def __init__(self, message: str, question: Question, remedy: str = "", column: str = "") -> None:
        super().__init__(message, remedy=remedy or f"{question.remedy}.")
        self.question = question
        self.column = column


@dataclass(frozen=True)
class Problem:
    """One thing that keeps a file from being read.

    Attributes:
        text: What it is and where. It quotes no cell, so that it may stand in a log.
        shown: What stands in the file there: for its owner's eyes alone.
        column: Whose cells these are, by its name in the schema; "" where it is no single column.
        row: Where the cell stands; 0 where it is no single one.
        question: The question whose answer solves it; None if only the file or the schema can be corrected.
        kind: `CELL`, `MORE_CELLS`, `MEANING` or `RANGE`; empty for any other problem.
        fault: What is wrong, without the place and the remedy, such as "is not a number".
        choices: The words whose meaning is open, or the units in which the values would be plausible.
    """

    text: str
    shown: str = field(default="", repr=False)
    column: str = field(default="", compare=False)
    row: int = field(default=0, compare=False)
    question: Question | None = field(default=None, compare=False)
    kind: str = field(default="", compare=False)
    fault: str = field(default="", compare=False)
    choices: tuple[str, ...] = field(default=(), compare=False, repr=False)

    @classmethod
    def in_cell(cls, row: int, column: str, cell: str, fault: str) -> Problem:
        """Return the problem that one cell does not fit."""
        return cls(f"row {row}, {column}: {fault}", cell, column, row, kind=CELL, fault=fault)

    @classmethod
    def asking(cls, question: Question, column: str = "") -> Problem:
        """Return the problem that a question is not answered yet."""
        return cls(question.sentence, column=column, question=question)

    def told(self, values: bool) -> str:
        """Return the sentence, with the file's own words where `values` is set."""
        return f"{self.text}: {self.shown}" if values and self.shown else self.text
