"""Define the options with which a table's owner says how to parse it, such as units and header mappings."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, TypeVar

from fabric_fl.data.clarifications import ACCEPT, LEAKS, ORDER, ROWS, SAME_PATIENTS, UNIT, meanings_of
from fabric_fl.data.schema import Number, Schema
from fabric_fl.data.words import folded, without_zeros

T = TypeVar("T")

_DATE_SUFFIXES = (".since", ".until")
_COMMA_AFTER_DATE = re.compile(r"(?<=\.since|\.until),")  # Any other comma is part of a column's name.


def mapping_targets(said: str) -> tuple[str, ...]:
    """Split the right side of a `--column HEADER=COLUMN` option into the schema columns that the header supplies.

    This is normally one name. A date can serve several durations: "age.until,stay.since" makes it the end date of `age`
    and the start date of `stay`.
    """
    parts = _COMMA_AFTER_DATE.split(said)
    return tuple(parts) if all(part.endswith(_DATE_SUFFIXES) for part in parts) else (said,)


def column_of(meaning: str) -> str:
    """Return the column name on the right side of `--column HEADER=COLUMN`, without any ".since" or ".until".

    These suffixes say that the header holds the start or end date of a duration: "age.since" gives "age".
    """
    return meaning.rpartition(".")[0] if meaning.endswith(_DATE_SUFFIXES) else meaning


def split_pair(text: str, *, at_first: bool = False) -> tuple[str, str]:
    """Split an option's NAME=VALUE text at its last `=` and return both sides; two empty strings if it has none.

    An `=` after a backslash does not split the text, and loses the backslash. With `at_first`, the text is split at its
    first `=`, and the right side keeps its backslashes so that the caller can split it again.
    """
    positions = [match.start() for match in re.finditer(r"(?<!\\)=", text)]
    if not positions:
        return "", ""
    position = positions[0 if at_first else -1]
    left, right = text[:position], text[position + 1 :]
    return left.replace("\\=", "="), right if at_first else right.replace("\\=", "=")


def _escape_equals_signs(name: str) -> str:
    return name.replace("=", "\\=")


def merge_mappings(before: str, said: str) -> str:
    """Combine a header's old mapping to schema columns, `before`, with the user's new one, `said`; return the result.

    The new mapping normally replaces the old one. If it makes the header the start or end date of a duration, earlier
    uses as a date are kept, as in "age.until,stay.since", because one date may serve two durations.
    """
    ends = [part for part in (*mapping_targets(before), *mapping_targets(said)) if part.endswith(_DATE_SUFFIXES)]
    return ",".join(dict.fromkeys(ends)) if before and said.endswith(_DATE_SUFFIXES) else said


def _column_of_key(key: str) -> str:
    return key.rpartition(":")[0]


@dataclass(frozen=True)
class ReadingOptions:
    """What a table's owner has said about how to read the file, such as its column mappings, units and date order.

    Attributes:
        columns: By header of the file, the schema column that it supplies. "age.since" and "age.until" stand for the
            start and end dates from which the column `age` is computed.
        units: For a column, the unit of its numbers where the file does not say it.
        absent: Columns that the file does not have; all of their values are missing.
        missing: Words that mean a missing value in this file.
        yes: For a column, the word or words that mean yes in this file, such as 2 where 1 is alive and 2 is dead. One
            other word then means no.
        no: For a column, the word or words that mean no in this file.
        levels: For a column, the levels that words of this file mean, such as `{"w": "female"}`.
        corrections: What to do if a few records were corrected since the last analysis: "wait" uses their earlier
            values, so that no record is excluded.
        decimal: The decimal mark, a point or a comma.
        dates: How 03/04/2020 is read: day-first or month-first; year-first for 20/04/03.
        encoding: The encoding of a text file, by Python's name.
        sheet: The name of a workbook's sheet; "*" for all sheets with the same columns, or names separated by "/".
        answers: Answers to the questions that reading a table raises, by key, such as `{"hidden-rows": "exclude"}`.
    """

    columns: Mapping[str, str] = field(default_factory=dict)
    units: Mapping[str, str] = field(default_factory=dict)
    absent: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    decimal: str | None = None
    dates: str | None = None
    encoding: str | None = None
    sheet: str | None = None
    yes: Mapping[str, str | Sequence[str]] = field(default_factory=dict)
    no: Mapping[str, str | Sequence[str]] = field(default_factory=dict)
    corrections: str | None = None
    levels: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    answers: Mapping[str, str] = field(default_factory=dict)

    def answers_about(self, name: str) -> dict[str, str]:
        """Return the user's answers about one column, by topic: the answer `age:unit` has the key `unit`."""
        return {key.rpartition(":")[2]: answer for key, answer in self.answers.items() if _column_of_key(key) == name}

    @property
    def answers_about_cells(self) -> dict[str, str]:
        """Return the user's answers about what cell values mean, which can be reused for the user's other tables.

        Answers that hold only for this file are omitted: those about its rows, about swapped days and months, about
        whether its patients belong to a population that was analysed before, and about an accepted leak.
        """
        return {
            key: answer
            for key, answer in self.answers.items()
            if not key.endswith((ROWS, f":{ORDER}", *LEAKS)) and _column_of_key(key) != SAME_PATIENTS
        }

    @property
    def accepted_leaks(self) -> tuple[str, ...]:
        """Return the names of the leaks that the user's answers accept."""
        return tuple(leak for leak in LEAKS if self.answers.get(leak) == ACCEPT)

    @property
    def meanings_of_answers(self) -> dict[str, str]:
        """Return a description in words of each answer that the user gave about the table, by the question's key."""
        return {key: meanings_of(key).get(answer, answer) for key, answer in self.answers.items()}

    def for_another_table(self, schema: Schema) -> ReadingOptions:
        """Return the reading options that can be reused for the owner's next table.

        Answers about rows, and confirmations that a column is in the schema's unit, hold only for this table and are
        dropped.
        """
        own = {column.name: column.unit for column in schema.columns if isinstance(column, Number)}
        return replace(
            self,
            units={name: unit for name, unit in self.units.items() if unit != own.get(name)},
            answers={key: answer for key, answer in self.answers_about_cells.items() if not key.endswith(f":{UNIT}")},
        )

    def to_json(self) -> dict[str, Any]:
        """Return the reading options as a dict for JSON, without the field `answers` if that is empty.

        An approval to use a table stores a hash of these options. Omitting the empty field keeps approvals valid that
        were given before the field existed.
        """
        return {name: value for name, value in asdict(self).items() if value or name != "answers"}

    def word_codes(self, column: str, levels: Sequence[str] = ()) -> dict[str, int]:
        """Map each cell text that the user has explained for a column to 1 for yes, 0 for no, or a level's index."""
        meant = {without_zeros(folded(word)): level for word, level in self.levels.get(column, {}).items()}
        return (
            dict.fromkeys(self.words(self.yes, column), 1)
            | dict.fromkeys(self.words(self.no, column), 0)
            | {word: levels.index(level) for word, level in meant.items() if level in levels}
        )

    def spellings(self, column: str) -> list[str]:
        """Return the cell texts that the user has explained for a column, as the user has spelt them."""
        named = (self.yes.get(column, ()), self.no.get(column, ()), self.levels.get(column, {}))
        return [word for words in named for word in ([words] if isinstance(words, str) else words)]

    def arguments(self) -> list[str]:
        """Return these options as command-line arguments, such as `--column`, `--unit` and `--answer`."""
        pairs = {"--column": self.columns, "--unit": self.units, "--answer": self.answers}
        words = [
            word
            for option, given in pairs.items()
            for left, right in given.items()
            for each in (mapping_targets(right) if option == "--column" else (right,))
            for word in (option, f"{left}={_escape_equals_signs(each)}")
        ]
        words += [
            word
            for option, by_column in (("--yes", self.yes), ("--no", self.no))
            for column, named in by_column.items()
            for each in ([named] if isinstance(named, str) else named)
            for word in (option, f"{column}={_escape_equals_signs(each)}")
        ]
        words += [
            word
            for column, meant in self.levels.items()
            for spelling, level in meant.items()
            for word in ("--level", f"{_escape_equals_signs(column)}={spelling}={_escape_equals_signs(level)}")
        ]
        lists = {"--absent": self.absent, "--missing": self.missing}
        words += [word for option, given in lists.items() for value in given for word in (option, value)]
        for name in ("decimal", "dates", "encoding", "sheet"):
            value = getattr(self, name)
            words += [] if value is None else [f"--{name}", value]
        return words

    def without(self, columns: Collection[str]) -> ReadingOptions:
        """Return the options without any that concern these columns."""

        def rest(given: Mapping[str, T]) -> dict[str, T]:
            """Return a mapping by column name without the entries of the removed columns."""
            return {name: value for name, value in given.items() if name not in columns}

        left = {
            header: [name for name in mapping_targets(value) if column_of(name) not in columns]
            for header, value in self.columns.items()
        }
        return replace(
            self,
            columns={header: ",".join(names) for header, names in left.items() if names},
            units=rest(self.units),
            absent=tuple(name for name in self.absent if name not in columns),
            yes=rest(self.yes),
            no=rest(self.no),
            levels=rest(self.levels),
            answers={key: answer for key, answer in self.answers.items() if _column_of_key(key) not in columns},
        )

    def renamed(self, names: Mapping[str, str]) -> ReadingOptions:
        """Return the options for a schema with renamed columns. `names` maps old names to new ones."""

        def rename_keys(given: Mapping[str, T]) -> dict[str, T]:
            return {names.get(name, name): value for name, value in given.items()}

        def rename_start(text: str, column: str) -> str:
            """Return a text that starts with a column's name, such as "age.since", with the column's new name."""
            return names.get(column, column) + text.removeprefix(column)

        return replace(
            self,
            columns={
                header: ",".join(rename_start(target, column_of(target)) for target in mapping_targets(mapping))
                for header, mapping in self.columns.items()
            },
            absent=tuple(names.get(name, name) for name in self.absent),
            units=rename_keys(self.units),
            yes=rename_keys(self.yes),
            no=rename_keys(self.no),
            levels=rename_keys(self.levels),
            answers={rename_start(key, _column_of_key(key)): answer for key, answer in self.answers.items()},
        )

    @staticmethod
    def words(given: Mapping[str, str | Sequence[str]], column: str) -> list[str]:
        """Return the normalised cell texts that the user has declared to mean yes, or to mean no, in one column.

        `given` is either the `yes` or the `no` attribute of the options: it maps column names to such texts.
        """
        words = given.get(column, ())
        return [without_zeros(folded(word)) for word in ([words] if isinstance(words, str) else words)]


def reading_of(fields: Mapping[str, Any]) -> ReadingOptions:
    """Build `ReadingOptions`, which say how to read a table's file, from their JSON form."""
    return ReadingOptions(**{**fields, **{name: tuple(fields[name]) for name in ("absent", "missing")}})
