"""What reading a table has to tell its owner."""

from __future__ import annotations

from dataclasses import dataclass, field

from fabric_fl.data.clarifications import Question
from fabric_fl.data.errors import Problem


@dataclass
class Findings:
    """What was found so far.

    Attributes:
        problems: What keeps the table from being used.
        questions: What is open, but does not stop a program.
        doubts: What may be wrong with the values.
        notes: How the table was read.
    """

    problems: list[Problem] = field(default_factory=list)
    questions: list[Question] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    def ask(self, question: Question | None, column: str = "") -> None:
        """Add a question once. Without an assumed answer, it is a problem of this column."""
        if question is None or question in (*self.questions, *(problem.question for problem in self.problems)):
            return
        if question.assumed:
            self.questions.append(question)
        else:
            self.problems.append(Problem.asking(question, column))
