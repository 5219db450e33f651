"""Report each parsed column's invalid cells, implausible values and unknown words to the table's owner."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from fabric_fl.data.errors import MORE_CELLS, RANGE, Problem
from fabric_fl.data.formats.source import CellLayout
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.parsing.booleans import Meanings
from fabric_fl.data.parsing.categories import OTHER
from fabric_fl.data.parsing.column_parser import MAX_TRACKED_MISFITS, NOTHING, ColumnCandidate, ColumnParser
from fabric_fl.data.parsing.units import offered_units
from fabric_fl.data.read_report import TableFindings
from fabric_fl.data.schema import Category, Number, Schema
from fabric_fl.data.schemafile import units_of
from fabric_fl.data.values import Integers, missing_in
from fabric_fl.data.words import folded

_MAX_IMPLAUSIBLE_SHARE = 0.05  # Up to this share of a column's numbers may be implausible; they count as missing.


@dataclass(frozen=True)
class ColumnReport:
    """Adds the messages about a table's columns to `findings`, once all rows are parsed.

    The `problems` in `findings` stop the table from being used. Its `doubts` are warnings, and its `notes` only inform.

    Attributes:
        places: The row number of each record.
        each_by_itself: Whether an invalid cell only marks its own record as `unfit`, as in records for prediction.
    """

    schema: Schema
    options: ReadingOptions
    layout: CellLayout
    places: npt.NDArray[np.int64]
    findings: TableFindings
    each_by_itself: bool

    def final_values(self, parser: ColumnParser, reading: str) -> Integers:
        """Return a column's values under the chosen decimal mark or date order, and report their problems."""
        findings = self.findings
        values, has_question = parser.candidates[reading].parts.whole(), False
        about_encoding = parser.encoding_problem(values, self.places)
        is_garbled = about_encoding is not None or bool(parser.garbled_words())
        if (meanings := parser.meanings(self.options.missing)) is not None:
            has_question = self._ask_meaning(parser, meanings, values)
            values = meanings.settle(values)
            findings.notes += filter(None, [None if is_garbled else meanings.note()])
        problems = len(findings.problems)
        findings.problems += filter(None, [about_encoding])
        if is_garbled or not has_question:  # Otherwise, a question replaces the messages about single cells.
            self._report_column_problems(parser, reading)
        can_check_distribution = (
            len(findings.problems) == problems and not self.each_by_itself and not self.schema.is_for_prediction
        )
        for question in parser.questions(reading, values if can_check_distribution else None):
            findings.ask(question, parser.column.name)
        findings.doubts += filter(None, [parser.doubt(values) if can_check_distribution else None])
        findings.doubts += filter(None, [parser.formats.doubt() if parser.formats else None])
        self._require_calculated(parser, values)
        return values

    def _ask_meaning(self, parser: ColumnParser, meanings: Meanings, values: Integers) -> bool:
        """Record a question to the table's owner about which unrecognised values of a yes-no column mean yes or no.

        Return whether that question was recorded. Also report if the owner seems to have declared the column's word for
        yes, or its word for no, to be a missing value by mistake (with the option `--missing`).
        """
        if left_out := meanings.missing_answer_question():
            if parser.column.name == self.schema.target:
                self.findings.problems.append(left_out)
            else:
                self.findings.doubts.append(left_out.text)
        question = meanings.question()
        others = np.flatnonzero(values == OTHER)  # The cells whose word the owner's answers have not explained.
        if question is None or (self.each_by_itself and parser.candidates[NOTHING].misfits == 1):
            return False  # The words are known, or the only unknown one is a typo.
        if self.each_by_itself and len(others) == 1:
            row = int(self.places[others[0]])
            self.findings.unfit.add(row)
            self.findings.doubts.append(f"row {row}, {question.text}")
        else:
            self.findings.problems.append(question)
        return True

    def _require_calculated(self, parser: ColumnParser, values: Integers) -> None:
        """Report a column with formulas that have no result, because no spreadsheet has calculated them yet."""
        positions = set(parser.place.positions.values()) if parser.place is not None else set()
        if positions & self.layout.uncalculated and ((values == missing_in(values)) | (values == 0)).any():
            text = f"{parser.column.name}: has formulas that have not been calculated yet"
            self.findings.problems.append(Problem(f"{text}; open the file in a spreadsheet and save it"))

    def _ineffective_option_warnings(
        self, parser: ColumnParser, column: Number, candidate: ColumnCandidate
    ) -> Iterator[str]:
        unit = self.options.units.get(column.name)
        if parser.named is not None and unit not in (None, parser.named):
            option = f"--unit {column.name}={unit}"
            yield f"{column.name}: the file says that these are {parser.named}; {option} has no effect"
        low, high = column.bounds
        for word in self.options.missing:
            code = parser.numbers.exact(folded(word), ".") if parser.numbers is not None else None
            if code is not None and low <= code <= high and any((part == code).any() for part in candidate.parts):
                option = shlex.join(("--answer", f"{column.name}:{word}=missing"))
                yield f"{column.name}: {word} is plausible, and stays a value; to count it as missing, use {option}"

    def _report_column_problems(self, parser: ColumnParser, reading: str) -> None:
        """Report a column's invalid cells, implausible values, missing values and rounding loss to its owner."""
        column, candidate, doubts = parser.column, parser.candidates[reading], self.findings.doubts
        misfits, more = list[Problem](), candidate.misfits
        garbled = parser.garbled_words()
        for problem in (parser.misfit(row, cell, reading) for row, cell in candidate.quoted):
            if problem.shown in garbled and any(problem.shown == other.shown for other in misfits):
                continue  # Its advice is long, and holds for all cells with that word.
            if problem.question is None or all(problem.question != other.question for other in misfits):
                misfits.append(problem)
                more -= 1
        if more:
            misfits.append(Problem(f"{column.name}: {more} more such cells", column=column.name, kind=MORE_CELLS))
        # If most cells are invalid, the column itself is probably wrong, so even a table for prediction is rejected.
        if self.each_by_itself and candidate.misfits <= min(candidate.given + candidate.outside, MAX_TRACKED_MISFITS):
            self.findings.unfit.update(number for rows in candidate.unfit_rows for number in rows.tolist())
            doubts += [problem.text for problem in misfits]
        else:
            self.findings.problems += misfits
        if (
            parser.place is not None
            and not candidate.given
            and not candidate.misfits
            and not candidate.outside
            and candidate.parts
        ):
            doubts.append(f"{column.name}: no record has a value")
        if isinstance(column, Category) and parser.place is not None and column.name != self.schema.target:
            lacking = len(candidate.parts) - candidate.given - candidate.misfits
            if lacking and candidate.given:
                effect = (
                    "" if column.flagged else "; a network uses them, but a regression on this column excludes them"
                )
                self.findings.notes.append(f"{column.name}: {lacking} records have no value{effect}")
        if not isinstance(column, Number):
            return
        if parser.numbers is not None and parser.numbers.has_flags:
            self.findings.notes.append(
                f"{column.name}: the flags for high and low values, such as H and L, are ignored"
            )
        if loss := candidate.rounded.loss(column, candidate.parts):
            doubts.append(loss.text)
            self.findings.rounded_away += [loss.text] if loss.is_total else []
        doubts += self._ineffective_option_warnings(parser, column, candidate)
        if candidate.outside:
            self._report_implausible(parser, column, candidate)

    def _report_implausible(self, parser: ColumnParser, column: Number, candidate: ColumnCandidate) -> None:
        """Report numbers outside a column's range: a few count as missing, and more suggest another unit."""
        count = candidate.outside + candidate.given
        within = f"not within {column.low} to {column.high}{f' {column.unit}' if column.unit else ''}"
        where = ", ".join(map(str, candidate.far)) + (", …" if candidate.outside > len(candidate.far) else "")
        fitting = [unit for unit in offered_units(column) if parser.numbers is not None and parser.numbers.fits(unit)]
        # The unit is not in doubt if the file or its owner names it, or if none of the schema's units would fit.
        is_clear = (
            {*fitting}.isdisjoint(units_of(column)) or parser.named is not None or column.name in self.options.units
        )
        if candidate.outside <= count * _MAX_IMPLAUSIBLE_SHARE or (
            self.each_by_itself and is_clear and candidate.outside <= candidate.given
        ):
            self.findings.doubts.append(
                f"{column.name}: {candidate.outside} of {count} values are {within} and count as missing (rows {where})"
            )
            return
        remedy = "correct the unit in the file" if parser.named else f"--unit {column.name}={' or '.join(fitting[:1])}"
        hint = f"; as {' or '.join(fitting)} they would be: {remedy}" if fitting else ""
        which = f" (rows {where})" if candidate.given else ""
        fault = f"{candidate.outside} of {count} values are {within}{which}"
        units = () if parser.named else tuple(fitting)
        self.findings.problems.append(
            Problem(f"{column.name}: {fault}{hint}", column=column.name, kind=RANGE, fault=fault, choices=units)
        )
