"""Look at somebody's own table before it takes part: how it is understood, what is asked, and what does not fit."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np

from fabric_fl.data import ReadingOptions, Schema, TableError, examine
from fabric_fl.data.codes import Code, codes_of
from fabric_fl.data.dates import is_date
from fabric_fl.data.errors import OpenQuestionError, Problem
from fabric_fl.data.header import SINCE, UNTIL, HeaderFinder
from fabric_fl.data.matching import Match, Own, matches, own_columns
from fabric_fl.data.options import and_also, meanings
from fabric_fl.data.plausible import same_measure
from fabric_fl.data.question import Question as OpenQuestion
from fabric_fl.data.question import without_options
from fabric_fl.data.reading import Examination
from fabric_fl.data.schema import SPANS, Category, Column, Level, Number, YesNo
from fabric_fl.data.units import conversions, offered_units, unit_in
from fabric_fl.data.words import is_birthday, word_of
from fabric_fl.desk.choices import Known
from fabric_fl.desk.seen import ASKED, FITS, LACKS, LOOK, Line, Misfit, Question, Seen, Span, Word
from fabric_fl.ledger.names import capitalised

_LARGE = 200 << 20  # bytes of a text whose values are written to the disk
_COUNTED = 100_000  # records of which words are counted
_SHOWN = 3
_LOOKED_AT, _MOST = 200, 0.9  # words of a column, of which so many are dates
_MOST_WORDS = 6
_CELL = re.compile(r"row (?P<row>[0-9]+), (?P<column>.+?): (?P<what>[^:]+)")
_ASKED = re.compile(r"(?P<column>.+?): .*(?:which is yes|yes or no)\?")
_MORE = re.compile(r".+: [0-9]+ more such cells")


def look(data: Path, schema: Schema, said: ReadingOptions, known: Mapping[str, Known] | None = None) -> Seen:
    """Return how a table is understood.

    Args:
        data: The file.
        schema: In whose terms.
        said: What its owner has said so far.
        known: By column, how an earlier table had it.

    Raises:
        TableError: It is not a table.
    """
    return _Look(data, schema, said, known or {}).seen()


def about(column: Column) -> str:
    """Return what values a column has, in words."""
    if isinstance(column, Number):
        dates = f", {column.between}" if column.between else ""
        return f"{column.low} to {column.high}{f' {column.unit}' if column.unit else ''}{dates}"
    if isinstance(column, Category):
        return ", ".join(level.name for level in column.levels)
    return "yes or no" if column.answers else "a name or number"


class _Look:
    """One table, and what is known of it."""

    def __init__(self, data: Path, schema: Schema, said: ReadingOptions, known: Mapping[str, Known]) -> None:
        self._data = data
        self._schema = schema
        self._own = {column.header: column for column in own_columns(data, said, _COUNTED)}
        self._chosen = {header: name for header, name in said.columns.items() if header in self._own}
        for header, end in self._known_ends(said, known):
            self._chosen[header] = and_also(self._chosen.get(header, ""), end)
        self._match = self._matched(said, known)
        columns = self._chosen | {match.header: name for name, match in self._match.items() if match.header}
        same = {name: each for name, each in known.items() if columns.get(each.header) == name}
        earlier = ReadingOptions(units={name: each.unit for name, each in same.items() if each.unit})
        merged = replace(
            said,
            columns=columns,
            units={**earlier.for_another_table(schema).units, **said.units},
            yes={name: each.yes for name, each in same.items() if each.yes} | dict(said.yes),
            no={name: each.no for name, each in same.items() if each.no} | dict(said.no),
            levels={name: each.levels for name, each in same.items() if each.levels} | dict(said.levels),
        )
        self._reading = _applicable(merged, schema)
        self._headers = {name: header for header, name in columns.items()}

    def _known_ends(self, said: ReadingOptions, known: Mapping[str, Known]) -> list[tuple[str, str]]:
        """Return the dates between which an earlier table's times were counted, as header and meaning."""
        settled = {name for each in self._chosen.values() for meaning in meanings(each) for name in _named(meaning)}
        free = {header for header in self._own if self._chosen.get(header, SINCE).endswith((SINCE, UNTIL))}
        known_ends = []
        for column in self._schema.of_files:
            if isinstance(column, Number) and column.unit in SPANS and column.name not in {*settled, *said.absent}:
                ends = [
                    (known[end].header, end) for role in (SINCE, UNTIL) if (end := f"{column.name}.{role}") in known
                ]
                known_ends += ends if all(header in free for header, _ in ends) else []
        return known_ends

    def _matched(self, said: ReadingOptions, known: Mapping[str, Known]) -> dict[str, Match]:
        """Return what is proposed for columns of which nobody has said anything."""
        counted = {
            name.rpartition(".")[0] for said in self._chosen.values() for name in meanings(said)
        } | self._ends.keys()
        settled = {*self._chosen.values(), *said.absent, *counted}
        taken = {*self._chosen, *(header for ends in self._ends.values() for header in ends.values())}
        free = [column for header, column in self._own.items() if header not in taken]
        headers = {name: each.header for name, each in known.items()}
        return matches(free, [column for column in self._schema.of_files if column.name not in settled], headers)

    @cached_property
    def _ends(self) -> dict[str, dict[str, str]]:
        """The headers of two dates between which a column is counted, by column."""
        headers = [*self._own]
        places = HeaderFinder(self._schema, ReadingOptions(columns=self._chosen)).read(headers).places
        return {
            name: {role: headers[position] for role, position in place.positions.items()}
            for name, place in places.items()
            if {SINCE, UNTIL} & place.positions.keys()
        }

    def seen(self) -> Seen:
        """Return all that there is to see."""
        is_large = self._data.stat().st_size > _LARGE
        with TemporaryDirectory() as folder:
            try:
                headers = {*self._headers, *self._ends}
                lacks = [column.name for column in self._schema.of_files if column.name not in headers]
                # so that all others are shown as they are understood
                reading = replace(self._reading, absent=tuple({*self._reading.absent, *lacks}))
                examined = examine(self._data, self._schema, reading, Path(folder) if is_large else None)
            except OpenQuestionError as error:
                question = self._open_question(error)
                lines = [self._line(column, None, ()) for column in self._schema.of_files]
                return Seen(lines, [*self._own], [question], reading=self._reading)
            return self._examined(examined)

    def _examined(self, examined: Examination) -> Seen:
        questions, cells, others, spans = [], [], [], list(self._spans())
        dated = {span.column for span in spans}
        for problem in examined.problems:
            asked, cell = _ASKED.match(problem.text), _CELL.fullmatch(problem.text)
            if problem.question is not None:
                questions.append(self._question(problem.question))
            elif asked is not None and asked["column"] in self._headers:
                header = self._headers[asked["column"]]
                questions.append(Question("yes", asked["column"], header, self._words(asked["column"])))
            elif problem.column in dated:
                continue
            elif cell is not None:
                cells.append((cell, problem.shown))
            elif not _MORE.fullmatch(problem.text):
                others.append(_plain(problem))
        questions = list(
            {
                each.asked or each.column: each for each in (*questions, *map(self._question, examined.questions))
            }.values()
        )
        asked_about, unfit = {each.column for each in questions}, {cell["column"] for cell, _ in cells}
        lines = [self._line(column, examined, asked_about, unfit) for column in self._schema.of_files]
        table = examined.table
        complete = 0 if table is None else int(np.count_nonzero(table.complete()))
        lacks = any(line.state == LACKS for line in lines)
        if table is not None and not examined.problems and not lacks and complete < self._schema.least:
            least = self._schema.least
            others.append(f"{complete} records are complete, and an organisation takes part with {least} or more")
        used = {header for line in lines for header in (line.header, line.since, line.until)}
        return Seen(
            lines,
            [*self._own],
            questions,
            self._misfits(cells),
            others,
            [*map(without_options, examined.notes)],
            [header for header in self._own if header not in used],
            0 if table is None else len(table),
            complete,
            spans,
            self._reading,
        )

    def _open_question(self, error: OpenQuestionError) -> Question:
        """Return the question without whose answer the file cannot be read at all."""
        question = self._question(error.question)
        if question.option == "sheet":
            return question
        header = self._headers.get(error.message.partition(":")[0].rpartition(", ")[2], "")
        return replace(question, header=header, asked="")

    def _question(self, question: OpenQuestion) -> Question:
        """Return a question of the table's reader, with the header that it is about."""
        header = self._headers.get(question.key.rpartition(":")[0] or question.key, "")
        words = [Word(answer, meaning) for answer, meaning in question.choices.items()]
        return Question(question.option, question.key, header, words, question.text, question.sentence)

    def _words(self, name: str) -> list[Word]:
        """Return the words of a column of yes and no, with what the table tells of who has them."""
        own = self._own[self._headers[name]]
        common = own.words.most_common(_MOST_WORDS)
        codes = self._codes(name, [word for word, _ in common]) or [Code(word, count) for word, count in common]
        return [Word(code.word, code.told) for code in sorted(codes, key=lambda each: (len(each.word), each.word))]

    def _codes(self, name: str, words: Sequence[str]) -> Sequence[Code]:
        """Return for how long people with each word were followed; nothing where the table does not tell it."""
        spans = [each for each in self._schema.columns if isinstance(each, Number) and each.unit in SPANS[1:]]
        if name != self._schema.target or len(spans) != 1:
            return ()
        kept = {name, spans[0].name}
        reading = replace(
            self._reading,
            columns={
                header: ",".join(of_these)
                for header, column in self._reading.columns.items()
                if (of_these := [each for each in meanings(column) if _named(each) & kept])
            },
            units={column: unit for column, unit in self._reading.units.items() if column in kept},
            yes={},
            no={},
            levels={},
            absent=(),
        )
        coded = Category(name, levels=tuple(map(Level, words)))
        with suppress(TableError):  # the dates of another column may be open, too
            table = examine(self._data, Schema((coded, spans[0]), name), reading).table
            return () if table is None else codes_of(table, name, spans[0].name)
        return ()

    def _spans(self) -> Iterator[Span]:
        """Yield the times that nobody has said how to count, where the table has two dates between which it can be."""
        dates = [header for header, own in self._own.items() if _are_dates(own)]
        births = [header for header in dates if is_birthday(header)]
        starts = [ends[SINCE] for ends in self._ends.values() if SINCE in ends]
        ends_ = {ends[UNTIL] for ends in self._ends.values() if UNTIL in ends}
        others = [header for header in (*starts, *dates) if header not in {*births, *ends_}]
        for column in self._schema.of_files:
            if not isinstance(column, Number) or column.unit not in SPANS or column.name in self._reading.absent:
                continue
            header = self._headers.get(column.name, "")
            if column.name in self._ends or (header and header not in dates):
                continue
            since = header or (next(iter(births), "") if same_measure(column.name, "age") else "")
            until = next((other for other in others if other != since), "")
            if column.unit == SPANS[0] and since and until:
                cells = self._own[header].words if header else Counter[str]()
                count = sum(number for word, number in cells.items() if is_date(word))
                yield Span(column.name, column.unit, since, until, header, count)

    def _misfits(self, cells: Iterable[tuple[re.Match[str], str]]) -> list[Misfit]:
        """Return cells that do not fit, those that say the same in one line."""
        rows: dict[tuple[str, str], str] = {}
        for cell, shown in cells:
            rows.setdefault((cell["column"], shown), cell["row"])
        misfits = []
        for (name, shown), row in rows.items():
            column, header = self._schema.column(name), self._headers.get(name, name)
            same = word_of(shown)
            count = sum(word_of(cell) == same for cell in self._own[header].cells) if header in self._own else 1
            where = f"{header}, row {row}" if count < 2 else f"{header}, {count:,} cells, first in row {row}"
            misfits.append(Misfit(name, where, shown, about(column), column.answers))
        return misfits

    def _line(
        self, column: Column, examined: Examination | None, asked: Collection[str], unfit: Collection[str] = ()
    ) -> Line:
        header, ends = self._headers.get(column.name, ""), self._ends.get(column.name, {})
        match, table = self._match.get(column.name, Match()), examined.table if examined is not None else None
        state, why = FITS, ""
        if column.name in asked:
            state = ASKED
        elif column.name in self._reading.absent:
            why = "not in your table: counts as not known"
        elif not header and not ends:
            state = LACKS
        elif match.header and not match.fits:
            state, why = LOOK, "a guess"
        units = offered_units(column) if isinstance(column, Number) and not ends and state != ASKED else []
        if state == FITS and column.name in self._match and self._leaves_unit_open(column, header):
            state, why = LOOK, f"in {units[0]}?"
        if state == FITS and column.name in unfit:
            state, why = LOOK, "not all cells fit: see below"
        shown: tuple[str, ...] = ()
        if table is not None and column.name in table.values and state not in (ASKED, LACKS):
            first = islice(table.take(slice(0, _SHOWN)).records(), _SHOWN)
            shown = tuple(_written(record[column.name], column) for record in first)
        return Line(
            column.name,
            about(column),
            header,
            ends.get(SINCE, ""),
            ends.get(UNTIL, ""),
            isinstance(column, Number) and (bool(ends) or column.since is not None or column.until is not None),
            state,
            why,
            shown,
            units if len(units) > 1 else (),
            self._reading.units.get(column.name, ""),
        )

    def _leaves_unit_open(self, column: Column, header: str) -> bool:
        """Return whether nobody says in which of the schema's several units the numbers are."""
        if not isinstance(column, Number) or not column.units:
            return False
        return column.name not in self._reading.units and unit_in(header, conversions(column)) == (None, None)


def _applicable(reading: ReadingOptions, schema: Schema) -> ReadingOptions:
    """Return the options that fit a schema. Another question may have had other units, categories or columns."""
    yes_no = {column.name for column in schema.of_files if isinstance(column, YesNo)}
    units = {column.name: conversions(column) for column in schema.of_files if isinstance(column, Number)}
    levels = {
        column.name: {word: level for word, level in reading.levels[column.name].items() if level in column.answers}
        for column in schema.of_files
        if isinstance(column, Category) and column.name in reading.levels
    }
    return replace(
        reading,
        units={name: unit for name, unit in reading.units.items() if unit in units.get(name, ())},
        yes={name: words for name, words in reading.yes.items() if name in yes_no},
        no={name: words for name, words in reading.no.items() if name in yes_no},
        levels={name: meant for name, meant in levels.items() if meant},
    )


def _written(value: str | bool | None, column: Column) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if value is None:
        return "not known"
    return f"{value} {column.unit}" if isinstance(column, Number) and column.unit else value


def _plain(problem: Problem) -> str:
    """Return a problem without the options of a command."""
    return capitalised(without_options(problem.told(values=True)))


def _are_dates(own: Own) -> bool:
    """Return whether most cells of a column are dates."""
    words = [*islice(own.words, _LOOKED_AT)]
    return sum(map(is_date, words)) > _MOST * len(words)


def _named(meaning: str) -> set[str]:
    """Return the column for which a header stands, whose name may itself end like that of a date."""
    return {meaning, meaning.rpartition(".")[0]}
