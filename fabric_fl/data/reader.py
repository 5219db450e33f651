"""The table reader: parse a file, DataFrame or cursor into the columns of a schema.

Of all ways to read a file, the reader chooses the one under which most cells fit the schema. If two ways are equally
good and give different values, it does not guess, but asks a `Clarification`. The table's owner answers with an option
such as `--decimal comma`, and the file is read again with these `ReadingOptions`.
"""

from __future__ import annotations

import shlex
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain, compress, islice
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.data.clarifications import ALL_SHEETS, QUOTED_ROWS, ZONE, Clarification, meanings_of
from fabric_fl.data.errors import OpenQuestionError, Problem, TableError
from fabric_fl.data.formats.column_buffer import new_buffer
from fabric_fl.data.formats.delimited import text_layouts
from fabric_fl.data.formats.parquet import is_parquet, parquet_layout
from fabric_fl.data.formats.sheets import joined_sheets, marked_rows_question, sheet_question
from fabric_fl.data.formats.sniff import refuse_other_kinds
from fabric_fl.data.formats.source import HEAD_ROWS, CellLayout, Row, RowBlock, TypedCells, frame_layout
from fabric_fl.data.formats.workbook import is_workbook, sheet_layouts
from fabric_fl.data.options import ReadingOptions, mapping_targets
from fabric_fl.data.packed import is_folder, open_table
from fabric_fl.data.parsing.categories import words_of
from fabric_fl.data.parsing.column_parser import DATES, DECIMAL, READINGS, ColumnParser
from fabric_fl.data.parsing.format_choice import FormatChoice
from fabric_fl.data.parsing.header import Header, HeaderFinder, distinct_names, header_variants, units_row, with_units
from fabric_fl.data.parsing.numbers import is_number
from fabric_fl.data.parsing.qualifiers import Qualifiers
from fabric_fl.data.parsing.row_blocks import Numbers, RowSplitter
from fabric_fl.data.parsing.units import conversions, without_currency
from fabric_fl.data.quality.column_report import ColumnReport
from fabric_fl.data.quality.constant_outcome import constant_outcome_question
from fabric_fl.data.quality.row_account import TOTALS, RowAccount
from fabric_fl.data.quality.row_grain import RowGrain
from fabric_fl.data.quality.total_rows import Totals
from fabric_fl.data.read_report import TableFindings
from fabric_fl.data.schema import Category, Number, Schema, YesNo
from fabric_fl.data.table import Table
from fabric_fl.data.values import Block, Mask
from fabric_fl.data.words import heading, word_of
from fl_device.rows import HEADERS, classify_row
from fl_device.textfile import GUESSED

_MAX_LISTED_HEADERS = 20
_SPARSE_ROW_DIVISOR = 2  # A row is checked for being a note or total if half of its cells or more are empty or invalid.


@dataclass(frozen=True)
class Examination:
    """The result of reading a table, with everything that is wrong with it.

    Attributes:
        table: The records that could be read; None if the columns were not found.
        problems: Errors that prevent the table from being used.
        notes: Notes and warnings for the table's owner, whether it could be read or not.
        unfit: Numbers of the rows with an invalid cell, if the other rows can still be used.
        questions: Questions for the owner to answer before the table is used. A program that cannot ask the owner reads
            the table anyway.
    """

    table: Table | None
    problems: tuple[Problem, ...]
    notes: tuple[str, ...] = ()
    unfit: tuple[int, ...] = ()
    questions: tuple[Clarification, ...] = ()


def read_table(data: Any, schema: Schema, options: ReadingOptions | None = None, folder: Path | None = None) -> Table:
    """Read a file, a packed folder, a DataFrame, or a database cursor after its query.

    Args:
        data: The table.
        schema: The columns to read.
        options: Reading options that resolve ambiguities in the table.
        folder: A folder for the table's values, so that it may have any size; None to read it into memory.

    Raises:
        TableError: The table does not fit the schema. The message says where, and quotes no value.
    """
    return _table_or_raise(examine(data, schema, options, folder))


def read_new_records(data: Any, schema: Schema, options: ReadingOptions | None = None) -> tuple[Table, Mask]:
    """Read a table of records to predict for. An invalid cell affects only its own record, not the whole table.

    Returns:
        The table, and a mask of its records with an invalid cell. The table's warnings (`doubts`) name these cells.

    Raises:
        TableError: A column is missing, or more than half of its cells are invalid.
    """
    examined = examine(data, schema, options, each_by_itself=True)
    table = _table_or_raise(examined)
    return table, np.isin(table.rows, examined.unfit)


def _table_or_raise(examined: Examination) -> Table:
    if examined.table is None or examined.problems:
        more = f"; and {len(examined.problems) - 3} more" if len(examined.problems) > 3 else ""
        guess = "".join(f"; {note}" for note in examined.notes if note.startswith(GUESSED))  # It may be the cause.
        raise TableError("; ".join(problem.text for problem in examined.problems[:3]) + more + guess)
    return examined.table


def examine(
    data: Any,
    schema: Schema,
    options: ReadingOptions | None = None,
    folder: Path | None = None,
    *,
    each_by_itself: bool = False,
) -> Examination:
    """Read a table as `read_table` does, but return all its problems instead of raising the first ones.

    Args:
        data: The table.
        schema: The columns to read.
        options: Reading options that resolve ambiguities in the table.
        folder: A folder for the table's values, so that it may have any size; None to read it into memory.
        each_by_itself: Whether an invalid cell affects only its own record, as in records for prediction.

    Raises:
        TableError: The data is not a table, is too large, or is ambiguous.
    """
    chosen = options or ReadingOptions()
    _check_options(schema, chosen)
    if is_folder(data):
        return Examination(open_table(Path(data), schema), ())
    finder = HeaderFinder(schema, chosen)
    layouts = layouts_of(data, chosen, any_size=folder is not None)
    layout, number, header, sheets = _find_best_header(layouts, finder, len(schema.file_columns))
    missing = [
        column.name
        for column in schema.file_columns
        if column.name not in header.places
        and column.name not in chosen.absent
        and not (column is schema.group and schema.is_for_prediction)
    ]
    problems = [
        *(_missing_column_problem(name, layout, number, finder) for name in missing),
        *(Problem(duplicate_header_message(name, options)) for name, options in header.twice.items()),
    ]
    if problems:
        return Examination(None, tuple(problems), layout.notes)
    reading = _RowReader(schema, chosen, layout, number, header, folder, each_by_itself=each_by_itself)
    return reading.run(sheet_question(sheets, layout.sheet) if len(sheets) > 1 else None)


def duplicate_header_message(name: str, options: Sequence[str]) -> str:
    """Return the message for a column that several headers match, with the `--column` option that chooses each."""
    ways = " or ".join(shlex.join(("--column", option)) for option in options)
    return f"{len(options)} headers stand for {name}; name the right one: {ways}"


def with_earlier_options(
    data: Any, schema: Schema, reading: ReadingOptions | None, usual: ReadingOptions | None
) -> ReadingOptions:
    """Return the options for reading a table, with gaps filled from the options that its owner gave for earlier tables.

    Args:
        data: The table.
        schema: The columns to read.
        reading: The options for this table, which take precedence.
        usual: The options for earlier tables. Those about headers that this table lacks, or about columns outside
            `schema`, are ignored.

    Raises:
        TableError: The data is not a table, or is too large.
    """
    chosen = reading or ReadingOptions()
    if usual is None:
        return chosen
    headers = {
        heading(name)
        for layout in layouts_of(data, chosen)
        for row in layout.head
        for name in (*distinct_names(row), *row)
        if isinstance(name, str)
    }
    known = {column.name for column in schema.columns}
    columns = {
        header: column
        for header, column in usual.columns.items()
        if heading(header) in headers
        and all(each.removesuffix(".since").removesuffix(".until") in known for each in mapping_targets(column))
    }
    return replace(
        chosen,
        columns=columns | dict(chosen.columns),
        units={column: unit for column, unit in usual.units.items() if column in known} | dict(chosen.units),
        absent=(*chosen.absent, *(column for column in usual.absent if column in known)),
        missing=(*chosen.missing, *usual.missing),
        levels={column: words for column, words in usual.levels.items() if column in known} | dict(chosen.levels),
        yes={column: words for column, words in usual.yes.items() if column in known} | dict(chosen.yes),
        no={column: words for column, words in usual.no.items() if column in known} | dict(chosen.no),
        answers=usual.answers_about_cells | dict(chosen.answers),
    )


def unread_headers(data: Any, schema: Schema, options: ReadingOptions | None = None) -> list[str]:
    """Return the headers of a table's columns that the schema does not use.

    Raises:
        TableError: The data is not a table, is too large, or is ambiguous.
    """
    if is_folder(data):
        return []
    chosen = options or ReadingOptions()
    layout, number, header, _ = _find_best_header(
        layouts_of(data, chosen), HeaderFinder(schema, chosen), len(schema.file_columns)
    )
    return [" ".join(str(layout.head[number][position]).split()) for position in header.unused]


def find_header(data: Any, schema: Schema, options: ReadingOptions) -> tuple[CellLayout, int]:
    """Return how a file is split into cells (its `CellLayout`), and the index of its header row.

    Raises:
        TableError: The data is not a table, is too large, or is ambiguous.
    """
    return _find_best_header(layouts_of(data, options), HeaderFinder(schema, options), len(schema.file_columns))[:2]


def numbered_rows(
    data: Any, schema: Schema, options: ReadingOptions | None = None
) -> tuple[CellLayout, Row, Iterator[tuple[int, Row]]]:
    """Return how a file is split into cells (its `CellLayout`), its header row, and the numbered rows below that.

    Raises:
        TableError: The data is not a table, is too large, or is ambiguous.
    """
    layout, number = find_header(data, schema, options or ReadingOptions())
    width = len(layout.head[number])
    rows = enumerate(islice(layout.rows(), number + 1, None), layout.first + number + 1)
    fitted = ((place, [*map(without_currency, row[:width]), *[""] * (width - len(row))]) for place, row in rows)
    return layout, layout.head[number], fitted


def layouts_of(data: Any, options: ReadingOptions, *, any_size: bool = False) -> list[CellLayout]:
    """Return each plausible way (`CellLayout`) to read a file, a DataFrame or a cursor as rows of cells.

    They differ in the separator of a text file, the sheet of a workbook, or the rows that form the header.

    Args:
        data: The table.
        options: Reading options that resolve ambiguities in the table.
        any_size: Whether a text or Parquet file may exceed the size limit for reading into memory.

    Raises:
        TableError: The data is not a table.
    """
    if not isinstance(data, str | Path):
        layout = data if isinstance(data, CellLayout) else frame_layout(data)
        if layout is None:
            raise TableError(f"a {type(data).__name__} is not a table", remedy="Give a file, a DataFrame or a cursor.")
        return [layout]
    path = Path(data)
    try:
        if not stat.S_ISREG(path.stat().st_mode):
            raise TableError(f"{path} is not a file", code="FL-DATA-FILE", remedy="Name a file.")
        refuse_other_kinds(path)
        with path.open("rb") as file:
            start = file.read(8)
    except OSError as error:
        raise TableError(
            f"{path} cannot be read: {error.strerror}", code="FL-DATA-FILE", remedy="Name a file."
        ) from None
    if is_parquet(start):
        return [parquet_layout(path, any_size=any_size)]
    if is_workbook(start):
        excluded = [key for key, answer in options.answers.items() if answer == "exclude"]
        layouts = sheet_layouts(path, options.sheet, excluded=excluded)
    else:
        by_line = options.answers.get(QUOTED_ROWS) == "rows"
        layouts = text_layouts(path, options.encoding, any_size=any_size, by_line=by_line)
    layouts = [variant for layout in layouts for variant in header_variants(layout)]
    if is_workbook(start) and (options.sheet == ALL_SHEETS or "/" in (options.sheet or "")):
        return [joined_sheets(layouts, is_chosen=options.sheet != ALL_SHEETS)]
    return layouts


def _check_options(schema: Schema, options: ReadingOptions) -> None:
    """Reject reading options that name unknown columns, do not suit a column's kind, or contradict each other."""
    columns = {column.name: column for column in schema.file_columns}
    for name in (*options.units, *options.absent, *options.yes, *options.no, *options.levels):
        if name not in columns and not schema.leaves_out(name):
            raise _option_error(f"the schema has no column {name!r}", f"Name one of {', '.join(columns)}.")
    for name in (*options.yes, *options.no):
        column = columns.get(name)
        if column is not None and not isinstance(column, YesNo):
            others = ", ".join(other.name for other in columns.values() if isinstance(other, YesNo))
            raise _option_error(
                f"{name} is not a yes-no column", f"Name one of {others}." if others else "The schema has none."
            )
        if common := {*options.words(options.yes, name)} & {*options.words(options.no, name)}:
            raise _option_error(f"{name}: {common.pop()} cannot mean yes and no", "Leave one of them out.")
    for name, meant in options.levels.items():
        column = columns.get(name)
        levels = column.answers if isinstance(column, Category) else ()
        if column is not None and (unknown := [level for level in meant.values() if level not in levels]):
            remedy = f"Name one of {', '.join(levels)}." if levels else "Only categories have levels."
            raise _option_error(f"{name} has no level {unknown[0]!r}", remedy)
    for name, unit in options.units.items():
        if name not in columns:
            continue
        of_unit = columns[name]
        known = [*conversions(of_unit)] if isinstance(of_unit, Number) else []
        if unit not in known:
            raise _option_error(
                f"{name} has no unit {unit!r}", f"Name one of {', '.join(known) or 'its units: it has none'}."
            )
    for answer, readings in ((options.decimal, READINGS[DECIMAL]), (options.dates, READINGS[DATES])):
        if answer is not None and answer not in readings:
            raise _option_error(f"{answer!r} is not one of the answers", f"Choose {' or '.join(readings)}.")
    for key, answer in options.answers.items():
        if not (answers := meanings_of(key)):
            raise _option_error(f"no question is called {key!r}", "Copy the option that is printed with the question.")
        if answer not in answers:
            choices = "a time zone, such as Europe/Berlin" if key.endswith(f":{ZONE}") else " or ".join(answers)
            raise _option_error(f"{answer!r} is not an answer to {key}", f"Choose {choices}.")


def _option_error(message: str, remedy: str) -> TableError:
    return TableError(message, code="FL-DATA-OPTION", remedy=remedy)


def _find_best_header(
    layouts: Sequence[CellLayout], finder: HeaderFinder, wanted: int
) -> tuple[CellLayout, int, Header, list[str]]:
    """Find the way to split a file, and the header row in it, that match the most columns of the schema.

    Return the layout, the row's index, the matched header, and the names of all sheets that match equally well.
    """
    candidates = []
    for layout in layouts:
        head = layout.head[:1] if layout.explicit else layout.head
        headers = [(number, finder.read(row)) for number, row in enumerate(head)]
        if headers:
            number, header = max(headers, key=lambda pair: len(pair[1].places))
            candidates.append((layout, number, header))
    most = max((len(header.places) for _, _, header in candidates), default=0)
    best = [candidate for candidate in candidates if len(candidate[2].places) == most]
    # Spaces count as the separator only if no other separator works.
    best = [candidate for candidate in best if not candidate[0].exact] or best
    if not most:
        raise TableError(
            f"none of the first {HEAD_ROWS} rows names a column of the schema"
            + "".join(f"; {note}" for layout in layouts[:1] for note in layout.notes),
            code="FL-DATA-HEADER",
            remedy="Keep the row with the columns' names; --column HEADER=COLUMN says what a name stands for.",
        )
    sheets = list(dict.fromkeys(layout.sheet for layout, _, _ in best if layout.sheet))
    if len(sheets) > 1 and most == wanted:
        raise OpenQuestionError(f"{len(sheets)} sheets have these columns", sheet_question(sheets))
    return *max(best, key=lambda candidate: len(candidate[0].head[candidate[1]])), sheets


def _missing_column_problem(name: str, layout: CellLayout, number: int, finder: HeaderFinder) -> Problem:
    row = layout.head[number]
    with_unread = [*row, *layout.unread]
    if layout.unread and (place := finder.read(with_unread).places.get(name)) is not None:
        causes = (layout.unread[str(with_unread[at])] for at in place.positions.values() if at >= len(row))
        return Problem(f"{name}: {'; '.join(causes)}. Export it as numbers, dates or text")
    unused = ", ".join(str(row[position]) for position in finder.read(row).unused[:_MAX_LISTED_HEADERS])
    return Problem(f"no column for {name}", f"unused headers: {unused}" if unused else "")


class _RowReader:
    """Parse the rows below a header, a block at a time, and keep those that are records."""

    def __init__(
        self,
        schema: Schema,
        options: ReadingOptions,
        layout: CellLayout,
        number: int,
        header: Header,
        folder: Path | None,
        *,
        each_by_itself: bool,
    ) -> None:
        self._schema, self._options, self._layout, self._each_by_itself = schema, options, layout, each_by_itself
        self._header_row, self._places = layout.head[number], header.places
        self._finder = HeaderFinder(schema, options)
        # Surveys write a ticked box as its column's name. Such words do not make a row a header.
        self._answer_words = {
            heading(word)
            for column in schema.file_columns
            if isinstance(column, YesNo | Category)
            for word in words_of(column, options.word_codes(column.name, column.answers))
        }
        self._may_have_formats = layout.text is None and not layout.explicit
        rows = layout.rows()
        for _ in range(number + 1):
            next(rows)
        self._above = [_normalise_cells_as_headers(self._header_row)]
        units = None
        if number + 1 < len(layout.head) and (units := units_row(layout.head[number + 1], header, schema)):
            self._above.append(_normalise_cells_as_headers(next(rows)))
        first, width = list(islice(rows, HEAD_ROWS)), len(self._header_row)
        header = with_units(header, [self._header_row, *first], schema, units or {})
        self._account = RowAccount(layout.head[: number + 1], layout.first, first, options.answers)
        self._qualifiers = Qualifiers([self._header_row, *first], header, schema, options.answers)
        missing = (*schema.missing, *options.missing)
        self._parsers = [
            ColumnParser(
                column,
                header.places.get(column.name),
                self._header_row,
                missing,
                options,
                folder,
                self._qualifiers.applied(column.name),
                layout.guessed_encoding,
                is_text=layout.is_text,
            )
            for column in schema.file_columns
        ]
        levels = (words_of(column) for column in schema.columns if isinstance(column, Category))
        self._totals = Totals([row for row in first if len(row) == width], {*map(heading, chain(*levels))})
        self._meaning = None if schema.is_for_prediction else RowGrain(self._header_row, header, schema, options)
        self._formats = FormatChoice(self._parsers, options, is_text=layout.is_text)
        self._numbers = new_buffer(folder)
        self._findings = TableFindings(doubts=list(layout.notes if _takes_any_word(schema) else layout.damage))
        positions = {position for place in header.places.values() for position in place.positions.values()}
        rest, start = chain(first, rows), layout.first + number + len(self._above)
        self._splitter = RowSplitter(
            layout, rest, start, width, positions, self._parsers, self._account, self._findings, each_by_itself
        )

    def run(self, about_sheets: Clarification | None) -> Examination:
        """Parse all rows, choose the decimal mark and date order, and return the table with its problems and notes."""
        for numbers, rows in self._splitter.blocks():
            self._parse_and_add_rows(numbers, rows)
            self._formats.drop_worse()
        self._formats.settle(self._findings)
        findings, places = self._findings, self._numbers.whole().astype(np.int64, copy=False)
        findings.ask(about_sheets)
        self._report_irregular_rows(places)
        report = ColumnReport(self._schema, self._options, self._layout, places, findings, self._each_by_itself)
        possible, chosen = self._formats.possible, self._formats.chosen
        values = {parser.column.name: report.final_values(parser, chosen(parser)) for parser in self._parsers}
        for question in (*self._qualifiers.questions(), *self._qualifiers.positive_questions(values)):
            findings.ask(question)
        groups = None if self._schema.group is None else values.pop(self._schema.group.name)
        if not len(places):
            findings.problems.append(Problem("there are no records below the header"))
        decimal = possible[DECIMAL][0] if len(possible[DECIMAL]) == 1 else None
        table = Table(self._schema, values, places, groups=groups, decimal=decimal)
        if groups is not None and (cells := self._parsers[-1].group_cells) is not None:
            table = replace(table, groups=cells.settle(groups), former_groups=cells.former)
        if self._meaning is not None and not findings.problems:
            table = self._meaning.settle(table, findings)
        if not findings.problems and (warning := constant_outcome_question(table)):
            findings.doubts.append(warning)
        notes = tuple(dict.fromkeys((*self._layout.notes, *findings.notes, *findings.doubts)))
        questions, sentences = tuple(findings.questions), [question.sentence for question in findings.questions]
        table = replace(table, notes=(*notes, *sentences), doubts=(*findings.doubts, *sentences), questions=questions)
        table = replace(table, rounded_away=tuple(findings.rounded_away))
        return Examination(table, tuple(findings.problems), notes, tuple(sorted(findings.unfit)), questions)

    def _report_irregular_rows(self, places: Numbers) -> None:
        """Report skipped rows, rows with the wrong number of cells, hidden or struck-out data, and merged cells."""
        findings, layout = self._findings, self._layout
        self._account.report(findings)
        self._splitter.report_widths()
        for key, rows in layout.marked_rows.items():
            if key not in self._options.answers and (marked := int(np.isin(rows, places).sum())):
                findings.ask(marked_rows_question(key, marked, len(places)))
        for position in sorted(self._splitter.positions):
            if position in layout.hidden_columns:
                findings.doubts.append(f"the column {self._header_row[position]} is hidden in the sheet, and is read")
            if layout.merged.get(position):
                findings.notes.append(
                    f"{self._header_row[position]}: the value of a merged cell counts for each of its rows"
                )

    def _parse_and_add_rows(self, numbers: Numbers, rows: RowBlock) -> None:
        """Parse a batch of rows, skip those that are not records, and store the values under each candidate format."""
        taken: list[tuple[ColumnParser, Sequence[object], dict[str, Block]]] = []
        # Per row, the number of cells that are empty or invalid under every candidate format.
        unusable = np.zeros(len(numbers), np.int64)
        for parser in self._parsers:
            cells = parser.cells(rows, len(numbers))
            blocks = parser.read(rows, cells, self._formats.readings(parser))
            taken.append((parser, cells, blocks))
            absent = [block.absent for block in blocks.values() if block.absent is not None]
            if len(absent) == len(blocks) and parser.column is not self._schema.group:
                unusable += np.logical_and.reduce(absent)
        is_sparse = unusable * _SPARSE_ROW_DIVISOR >= len(self._schema.columns)
        excluded = self._exclude_non_records(numbers, rows, is_sparse, self._repeats_name(taken))
        self._qualifiers.add(rows, excluded)
        is_record = np.ones(len(numbers), np.bool_)
        is_record[excluded] = False
        numbers = numbers[is_record]
        self._numbers.add(numbers)
        self._account.add_records(numbers)
        if not self._layout.explicit:
            self._account.sample(rows, is_record, numbers)
        if self._meaning is not None:
            typed = self._splitter.typed
            self._meaning.add(rows, is_record, numbers, None if typed is None else typed.hashes)
        for parser, cells, blocks in taken:
            if parser.formats is not None and self._may_have_formats:
                parser.formats.add(list(compress(cells, is_record)), numbers)
            for reading, block in blocks.items():
                quoted = parser.at_fault(rows, cells, reading, block)
                kept = list(compress(quoted, is_record)) if excluded else quoted
                parser.candidates[reading].add(block.without(excluded) if excluded else block, numbers, kept)

    def _repeats_name(self, taken: Sequence[tuple[ColumnParser, Sequence[object], dict[str, Block]]]) -> Mask:
        """Return a mask of the rows that may repeat the header row, judging by the first column that is parsed.

        A row is marked if its cell in that column equals the column's header. Parsing does not always reveal these
        rows, because a category with a catch-all level accepts any text.
        """
        parser, cells, _ = next((each for each in taken if each[0].place is not None), taken[0])
        names = [self._header_row[position] for position in parser.place.positions.values()] if parser.place else []
        if isinstance(cells, TypedCells):
            return cells.are_in(names)
        if not any(name in iter(cells) for name in names):  # Few blocks repeat a header, and this test is faster.
            return np.zeros(len(cells), np.bool_)
        return np.fromiter((cell in names for cell in cells), np.bool_, len(cells))

    def _exclude_non_records(self, numbers: Numbers, rows: RowBlock, is_sparse: Mask, repeats_name: Mask) -> list[int]:
        """Return the indices of rows that are not records, such as totals and repeated headers, and note why."""
        words = {
            index: _normalise_cells_as_headers(rows.row(index))
            for index in np.flatnonzero(is_sparse | repeats_name).tolist()
        }
        kinds = {index: kind for index, row in words.items() if (kind := classify_row(row, self._above))}
        for index, row in words.items():
            has_names = index not in kinds and sum(map(self._finder.is_name, {*row} - self._answer_words)) > 1
            if has_names and self._check_header(int(numbers[index]), rows.row(index)):
                kinds[index] = HEADERS
        sparse = {index: words[index] for index in np.flatnonzero(is_sparse).tolist()}
        totals = self._totals.among(rows, len(numbers), sparse, self._splitter.peek)
        kinds |= {index: TOTALS for index in totals if kinds.get(index) != HEADERS}
        for index in sorted(kinds):
            self._account.exclude(kinds[index], int(numbers[index]))
        return sorted(kinds)

    def _check_header(self, number: int, row: Row) -> bool:
        """Return whether a row is another header, and reject the table if its columns or units are not the first's."""
        places = self._finder.read(row).places
        if len(places) * 2 <= len(self._places) or any(
            is_number(word_of(cell)) for cell in row if cell not in self._header_row
        ):
            return False
        if changed := [name for name, place in self._places.items() if places.get(name) != place]:
            text = (
                f"row {number} is another header, in which the place or unit of {' and '.join(changed)} differs: give "
                "all parts of the file the same columns, in the same order"
            )
            self._findings.problems.append(Problem(text))
        return True


def _normalise_cells_as_headers(row: Row) -> list[str]:
    return [heading(word_of(cell)) for cell in row]


def _takes_any_word(schema: Schema) -> bool:
    """Return whether a categorical column of the schema has a catch-all level (`*`) that accepts any text.

    Such a level would silently accept text that was decoded with the wrong character encoding.
    """
    return any(isinstance(column, Category) and "*" in words_of(column) for column in schema.columns)
