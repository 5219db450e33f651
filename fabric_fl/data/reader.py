"""The table reader: parse a file, DataFrame or cursor into the columns of a schema.

Of all ways to read a file, the reader chooses the one under which most cells fit the schema. If two ways are equally
good and give different values, it asks the table's owner instead of guessing.
"""

from __future__ import annotations

import shlex
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from importlib.util import find_spec
from itertools import chain, compress, islice, tee
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt

from fabric_fl.data.clarifications import ALL_SHEETS, QUOTED_ROWS, Question, meanings_of
from fabric_fl.data.errors import MORE_CELLS, RANGE, OpenQuestionError, Problem, TableError
from fabric_fl.data.formats.column_buffer import new_buffer
from fabric_fl.data.formats.delimited import text_layouts
from fabric_fl.data.formats.sheets import joined_sheets, marked_rows_question, sheet_question
from fabric_fl.data.formats.sniff import refuse_other_kinds
from fabric_fl.data.formats.source import (
    HEAD_ROWS,
    ROWS_OF_PART,
    Columns,
    Layout,
    Multiline,
    Row,
    RowBlock,
    Skipped,
    TypedCells,
    columns_of,
    frame_layout,
)
from fabric_fl.data.formats.workbook import is_workbook, sheet_layouts
from fabric_fl.data.options import ReadingOptions, mapping_targets
from fabric_fl.data.packed import is_folder, open_table
from fabric_fl.data.parsing.booleans import Meanings
from fabric_fl.data.parsing.categories import OTHER, words_of
from fabric_fl.data.parsing.column_parser import (
    DATES,
    DECIMAL,
    MAX_TRACKED_MISFITS,
    NOTHING,
    READINGS,
    ColumnCandidate,
    ColumnParser,
)
from fabric_fl.data.parsing.dates import ORDERS, YEAR_FIRST
from fabric_fl.data.parsing.header import (
    Header,
    HeaderFinder,
    distinct_names,
    header_variants,
    units_row,
    with_units,
)
from fabric_fl.data.parsing.qualifiers import Qualifiers
from fabric_fl.data.parsing.units import conversions, offered_units
from fabric_fl.data.quality.constant_outcome import constant_outcome_question
from fabric_fl.data.quality.row_account import MERGED, TOTALS, RowAccount
from fabric_fl.data.quality.row_grain import RowGrain
from fabric_fl.data.quality.total_rows import Totals
from fabric_fl.data.read_report import Findings
from fabric_fl.data.schema import Category, Number, Schema, YesNo
from fabric_fl.data.schemafile import units_of
from fabric_fl.data.table import Table
from fabric_fl.data.values import Block, Integers, Mask, missing_in
from fabric_fl.data.words import folded, heading, word_of
from fl_device.rows import EMPTY, HEADERS, classify_row
from hlf.osutil import portability

if TYPE_CHECKING:
    from fabric_fl.data.formats.polars_reader import TypedReader

_FIRST_BLOCK, _BLOCK = 2, 10  # The size of a block, in parts of `ROWS_OF_PART` rows.
_LARGE_BLOCK = 200_000  # Cells at a time in a large text file: each block has a cost, whatever its size.
_TYPED_BYTES = 4 << 20  # A smaller file is read before polars would be loaded.
_TYPED_MEMORY = 2 << 30  # With less, polars is not used: it would end the process when memory runs out.
_MAX_EXTRA_MISFITS = 100  # A candidate format is dropped once it has this many more invalid cells than the best one.
_MAX_IMPLAUSIBLE_SHARE = 0.05  # Up to this share of a column's numbers may be implausible; they count as missing.
_MAX_LISTED_HEADERS = 20
_ANSWERS = {
    DECIMAL: {",": "a comma, as in 1,5", ".": "a point, as in 1.5"},
    DATES: {"day-first": "the day: 03/04 is in April", "month-first": "the month: 03/04 is in March"},
}
_SPARSE_ROW_DIVISOR = 2  # A row may not be a record if at least half of its cells are empty or invalid.

Numbers = npt.NDArray[np.int64]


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
    questions: tuple[Question, ...] = ()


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
    """Return the table that was read, or raise `TableError` with the first three problems found in it."""
    if examined.table is None or examined.problems:
        more = f"; and {len(examined.problems) - 3} more" if len(examined.problems) > 3 else ""
        raise TableError("; ".join(problem.text for problem in examined.problems[:3]) + more)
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
    layouts = layouts_of(data, chosen, schema, any_size=folder is not None)
    layout, number, header, sheets = _find_best_header(layouts, finder, len(schema.file_columns))
    missing = [
        column.name
        for column in schema.file_columns
        if column.name not in header.places
        and column.name not in chosen.absent
        and not (column is schema.group and schema.is_for_prediction)
    ]
    problems = [
        *(_missing_column_problem(name, layout.head[number], header) for name in missing),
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
        for layout in layouts_of(data, chosen, schema)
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
        layouts_of(data, chosen, schema), HeaderFinder(schema, chosen), len(schema.file_columns)
    )
    return [" ".join(str(layout.head[number][position]).split()) for position in header.unused]


def numbered_rows(
    data: Any, schema: Schema, options: ReadingOptions | None = None
) -> tuple[Layout, Row, Iterator[tuple[int, Row]]]:
    """Return how a file is split into cells (its `Layout`), its header row, and the numbered rows below that.

    Raises:
        TableError: The data is not a table, is too large, or is ambiguous.
    """
    chosen = options or ReadingOptions()
    layout, number, *_ = _find_best_header(
        layouts_of(data, chosen, schema), HeaderFinder(schema, chosen), len(schema.file_columns)
    )
    width = len(layout.head[number])
    rows = enumerate(islice(layout.rows(), number + 1, None), layout.first + number + 1)
    return layout, layout.head[number], ((place, [*row[:width], *[""] * (width - len(row))]) for place, row in rows)


def layouts_of(
    data: Any, options: ReadingOptions, schema: Schema | None = None, *, any_size: bool = False
) -> list[Layout]:
    """Return each plausible way (`Layout`) to read a file, a DataFrame or a cursor as rows of cells.

    They differ in the separator of a text file, the sheet of a workbook, or the rows that form the header.

    Args:
        data: The table.
        options: Reading options that resolve ambiguities in the table.
        schema: A schema. Its column and level names, if the file contains them, help to detect the character encoding.
        any_size: Whether a text file may exceed the size limit for reading into memory.

    Raises:
        TableError: The data is not a table.
    """
    if not isinstance(data, str | Path):
        layout = data if isinstance(data, Layout) else frame_layout(data)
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
    if is_workbook(start):
        excluded = [key for key, answer in options.answers.items() if answer == "exclude"]
        layouts = sheet_layouts(path, options.sheet, excluded=excluded)
    else:
        known, by_line = "" if schema is None else str(schema.to_json()), options.answers.get(QUOTED_ROWS) == "rows"
        layouts = text_layouts(path, options.encoding, known, any_size=any_size, by_line=by_line)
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
            raise _option_error(f"{answer!r} is not an answer to {key}", f"Choose {' or '.join(answers)}.")


def _option_error(message: str, remedy: str) -> TableError:
    """Build the `TableError` (FL-DATA-OPTION) for an invalid option about how to read a table."""
    return TableError(message, code="FL-DATA-OPTION", remedy=remedy)


def _find_best_header(
    layouts: Sequence[Layout], finder: HeaderFinder, wanted: int
) -> tuple[Layout, int, Header, list[str]]:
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


def _missing_column_problem(name: str, row: Row, header: Header) -> Problem:
    """Build the `Problem` for a schema column that the file lacks, with a list of the file's unused headers."""
    unused = ", ".join(str(row[position]) for position in header.unused[:_MAX_LISTED_HEADERS])
    return Problem(f"no column for {name}", f"unused headers: {unused}" if unused else "")


class _RowReader:
    """Read the rows below a header, a block at a time."""

    def __init__(
        self,
        schema: Schema,
        options: ReadingOptions,
        layout: Layout,
        number: int,
        header: Header,
        folder: Path | None,
        *,
        each_by_itself: bool,
    ) -> None:
        self._schema = schema
        self._each_by_itself = each_by_itself
        self._unfit = set[int]()
        self._header_row = layout.head[number]
        self._rows = layout.rows()
        self._next = layout.first + number + 1
        for _ in range(number + 1):
            next(self._rows)
        self._above = [_normalise_cells_as_headers(self._header_row)]
        units = None
        if number + 1 < len(layout.head) and (units := units_row(layout.head[number + 1], header, schema)):
            self._above.append(_normalise_cells_as_headers(next(self._rows)))
            self._next += 1
        first = list(islice(self._rows, HEAD_ROWS))
        self._rows = chain(first, self._rows)
        header = with_units(header, [self._header_row, *first], schema, units or {})
        self._account = RowAccount(layout.head[: number + 1], layout.first, first, options.answers)
        self._qualifiers = Qualifiers([self._header_row, *first], header, schema, options.answers)
        self._width = len(self._header_row)
        self._layout = layout
        self._typed = _typed_reader(layout, self._width)
        self._uneven = 0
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
            )
            for column in schema.file_columns
        ]
        self._positions = {position for place in header.places.values() for position in place.positions.values()}
        self._continued = _merged_continuation_rows(layout, self._positions)
        self._options = options
        levels = (words_of(column) for column in schema.columns if isinstance(column, Category))
        self._totals = Totals([row for row in first if len(row) == self._width], {*map(heading, chain(*levels))})
        self._meaning = None if schema.is_for_prediction else RowGrain(self._header_row, header, schema, options)
        self._decimal = options.decimal
        self._possible = dict(READINGS)
        for answer, question in ((options.decimal, DECIMAL), (options.dates, DATES)):
            if answer is not None:
                self._possible[question] = (answer,)
        self._numbers = new_buffer(folder)
        self._findings = Findings(doubts=list(layout.notes if _takes_any_word(schema) else ()))
        self._wide = 0

    def run(self, about_sheets: Question | None) -> Examination:
        """Parse all rows, choose the decimal mark and date order, and return the table with its problems and notes."""
        for numbers, rows in self._row_blocks():
            self._parse_and_add_rows(numbers, rows)
            self._drop_worse_formats(_MAX_EXTRA_MISFITS)
        self._drop_worse_formats(1)
        self._settle_year_first()
        self._reject_ambiguous_format()
        findings, places = self._findings, self._numbers.whole().astype(np.int64, copy=False)
        findings.ask(about_sheets)
        self._report_irregular_rows(places)
        values = {parser.column.name: self._final_column_values(parser) for parser in self._parsers}
        for question in self._qualifiers.questions():
            findings.ask(question)
        groups = None if self._schema.group is None else values.pop(self._schema.group.name)
        if not len(places):
            findings.problems.append(Problem("there are no records below the header"))
        table = Table(self._schema, values, places, groups=groups)
        if self._meaning is not None and not findings.problems:
            table = self._meaning.settle(table, findings)
        if not findings.problems and (warning := constant_outcome_question(table)):
            findings.doubts.append(warning)
        notes = tuple(dict.fromkeys((*self._layout.notes, *findings.notes, *findings.doubts)))
        questions, sentences = tuple(findings.questions), [question.sentence for question in findings.questions]
        table = replace(table, notes=(*notes, *sentences), doubts=(*findings.doubts, *sentences), questions=questions)
        return Examination(table, tuple(findings.problems), notes, tuple(sorted(self._unfit)), questions)

    def _report_irregular_rows(self, places: Numbers) -> None:
        """Report skipped rows, rows with the wrong number of cells, hidden or struck-out data, and merged cells."""
        findings, layout = self._findings, self._layout
        self._account.report(findings)
        if self._wide and self._each_by_itself:
            findings.notes.append(f"row {self._wide} has another number of cells than the header")
        elif self._wide:
            text = f"row {self._wide} has more cells than the header: is a comma within a number taken for a separator?"
            findings.problems.append(Problem(text))
        if self._uneven:
            text = (
                f"row {self._uneven} has more or fewer cells than the header, and its cells are separated only by "
                "spaces"
            )
            findings.problems.append(Problem(f"{text}: save the table as CSV"))
        for key, rows in layout.marked_rows.items():
            if key not in self._options.answers and (marked := int(np.isin(rows, places).sum())):
                findings.ask(marked_rows_question(key, marked, len(places)))
        for position in sorted(self._positions):
            if position in layout.hidden_columns:
                findings.doubts.append(f"the column {self._header_row[position]} is hidden in the sheet, and is read")
            if layout.merged.get(position):
                findings.notes.append(
                    f"{self._header_row[position]}: the value of a merged cell counts for each of its rows"
                )

    def _final_column_values(self, parser: ColumnParser) -> Integers:
        """Return a column's values under the chosen decimal mark or date order, and report their problems."""
        reading, findings = self._possible[parser.open][0], self._findings
        values, has_question = parser.candidates[reading].parts.whole(), False
        if (meanings := parser.meanings(self._options.missing)) is not None:
            has_question = self._ask_meaning(parser, meanings, values)
            values = meanings.settle(values)
            findings.notes += filter(None, [meanings.note()])
        problems = len(findings.problems)
        if not has_question:  # A question about the words replaces the messages about single cells.
            self._report_column_problems(parser, reading)
        can_check_distribution = (
            len(findings.problems) == problems and not self._each_by_itself and not self._schema.is_for_prediction
        )
        for question in parser.questions(values if can_check_distribution else None):
            findings.ask(question, parser.column.name)
        findings.doubts += filter(None, [parser.doubt(values) if can_check_distribution else None])
        self._require_calculated(parser, values)
        return values

    def _row_blocks(self) -> Iterator[tuple[Numbers, RowBlock]]:
        """Yield (row numbers, block of rows) for the whole table, with polars where possible for a large file."""
        yield from islice(self._blocks_of_rows(_FIRST_BLOCK), 1)
        size = (
            max(_BLOCK, _LARGE_BLOCK // (self._width * ROWS_OF_PART)) if _is_large_text_file(self._layout) else _BLOCK
        )
        if self._typed is not None:
            for rows in self._typed.blocks(self._next - self._layout.first, size * ROWS_OF_PART):
                columns = [rows.column(position) for position in range(self._width)]
                for parser in self._parsers:
                    parser.glance(columns)
                self._next += len(columns[0])
                self._rows = self._typed.rest()
                yield np.arange(self._next - len(columns[0]), self._next), rows
            self._rows = self._typed.rest()
        yield from self._blocks_of_rows(size)

    def _blocks_of_rows(self, size: int) -> Iterator[tuple[Numbers, RowBlock]]:
        """Yield (row numbers, block of rows) for the rest of the table, without using polars.

        Each block joins up to `size` of the batches that `_row_batches` yields.
        """
        while parts := list(islice(self._row_batches(), size)):
            yield np.concatenate([numbers for numbers, _ in parts]), RowBlock([columns for _, columns in parts])

    def _row_batches(self) -> Iterator[tuple[Numbers, Columns]]:
        """Yield the remaining rows in small batches, each as its row numbers and its cells by column."""
        while rows := list(islice(self._rows, ROWS_OF_PART)):
            numbers = np.arange(self._next, self._next + len(rows))
            self._next += len(rows)
            if self._continued:
                rows = [
                    Skipped(MERGED) if at in self._continued else row for at, row in zip(numbers, rows, strict=True)
                ]
            if Multiline in set(map(type, rows)):
                self._account.check_quotes(numbers, rows)
            if set(map(len, rows)) != {self._width}:
                numbers, rows = self._fit_rows_to_header(numbers, rows)
            if rows:
                columns = columns_of(rows)
                for parser in self._parsers:
                    parser.glance(columns)
                yield numbers, columns

    def _fit_rows_to_header(self, numbers: Numbers, rows: list[Row]) -> tuple[Numbers, list[Row]]:
        """Pad or cut each row to the header's length, and drop empty rows. Programs omit or add trailing cells."""
        kept: list[tuple[int, Row]] = []
        for number, row in zip(numbers.tolist(), rows, strict=True):
            if not row:
                self._account.exclude(row.kind if isinstance(row, Skipped) else EMPTY, number)
                continue
            is_uneven = self._layout.exact and len(row) != self._width
            is_wide = len(row) > self._width and any(map(word_of, row[self._width :]))
            if (is_uneven or is_wide) and self._each_by_itself:
                self._unfit.add(number)
                self._wide = self._wide or number
            elif is_uneven:
                self._uneven = self._uneven or number
                continue
            elif is_wide:
                self._wide = self._wide or number
                continue
            elif len(row) != self._width:
                self._account.note_width(number, len(row))
            kept.append((number, [*row[: self._width], *[""] * (self._width - len(row))]))
        return np.array([number for number, _ in kept], np.int64), [row for _, row in kept]

    def _parse_and_add_rows(self, numbers: Numbers, rows: RowBlock) -> None:
        """Parse a batch of rows, skip those that are not records (such as totals), and store the values of the rest.

        Each column's values are stored once for every decimal mark or date order that is still possible.
        """
        taken: list[tuple[ColumnParser, Sequence[object], dict[str, Block]]] = []
        # Per row, the number of cells that are empty or invalid under every candidate format.
        unusable = np.zeros(len(numbers), np.int64)
        for parser in self._parsers:
            cells = parser.cells(rows, len(numbers))
            blocks = parser.read(rows, cells, self._possible[parser.open])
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
        if self._meaning is not None:
            self._meaning.add(rows, is_record, numbers, None if self._typed is None else self._typed.hashes)
        for parser, cells, blocks in taken:
            for reading, block in blocks.items():
                quoted = parser.at_fault(rows, cells, reading, block)
                kept = list(compress(quoted, is_record)) if excluded else quoted
                parser.candidates[reading].add(block.without(excluded) if excluded else block, numbers, kept)

    def _peek_remaining_rows(self) -> Iterator[Row]:
        """Return an iterator over the rows that have not been read yet, without consuming them."""
        self._rows, later = tee(self._rows)
        return later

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
        sparse = {index: words[index] for index in np.flatnonzero(is_sparse).tolist()}
        totals = self._totals.among(rows, len(numbers), sparse, self._peek_remaining_rows)
        kinds |= {index: TOTALS for index in totals if kinds.get(index) != HEADERS}
        for index in sorted(kinds):
            self._account.exclude(kinds[index], int(numbers[index]))
        return sorted(kinds)

    def _drop_worse_formats(self, lead: int) -> None:
        """Stop trying each decimal mark or date order that fits the file clearly worse than the best one.

        Clearly worse means that at least `lead` more cells are invalid or implausible when parsed with it.
        """
        for question, answers in self._possible.items():
            if len(answers) == 1:
                continue
            parsers = [parser for parser in self._parsers if parser.open == question]
            misfits = {answer: sum(parser.candidates[answer].unfit for parser in parsers) for answer in answers}
            least = min(misfits.values())
            self._possible[question] = tuple(answer for answer in answers if misfits[answer] < least + lead)
            for parser in parsers:
                for given_up in parser.candidates.keys() - set(self._possible[question]):
                    del parser.candidates[given_up]

    def _settle_year_first(self) -> None:
        """Choose the order for dates like 24-01-30, preferring year-last if it fits as well as year-first.

        If the two orders give different values in a column, record a question to the table's owner.
        """
        first, *others = self._possible[DATES]
        if YEAR_FIRST not in others:
            return
        self._possible[DATES] = (first, *others[:-1])
        for parser in (parser for parser in self._parsers if parser.open == DATES):
            if not _have_equal_values(parser.candidates[first], parser.candidates.pop(YEAR_FIRST)):
                name = parser.column.name
                text = f"{name}: the years have two digits, and could also come first. How is 24-01-30 meant?"
                choices = {first: "the year is last", YEAR_FIRST: "the year is first"}
                self._findings.ask(Question(text, "", choices, DATES, first))

    def _reject_ambiguous_format(self) -> None:
        """Raise an error if two decimal marks or date orders both fit the file and give different values."""
        for question, answers in self._possible.items():
            parsers = [parser for parser in self._parsers if parser.open == question]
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

    def _ask_meaning(self, parser: ColumnParser, meanings: Meanings, values: Integers) -> bool:
        """Record a question to the table's owner about which unrecognised values of a yes-no column mean yes or no.

        Return whether that question was recorded. Also report if the owner seems to have declared the column's word for
        yes, or its word for no, to be a missing value by mistake (with the option `--missing`).
        """
        if left_out := meanings.missing_answer_question():
            if parser.column.name == self._schema.target:
                self._findings.problems.append(left_out)
            else:
                self._findings.doubts.append(left_out.text)
        question = meanings.question()
        others = np.flatnonzero(values == OTHER)
        if question is None or (self._each_by_itself and parser.candidates[NOTHING].misfits == 1):
            return False  # The words are known, or the only unknown one is a typo.
        if self._each_by_itself and len(others) == 1:
            row = int(self._numbers.whole()[others[0]])
            self._unfit.add(row)
            self._findings.doubts.append(f"row {row}, {question.text}")
        else:
            self._findings.problems.append(question)
        return True

    def _is_decimal_mark_unproven(self, parser: ColumnParser, mark: str) -> bool:
        """Return whether neither the owner nor another cell of the column says what its decimal mark is."""
        return self._decimal is None and parser.numbers is not None and mark not in parser.numbers.proven

    def _require_calculated(self, parser: ColumnParser, values: Integers) -> None:
        """Report a column with formulas that have no result, because no spreadsheet has calculated them yet."""
        positions = set(parser.place.positions.values()) if parser.place is not None else set()
        if positions & self._layout.uncalculated and ((values == missing_in(values)) | (values == 0)).any():
            text = f"{parser.column.name}: has formulas that have not been calculated yet"
            self._findings.problems.append(Problem(f"{text}; open the file in a spreadsheet and save it"))

    def _ineffective_option_warnings(
        self, parser: ColumnParser, column: Number, candidate: ColumnCandidate
    ) -> Iterator[str]:
        """Yield a warning for each of the user's options, such as `--unit`, that has no effect on a column."""
        unit = self._options.units.get(column.name)
        if parser.named is not None and unit not in (None, parser.named):
            option = f"--unit {column.name}={unit}"
            yield f"{column.name}: the file says that these are {parser.named}; {option} has no effect"
        low, high = column.bounds
        for word in self._options.missing:
            code = parser.numbers.exact(folded(word), ".") if parser.numbers is not None else None
            if code is not None and low <= code <= high and any((part == code).any() for part in candidate.parts):
                option = shlex.join(("--answer", f"{column.name}:{word}=missing"))
                yield f"{column.name}: {word} is plausible, and stays a value; to count it as missing, use {option}"

    def _report_column_problems(self, parser: ColumnParser, reading: str) -> None:
        """Report a column's invalid cells, implausible values, missing values and rounding loss to its owner."""
        column, candidate, doubts = parser.column, parser.candidates[reading], self._findings.doubts
        misfits, more = list[Problem](), candidate.misfits
        for problem in (parser.misfit(row, cell, reading) for row, cell in candidate.quoted):
            if problem.question is None or all(problem.question != other.question for other in misfits):
                misfits.append(problem)
                more -= 1
        if more:
            misfits.append(Problem(f"{column.name}: {more} more such cells", column=column.name, kind=MORE_CELLS))
        if self._each_by_itself and candidate.misfits <= min(candidate.given + candidate.outside, MAX_TRACKED_MISFITS):
            self._unfit.update(number for rows in candidate.unfit_rows for number in rows.tolist())
            doubts += [problem.text for problem in misfits]
        else:
            self._findings.problems += misfits
        if (
            parser.place is not None
            and not candidate.given
            and not candidate.misfits
            and not candidate.outside
            and candidate.parts
        ):
            doubts.append(f"{column.name}: no record has a value")
        if isinstance(column, Category) and parser.place is not None and column.name != self._schema.target:
            lacking = len(candidate.parts) - candidate.given - candidate.misfits
            if lacking and candidate.given:
                self._findings.notes.append(
                    f"{column.name}: {lacking} records without a value stay, with none of its levels"
                )
        if not isinstance(column, Number):
            return
        if parser.numbers is not None and parser.numbers.has_flags:
            self._findings.notes.append(
                f"{column.name}: the flags for high and low values, such as H and L, are ignored"
            )
        if loss := candidate.rounded.loss(column, candidate.parts):
            doubts.append(loss)
        doubts += self._ineffective_option_warnings(parser, column, candidate)
        if not candidate.outside:
            return
        count = candidate.outside + candidate.given
        within = f"not within {column.low} to {column.high}{f' {column.unit}' if column.unit else ''}"
        where = ", ".join(map(str, candidate.far)) + (", …" if candidate.outside > len(candidate.far) else "")
        fitting = [unit for unit in offered_units(column) if parser.numbers is not None and parser.numbers.fits(unit)]
        is_clear = (
            {*fitting}.isdisjoint(units_of(column)) or parser.named is not None or column.name in self._options.units
        )
        if candidate.outside <= count * _MAX_IMPLAUSIBLE_SHARE or (
            self._each_by_itself and is_clear and candidate.outside <= candidate.given
        ):
            doubts.append(
                f"{column.name}: {candidate.outside} of {count} values are {within} and count as missing (rows {where})"
            )
            return
        remedy = "correct the unit in the file" if parser.named else f"--unit {column.name}={' or '.join(fitting[:1])}"
        hint = f"; as {' or '.join(fitting)} they would be: {remedy}" if fitting else ""
        which = f" (rows {where})" if candidate.given else ""
        fault = f"{candidate.outside} of {count} values are {within}{which}"
        units = () if parser.named else tuple(fitting)
        self._findings.problems.append(
            Problem(f"{column.name}: {fault}{hint}", column=column.name, kind=RANGE, fault=fault, choices=units)
        )


def _is_large_text_file(layout: Layout) -> bool:
    """Return whether the table is a text file large enough to be worth parsing with polars."""
    return layout.text is not None and layout.text.size >= _TYPED_BYTES


def _typed_reader(layout: Layout, width: int) -> TypedReader | None:
    """Return a polars-based reader for a large text file; None if polars is not installed, or would not help.

    Small files, files with one column and computers with little memory use Python's `csv` module instead.
    """
    if layout.text is None or not _is_large_text_file(layout) or width < 2:
        return None
    if find_spec("polars") is None or portability.memory() < _TYPED_MEMORY:
        return None
    from fabric_fl.data.formats.polars_reader import TypedReader

    return TypedReader(layout.text, width)


def _normalise_cells_as_headers(row: Row) -> list[str]:
    """Return a row's cells as the normalised texts by which headers are compared."""
    return [heading(word_of(cell)) for cell in row]


def _takes_any_word(schema: Schema) -> bool:
    """Return whether a categorical column of the schema has a catch-all level (`*`) that accepts any text.

    Such a level would silently accept text that was decoded with the wrong character encoding.
    """
    return any(isinstance(column, Category) and "*" in words_of(column) for column in schema.columns)


def _ambiguity_error(column: str, question: str, row: int = 0) -> TableError:
    """Build the error that asks a table's owner which decimal mark, or which order of day and month, it uses."""
    where = f"row {row}, {column}" if row else column
    open_, answers = {
        DECIMAL: ("is the decimal mark a point or a comma?", "point or comma"),
        DATES: ("is the day or the month first?", " or ".join(ORDERS)),
    }[question]
    remedy = f"Say which: --{question} {answers}."
    open_question = Question(f"{where}: {open_}", "", _ANSWERS[question], question)
    return OpenQuestionError(f"{where}: {open_} Both are plausible", open_question, remedy, column)


def _have_equal_values(one: ColumnCandidate, other: ColumnCandidate) -> bool:
    """Return whether two candidate parses of a column gave the same values."""
    return all(a is b or np.array_equal(a, b) for a, b in zip(one.parts, other.parts, strict=True))


def _merged_continuation_rows(layout: Layout, positions: set[int]) -> set[int]:
    """Return the numbers of the spreadsheet rows that only continue cells merged with the row above.

    Only the columns at `positions` are considered. Such rows are not separate records.
    """
    if not all(layout.merged.get(position) for position in positions):
        return set()
    return set.intersection(*({*chain(*layout.merged[position])} for position in positions))
