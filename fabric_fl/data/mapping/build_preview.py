"""Show a table's owner how it would be read: match its columns to a schema, parse it, and list the ambiguities.

The owner's replies become `ReadingOptions` (`said`), and the preview is built again until no question (`needs`) is
left. What the owner has not said is proposed from earlier tables, from legends in headers, and from similar headers.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np

from fabric_fl.data.clarifications import UNIT, without_options
from fabric_fl.data.errors import CELL, MEANING, MORE_CELLS, RANGE, OpenQuestionError, Problem, TableError
from fabric_fl.data.labels import as_words
from fabric_fl.data.mapping.matching import ColumnSample, Match, matches, sample_columns
from fabric_fl.data.mapping.preview import (
    CHECK,
    IN_QUESTION,
    UNMATCHED,
    ColumnMapping,
    OpenQuestion,
    Option,
    TablePreview,
    accepted,
    as_value,
    is_time,
)
from fabric_fl.data.mapping.replies import in_sentences
from fabric_fl.data.options import ReadingOptions, column_of, mapping_targets, merge_mappings
from fabric_fl.data.parsing.categories import words_of
from fabric_fl.data.parsing.codes import Code, codes_of
from fabric_fl.data.parsing.dates import is_date
from fabric_fl.data.parsing.header import SINCE, UNTIL, HeaderFinder
from fabric_fl.data.parsing.header_codes import split_legend
from fabric_fl.data.parsing.units import conversions, offered_units, unit_in
from fabric_fl.data.quality.plausible_ranges import same_measure
from fabric_fl.data.reader import Examination, examine
from fabric_fl.data.schema import Category, Column, Level, Number, Schema, YesNo
from fabric_fl.data.table import Table
from fabric_fl.data.words import NO, YES, folded, is_birthday, word_of

_LARGE_BYTES = 200 << 20  # The values of a larger file are buffered on disk.
_COUNTED_RECORDS = 100_000  # Words are counted in this many records.
_SHOWN_RECORDS = 3
# A column holds dates if more than this share of its first distinct words are dates.
_SAMPLED_WORDS, _DATE_SHARE = 200, 0.9
_MAX_DATES = 20  # Pairs of start and end dates are offered from at most this many date columns.
_MAX_LEVELS = 6  # A summary has at most this many entries for levels.
_DATE_AS_NUMBER = re.compile(r"[0-9]{5}|([0-9]{1,2}[./-])?(19|20)[0-9]{2}(-[0-9]{2})?")
_ABOUT_FILE = {"decimal": "Which decimal mark does {} use?", "dates": "What comes first in the dates of {}?"}
_CORRECT = "Correct your file and choose it again. Your answers are kept."


@dataclass(frozen=True)
class EarlierMapping:
    """How a schema column was read from a table that the owner added earlier, so that the same can be proposed again.

    These objects are looked up by the column's name, or by `NAME.since` or `NAME.until` for the dates of a duration.

    Attributes:
        header: The column's header in that table.
        yes: Words that meant yes there.
        no: Words that meant no.
        unit: The unit of its numbers; empty for the schema's own.
        levels: For a categorical column, the level that each cell text meant.
    """

    header: str
    yes: Sequence[str] = ()
    no: Sequence[str] = ()
    unit: str = ""
    levels: Mapping[str, str] = field(default_factory=dict)


def build_preview(
    data: Path, schema: Schema, said: ReadingOptions, known: Mapping[str, EarlierMapping] | None = None
) -> TablePreview:
    """Return a preview of how a table maps to a schema, with the questions that its owner has yet to answer.

    Args:
        data: The file.
        schema: The columns to read.
        said: The reading options that the table's owner has given so far.
        known: By schema column, how it was read from a table that the owner added earlier. The same is proposed here.

    Raises:
        TableError: The file is not a table.
    """
    with TemporaryDirectory() as folder:
        return _PreviewBuilder(data, schema, said, known or {}).run(
            Path(folder) if data.stat().st_size > _LARGE_BYTES else None
        )[0]


def preview_and_read(data: Path, schema: Schema, said: ReadingOptions) -> tuple[TablePreview, Table | None]:
    """Return a preview of how a table maps to a schema, and the table's records (None if it cannot be read yet)."""
    return _PreviewBuilder(data, schema, said, {}).run(None)


class _PreviewBuilder:
    """Matches a table's headers to a schema's columns, and builds the preview that shows its owner how it is read."""

    def __init__(self, data: Path, schema: Schema, said: ReadingOptions, known: Mapping[str, EarlierMapping]) -> None:
        self._data = data
        self._schema = schema
        self._own = {column.header: column for column in sample_columns(data, said, _COUNTED_RECORDS)}
        # `_chosen` maps a header to the schema column that the owner chose; `_match` has guesses for the other columns.
        self._chosen = {header: name for header, name in said.columns.items() if header in self._own}
        for header, end in self._earlier_date_mappings(said, known):
            self._chosen[header] = merge_mappings(self._chosen.get(header, ""), end)
        self._match = self._propose_matches(said, known)
        columns = self._chosen | {match.header: name for name, match in self._match.items() if match.header}
        self._headers = {name: header for header, name in columns.items()}
        proposed = {name: each for name, each in known.items() if columns.get(each.header) == name}
        for column in schema.columns:
            if explained := _mapping_from_legend(column, self._headers.get(column.name, "")):
                proposed.setdefault(column.name, explained)
        self._reading = _options_valid_for_schema(
            _with_proposals(replace(said, columns=columns), proposed, schema), schema
        )

    def run(self, folder: Path | None) -> tuple[TablePreview, Table | None]:
        """Read the table and return its preview and records. The values are kept in `folder`, or in memory if None."""
        # Unmatched columns are read as absent, so that the owner already sees the other columns and their problems.
        lacking = [column for column in self._schema.file_columns if not self._is_mapped(column)]
        reading = replace(self._reading, absent=tuple({*self._reading.absent, *(column.name for column in lacking)}))
        table, notes = None, list[str]()
        try:
            # Until a column is matched, the reader cannot find the row with the headers.
            is_unmatched = len(lacking) == len(self._schema.file_columns)
            examined = Examination(None, ()) if is_unmatched else examine(self._data, self._schema, reading, folder)
        except OpenQuestionError as error:
            needs = [self._blocking_question(error)]
        else:
            table, notes = examined.table, [*filter(None, map(without_options, examined.notes))]
            questions = (
                OpenQuestion.of(question, question.key.rpartition(":")[0] or question.key)
                for question in examined.questions
            )
            needs = [*self._column_questions(lacking)]
            settled = {need.column for need in needs}
            for problem in _deduplicate_cell_problems(examined.problems):
                needs += () if problem.column in settled else self._questions_for_problem(problem)
            needs = [*{(need.field, need.text): need for need in (*needs, *questions)}.values()]
        complete = 0 if table is None else int(np.count_nonzero(table.complete()))
        if not needs and complete < self._schema.least:
            needs = [self._too_few_records_problem(complete)]
        about = {need.column for need in needs}
        preview = TablePreview(
            lines=[self._column_mapping(column, table, about) for column in self._schema.file_columns],
            headers=[*self._own],
            dates=[header for header, own in self._own.items() if _are_dates(own, also_numbers=True)][:_MAX_DATES],
            needs=needs,
            replies=dict(in_sentences(self._reading, self._headers)),
            notes=notes,
            records=0 if table is None else len(table),
            complete=complete,
            reading=self._reading,
        )
        return preview, table

    def _earlier_date_mappings(
        self, said: ReadingOptions, known: Mapping[str, EarlierMapping]
    ) -> list[tuple[str, str]]:
        """Propose the same start and end date columns for this table's durations as the owner used in an earlier table.

        Each returned pair is a header and what it supplies: ("Admitted", "stay.since") makes "Admitted" the start date
        of the duration `stay`. A duration is skipped if the owner has already mapped it or marked it absent, or if one
        of its headers is missing or is mapped to something other than a date.
        """
        settled = self._settled_columns(said)
        free = {header for header in self._own if self._chosen.get(header, SINCE).endswith((SINCE, UNTIL))}
        known_ends = []
        for column in self._schema.file_columns:
            if is_time(column) and column.name not in settled:
                ends = [
                    (known[end].header, end) for role in (SINCE, UNTIL) if (end := f"{column.name}.{role}") in known
                ]
                known_ends += ends if all(header in free for header, _ in ends) else []
        return known_ends

    def _settled_columns(self, said: ReadingOptions) -> set[str]:
        return {
            *said.absent,
            *(column_of(meaning) for each in self._chosen.values() for meaning in mapping_targets(each)),
        }

    def _propose_matches(self, said: ReadingOptions, known: Mapping[str, EarlierMapping]) -> dict[str, Match]:
        settled = {*self._settled_columns(said), *self._ends}
        taken = {*self._chosen, *(header for ends in self._ends.values() for header in ends.values())}
        free = [column for header, column in self._own.items() if header not in taken]
        headers = {name: each.header for name, each in known.items() if each.header not in taken}
        return matches(free, [column for column in self._schema.file_columns if column.name not in settled], headers)

    @cached_property
    def _ends(self) -> dict[str, dict[str, str]]:
        """For each duration column that is computed from dates, the headers of its start and end dates."""
        headers = [*self._own]
        places = HeaderFinder(self._schema, ReadingOptions(columns=self._chosen)).read(headers).places
        return {
            name: {role: headers[place.positions[role]] for role in (SINCE, UNTIL) if role in place.positions}
            for name, place in places.items()
            if {SINCE, UNTIL} & place.positions.keys()
        }

    def _is_mapped(self, column: Column) -> bool:
        return column.name in self._headers or column.name in self._ends

    def _blocking_question(self, error: OpenQuestionError) -> OpenQuestion:
        """Return the question that the owner must answer before the file can be read at all."""
        need, header = OpenQuestion.of(error.question), self._headers.get(error.column)
        text = _ABOUT_FILE.get(error.question.option)
        return need if text is None else replace(need, text=text.format(f"“{header}”" if header else "your table"))

    def _column_questions(self, lacking: Collection[Column]) -> Iterator[OpenQuestion]:
        """Yield a question for each schema column that was not found, or that should be computed from two dates."""
        for column in self._schema.file_columns:
            if column.name in self._reading.absent:
                continue
            if span := self._duration_question(column):
                yield span
            elif column in lacking:
                why = f"The question needs {accepted(column)}."
                yield OpenQuestion(
                    f"column.{column.name}", f"Which of your columns is “{column.name}”?", why, column=column.name
                )

    def _duration_question(self, column: Column) -> OpenQuestion | None:
        """Return a question that proposes to compute a duration from two dates, if the table has dates instead."""
        header = self._headers.get(column.name, "")
        if not isinstance(column, Number) or not is_time(column) or column.name in self._ends:
            return None
        if header and not _are_dates(self._own[header]):
            return None
        dates = [each for each, own in self._own.items() if _are_dates(own)]
        births = [each for each in dates if is_birthday(each)]
        if header in births or same_measure(column.name, "age"):
            since = header or next(iter(births), "")
            starts = [ends[SINCE] for ends in self._ends.values() if SINCE in ends]
            stops = [ends[UNTIL] for ends in self._ends.values() if UNTIL in ends]
            until = next((each for each in (*starts, *dates) if each not in {since, *births, *stops}), "")
        else:
            others = [each for each in dates if each not in births]
            since, until = (others[0], others[-1]) if len(others) > 1 else ("", "")
        if not since or not until:
            return None
        text = f"Should “{column.name}” be counted from “{since}” to “{until}”?"
        why = f"The question needs it in {column.unit}, and your table has dates. If not, choose its column below."
        option = Option(as_value(since, until), f"Yes, count the {column.unit}")
        command = ReadingOptions({since: f"{column.name}.{SINCE}", until: f"{column.name}.{UNTIL}"}).arguments()
        return OpenQuestion(
            f"span.{column.name}", text, why, [option], column.name, f"{text} Count it: {shlex.join(command)}"
        )

    def _questions_for_problem(self, problem: Problem) -> Iterator[OpenQuestion]:
        """Yield the questions or instructions with which a table's owner can resolve a problem found in reading."""
        name, header = problem.column, self._headers.get(problem.column, problem.column)
        if problem.question is not None:
            yield OpenQuestion.of(problem.question, name)
        elif problem.kind == MEANING and len(problem.choices) == 2 and not self._reading.word_codes(name):
            event = as_words(name)
            means = event if name == self._schema.target and not event.startswith("the event") else "yes"
            text = f"“{header}” has {' and '.join(problem.choices)}. Which one means {means}?"
            options = [Option(code.word, code.word, code.hint) for code in self._code_statistics(name, problem.choices)]
            yield OpenQuestion(f"yes.{name}", text, options=options, column=name, sentence=problem.text)
        elif problem.kind == MEANING:
            yield from (
                replace(self._invalid_value_question(name, word), sentence=problem.text) for word in problem.choices
            )
        elif problem.kind == CELL:
            yield self._invalid_value_question(name, problem.shown, problem.row, problem.fault)
        elif problem.kind == RANGE and problem.choices and name not in self._ends:
            options = [Option(unit, unit) for unit in problem.choices]
            why = f"{problem.fault}."
            yield OpenQuestion(f"unit.{name}", f"In which unit is “{header}”?", why, options, name, problem.text)
        elif problem.kind == RANGE:
            why = "Check the column, its unit and the plausible range, or correct your file."
            yield OpenQuestion("", f"In “{header}”, {problem.fault}.", why, column=name, sentence=problem.text)
        elif problem.kind != MORE_CELLS:
            yield OpenQuestion(
                "", f"{without_options(problem.describe(values=True))}.", _CORRECT, (), name, problem.text
            )

    def _invalid_value_question(self, name: str, word: str, row: int = 0, fault: str = "") -> OpenQuestion:
        """Build the web form's question that asks what an invalid cell text, `word`, means in the column `name`.

        The choices are the column's levels, if it has any, and "Treat as missing". The answer applies to every cell
        with that text.
        """
        column, same = self._schema.column(name), word_of(word)
        headers = [self._headers[name]] if name in self._headers else [*self._ends.get(name, {}).values()]
        counts = {each: sum(word_of(cell) == same for cell in self._own[each].cells) for each in headers}
        header = max(counts, key=counts.__getitem__, default=name)
        count = max(counts.get(header, 0), 1)
        level = ["level"] * isinstance(column, Category)
        options = [Option(as_value(name, word, answer, *level), answer) for answer in column.answers]
        options.append(Option(as_value(name, word, ""), "Treat as missing"))
        where = f"{header}, row {row}" if count == 1 else f"{header}, {count:,} cells, first in row {row}"
        cells = f"row {row}" if count == 1 and row else f"{count:,} rows" + f", first in row {row}" * bool(row)
        if column.answers:
            text, why = f"What does “{word}” in “{header}” mean?", f"It is in {cells}."
        else:
            text, why = f"“{word}” in “{header}” {without_options(fault)}.", f"It is in {cells}. {_CORRECT} Or:"
        return OpenQuestion(f"means.{name}.{same}", text, why, options, name, f"{where}: expected {accepted(column)}")

    def _code_statistics(self, name: str, words: Sequence[str]) -> Sequence[Code]:
        """Return how many people have each cell text in `words`, such as 1 and 2, in the yes-no column `name`.

        For the outcome column, their median follow-up time is added if the table has one. These statistics help the
        table's owner to say which text means yes.
        """
        own = self._own.get(self._headers.get(name, ""))
        counted = [Code(word, own.words[word] if own else 0) for word in words]
        times = [each for each in self._schema.columns if is_time(each) and self._is_mapped(each)]
        times = [each for each in times if not same_measure(each.name, "age")]
        if name != self._schema.target or len(times) != 1:
            return counted
        others = {column.name for column in self._schema.file_columns} - {name, times[0].name}
        reading = replace(self._reading.without(others), yes={}, no={}, levels={})
        coded = Category(name, levels=tuple(map(Level, words)))
        with suppress(TableError):
            examined = examine(self._data, Schema((coded, times[0]), name), reading)
            codes = counted if examined.table is None else codes_of(examined.table, name, times[0].name)
            is_unit_open = any(question.key == f"{times[0].name}:{UNIT}" for question in examined.questions)
            return [replace(code, unit="") for code in codes] if is_unit_open else codes
        return counted

    def _too_few_records_problem(self, complete: int) -> OpenQuestion:
        text = f"{complete} records are complete, and an organisation needs {self._schema.least} to take part"
        absent = ", ".join(f"“{name}”" for name in self._reading.absent)
        why = f"Your table has no {absent}. " * bool(absent) + "Choose another file."
        return OpenQuestion("", f"{text}.", why, sentence=text)

    def _column_mapping(self, column: Column, table: Table | None, in_question: Collection[str]) -> ColumnMapping:
        """Return the preview's entry for one schema column: its header, its status and a summary of its values."""
        name = column.name
        line = ColumnMapping(column, self._headers.get(name, ""), tuple(self._ends.get(name, {}).values()))
        if name in self._reading.absent:
            return replace(line, why="not in your table: counts as missing")
        if not self._is_mapped(column):
            return replace(line, state=UNMATCHED)
        is_unit_open = False
        if isinstance(column, Number) and line.header and len(units := offered_units(column)) > 1:
            named = unit_in(line.header, conversions(column))
            line = replace(line, units=[*dict.fromkeys(filter(None, (named[0], *units)))])
            is_unit_open = bool(column.units) and name not in self._reading.units and named == (None, None)
        if name in in_question:
            return replace(line, state=IN_QUESTION)
        if name in self._match and not self._match[name].fits:
            line = replace(line, state=CHECK, why="a guess")
        elif name in self._match and is_unit_open:
            line = replace(line, state=CHECK, why=f"in {line.units[0]}?")
        return line if table is None or name not in table.values else _with_value_summary(line, table)


def _deduplicate_cell_problems(problems: Sequence[Problem]) -> list[Problem]:
    first: dict[object, Problem] = {}
    for problem in problems:
        first.setdefault((problem.column, word_of(problem.shown)) if problem.kind == CELL else problem, problem)
    return [*first.values()]


def _with_value_summary(line: ColumnMapping, table: Table) -> ColumnMapping:
    """Return a column's preview entry with its first values and a summary (range and median, or counts) added."""
    column, given = line.column, table.given(line.name)
    values = table.values[line.name]
    unit = f" {column.unit}" if isinstance(column, Number) and column.unit else ""
    first = [
        _format_value(column, int(value)) + unit if is_given else "missing"
        for value, is_given in zip(values[:_SHOWN_RECORDS], given[:_SHOWN_RECORDS], strict=True)
    ]
    known, middle = np.asarray(values[given], np.int64), None
    if not len(known):
        parts = []
    elif isinstance(column, Number):
        low, median, high = (int(each) for each in np.quantile(known, (1 / 6, 1 / 2, 5 / 6), method="nearest"))
        step = 10**column.decimals
        middle = (low / step, median / step, high / step)
        ends = " to ".join(_format_value(column, int(end)) for end in (known.min(), known.max()))
        parts = [f"{ends}{unit}", f"median {_format_value(column, median)}"]
    else:
        counts = zip(column.answers, np.bincount(known, minlength=len(column.answers)).tolist(), strict=False)
        parts = [f"{answer}: {count:,}" for answer, count in counts][:: -1 if isinstance(column, YesNo) else 1]
        if len(parts) > _MAX_LEVELS:
            parts[_MAX_LEVELS - 1 :] = [f"{len(parts) - _MAX_LEVELS + 1} more"]
    parts += [f"missing: {len(given) - len(known):,}"] * (len(known) < len(given))
    return replace(line, first=first, summary=", ".join(parts), middle=middle)


def _format_value(column: Column, value: int) -> str:
    """Return the display text of a column's encoded value: a level's name, yes or no, or a decimal number."""
    return column.answers[value] if column.answers else str(column.written(value))


def _mapping_from_legend(column: Column, header: str) -> EarlierMapping | None:
    """Map a column's codes by a header's legend, such as "Sex (1 = male, 2 = female)"; None if it does not apply."""
    legend = {code: folded(meaning) for code, meaning in split_legend(header)[1].items()}
    if isinstance(column, Category):
        words = words_of(column)
        levels = {code: column.answers[words[meaning]] for code, meaning in legend.items() if meaning in words}
        return EarlierMapping(header, levels=levels) if levels else None
    yes, no = ([code for code, meaning in legend.items() if meaning in words] for words in (YES, NO))
    return EarlierMapping(header, yes, no) if yes and no else None


def _with_proposals(said: ReadingOptions, proposed: Mapping[str, EarlierMapping], schema: Schema) -> ReadingOptions:
    """Return the owner's reading options, with proposed units and meanings of values where the owner gave none."""
    units = ReadingOptions(units={name: each.unit for name, each in proposed.items() if each.unit})
    unanswered = {name: each for name, each in proposed.items() if name not in said.yes and name not in said.no}
    levels = {name: each.levels for name, each in proposed.items()}
    return replace(
        said,
        units={**units.for_another_table(schema).units, **said.units},
        yes={name: each.yes for name, each in unanswered.items()} | dict(said.yes),
        no={name: each.no for name, each in unanswered.items()} | dict(said.no),
        levels=levels | {name: meant and {**levels.get(name, {}), **meant} for name, meant in said.levels.items()},
    )


def _options_valid_for_schema(reading: ReadingOptions, schema: Schema) -> ReadingOptions:
    """Return only the reading options that apply to `schema`. They may have been given for another schema."""
    yes_no = {column.name for column in schema.file_columns if isinstance(column, YesNo)}
    units = {column.name: conversions(column) for column in schema.file_columns if isinstance(column, Number)}
    levels = {
        column.name: {word: level for word, level in reading.levels[column.name].items() if level in column.answers}
        for column in schema.file_columns
        if isinstance(column, Category) and column.name in reading.levels
    }
    return replace(
        reading,
        units={name: unit for name, unit in reading.units.items() if unit in units.get(name, ())},
        yes={name: words for name, words in reading.yes.items() if words and name in yes_no},
        no={name: words for name, words in reading.no.items() if words and name in yes_no},
        levels={name: meant for name, meant in levels.items() if meant},
    )


def _are_dates(own: ColumnSample, *, also_numbers: bool = False) -> bool:
    """Return whether most cells of a column are dates; with `also_numbers`, years and numbers of days count too."""
    words = [*islice(own.words, _SAMPLED_WORDS)]
    dates = [word for word in words if is_date(word) or (also_numbers and _DATE_AS_NUMBER.fullmatch(word))]
    return len(dates) > _DATE_SHARE * len(words)
