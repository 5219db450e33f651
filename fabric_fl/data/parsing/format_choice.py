"""Choose a table's decimal mark and date order: the ones under which most cells fit, or else ask its owner."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fabric_fl.data.clarifications import Clarification
from fabric_fl.data.errors import OpenQuestionError, TableError
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.parsing.column_parser import DATES, DECIMAL, READINGS, ColumnCandidate, ColumnParser
from fabric_fl.data.parsing.dates import ORDERS, YEAR_FIRST
from fabric_fl.data.parsing.numbers import MARKS
from fabric_fl.data.read_report import TableFindings

_MAX_EXTRA_MISFITS = 100  # A candidate format is dropped once it has this many more invalid cells than the best one.
_ANSWERS = {
    DECIMAL: {",": "a comma, as in 1,5", ".": "a point, as in 1.5"},
    DATES: {"day-first": "the day: 03/04 is in April", "month-first": "the month: 03/04 is in March"},
}


class FormatChoice:
    """Narrows down a table's decimal mark and date order while `parsers` read its rows under each candidate.

    `possible` lists the remaining candidates for each question, `DECIMAL` or `DATES`. A parser's `open` names the
    question that affects its column. The reader calls `drop_worse` after each block of rows, and `settle` at the end.

    In a text file, a column keeps its own decimal mark if some of its cells need that mark, and none is ambiguous.
    But if that would leave another column's mark in doubt, all columns get the file's.
    """

    def __init__(self, parsers: Sequence[ColumnParser], options: ReadingOptions, *, is_text: bool) -> None:
        self._parsers = parsers
        self._allows_own_marks = is_text
        self._decimal = options.decimal
        self.possible = dict(READINGS)
        for answer, question in ((options.decimal, DECIMAL), (options.dates, DATES)):
            if answer is not None:
                self.possible[question] = (answer,)

    def readings(self, parser: ColumnParser) -> tuple[str, ...]:
        """Return the formats to try for a column: the file's, and a decimal mark that may still be the column's own."""
        possible = self.possible[parser.open]
        if not self._allows_own_marks:
            return possible
        return (*possible, *sorted(parser.sufficient_marks.difference(possible)))

    def chosen(self, parser: ColumnParser) -> str:
        """Return a column's format, after `settle`."""
        return self._own_mark(parser) or self.possible[parser.open][0]

    def _own_mark(self, parser: ColumnParser) -> str | None:
        """Return the decimal mark that a column's cells require, if both marks are still tried for it."""
        if parser.open != DECIMAL or not self._allows_own_marks or len(self.readings(parser)) < 2:
            return None
        best, other = sorted(MARKS, key=lambda mark: parser.candidates[mark].misfits)
        is_better = parser.candidates[best].misfits < parser.candidates[other].misfits
        return best if is_better and best in parser.sufficient_marks else None

    def settle(self, findings: TableFindings) -> None:
        """Choose the file's formats, which are then first in each list of `possible`; raise if that is ambiguous."""
        self.drop_worse(1)
        self._settle_year_first(findings)
        if self._own_marks_leave_doubt():
            self._allows_own_marks = False
        self._reject_ambiguous_format()

    def drop_worse(self, lead: int = _MAX_EXTRA_MISFITS) -> None:
        """Stop trying each decimal mark or date order that fits the file clearly worse than the best one.

        Clearly worse means that at least `lead` more cells are invalid or implausible when parsed with it.
        """
        for question, answers in self.possible.items():
            if len(answers) == 1:
                continue
            parsers = [parser for parser in self._parsers if parser.open == question]
            misfits = {answer: sum(parser.candidates[answer].unfit for parser in parsers) for answer in answers}
            least = min(misfits.values())
            self.possible[question] = tuple(answer for answer in answers if misfits[answer] < least + lead)
            for parser in parsers:
                for given_up in parser.candidates.keys() - set(self.readings(parser)):
                    del parser.candidates[given_up]

    def _settle_year_first(self, findings: TableFindings) -> None:
        """Choose the order for dates like 24-01-30, preferring year-last if it fits as well as year-first.

        If the two orders give different values in a column, record a question to the table's owner.
        """
        first, *others = self.possible[DATES]
        if YEAR_FIRST not in others:
            return
        self.possible[DATES] = (first, *others[:-1])
        for parser in (parser for parser in self._parsers if parser.open == DATES):
            if not _have_equal_values(parser.candidates[first], parser.candidates.pop(YEAR_FIRST)):
                name = parser.column.name
                text = f"{name}: the years have two digits, and could also come first. How is 24-01-30 meant?"
                choices = {first: "the year is last", YEAR_FIRST: "the year is first"}
                findings.ask(Clarification(text, "", choices, DATES, first))

    def _reject_ambiguous_format(self) -> None:
        """Raise an error if two decimal marks or date orders both fit the file and give different values."""
        for question, answers in self.possible.items():
            parsers = [parser for parser in self._parsers if parser.open == question and not self._own_mark(parser)]
            for parser in parsers:
                if len(answers) == 1:
                    candidate = parser.candidates[answers[0]]
                    if candidate.unclear and self._is_decimal_mark_unproven(parser, answers[0]):
                        raise _ambiguity_error(parser.column.name, question, candidate.unclear[0])
                    continue
                first, second = (parser.candidates[answer] for answer in answers)
                if _have_equal_values(first, second):
                    continue
                if all(
                    sum(each.candidates[answer].misfits for each in self._parsers if answer in each.candidates)
                    for answer in answers
                ):
                    continue  # Both formats leave invalid cells, which are reported instead.
                raise _ambiguity_error(parser.column.name, question)

    def _own_marks_leave_doubt(self) -> bool:
        """Return whether columns have different decimal marks, and nothing explains a cell such as 1,234."""
        mark = self.possible[DECIMAL][0]
        return any(self._own_mark(parser) not in (None, mark) for parser in self._parsers) and any(
            parser.has_ambiguous_cell and self._is_decimal_mark_unproven(parser, mark) for parser in self._parsers
        )

    def _is_decimal_mark_unproven(self, parser: ColumnParser, mark: str) -> bool:
        """Return whether neither the owner nor another cell of the column says what its decimal mark is."""
        return self._decimal is None and parser.numbers is not None and mark not in parser.numbers.proven


def _ambiguity_error(column: str, question: str, row: int = 0) -> TableError:
    where = f"row {row}, {column}" if row else column
    open_, answers = {
        DECIMAL: ("is the decimal mark a point or a comma?", "point or comma"),
        DATES: ("is the day or the month first?", " or ".join(ORDERS)),
    }[question]
    remedy = f"Say which: --{question} {answers}."
    open_question = Clarification(f"{where}: {open_}", "", _ANSWERS[question], question)
    return OpenQuestionError(f"{where}: {open_} Both are plausible", open_question, remedy, column)


def _have_equal_values(one: ColumnCandidate, other: ColumnCandidate) -> bool:
    return all(a is b or np.array_equal(a, b) for a, b in zip(one.parts, other.parts, strict=True))
