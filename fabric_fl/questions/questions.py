"""A question about a table, as people ask it: four sentences with blanks, and the task file that follows from one.

The program guesses what it can, and shows it: which column is the outcome, what codes mean, what is plausible anywhere.
What only people know, it asks. What a page does here with a dropped table, `fabric-fl task draft` and an editor do too.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.reach import smallest
from fabric_fl.analyses.studies import new_study
from fabric_fl.curvestask import KIND as CURVES
from fabric_fl.data import ReadingOptions, SchemaError, Table, Terms, examine
from fabric_fl.data.codes import Code, codes_of
from fabric_fl.data.drafting import DATE, DATES, YES_NO, SchemaDraft, count_records, draft_schema, flow
from fabric_fl.data.errors import OpenQuestionError, Problem, TableError
from fabric_fl.data.question import Question, without_options
from fabric_fl.data.reading import Examination
from fabric_fl.data.schema import SPANS, Category, Column, Number, Schema, YesNo
from fabric_fl.data.schemafile import UNANSWERED, schema_of
from fabric_fl.data.spoken import spoken
from fabric_fl.data.suspicious import typical_range
from fabric_fl.data.words import NOTHING, heading, is_birthday
from fabric_fl.ledger.names import capitalised, listed
from hlf.machine.strictyaml import loads

SOON, ALONG, NEXT, WHO = KINDS = ("soon", "along", "next", "who")
"""Does A change how soon B comes? · What goes along with B? · How likely is B for the next one? · Who are these?"""
TIME = "time until then"
"""What the time between two dates is called."""
AGE = "age"
"""What the years since somebody was born are called."""
MOST_COLUMNS = 100
"""Of a question that people can still read."""
SITES = (1, 3, 5)
"""For so many organisations like this one it is said what a question can show."""

_OUTCOMES = """
death dead died deceased mortality relapse recurrence event status outcome censored cens failure infection complication
readmitted readmission survived survival cured response default churn breakdown verstorben tod rezidiv décès relapsed
recurred progression progressed stroke infarction infected censrec fstat stat arrest churned defaulted failed
"""
_TREATED = """
therapy chemotherapy chemo radiotherapy treatment treated treat rx arm drug intervention surgery exposed therapie
behandlung traitement
"""
_TIMES = """
time days weeks months years followup follow survival duration futime tte pfs dfs zeit tage monate durée lenfol rectime
survtime followed tenure
"""
_MOST_COUNTED = 10  # where most numbers of a column are no larger, they count events
_YES = "means_yes"
"""Stands in the draft's note on two codes, about which the question itself asks."""
_ASKS = "Answer with"
"""Is in the draft's notes that are questions, which reading the table raises again."""
_MOST_ODD = 5  # words of a column that do not fit are shown


@dataclass(frozen=True)
class Said:
    """What somebody has said of the question and the table; "" where the program is to guess.

    Attributes:
        kind: Which of `KINDS`.
        target: The column with the outcome.
        about: The column that is asked about.
        used: The columns of the question; None for all that can be used.
        yes: By column, the word that means yes.
        ranges: By column, what is plausible anywhere.
        since: The header of the date from which the time is counted.
        until: The header of the date until which it is.
        time: The column with the time until the outcome, where no two dates tell it.
        born: The header of the date since which the age is counted; "-" where no age is.
        aged: The header of the date at which it is.
        kinds: By column, what it is: yes-no, number, category or date.
        missing: Words that mean in this table that a value is not known.
        dates: Whether the day or the month comes first.
        trial: yes, no or unknown: whether the column that is asked about was given by lot.
        trees: Whether trees predict, which find curves and products by themselves.
        units: By column, the unit of its numbers, if the table does not name it.
        sheet: Which sheet of a workbook is read.
        decimal: The decimal mark.
        answers: Answers to the other questions about the table, by key.
    """

    kind: str = ""
    target: str = ""
    about: str = ""
    used: tuple[str, ...] | None = None
    yes: Mapping[str, str] = field(default_factory=dict)
    ranges: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    since: str = ""
    until: str = ""
    dates: str = ""
    trial: str = ""
    trees: bool = False
    time: str = ""
    born: str = ""
    aged: str = ""
    kinds: Mapping[str, str] = field(default_factory=dict)
    missing: tuple[str, ...] = ()
    units: Mapping[str, str] = field(default_factory=dict)
    sheet: str = ""
    decimal: str = ""
    answers: Mapping[str, str] = field(default_factory=dict)

    @property
    def reading(self) -> ReadingOptions:
        """Return how the table is read."""
        yes = {name: word for name, word in self.yes.items() if self.kinds.get(name, YES_NO) == YES_NO}
        return ReadingOptions(
            yes=yes,
            dates=self.dates or None,
            missing=self.missing,
            units=self.units,
            sheet=self.sheet or None,
            decimal=self.decimal or None,
            answers=self.answers,
        )


@dataclass(frozen=True)
class Odd:
    """Cells of a column that are not of its kind.

    Attributes:
        says: What stands in them; "" where it is not one word.
        why: Why it does not fit, and where it stands.
    """

    says: str
    why: str


@dataclass(frozen=True)
class Seen:
    """One column as it was understood.

    Attributes:
        what: It in words: "121 yes, 129 no".
        first: Its values in the first three records, as understood.
        low: The lowest value that is plausible anywhere; "" of what is no number.
        high: The highest.
        is_asked: Whether nobody knows this range, so that it was proposed from the table.
        left_out: Why it cannot be used; "" where it can.
        since: From which date it is counted, if it is the time between two.
        kind: What it is: yes-no, number, category or date; "" where nobody can choose.
        odd: Cells that are not of this kind.
        until: The date until which an age can be counted from this one.
        units: The units among which its owner can choose; none if the table names the unit.
    """

    name: str
    what: str = ""
    first: tuple[str, ...] = ()
    low: str = ""
    high: str = ""
    unit: str = ""
    is_asked: bool = False
    left_out: str = ""
    since: str = ""
    kind: str = ""
    odd: tuple[Odd, ...] = ()
    until: str = ""
    units: tuple[str, ...] = ()

    @property
    def is_age(self) -> bool:
        """Return whether it is counted in years since somebody was born."""
        return bool(self.since) and self.unit == "years"


@dataclass(frozen=True)
class Codes:
    """Two words of a column of which one means yes, and nobody but people knows which.

    Attributes:
        codes: Each with what the table tells of who has it.
    """

    name: str
    codes: tuple[Code, ...]

    @property
    def words(self) -> tuple[tuple[str, int], ...]:
        """Return each word with how many records have it."""
        return tuple((code.word, code.count) for code in self.codes)

    @property
    def means(self) -> str:
        """Return what one of them means; "yes" where the column's name does not say it."""
        event = spoken(self.name)
        return "yes" if event.startswith("the event") else event


@dataclass(frozen=True)
class Understood:
    """A table and a question about it, as far as they are understood.

    Attributes:
        said: With what was guessed.
        records: How many there are.
        width: How many columns the table has.
        columns: As they stand in the table, with those that were left out, and what is counted between two dates.
        dates: Headers of columns with dates.
        fits: Which of the four sentences can be asked.
        targets: Columns that can be the outcome.
        abouts: Columns that can be asked about.
        times: Columns that can have the time until the outcome, where no two dates tell it.
        time: The one that has it; "" for none.
        codes: What only people know.
        asks_order: Whether the day comes first is to be said.
        problems: What keeps the question from being asked, in sentences.
        notes: What else the table's owner should know.
        schema: The file of the columns that everybody brings; "" while something is open.
        model: The kind of model that answers, and its options.
        curves: Options of the survival study that follows it; none where none does.
        shows: By number of organisations like this one, the smallest difference that would be seen, in words.
        between: Whose difference that is: "by therapy".
        questions: What else the table leaves open.
    """

    said: Said
    records: int = 0
    width: int = 0
    columns: tuple[Seen, ...] = ()
    dates: tuple[str, ...] = ()
    fits: tuple[str, ...] = ()
    targets: tuple[str, ...] = ()
    abouts: tuple[str, ...] = ()
    times: tuple[str, ...] = ()
    time: str = ""
    codes: Codes | None = None
    asks_order: bool = False
    problems: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    schema: str = ""
    model: Mapping[str, Any] = field(default_factory=dict)
    curves: Mapping[str, Any] = field(default_factory=dict)
    shows: tuple[tuple[int, float, str], ...] = ()
    between: str = ""
    questions: tuple[Question, ...] = ()

    @property
    def question(self) -> str:
        """Return the question in words."""
        return sentence(self.said)

    @property
    def about(self) -> str:
        """Return what is asked about, as it stands in a sentence."""
        return spoken(self.said.about)

    @property
    def used(self) -> tuple[str, ...]:
        """Return the columns that everybody brings."""
        return self.said.used or ()

    @property
    def read(self) -> int:
        """Return how many columns of the table the question needs; 0 before anybody knows."""
        said = self.said
        counted = {AGE: (said.born, said.aged), self.time: (said.since, said.until)}
        spans = {column.name for column in self.columns if column.since}
        return len({header for name in self.used for header in (counted[name] if name in spans else (name,))})

    @property
    def called(self) -> Mapping[str, str]:
        """Return what each column is called in a sentence; as it is written where two would be called the same."""
        names = {column.name: spoken(column.name) for column in self.columns}
        counts = Counter(names.values())
        return {name: text if counts[text] == 1 else name for name, text in names.items()}


def sentence(said: Said) -> str:
    """Return a question in words."""
    about, target = spoken(said.about), spoken(said.target)
    return {
        SOON: f"Does {about} change how soon {target} comes?",
        ALONG: f"What goes along with {target}?",
        NEXT: f"How likely is {target} for the next one?",
        WHO: "Who are these people?",
    }[said.kind]


def understand(path: Path, said: Said) -> Understood:
    """Return a table as it is understood, with guesses for what nobody has said yet.

    Raises:
        TableError: It is not a table, or nothing can be asked about it.
    """
    options, notes = said.reading, []
    try:
        draft = draft_schema(path, said.target or None, options, said.kinds)
    except TableError as error:
        if said.kinds.get(said.target, "") == "":
            raise
        notes = [f"{said.target} stays what it was: {error.message}"]  # or nobody could choose another kind for it
        said = replace(said, kinds={name: kind for name, kind in said.kinds.items() if name != said.target})
        options = said.reading
        draft = draft_schema(path, said.target, options, said.kinds)
    if not draft.columns:
        why = "; ".join(f"{header}: {why}" for header, why in list(draft.left_out.items())[:5])
        remedy = "Bring a table with a line for each record, and names above the columns."
        raise TableError(f"nothing can be asked about this table: {why}", code="FL-DATA-TARGET", remedy=remedy)
    if not said.target:
        said = replace(said, target=_guessed([str(column["name"]) for column in _by_kind(draft)], _OUTCOMES))
        draft = draft_schema(path, said.target, options, said.kinds)
    return _Understanding(path, said, replace(draft, notes=[*notes, *draft.notes]), options).run()


class _Understanding:
    """Guess what is left open, read the table by it, and say what came out."""

    def __init__(self, path: Path, said: Said, draft: SchemaDraft, options: ReadingOptions) -> None:
        self._path = path
        self._draft = draft
        self._options = replace(options, units={})
        self._questions: list[Question] = []  # about columns that cannot be used until they are answered
        self._target = draft.target
        self._dates = [header for header, why in draft.left_out.items() if why == DATES]
        self._said = replace(said, target=draft.target)
        self._wrong: list[str] = []
        self._span_name = ""
        self._columns = {str(column["name"]): self._answered(column) for column in draft.columns}
        self._odd: dict[str, tuple[Odd, ...]] = {}
        self._aside: dict[str, dict[str, Any]] = {}

    def run(self) -> Understood:
        self._age()
        time = self._time()
        told = Understood(
            self._said,
            records=count_records(self._path, self._options),
            width=len(self._draft.columns) + len(self._draft.left_out) + (self._draft.group is not None),
            dates=tuple(self._dates),
            targets=tuple(name for name in self._columns if name != time),
            notes=tuple(without_options(note) for note in self._draft.notes if _YES not in note and _ASKS not in note),
        )
        codes = self._codes()
        left_out = [self._left_out(header) for header in self._draft.left_out]
        try:
            whole, examined = self._examined()
        except TableError as error:
            asked: tuple[Question, ...] = (error.question,) if isinstance(error, OpenQuestionError) else ()
            why: tuple[str, ...] = () if asked else (f"{capitalised(error.message)}.",)
            asks = any(question.option == "dates" for question in asked)
            told = replace(told, asks_order=asks, questions=() if asks else asked)
            return replace(told, problems=why, codes=codes, columns=(*self._unread(), *left_out))
        told = replace(told, questions=tuple(self._questions))
        if time in self._aside:
            time = ""
        if examined.table is None or examined.problems:
            texts = [problem for problem in examined.problems if problem.column != self._target]
            why = tuple(f"{without_options(each.told(True))}." for each in texts[:5] if each.question is None)
            if len(texts) < len(examined.problems):
                self._odd[self._target] = _odd_cells(examined.problems)
                why = (f"Some cells of {self._target} do not fit: see below.", *why)
            return replace(told, problems=why, codes=codes, columns=(*self._unread(), *left_out))
        table = examined.table
        said = self._guess(table, time)
        aside, unused = self._unread(self._aside), self._columns.keys() - {*(said.used or ())}
        asked = tuple(each for each in examined.questions if each.key.rpartition(":")[0] not in unused)
        told = replace(
            told,
            said=said,
            columns=(*(self._seen(column, table) for column in whole.columns), *aside, *left_out),
            fits=tuple(kind for kind in KINDS if self._fits(kind, table, time)),
            abouts=tuple(name for name in self._columns if name not in (self._target, time)),
            targets=tuple(name for name in self._columns if name != time),
            times=() if time and time == self._span_name else tuple(self._times()),
            time=time,
            codes=None if said.kind == WHO else self._codes(table, time),
            notes=(*told.notes, *map(without_options, examined.notes)),
            questions=(*asked, *told.questions),
            records=len(table),
        )
        if asked:
            return told
        problems = (*self._wrong, *self._problems(said, table, time))
        if problems or told.codes is not None or (said.kind == SOON and not said.trial):
            return replace(told, problems=problems)
        self._add_usual(table)
        model = self._model(said, whole, time)
        shows, between = self._shows(said, table, time)
        schema = self._written(said.used or ())
        curves = self._curves(said, time, schema) if said.kind == SOON else {}
        return replace(told, schema=schema, model=model, curves=curves, shows=shows, between=between)

    def _examined(self) -> tuple[Schema, Examination]:
        """Read the table, without the columns of which cells do not fit: these are told beside them.

        Raises:
            TableError: It leaves open how it is to be read.
        """
        for name in self._draft.codes.keys() - {self._target}:  # until somebody has said which means yes
            self._aside[name] = self._columns.pop(name)
        while True:
            whole = schema_of(loads(self._written(tuple(self._columns)), "the table", SchemaError))
            units = {
                name: unit
                for name, unit in self._said.units.items()
                if name in self._columns and unit in self._units(name)
            }
            examined = examine(self._path, whole, replace(self._options, units=units))
            asked = (problem.question for problem in examined.problems)
            self._questions += [each for each in dict.fromkeys(asked) if each and each not in self._questions]
            odd = {problem.column for problem in examined.problems}
            if not odd or not odd <= self._columns.keys() - {self._target} or len(odd) > len(self._columns) - 2:
                return whole, examined
            for name in odd:
                self._odd[name] = _odd_cells(problem for problem in examined.problems if problem.column == name)
                self._aside[name] = self._columns.pop(name)

    def _left_out(self, header: str) -> Seen:
        """Return a column that is not used as it is, and what else it could be."""
        why = self._draft.left_out[header]
        kind = DATE if header in self._dates else self._said.kinds.get(header, "")
        others = [date for date in self._dates if date not in (header, self._said.born)]
        until = self._said.since if self._said.since in others else next(iter(others), "")
        can_age = header in self._dates and AGE not in {name.lower() for name in self._columns}
        is_open = why not in _FINAL
        return Seen(
            header,
            left_out=self._why(header),
            kind=kind or ("-" if is_open else ""),
            until=until if can_age else "",
        )

    def _why(self, header: str) -> str:
        """Return why a column is left out; of dates what becomes of them."""
        if header not in self._dates:
            return self._draft.left_out[header]
        spans = [
            *[f"the {TIME}"] * (header in (self._said.since, self._said.until)),
            *[f"the {AGE}"] * (header in (self._said.born, self._said.aged)),
        ]
        return f"gives {listed(spans)}" if spans else "not used"

    def _answered(self, column: Mapping[str, Any]) -> dict[str, Any]:
        """Return a column's fields with its unit and a range."""
        name, fields = str(column["name"]), dict(column)
        if fields["kind"] != "number":
            return fields
        unit = self._said.units.get(name, "")
        if "units" not in fields and unit in self._units(name) and unit != fields.get("unit"):
            fields |= {"unit": unit, "low": UNANSWERED, "high": UNANSWERED}
        low, high = self._range(name)
        around = self._draft.around.get(name, ("", ""))
        for end, given, proposed in (("low", low, around[0]), ("high", high, around[1])):
            if given or fields[end] == UNANSWERED:
                fields[end] = _number(given or proposed)
        return fields

    def _units(self, name: str) -> tuple[str, ...]:
        """Return the units among which the analyst chooses for a number whose unit the table does not name."""
        fields = next((each for each in self._draft.columns if each["name"] == name), {})
        if fields.get("kind") != "number" or name in self._draft.with_unit:
            return ()
        if "units" in fields:
            return (fields["unit"], *fields["units"])
        is_time = name == self._said.time or bool({*_TIMES.split()} & {*heading(name).split()})
        return SPANS[::-1] if fields.get("unit") in SPANS or ("unit" not in fields and is_time) else ()

    def _add_usual(self, table: Table) -> None:
        """Give each number its typical values, with which the other organisations compare theirs."""
        for column in table.schema.columns:
            typical = typical_range(column, table.values[column.name]) if isinstance(column, Number) else None
            if isinstance(column, Number) and typical is not None:
                low, high = max(typical[0], float(column.low)), min(typical[1], float(column.high))
                if low < high:
                    self._columns[column.name]["usual"] = [_number(str(low)), _number(str(high))]

    def _range(self, name: str) -> tuple[str, str]:
        """Return what somebody has said to be plausible in a column; "" where that is no range."""
        low, high = self._said.ranges.get(name, ("", ""))
        try:
            if low and high and _number(low) >= _number(high):
                self._wrong.append(f"{name}: {low} to {high} is no range. Write the lowest plausible value first.")
                return "", ""
        except TableError as error:
            self._wrong.append(f"{name}: {error.message}. {error.remedy}")
            return "", ""
        return low, high

    def _age(self) -> None:
        """Count the age in years, where the table has a date of birth instead."""
        born, aged = self._said.born, self._said.aged
        if not born and AGE not in {name.lower() for name in self._columns}:
            born = next((date for date in self._dates if is_birthday(date)), "")
        others = [date for date in self._dates if date != born]
        if born not in self._dates or not others:
            self._said = replace(self._said, born=born if born == "-" else "", aged="")
            return
        aged = aged if aged in others else self._said.since if self._said.since in others else others[0]
        self._said = replace(self._said, born=born, aged=aged)
        self._columns[AGE] = _span(AGE, born, aged, self._range(AGE), "years", "120")

    def _time(self) -> str:
        """Return the column with the time until the outcome, which may be that between two dates; "" for none."""
        dates = [date for date in self._dates if date != self._said.born]
        if len(dates) > 1:
            since = self._said.since if self._said.since in dates else dates[0]
            until = self._said.until if self._said.until in dates else dates[-1]
            if until == since:
                until = next(date for date in reversed(dates) if date != since)
            if not self._said.since and self._is_later(since, until):
                since, until = until, since
            self._said = replace(self._said, since=since, until=until)
            name = TIME if TIME not in self._columns else f"{TIME}, in days"
            self._columns[name] = _span(name, since, until, self._range(name))
            self._span_name = name
            return name
        if self._said.time in self._times() and self._said.time != self._target:
            return self._said.time
        known = set(_TIMES.split())
        for name, column in self._columns.items():
            unit = str(column.get("unit", ""))
            words = set(heading(name).split())
            is_span = column["kind"] == "number" and unit in ("", *SPANS) and "age" not in words
            if is_span and name != self._target and known & words:
                return name
        return ""

    def _times(self) -> list[str]:
        """Return the columns that can say how long it took."""
        return [
            name
            for name, column in self._columns.items()
            if column["kind"] == "number" and name != AGE and float(column["low"]) >= 0 and name != self._target
        ]

    def _is_later(self, since: str, until: str) -> bool:
        """Return whether the first of two dates is the later one in most records."""
        counts = []
        for first, last in ((since, until), (until, since)):
            fields = [_span(TIME, first, last), self._columns[self._target]]
            text = _yaml(replace(self._draft, columns=fields, group=None))
            try:
                table = examine(self._path, schema_of(loads(text, "the table", SchemaError)), self._options).table
            except TableError:
                return False
            counts.append(0 if table is None else int(table.given(TIME).sum()))
        return counts[0] < counts[1]

    def _codes(self, table: Table | None = None, time: str = "") -> Codes | None:
        """Return two codes, and what the table tells of who has each, where nobody has said which one means yes.

        The outcome's come first, then those of columns that somebody has called one of yes and no.
        """
        for name, counts in self._draft.codes.items():
            if name in self._aside or name == self._target:
                return Codes(name, tuple(Code(word, count) for word, count in counts))
        column = self._columns[self._target]
        levels = column.get("levels", ())
        if (
            column["kind"] != "category"
            or len(levels) != 2
            or not all(isinstance(level, str | int) for level in levels)
        ):
            return None
        if table is not None:
            return Codes(self._target, codes_of(table, self._target, time))
        return Codes(self._target, tuple(Code(str(level)) for level in levels))

    def _written(self, names: Sequence[str]) -> str:
        """Return the schema's file with these columns and the outcome."""
        chosen = [fields for name, fields in self._columns.items() if name in {*names, self._target}]
        return _yaml(replace(self._draft, columns=chosen))

    def _guess(self, table: Table, time: str) -> Said:
        """Return what was said, with the first sentence that fits and the columns that it needs."""
        said = self._said
        kind = said.kind if said.kind in KINDS else next(kind for kind in KINDS if self._fits(kind, table, time))
        others = [name for name in self._columns if name not in (said.target, time)]
        two = [name for name in others if self._columns[name]["kind"] == "yes-no"]
        about = said.about if said.about in others else _guessed(two or others, _TREATED) if others else ""
        used = others if said.used is None else [name for name in others if name in said.used]
        if kind == SOON and about not in used:
            used.append(about)
        needed = [said.target, *([time] if kind == SOON else [])]
        chosen = tuple(name for name in self._columns if name in {*used, *needed})
        return replace(said, kind=kind, about=about if kind == SOON else "", used=chosen)

    def _fits(self, kind: str, table: Table, time: str) -> bool:
        target = table.schema.column(self._target)
        if kind == SOON:
            return bool(time) and (isinstance(target, YesNo) or self._codes() is not None) and len(self._columns) > 2
        if kind in (ALONG, NEXT):
            return isinstance(target, YesNo | Number) or self._codes() is not None
        return True

    def _problems(self, said: Said, table: Table, time: str) -> Iterator[str]:
        """Yield what keeps people from asking this."""
        target, used = table.schema.column(said.target), said.used or ()
        if not self._fits(said.kind, table, time):
            yield f"{sentence(said)} This needs {_NEEDS[said.kind]}. Choose another sentence, or another outcome."
            return
        if said.kind == SOON and table.has_periods:
            yield (
                "Each row is a period of a patient, with a start and a stop. This question needs one row per patient, "
                "with what was known on the first day."
            )
        if isinstance(target, YesNo):
            yes = int(np.sum(table.values[target.name][table.given(target.name)] == 1))
            least, known = table.schema.least, int(table.given(target.name).sum())
            if min(yes, known - yes) < least:
                yield (
                    f"{yes} of {known} records say yes to {target.name}, and a question needs {least} of each. Did "
                    "somebody export one kind of cases only?"
                )
        if len(used) > MOST_COLUMNS:
            yield f"{len(used)} columns are chosen: choose {MOST_COLUMNS} at most."
        if said.kind != WHO and len(used) < 2 + (said.kind == SOON):
            yield "Choose the columns that the question is about."

    def _model(self, said: Said, schema: Schema, time: str) -> dict[str, Any]:
        """Return what a task file says of the model."""
        columns = [name for name in said.used or () if name not in (said.target, time if said.kind == SOON else "")]
        if said.kind == SOON:
            return {"kind": "cox", "time": time, "columns": columns}
        if said.kind == WHO:
            return {"kind": "summary"}
        if said.kind == NEXT and said.trees:
            return {"kind": "trees"}
        return {"kind": self._family(schema.column(said.target)), "columns": columns}

    def _curves(self, said: Said, time: str, schema: str) -> dict[str, Any]:
        """Return the options of curves by the column that is asked about; none where it has no groups, or too many."""
        options = {"time": time, "by": said.about}
        try:
            terms = Terms(schema_of(loads(schema, "the table", SchemaError)))
            new_study(CURVES, {"organisations": 1, **options}, terms)
        except StudyError:
            return {}
        return options

    def _family(self, target: Column) -> str:
        if not isinstance(target, Number):
            return "logistic"
        counts = target.decimals == 0 and not target.unit and float(target.low) >= 0
        quarters = self._draft.quarters.get(target.name, ())
        return "poisson" if counts and quarters and float(quarters[-1]) <= _MOST_COUNTED else "linear"

    def _seen(self, column: Column, table: Table) -> Seen:
        values, given = table.values[column.name], table.given(column.name)
        first = tuple(_cell(record[column.name]) for record in islice(table.records(), 3))
        if isinstance(column, Number):
            unit = column.unit or ""
            what = f"{unit}, {column.between}" if column.between else ""
            is_asked = column.name in self._draft.questions
            since = _header(column.since) if column.since else ""
            kind = "" if since else column.kind
            units = self._units(column.name)
            return Seen(
                column.name, what, first, column.low, column.high, unit, is_asked, since=since, kind=kind, units=units
            )
        counts = np.bincount(values[given].astype(np.int64), minlength=len(column.answers)).tolist()
        if isinstance(column, YesNo):
            return Seen(column.name, f"{counts[1]:,} yes, {counts[0]:,} no", first, kind=column.kind)
        names = column.answers if len(column.answers) < 7 else (*column.answers[:5], f"{len(column.answers) - 5} more")
        return Seen(column.name, f"one of {listed(names)}", first, kind=column.kind)

    def _unread(self, columns: Mapping[str, Mapping[str, Any]] | None = None) -> Iterator[Seen]:
        """Yield columns that could not be read, by default all."""
        for name, fields in (self._columns if columns is None else columns).items():
            low, high = str(fields.get("low", "")), str(fields.get("high", ""))
            since = str(fields["since"][0]) if "since" in fields else ""
            yield Seen(
                name,
                _CALLED[str(fields["kind"])],
                (),
                low,
                high,
                str(fields.get("unit", "")),
                name in self._draft.questions,
                since=since,
                kind="" if since else str(fields["kind"]),
                odd=self._odd.get(name, ()),
                units=self._units(name),
            )

    def _shows(self, said: Said, table: Table, time: str) -> tuple[tuple[tuple[int, float, str], ...], str]:
        """Return the smallest difference that so many organisations like this one would see, and between whom.

        Nothing is told of a column with several levels: each of them has a difference of its own.
        """
        is_asked = said.kind == SOON
        if said.kind not in (SOON, ALONG) or (is_asked and isinstance(table.schema.column(said.about), Category)):
            return (), ""
        model, target = str(self._model(said, table.schema, time)["kind"]), table.schema.column(said.target)
        numbers = [name for name in said.used or () if not isinstance(table.schema.column(name), Category)]
        whole = np.all([table.given(name) for name in {*numbers, said.target}], axis=0)
        answers = _values(table, said.target)[whole]
        if not len(answers):
            return (), ""
        asked, between = np.arange(len(answers)) % 2 * 1.0, "between two halves of the people"
        others = [name for name in numbers if name not in (said.target, time, said.about)] if is_asked else []
        if is_asked:
            asked, between = _values(table, said.about)[whole], f"by {spoken(said.about)}"
        about = table.schema.column(said.about) if is_asked else target
        if is_asked and isinstance(about, Number) and asked.std() > 0:
            per = float(f"{asked.std():.1g}")
            asked = asked / per
            between = f"for each {per:g} {about.unit or ''}".rstrip() + f" more of {spoken(said.about)}"
        rest = np.column_stack([np.zeros((len(answers), 0)), *(_values(table, name)[whole] for name in others)])
        alone = smallest(model, answers, np.asarray(asked, np.float64), rest)
        if not math.isfinite(alone):  # the column follows from the others
            return (), ""
        sizes = [(sites, alone / math.sqrt(sites)) for sites in SITES]
        return tuple((sites, size, _size(model, size, target)) for sites, size in sizes), between


_CALLED = {"yes-no": "yes or no", "number": "number", "category": "category"}
_FINAL = ("no record has a value", "it is the same in all records", "its name stands above another column too")
"""Why a column is of no use, whatever kind it is."""

_NEEDS = {
    SOON: "a yes or no, and two dates or a time",
    ALONG: "an outcome of yes and no, or a number",
    NEXT: "an outcome of yes and no, or a number",
    WHO: "a table",
}


def task_file(
    understood: Understood,
    trainers: Sequence[str],
    is_taken: Callable[[str], bool],
    *,
    until: str = "",
    message: str = "",
) -> str:
    """Return the task's file, which names `schema.yaml` beside it.

    Args:
        understood: With a schema.
        trainers: MSP ids of all who are asked, the own one among them.
        is_taken: Whether a task of this id exists.
        until: The last day on which somebody joins.
        message: To the others.
    """
    said = understood.said
    words = [said.about, said.target] if said.kind == SOON else [said.kind, said.target]
    name = re.sub(r"[^a-z0-9]+", "-", "-".join(words).lower()).strip("-")[:40].strip("-") or "question"
    number = 1
    while is_taken(name if number == 1 else f"{name}-{number}"):
        number += 1
    plan: dict[str, Any] = {"question": understood.question}
    if said.kind == SOON:
        plan |= {"about": said.about} | ({"trial": True} if said.trial == "yes" else {})
        plan |= {"curves": dict(understood.curves)} if understood.curves else {}
    plan |= ({"until": until} if until else {}) | ({"message": message} if message else {})
    lines = {
        "id": name if number == 1 else f"{name}-{number}",
        "data": "schema.yaml",
        "trainers": list(trainers) or UNANSWERED,
        "masking": {"groups": 1},
        "start": "joined",
        "model": dict(understood.model),
        "plan": plan,
    }
    return "".join(f"{key}: {flow(value)}\n" for key, value in lines.items())


def _by_kind(draft: SchemaDraft) -> list[Mapping[str, Any]]:
    """Return the columns that are most likely an outcome: two codes, or yes and no; all others where there are none."""
    codes = [column for column in draft.columns if column["kind"] == "category" and len(column["levels"]) == 2]
    two = [column for column in draft.columns if column["kind"] == "yes-no"]
    return [*codes, *two] or list(draft.columns)


def _guessed(names: Sequence[str], words: str) -> str:
    """Return the name that has one of these words; the last one where none has."""
    known, other = set(words.split()), set((_TREATED if words is _OUTCOMES else _OUTCOMES).split())
    rest = [name for name in names if not other & set(heading(name).split())] or names
    return next((name for name in names if known & set(heading(name).split())), rest[-1])


def _span(
    name: str, since: str, until: str, within: tuple[str, str] = ("", ""), unit: str = "days", most: str = "20000"
) -> dict[str, Any]:
    """Return the column of the time between two dates."""
    low, high = (_number(said or usual) for said, usual in zip(within, ("0", most), strict=True))
    return {"name": name, "kind": "number", "unit": unit, "low": low, "high": high, "since": [since], "until": [until]}


def _odd_cells(problems: Iterable[Problem]) -> tuple[Odd, ...]:
    """Return what does not fit in a column, each word once, with the rows where it stands."""
    rows: dict[tuple[str, str], list[int]] = {}
    others = []
    for problem in problems:
        why = without_options(problem.text).partition(f"{problem.column}: ")[2]
        if problem.question is not None:
            others.append(Odd("", "answer the question above"))
        elif problem.row:
            rows.setdefault((problem.shown, why), []).append(problem.row)
        else:
            others.append(Odd("", why))
    odd = [
        Odd(says, f"{why}: row {places[0]}" + (f" and {len(places) - 1} more" if len(places) > 1 else ""))
        for (says, why), places in rows.items()
    ]
    more = [Odd("", f"{len(odd) - _MOST_ODD} more words do not fit")] * (len(odd) > _MOST_ODD)
    return (*odd[:_MOST_ODD], *more, *others)


def _yaml(draft: SchemaDraft) -> str:
    """Return a schema's file; words that only this table has for no value stay here."""
    return replace(draft, left_out={}, missing=[word for word in draft.missing if word in NOTHING]).to_yaml()


def _number(text: str) -> int | float:
    try:
        value = float(str(text).replace(",", "."))
    except ValueError as error:
        raise TableError(f"{text!r} is no number", remedy="Write one such as 0.5.") from error
    return int(value) if value == int(value) else value


def _header(names: tuple[str, ...] | str) -> str:
    return names if isinstance(names, str) else names[0]


def _cell(value: str | bool | None) -> str:
    """Return a value as people read it; a cell without one as "not known"."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    return value or "not known"


def _values(table: Table, name: str) -> np.ndarray[Any, np.dtype[np.float64]]:
    """Return a column as numbers, in the schema's unit."""
    column = table.schema.column(name)
    return table.values[name].astype(np.float64) / 10.0 ** (column.decimals if isinstance(column, Number) else 0)


def _size(model: str, size: float, target: Column) -> str:
    """Return a difference in words: per cent of a ratio, or in the outcome's unit."""
    if model == "linear":
        unit = target.unit if isinstance(target, Number) and target.unit else ""
        return f"{size:.2g} {unit}".rstrip()
    return f"{100 * (1 - math.exp(-size)):.0f} %"
