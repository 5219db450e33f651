"""The problems, questions, warnings and notes that are collected while a table is read."""

from __future__ import annotations

from dataclasses import dataclass, field

from fabric_fl.data.clarifications import Clarification
from fabric_fl.data.errors import Problem


@dataclass
class TableFindings:
    """The messages for a table's owner that have been collected so far.

    Attributes:
        problems: Errors that prevent the table from being used.
        questions: Open questions with an assumed answer, which do not stop a program.
        doubts: Warnings about values that may be wrong.
        notes: Notes on how the table was read.
        unfit: Numbers of the rows with an invalid cell, if the other rows can still be used.
        rounded_away: The doubts about columns of which rounding leaves nothing to learn from.
    """

    problems: list[Problem] = field(default_factory=list)
    questions: list[Clarification] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    unfit: set[int] = field(default_factory=set)
    rounded_away: list[str] = field(default_factory=list)

    def ask(self, question: Clarification | None, column: str = "") -> None:
        """Record a question for the table's owner, once. If it has no default answer, it becomes a blocking problem."""
        if question is None or question in (*self.questions, *(problem.question for problem in self.problems)):
            return
        if question.assumed:
            self.questions.append(question)
        else:
            self.problems.append(Problem.asking(question, column))
