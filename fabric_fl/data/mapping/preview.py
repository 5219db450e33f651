"""Data classes for the preview that shows a table's owner how its columns map to a schema, and what is ambiguous.

The preview quotes cells, so only the table's owner may see it.

`build_preview` makes a `TablePreview` for the analyst or data manager. `apply_replies` applies their replies.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from fabric_fl.data.clarifications import Clarification
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.schema import SPANS, Category, Column, Number, YesNo

FITS, CHECK, IN_QUESTION, UNMATCHED = "fits", "look here", "asked above", "which one?"
"""The states of a column, as `data match` prints them."""
ABSENT = "-"
"""The value that a form sends instead of a header for a column that the table does not have."""


@dataclass(frozen=True)
class Option:
    """One choice that a web form offers as the answer to a question about a table.

    Attributes:
        value: The value that the form sends.
        text: The label that people read.
        hint: Help for choosing, such as how many records have this value.
    """

    value: str
    text: str
    hint: str = ""


@dataclass(frozen=True)
class OpenQuestion:
    """An open question or problem that the table's owner must answer or correct.

    Attributes:
        field: The form field that takes the reply, such as `yes.died`; empty if something else must be corrected.
        text: The question, or what is wrong.
        why: An explanation, or the remedy.
        options: The possible replies; none if the reply is a text or a column.
        column: The schema's column that it is about; empty if it is about the whole table.
        sentence: The message for a terminal, which names command options and quotes no cells.
        chosen: The reply that was given or is proposed; empty while it is open.
        stays: Whether it is still shown after it is answered.
    """

    field: str
    text: str
    why: str = ""
    options: Sequence[Option] = ()
    column: str = ""
    sentence: str = ""
    chosen: str = ""
    stays: bool = False

    @property
    def anchor(self) -> str:
        """The HTML element ID under which a page shows this question: a checksum of its field and text."""
        return f"need-{zlib.crc32(f'{self.field} {self.text}'.encode()):x}"

    @classmethod
    def of(cls, question: Clarification, column: str = "") -> OpenQuestion:
        """Convert a `Clarification` from the table reader into an `OpenQuestion` with a form field and its choices."""
        is_unit = question.option == "unit"
        options = [Option(answer, answer if is_unit else meaning) for answer, meaning in question.choices.items()]
        name = f"{question.option}.{question.key}" if question.key else question.option
        return cls(name, question.text, options=options, column=column, sentence=question.sentence)


@dataclass(frozen=True)
class ColumnMapping:
    """One row of a table's preview: a column of the schema, the header that it is read from, and its values.

    Attributes:
        column: The column's definition in the schema.
        header: The header of the table's column that supplies the values; empty if there is none.
        dates: The headers of the two dates between which a duration is computed; empty for any other column.
        state: `FITS` if nothing needs doing, `CHECK` if the owner should confirm the match or the unit, `IN_QUESTION`
            if a question about the column is open, or `UNMATCHED` if no header was found.
        why: A short reason to check the mapping, such as "a guess".
        first: The column's values in the first records, as read.
        summary: All the column's values in a few words, such as "yes 99, no 97".
        middle: The 1/6 quantile, the median and the 5/6 quantile of a numeric column.
        units: The units that the column's numbers can have. The first is assumed unless the table's owner names
            another.
    """

    column: Column
    header: str = ""
    dates: tuple[str, ...] = ()
    state: str = FITS
    why: str = ""
    first: Sequence[str] = ()
    summary: str = ""
    middle: tuple[float, float, float] | None = None
    units: Sequence[str] = ()

    @property
    def name(self) -> str:
        """The column's name in the schema."""
        return self.column.name

    @property
    def accepted(self) -> str:
        """The values that the column accepts, in words."""
        return accepted(self.column)

    @property
    def icon(self) -> str:
        """The name of the icon for the column's kind: yes-no, category, number, time or group."""
        return "time" if is_time(self.column) else self.column.kind


@dataclass(frozen=True)
class TablePreview:
    """A preview of how a table maps to a schema, with what its owner must still answer.

    Attributes:
        lines: The mapping of each column of the schema.
        headers: The headers of the table's own columns.
        dates: The headers of the columns that may hold dates.
        needs: The open questions and problems that prevent the table from being used.
        replies: The owner's replies as sentences, each by the value of the form field `undo` that withdraws it.
        notes: Messages for the owner about how the table was read.
        records: The number of records.
        complete: The number of records that have every required value.
        reading: The reading options that were used, including guessed and remembered ones.
    """

    lines: Sequence[ColumnMapping] = ()
    headers: Sequence[str] = ()
    dates: Sequence[str] = ()
    needs: Sequence[OpenQuestion] = ()
    replies: Mapping[str, str] = field(default_factory=dict)
    notes: Sequence[str] = ()
    records: int = 0
    complete: int = 0
    reading: ReadingOptions = field(default_factory=ReadingOptions)

    @property
    def is_ready(self) -> bool:
        """Whether the table is mapped to the schema with no open question or problem, so that a task can use it."""
        return bool(self.lines) and not self.needs

    @property
    def unused(self) -> list[str]:
        """The headers of the table's columns that are not mapped to any column of the schema."""
        used = {header for line in self.lines for header in (line.header, *line.dates)}
        return [header for header in self.headers if header not in used]

    def source(self, line: ColumnMapping) -> str:
        """Return the preselected choice of the web form that asks where in the table a schema column is found.

        It is a header, the JSON list of the date headers from which a duration is computed, or `ABSENT` if the table
        lacks the column. It is "" if nothing has been chosen.
        """
        dates = as_value(*line.dates) if line.dates else ""
        return line.header or dates or ABSENT * (line.name in self.reading.absent)

    def sources(self, line: ColumnMapping) -> list[Option]:
        """Return the choices of the web form that asks where in the table a schema column is found.

        They are each header, "not in this table" and, for a duration, each pair of start and end date columns.
        """
        dates = [*dict.fromkeys((*line.dates, *self.dates))] if is_time(line.column) else []
        pairs: list[tuple[str, ...]] = [(since, until) for since in dates for until in dates if since != until]
        pairs += [line.dates] * (len(line.dates) == 1)  # the schema fixes the other date
        return [
            *(Option(header, header) for header in self.headers),
            *(Option(as_value(*pair), f"from {' to '.join(pair)}") for pair in pairs),
            Option(ABSENT, "not in this table"),
        ]


def as_value(*texts: str) -> str:
    """Encode several strings as a JSON list, so that one form field can carry them."""
    return json.dumps(texts, ensure_ascii=False)


def is_time(column: Column) -> bool:
    """Return whether a column is a duration, such as days or years, that can be computed from two dates."""
    return isinstance(column, Number) and column.unit in SPANS


def accepted(column: Column) -> str:
    """Describe the values that a schema's column accepts, such as "0 to 120 years" or "yes or no"."""
    if isinstance(column, Number):
        return f"{column.low} to {column.high}{f' {column.unit}' if column.unit else ''}"
    if isinstance(column, Category):
        return f"{', '.join(column.answers[:-1])} or {column.answers[-1]}"
    return "yes or no" if isinstance(column, YesNo) else "a name or number that identifies people; it is never sent"
