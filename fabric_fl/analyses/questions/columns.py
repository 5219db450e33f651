"""Draft a schema from an analyst's table, apply their corrections, and guess the outcome, time and age columns."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from fabric_fl.analyses.kinds.regressions import TIMES
from fabric_fl.analyses.questions.form import AGE, TIME, WHO, QuestionForm
from fabric_fl.data import ReadingOptions, SchemaError, Table, examine
from fabric_fl.data.errors import TableError
from fabric_fl.data.mapping.infer_schema import (
    CATEGORY,
    DATE,
    DATES,
    LIKE_IDS,
    NUMBER,
    PERSONAL,
    YES_NO,
    SchemaDraft,
    draft_schema,
    suggests_person,
)
from fabric_fl.data.mapping.preview import OpenQuestion
from fabric_fl.data.parsing.header_codes import split_legend
from fabric_fl.data.parsing.units import split_ending
from fabric_fl.data.quality.outliers import typical_range
from fabric_fl.data.quality.plausible_ranges import same_measure
from fabric_fl.data.schema import SPANS, Number, Schema
from fabric_fl.data.schemafile import UNANSWERED, schema_of
from fabric_fl.data.words import NO, NOTHING, YES, folded, heading, is_birthday
from hlf.osutil.strictyaml import loads

OUTCOMES = """
death dead died deceased mortality relapse recurrence event status outcome censored cens failure infection complication
readmitted readmission survived survival cured response default churn breakdown verstorben tod rezidiv décès relapsed
recurred progression progressed stroke infarction infected censrec fstat stat arrest churned defaulted failed
"""
TREATMENTS = """
therapy chemotherapy chemo radiotherapy treatment treated treat rx trt arm drug intervention surgery exposed therapie
behandlung traitement
"""
_LARGEST = 1e9  # The ends of a plausible range must lie within plus or minus this.
_LONGEST_LABEL = 80


@dataclass(frozen=True)
class LeftOut:
    """A column of the analyst's table that cannot be analysed directly, such as a date or an identifier.

    Attributes:
        header: Its header.
        why: Why the column is left out; for a column of dates, what is computed from the dates instead.
        kind: What the column holds: "date", "identifies" for personal identifiers, or "text".
    """

    header: str
    why: str
    kind: str


class Columns:
    """Drafts a schema from an analyst's table, and guesses the outcome, follow-up time and age columns.

    Args:
        path: The table.
        form: The analyst's answers so far.
        keeps_reading: Whether the caller saves the options for parsing the table. If so, the table's own codes, such as
            2 for yes, stay out of the schema, because they may mean the opposite in another organisation.

    Attributes:
        form: The analyst's answers, completed by the guesses.
        fields: Each column's entry in the schema file, by column name.
        dates: The headers of the columns with dates.
        needs: Requests to the analyst to correct invalid entries.
        labels: Each column's display label, by column name.

    Raises:
        TableError: The file is not a table, or no question can be asked about its columns.
    """

    def __init__(self, path: Path, form: QuestionForm, *, keeps_reading: bool) -> None:
        self._path = path
        self.keeps_reading = keeps_reading
        self.needs: list[OpenQuestion] = []
        self.form, self.draft = self._drafted(form)
        if kinds := self._earlier_kinds():
            self.form, self.draft = self._drafted(replace(self.form, kinds=kinds | dict(self.form.kinds)))
        self.dates = [header for header, why in self.draft.left_out.items() if why == DATES]
        self.fields = {str(column["name"]): self._corrected(column) for column in self.draft.columns}
        self._add_age()
        self._add_time()
        self.labels = self._labels()

    @property
    def times(self) -> list[str]:
        """The names of the columns that could be the follow-up time: non-negative numbers in a unit of time or none."""
        return [
            name
            for name, column in self.fields.items()
            if column["kind"] == NUMBER and column.get("unit", "days") in SPANS and float(column["low"]) >= 0
            if name != self.form.target and not _is_age(name) and "%" not in name
        ]

    def has_two_values(self, name: str) -> bool:
        """Return whether a column divides the records into two groups."""
        return self.fields[name]["kind"] == YES_NO or len(self.fields[name].get("levels", ())) == 2

    def may_name_people(self, name: str) -> bool:
        """Return whether a column was drafted as a category whose levels, which all members read, may be people."""
        return self.fields[name]["kind"] == CATEGORY and name not in self.form.kinds and suggests_person(name)

    def units(self, name: str) -> tuple[str, ...]:
        """Return the units among which the analyst chooses for a number whose unit the table does not name."""
        fields = next((each for each in self.draft.columns if each["name"] == name), {})
        if fields.get("kind") != NUMBER or name in self.draft.with_unit:
            return ()
        if "units" in fields:
            return (fields["unit"], *fields["units"])
        is_time = name == self.form.time or has_word(name, TIMES)
        return SPANS[::-1] if fields.get("unit") in SPANS or ("unit" not in fields and is_time) else ()

    def left_out(self) -> Iterator[LeftOut]:
        """Yield each column of the analyst's table that cannot be analysed, such as an identifier, with the reason."""
        form = self.form
        for header, why in self.draft.left_out.items():
            if why != DATES:
                yield LeftOut(header, why, "identifies" if why in (PERSONAL, LIKE_IDS) else "text")
                continue
            counted = {"the follow-up time": (form.since, form.until), "the age": (form.born, form.aged)}
            gives = " and ".join(what for what, ends in counted.items() if header in ends)
            yield LeftOut(header, f"dates, used only for {gives}" if gives else "dates", DATE)

    def schema(self, names: Collection[str]) -> Schema:
        """Return the drafted table schema, restricted to the named columns."""
        return parse_schema(
            self._schema_yaml([self.fields[name] for name in self.fields if name in names], self.form.target)
        )

    def reading(self, names: Collection[str]) -> ReadingOptions:
        """Return the options for parsing the analyst's table, restricted to the named columns."""
        columns = {header: name for name, header in self.draft.headers.items() if name in names}
        return replace(self.form.reading, columns=columns).without(self.fields.keys() - {*names})

    def shared(self, table: Table) -> str:
        """Return the drafted schema as the YAML text that is sent to the other organisations.

        Columns are renamed to their display labels, and numeric columns get the range in which the values of the
        analyst's `table` typically lie.
        """
        columns = []
        for column in table.schema.columns:
            fields = dict(self.fields[column.name])
            if (label := self.labels[column.name]) != column.name:
                fields |= {"name": label, "aliases": [column.name]}
            if isinstance(column, Number) and (typical := typical_range(column, table.values[column.name])):
                low, high = max(typical[0], float(column.low)), min(typical[1], float(column.high))
                fields |= {"usual": [_parse_number(str(low)), _parse_number(str(high))]} if low < high else {}
            columns.append(fields)
        return self._schema_yaml(columns, self.labels[self.form.target])

    def _schema_yaml(self, columns: Sequence[Mapping[str, Any]], target: str) -> str:
        missing = [word for word in self.draft.missing if word in NOTHING]  # Other words are specific to this table.
        return replace(self.draft, columns=columns, target=target, left_out={}, missing=missing).to_yaml()

    def _drafted(self, form: QuestionForm) -> tuple[QuestionForm, SchemaDraft]:
        """Draft a schema from the analyst's table; return the form with its outcome column filled in, and the draft.

        If the analyst has not chosen an outcome, it is guessed from the columns' names and types.
        """
        reading = replace(form.reading, yes={}, no={}) if self.keeps_reading else form.reading
        try:
            draft = draft_schema(self._path, form.target or None, reading, form.kinds)
        except TableError:
            if not form.target or not self.keeps_reading:
                raise
            kinds = {name: kind for name, kind in form.kinds.items() if name != form.target}
            # Retry without the kind chosen for the outcome or, if none was chosen, with a guessed outcome.
            return self._drafted(replace(form, kinds=kinds, target=form.target if kinds != form.kinds else ""))
        if not draft.columns:
            why = "; ".join(f"{header}: {why}" for header, why in list(draft.left_out.items())[:5])
            remedy = "Choose a table with one row for each record, and with names above the columns."
            raise TableError(f"nothing can be asked about this table: {why}", code="FL-DATA-TARGET", remedy=remedy)
        if not form.target:
            codes = [column["name"] for column in draft.columns if len(column.get("levels", ())) == 2]
            two = [*codes, *(column["name"] for column in draft.columns if column["kind"] == YES_NO)]
            target = guess_column(two or [column["name"] for column in draft.columns], OUTCOMES, TREATMENTS)
            draft = draft_schema(self._path, target, reading, form.kinds)
        return replace(form, target=draft.target), draft

    def _earlier_kinds(self) -> dict[str, str]:
        """Return the type that each column had in the earlier research question which the analyst is now correcting.

        Only columns for which the schema drafted from the table proposes a different type are included.
        """
        drafted = {header: {why} for header, why in self.draft.left_out.items()}
        for column in self.draft.columns:
            name, kind = str(column["name"]), column["kind"]
            drafted[name] = {kind, kind if kind == NUMBER else self._with_meanings(name, dict(column))["kind"]}
        earlier = self.form.earlier
        return {
            name: earlier[name]["kind"]
            for name in drafted
            if name in earlier and earlier[name]["kind"] not in drafted[name]
        }

    def _corrected(self, column: Mapping[str, Any]) -> dict[str, Any]:
        """Return a drafted column's schema entry, amended by its header's legend and the analyst's unit and range."""
        name, fields = str(column["name"]), dict(column)
        if fields["kind"] != NUMBER:
            return fields if name in self.form.kinds else self._with_meanings(name, fields)
        unit = self.form.reading.units.get(name) or self.form.earlier.get(name, {}).get("unit", "")
        if "units" not in fields and unit in self.units(name) and unit != fields.get("unit"):
            fields |= {"unit": unit, "low": UNANSWERED, "high": UNANSWERED}
        around = self.draft.around.get(name, ("", ""))
        for end, given, proposed in zip(
            ("low", "high"), self._range(name, fields.get("unit", "")), around, strict=True
        ):
            if given or fields[end] == UNANSWERED:
                fields[end] = _parse_number(given or proposed)
        return fields

    def _with_meanings(self, name: str, fields: dict[str, Any]) -> dict[str, Any]:
        """Return a categorical column's schema entry, with its codes renamed by any legend in its header.

        A legend explains codes, such as "1 = male, 2 = female". The column becomes a yes-no column if the legend has
        only yes and no, or if the column is the outcome and has exactly two text levels.
        """
        levels = fields.get("levels", ())
        legend = split_legend(name)[1] if self.keeps_reading else {}
        is_outcome = name == self.form.target and self.form.kind != WHO
        has_two = len(levels) == 2 and all(isinstance(level, str) for level in levels)
        if (is_outcome and has_two) or (legend and {*map(folded, legend.values())} <= YES | NO):
            return {"name": name, "kind": YES_NO}
        if not legend or is_outcome:
            return fields
        named = [legend.get(folded(level), level) if isinstance(level, str) else level for level in levels or legend]
        is_distinct = len({folded(str(level)) for level in named}) == len(named)
        return {"name": name, "kind": CATEGORY, "levels": named} if is_distinct else fields

    def _range(self, name: str, unit: str) -> tuple[str, str]:
        """Return the lowest and highest plausible value that the analyst entered for a column, as text.

        A value that was not entered is "". An invalid range gives two empty strings, and adds a request to correct it
        to the form's open questions, `self.needs`.
        """
        earlier = self.form.earlier.get(name, {})
        low, high = self.form.ranges.get(
            name, (earlier["low"], earlier["high"]) if earlier.get("unit") == unit else ("", "")
        )
        with suppress(ValueError):
            if not (low and high) or -_LARGEST < _parse_number(low) < _parse_number(high) < _LARGEST:
                return low, high
        why = "Under “Change”, enter two numbers such as 0.5, the lower one first."
        self.needs.append(
            OpenQuestion("", f"The plausible range of “{name}” cannot be {low} to {high}.", why, column=name)
        )
        return "", ""

    def _add_age(self) -> None:
        """Add a derived column for the age in years, if the table has a date of birth but no age."""
        born, aged = self.form.born, self.form.aged
        has_age = AGE in map(str.lower, self.fields)
        born = born or next(filter(is_birthday, self.dates), "")
        others = [date for date in self.dates if date != born]
        if has_age or born not in self.dates or not others:
            self.form = replace(self.form, born=born if born in ("-", *self.dates) else "", aged="")
            return
        aged = next(date for date in (aged, self.form.since, *others) if date in others)
        self.form = replace(self.form, born=born, aged=aged)
        self.fields[AGE] = _span(AGE, born, aged, self._range(AGE, "years"), "years", "120")

    def _add_time(self) -> None:
        """Choose the follow-up time column, and store the choice in `self.form`.

        If the table has two dates besides the date of birth, a column with the days between them is added first. It is
        chosen unless the analyst has named another.
        """
        form, dates = self.form, [date for date in self.dates if date != self.form.born]
        since = until = counted = ""
        if len(dates) > 1:
            since = form.since if form.since in dates else dates[0]
            until = next(date for date in (form.until, *reversed(dates)) if date in dates and date != since)
            if not form.since and self._is_later(since, until):
                since, until = until, since
            counted = TIME if TIME not in self.fields else f"{TIME}, in days"
            self.fields[counted] = _span(counted, since, until, self._range(counted, "days"))
        named = (name for name in self.times if has_word(name, TIMES))
        time = next((name for name in (form.time, counted, *named) if name in self.times), "")
        self.form = replace(form, since=since, until=until, time=time)

    def _is_later(self, since: str, until: str) -> bool:
        """Return whether the first of two dates is the later one in most records."""
        counts, target = [], self.form.target
        for first, last in ((since, until), (until, since)):
            schema = parse_schema(self._schema_yaml([_span(TIME, first, last), self.fields[target]], target))
            try:
                table = examine(self._path, schema, replace(self.reading([target]), yes={}, no={}, levels={})).table
            except TableError:
                return False
            counts.append(0 if table is None else int(table.given(TIME).sum()))
        return counts[0] < counts[1]

    def _labels(self) -> dict[str, str]:
        """Return a unique display label for each column, by column name.

        If the analyst entered an invalid label, a request to correct it is added to `self.needs`.
        """
        labels = {name: name for name in self.fields}
        taken = {heading(name): name for name in (*self.fields, *filter(None, [self.draft.group]))}
        for name in self.fields if self.keeps_reading else ():
            proposed = "Follow-up time" if name == TIME else split_legend(name)[0]
            entered = " ".join(self.form.labels.get(name, "").split())[:_LONGEST_LABEL]
            for label in filter(None, (entered, proposed)):
                if heading(label) and label.isprintable() and taken.setdefault(heading(label), name) == name:
                    labels[name] = label
                    break
                if label == entered:
                    why = "Under “Change”, enter a name that has letters and that no other column has."
                    self.needs.append(OpenQuestion("", f"“{name}” cannot be called “{label}”.", why, column=name))
        return labels


def parse_schema(text: str) -> Schema:
    """Parse the YAML text of a table schema."""
    return schema_of(loads(text, "the table", SchemaError))


def has_word(name: str, words: str) -> bool:
    """Return whether a column's name has one of these words."""
    return not {*words.split()}.isdisjoint(heading(split_legend(name)[0]).split())


def guess_column(names: Sequence[str], likely: str, unlikely: str) -> str:
    """Guess a column by its name: the first with a `likely` word, else the last without an `unlikely` word."""
    rest = [name for name in names if not has_word(name, unlikely)] or names
    return next((name for name in names if has_word(name, likely)), rest[-1])


def _is_age(name: str) -> bool:
    return has_word(name, AGE) or same_measure(split_ending(name)[0], AGE)


def _span(
    name: str, since: str, until: str, within: tuple[str, str] = ("", ""), unit: str = "days", most: str = "20000"
) -> dict[str, Any]:
    """Return the schema entry of a derived numeric column that holds the time between two date columns."""
    low, high = (_parse_number(entered or usual) for entered, usual in zip(within, ("0", most), strict=True))
    return {"name": name, "kind": NUMBER, "unit": unit, "low": low, "high": high, "since": [since], "until": [until]}


def _parse_number(text: str) -> int | float:
    value = float(str(text).replace(",", "."))
    return int(value) if math.isfinite(value) and value == int(value) else value
