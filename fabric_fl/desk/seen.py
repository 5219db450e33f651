"""How somebody's own table is understood before it takes part. It holds cells, and is for its owner's eyes alone."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from fabric_fl.data import ReadingOptions
from fabric_fl.data.spoken import spoken
from fabric_fl.ledger.names import listed

FITS, LOOK, ASKED, LACKS = "fits", "look here", "asked above", "which one?"
_NAMED = 3
"""So many things that are open are named in a sentence."""


@dataclass(frozen=True)
class Word:
    """One answer of a question that only people can decide.

    Attributes:
        word: As it stands in the table, or as an option has it.
        about: What the table tells of it.
    """

    word: str
    about: str = ""


@dataclass(frozen=True)
class Question:
    """What only people know.

    Attributes:
        option: The reading option that it answers: yes, decimal, dates, sheet, unit or answer.
        column: Of the schema, for yes and unit; the question's key, for answer; "" elsewhere.
        header: What stands above it in the table.
        words: To choose from.
        asked: The question as the reader of the table words it; "" if the page has its own words.
        sentence: The same for a terminal, with the options that answer it.
    """

    option: str
    column: str
    header: str
    words: Sequence[Word]
    asked: str = ""
    sentence: str = ""

    @property
    def text(self) -> str:
        """Return what is asked about words of which one means yes."""
        event = spoken(self.column)
        means = f"yes for {self.column}" if event.startswith("the event") else event
        return f"has {listed([word.word for word in self.words])}. Which one means {means}?"


@dataclass(frozen=True)
class Line:
    """One of the schema's columns, and where the table has it.

    Attributes:
        name: In the schema.
        about: What values it has.
        header: Of the table's own column; "" where none was found.
        since: Of the date from which a time is counted, where it is counted.
        until: Of the date up to which.
        dates: Whether it can be counted between two dates.
        state: fits, look here, asked above, or which one?
        why: What to look for; "" where nothing is unclear.
        shown: The first records, as understood.
        units: In which its numbers can be.
        unit: Which one was said; "" for the schema's own.
    """

    name: str
    about: str
    header: str = ""
    since: str = ""
    until: str = ""
    dates: bool = False
    state: str = FITS
    why: str = ""
    shown: Sequence[str] = ()
    units: Sequence[str] = ()
    unit: str = ""


@dataclass(frozen=True)
class Misfit:
    """Cells that the schema does not allow.

    Attributes:
        column: Of the schema.
        where: In the table, and how many there are.
        says: What stands there.
        wanted: What the schema wants.
        answers: What the word can mean; none where only a number would do.
    """

    column: str
    where: str
    says: str
    wanted: str
    answers: Sequence[str] = ()


@dataclass(frozen=True)
class Span:
    """A time that the table does not have, and that can be counted between two of its dates.

    Attributes:
        column: Of the schema.
        unit: In which it is counted.
        since: The header of the date from which.
        until: Up to which.
        header: Of the dates that were taken for it; "" where nothing was.
        count: How many dates these are.
    """

    column: str
    unit: str
    since: str
    until: str
    header: str = ""
    count: int = 0

    @property
    def columns(self) -> dict[str, str]:
        """Return what reading options say of both dates."""
        return {self.since: f"{self.column}.since", self.until: f"{self.column}.until"}

    @property
    def why(self) -> str:
        """Return why it should be counted."""
        name = spoken(self.column)
        if not self.header:
            return f"Your table has no {name}, but dates from which it follows."
        cells = f"{self.count:,} cells of {self.header} are dates" if self.count > 1 else f"{self.header} has a date"
        return f"{cells}, and the question wants {name} in {self.unit}."


@dataclass(frozen=True)
class Seen:
    """A table as it is understood.

    Attributes:
        lines: By column of the schema.
        headers: Of the table.
        questions: To be answered first.
        misfits: Cells that do not fit.
        others: What else keeps the table from being used.
        notes: What its owner should know.
        unread: Headers that are not read.
        records: How many there are.
        complete: How many lack nothing.
        spans: Times that can be counted between two dates, with one press.
        reading: Options that say how it was read.
    """

    lines: Sequence[Line] = ()
    headers: Sequence[str] = ()
    questions: Sequence[Question] = ()
    misfits: Sequence[Misfit] = ()
    others: Sequence[str] = ()
    notes: Sequence[str] = ()
    unread: Sequence[str] = ()
    records: int = 0
    complete: int = 0
    spans: Sequence[Span] = ()
    reading: ReadingOptions = field(default_factory=ReadingOptions)

    @property
    def still_open(self) -> str:
        """Return in words what keeps the table from taking part."""
        asked = [question.header or "your table" for question in self.questions]
        asked += [span.column for span in self.spans]
        lacks = [f"your column for {line.name}" for line in self.lines if line.state == LACKS]
        cells = [misfit.where for misfit in self.misfits]
        parts = [*(f"a question about {name}" for name in asked), *lacks, *cells, *self.others]
        return "; ".join([*parts[:_NAMED], *[f"{len(parts) - _NAMED} more"] * (len(parts) > _NAMED)])

    @property
    def is_ready(self) -> bool:
        """Return whether the table can take part as it is."""
        lacks = any(line.state == LACKS for line in self.lines)
        return bool(self.lines) and not (self.questions or self.misfits or self.others or self.spans or lacks)


def reading_of(fields: Mapping[str, Any]) -> ReadingOptions:
    """Return reading options that were written as JSON."""
    return ReadingOptions(**{**fields, **{name: tuple(fields[name]) for name in ("absent", "missing")}})
