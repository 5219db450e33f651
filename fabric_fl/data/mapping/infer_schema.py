"""Schema inference: draft a schema from one organisation's file, for a person to correct.

The only values of the file in the drafted schema are category levels that enough records share. Plausible ranges come
from common knowledge; if none is known, the draft has `???` (`UNANSWERED`), which the schema parser rejects.
"""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, time
from decimal import Decimal
from fractions import Fraction
from functools import cached_property
from itertools import chain, islice
from typing import Any, TypeVar

import yaml

from fabric_fl.data.clarifications import ROWS
from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.sheets import marked_rows_question, sheet_question, similar_sheets
from fabric_fl.data.formats.source import HEAD_ROWS, CellLayout, Row, RowBlock, columns_of
from fabric_fl.data.mapping.cell_counts import CellCounts
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.parsing.booleans import Meanings
from fabric_fl.data.parsing.categories import WordCells
from fabric_fl.data.parsing.currencies import split_currency
from fabric_fl.data.parsing.dates import is_date
from fabric_fl.data.parsing.header import HeaderFinder, distinct_names, headed_layout, unit_columns, units_below
from fabric_fl.data.parsing.numbers import (
    COMMA,
    MARK_NAMES,
    MARKS,
    POINT,
    hours_in,
    is_number,
    number_in,
    unit_behind,
    without_flag,
)
from fabric_fl.data.parsing.units import (
    SECONDS,
    Quantity,
    is_common_unit,
    split_ending,
    split_header,
    unit_in,
    unit_key,
    usual_name,
    without_unit,
)
from fabric_fl.data.quality.collinearity import CORRELATION, collinear_columns
from fabric_fl.data.quality.plausible_ranges import Plausible, plausible
from fabric_fl.data.quality.row_grain import count_column, count_in, counts_question
from fabric_fl.data.quality.total_rows import Totals
from fabric_fl.data.reader import duplicate_header_message, layouts_of
from fabric_fl.data.schema import DEFAULT_MIN_COUNT, Column, Number, Schema, YesNo
from fabric_fl.data.schemafile import MAX_COLUMNS, TOO_WIDE, UNANSWERED, ratio
from fabric_fl.data.schemafile import headers_of as headers_in_files
from fabric_fl.data.subject_ids import are_repeated, group_line, is_identity
from fabric_fl.data.subject_ids import likeliest_id_column as likeliest
from fabric_fl.data.words import (
    ERRORS,
    NO,
    NOTHING,
    YES,
    folded,
    heading,
    is_birthday,
    is_personal,
    minus_first,
    without_zeros,
    word_of,
)
from fl_device.totals import begins_totals

_LIMITS = "<>≤≥"
_BLOCK_ROWS = 20_000
_SAMPLED_RECORDS = 200
_PROPOSED_COLUMNS = 10
_FEW_VALUES = 10  # A column with at most this many values is kept, even if its header suggests personal data.
_LEADING_ZERO = re.compile(r"0[0-9]")
_MAX_CODES = 6  # Integers with at most this many distinct values are category codes, unless the measure is known.
_MAX_LEVELS = 40
_MIN_IDENTIFIER = 10**13  # Integers from this size on are identifiers, not measurements.
_MAX_SMALL_COUNT = 100  # In a short table, counts such as the number of a visit mostly differ, too.
_MAX_TYPED_DECIMALS = 4  # People write at most this many decimals; more come from a calculation.
_STRAY_SHARE = 0.02  # This share of a column's cells may be something else: totals, a remark, a row of units.
_NUMBERED = re.compile(
    r"(patient|case|subject|record|fall|rownames|row|unnamed|index( level)?)( ?(no|nr|number|nummer|id|[0-9]+))?"
)
_ID_ENDING = re.compile(
    r"(\b(no|nr|num|id|key|ref|n[uú]m[eé]ro)|number|nummer|nbr|code|identifier|\w{3}[^i ]nr|[号號])$"
)
"""A word for an ID at the end of a header. Some count only as whole words, because of "paid" and "INR"."""
_CAMEL_CASE = re.compile(r"(?<=[a-z])(?=[A-Z])")
DATES = "dates; the time between two of them can be a column: see since and until"
"""Why a column of dates is left out."""
PERSONAL = "it may identify a person"
LIKE_IDS = "its header and values look like IDs; add it to the schema if it is a measurement"
COUNTS = "it counts the records that each row stands for"
YES_NO, NUMBER, CATEGORY, DATE = KINDS = ("yes-no", "number", "category", "date")
"""The kinds that a user can choose for a column."""

Numbers = Counter[Decimal]
Q = TypeVar("Q", int, Decimal)


@dataclass(frozen=True)
class SchemaDraft:
    """A schema that was inferred from one organisation's file, and that a person must still review.

    Attributes:
        columns: Fields of each column, as the schema's file has them.
        target: The column to be predicted.
        missing: Words in the file that mean a missing value.
        left_out: The reason why a column is not in the schema, by header.
        notes: Messages for the file's owner.
        group: The header of the patient or machine ID column, if some IDs have several records.
        quarters: The quartiles of each numeric column, rounded to two significant digits.
        around: A range around each numeric column's values, rounded outwards to 1, 2 or 5 times a power of ten.
        codes: For a column that the user declared yes-no, its two values and their counts, if the user has yet to say
            which one means yes.
        with_unit: Names of the columns whose unit the file gives.
        headers: By column, its header in the file.
    """

    columns: Sequence[Mapping[str, Any]]
    target: str
    missing: Sequence[str] = ()
    left_out: Mapping[str, str] = field(default_factory=dict)
    notes: Sequence[str] = ()
    group: str | None = None
    quarters: Mapping[str, Sequence[str]] = field(default_factory=dict)
    around: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    codes: Mapping[str, tuple[tuple[str, int], ...]] = field(default_factory=dict)
    with_unit: Sequence[str] = ()
    headers: Mapping[str, str] = field(default_factory=dict)

    @property
    def questions(self) -> list[str]:
        """Return the names of the columns whose plausible range a person must still fill in."""
        return [column["name"] for column in self.columns if UNANSWERED in column.values()]

    def to_yaml(self) -> str:
        """Return the drafted schema as the text of a YAML file, with comments for the reviewer."""
        lines = ["# What the columns of everybody's tables mean. Read it together with the others who take part."]
        if self.questions:
            lines += [f"# {UNANSWERED} asks for the lowest or highest value that is plausible anywhere, not only here"]
        lines += ["columns:"]
        for column in self.columns:
            lines.append(f"- {inline_yaml(column)}")
        lines.append(f"target: {inline_yaml(self.target)}")
        if self.missing:
            lines.append(f"missing: {inline_yaml(list(self.missing))}")
        if self.group is not None:
            lines.append("# tells apart who has several records: read at home, sent to nobody")
            lines.append(group_line(self.group))
        lines += [f"# left out: {inline_yaml(header)}, {why}" for header, why in self.left_out.items()]
        return "\n".join(lines) + "\n"


def draft_schema(
    data: Any, target: str | None, options: ReadingOptions | None = None, kinds: Mapping[str, str] | None = None
) -> SchemaDraft:
    """Draft a schema from a file, a DataFrame or a cursor.

    Args:
        data: The table.
        target: The header of the column to predict; None if another organisation has it.
        options: Reading options that resolve ambiguities in the file.
        kinds: By header, one of `KINDS` that overrides the column's inferred kind.

    Raises:
        TableError: The data is not a table, has too many columns or none to predict from, or the column `target` is
            absent or cannot be predicted.
    """
    options = options or ReadingOptions()
    sheet = _profile_table(data, options, target=target)
    mark = options.decimal or _decimal_mark(sheet.cells) or (COMMA if sheet.layout.has_commas else POINT)
    chosen = None if target is None else sheet.names[_column_index(sheet, target)]
    word_meanings = {
        sheet.names[_column_index(sheet, name)]: options.word_codes(name) for name in (*options.yes, *options.no)
    }
    chosen_kinds = {sheet.names[_column_index(sheet, name)]: kind for name, kind in (kinds or {}).items()}
    drafts: dict[str, dict[str, Any]] = {}
    left_out: dict[str, str] = {}
    # Even a few patients or machines are no category, because each one's records must stay together.
    repeated = {
        name: column.header for name, column in zip(sheet.names, sheet.cells, strict=True) if column.is_repeated
    }
    likeliest_id = likeliest(repeated)
    individuals = 0 if likeliest_id is None else sheet.cells[sheet.names.index(likeliest_id)].distinct
    missing_words, claimed, notes = set[str](), set[str](), list(sheet.notes)
    # The target comes first, so that it keeps its name if another column has the same one.
    for name, column in sorted(zip(sheet.names, sheet.cells, strict=True), key=lambda pair: pair[0] != chosen):
        unused = None if name == chosen or name in chosen_kinds else sheet.unused.get(name)
        drafted = unused or column.drafted(
            mark,
            word_meanings.get(name, {}),
            is_mark_given=options.decimal is not None,
            is_target=name == chosen,
            kind=chosen_kinds.get(name, ""),
            may_be_group=column.distinct == individuals,
        )
        if isinstance(drafted, str):
            left_out[name] = drafted
            continue
        repeated.pop(name, None)
        headers = {heading(header) for header in headers_in_files(_stand_in_column(drafted))}
        if headers & claimed:
            left_out[name] = "another column has the same name"
            continue
        claimed |= headers
        drafts[name] = drafted
        missing_words |= column.nothing
        notes += column.notes
    if chosen is not None and chosen in left_out:
        raise TableError(
            f"{chosen!r} cannot be predicted: {left_out[chosen]}",
            code="FL-DATA-TARGET",
            remedy="Name a column with yes and no, a few classes, or numbers.",
        )
    if len(drafts) < 2 and target is not None:
        reasons = "".join(f"; {name!r}: {why}" for name, why in list(left_out.items())[:5])
        raise TableError(
            f"no column can be used to predict {target!r}{reasons}",
            code="FL-DATA-TARGET",
            remedy="Use a table that also has numbers, yes-no columns or categories.",
        )
    if len(drafts) > MAX_COLUMNS:
        raise TableError(
            f"{len(drafts):,} columns could be used, and a schema has {MAX_COLUMNS:,} columns at most",
            code="FL-DATA-SIZE",
            remedy=TOO_WIDE,
        )
    columns = [drafts[name] for name in sheet.names if name in drafts]
    schema = Schema(tuple(map(_stand_in_column, columns)), drafts[chosen]["name"] if chosen is not None else "")
    twice = HeaderFinder(schema, options).read(sheet.header).twice
    notes += [duplicate_header_message(name, ways) for name, ways in twice.items()]
    if chosen is not None:
        numeric = {
            fields["name"]: sheet.sample[name]
            for name, fields in drafts.items()
            if fields["kind"] == NUMBER and name != chosen
        }
        notes += _collinearity_notes(collinear_columns(numeric, mark), drafts[chosen]["kind"])
    group = likeliest(repeated)
    if group is not None:
        del left_out[group]
        notes.append(
            f"{group} identifies people with several records: each person's records are all trained on, or all held out"
        )
    quarters = {
        drafts[name]["name"]: column.quarters
        for name, column in zip(sheet.names, sheet.cells, strict=True)
        if name in drafts
    }
    around = {
        drafts[name]["name"]: column.around
        for name, column in zip(sheet.names, sheet.cells, strict=True)
        if name in drafts and column.around is not None
    }
    codes = {
        drafts[name]["name"]: column.codes
        for name, column in zip(sheet.names, sheet.cells, strict=True)
        if name in drafts and column.codes
    }
    named = [
        drafts[name]["name"]
        for name, column in zip(sheet.names, sheet.cells, strict=True)
        if name in drafts and split_ending(column.header)[1]
    ]
    sources = {fields["name"]: header for header, fields in drafts.items()}
    return SchemaDraft(
        columns, schema.target, sorted(missing_words), left_out, notes, group, quarters, around, codes, named, sources
    )


def suggests_person(header: str) -> bool:
    """Return whether a header suggests that its column identifies people or records."""
    return is_personal(header) or is_identity(header) or _NUMBERED.fullmatch(heading(header)) is not None


def _collinearity_notes(names: Sequence[str], target_kind: str) -> list[str]:
    """Return a warning about these collinear columns, with a model that suits them; none if there are no columns."""
    if not names:
        return []
    some = [names[index * len(names) // _PROPOSED_COLUMNS] for index in range(_PROPOSED_COLUMNS)]
    model = {"kind": "linear" if target_kind == NUMBER else "logistic", "columns": some}
    needs = ", and make the target a yes-no column" if target_kind == CATEGORY else ""
    return [
        f"{len(names)} columns are nearly collinear (correlations above {CORRELATION}), so the default network may "
        "predict badly or diverge. A regression on some of them is safer: "
        f"write `model: {inline_yaml(model)}` into the task file{needs}"
    ]


def _stand_in_column(fields: Mapping[str, Any]) -> Column:
    """Build a minimal `Column` from a drafted definition, only to list the headers that the column would match."""
    if fields["kind"] != "number":
        return YesNo(fields["name"])
    return Number(fields["name"], unit=fields.get("unit"), units=dict.fromkeys(fields.get("units", ()), "1"))


def headers_of(data: Any, options: ReadingOptions | None = None) -> list[str]:
    """Return the headers of a table's columns, made unique.

    Raises:
        TableError: The data is not a table.
    """
    return _profile_table(data, options or ReadingOptions(), is_header_only=True).names


class _ColumnProfile:
    """The value counts of one column of the file, from which its definition is drafted.

    Attributes:
        header: The column's header, with the unit of its cells if they have one.
        nothing: The words for a missing value that occur in the column.
        notes: Messages for the file's owner.
        quarters: The column's quartiles, rounded to two significant digits; empty if the column is not numeric, or has
            another unit than the schema.
        around: A range around the column's values, rounded outwards; None if the column is not numeric.
        codes: For a column declared yes-no, its two words and their counts, if it is not known which means yes.
    """

    def __init__(self, header: str, cells: CellCounts, no_value: frozenset[str]) -> None:
        """Profile a column from its distinct cells. `no_value` has the words that mean a missing value."""
        self.nothing = set[str]()
        self.notes: list[str] = []
        self.quarters: list[str] = []
        self.around: tuple[str, str] | None = None
        self.codes: tuple[tuple[str, int], ...] = ()
        self._counts: Counter[str] = Counter()
        self._spelled: dict[str, object] = {}  # The most frequent spelling of each word.
        counts = _with_currency_behind(_with_hours(cells.estimated()))
        seen = counts if counts.total() == cells.seen.total() else _with_currency_behind(_with_hours(cells.seen))
        self._seen: Counter[str] = Counter()  # Unlike `_counts`, these are never estimates.
        words = {cell: without_zeros(word_of(cell)) for cell in counts}
        if sum(counts[cell] for cell, word in words.items() if word[-1:].isdigit()) * 4 > counts.total():
            words = {cell: _strip_lab_flag(word) for cell, word in words.items()}
        known = {*words.values()} | YES | NO | no_value
        unit = _unit_in_cells(Counter({word: counts[cell] for cell, word in words.items()}))
        for cell, count in counts.most_common():
            word = words[cell]
            if word.endswith(".") and word.rstrip(".") in known:
                word = word.rstrip(".")
            if unit and word.endswith(unit):
                word = word.removesuffix(unit).strip()
            if word in no_value:
                self.nothing.add(word)
            elif word and word not in ERRORS:
                self._counts[word] += count
                self._seen[word] += seen[cell]
                self._spelled.setdefault(word, cell.number if unit and isinstance(cell, Quantity) else cell)
        if unit and split_header(header)[1] is None:
            written = next(str(cell).strip() for cell, word in words.items() if word.endswith(unit))
            header = f"{header} ({written[-len(unit) :]})"
        self.header = header
        self._name, written_unit = split_header(header)
        if written_unit is None and unit_key(ending := split_ending(header)[1] or "") in SECONDS:
            written_unit = ending
        self._unit = written_unit and usual_name(written_unit)
        self._given = self._counts.total()
        self._lacks = self._given < counts.total()
        self._records_with_value = cells.records - (counts.total() - self._given)

    @cached_property
    def _parsed_numbers(self) -> tuple[dict[str, Numbers], Counter[str], bool]:
        """The column parsed once with a decimal point and once with a decimal comma, to find out which it uses.

        The tuple holds: for each decimal mark, how often each number occurs; for each mark, how many cells are valid
        with that mark only; and whether any cell, such as 1,234, gives two different numbers.
        """
        numbers: dict[str, Numbers] = {mark: Counter() for mark in MARKS}
        proofs, is_open = Counter[str](), False
        for word, count in self._counts.items():
            is_text = isinstance(self._spelled[word], str)  # A workbook's numeric cell has no decimal mark to guess.
            values = {mark: number_in(word.lstrip(_LIMITS), mark if is_text else POINT) for mark in MARKS}
            given = {mark: value for mark, value in values.items() if value is not None}
            for mark, value in given.items():
                numbers[mark][value] += count
            if len(given) == 1:
                proofs[next(iter(given))] += count
            is_open |= len({*given.values()}) > 1
        return numbers, proofs, is_open

    @property
    def proofs(self) -> Counter[str]:
        """For each decimal mark, the number of cells that are valid numbers only with that mark."""
        return self._parsed_numbers[1]

    @property
    def distinct(self) -> int:
        """The number of different values that were counted."""
        return len(self._counts)

    @property
    def is_repeated(self) -> bool:
        """Whether the column's values, if taken as patient IDs, show that patients have several records."""
        return are_repeated(self._seen)

    def drafted(
        self,
        mark: str,
        said: Mapping[str, int],
        *,
        is_mark_given: bool,
        is_target: bool,
        kind: str = "",
        may_be_group: bool = False,
    ) -> dict[str, Any] | str:
        """Infer the column's definition for a schema, or return the reason why the schema omits the column.

        Args:
            mark: The file's most likely decimal mark.
            said: The cell texts that the table's owner has explained, each mapped to 1 for yes or 0 for no.
            is_mark_given: Whether the owner specified the decimal mark.
            is_target: Whether this is the column to predict.
            kind: The column type that the user has chosen, such as "number"; "" to infer it.
            may_be_group: Whether the column has as many values as the table has patients or machines.
        """
        if not self._given:
            return "no record has a value"
        if len(self._counts) == 1:
            return "it is the same in all records"
        if kind:
            return self._draft_as_kind(kind, mark, said, is_mark_given=is_mark_given, is_target=is_target)
        if not is_target and is_birthday(self.header) and self._are_dates():
            return DATES
        fields: dict[str, Any] = {"name": self._name}
        if said:
            return fields | {"kind": "yes-no"} | self._meanings(said) | self._missing_flag_field(is_target)
        if self._counts.keys() <= YES | NO:
            return fields | {"kind": "yes-no"} | self._missing_flag_field(is_target)
        if not is_target and suggests_person(self.header):
            return PERSONAL if may_be_group else self._draft_despite_header(fields)
        if self._are_dates():
            return DATES
        numbers = self._numbers(mark, is_mark_given=is_mark_given)
        known = plausible(self.header)
        if numbers is None or (
            known is None and len(self._counts) <= _MAX_CODES and all(number == int(number) for number in numbers)
        ):
            return self._draft_category(fields, is_target)
        if known is None and self._is_numbering(numbers):
            return "it numbers the records"
        if not is_target and all(number == int(number) for number in numbers):
            if min(numbers) >= _MIN_IDENTIFIER:
                return PERSONAL
            if self._look_like_ids(numbers):
                return LIKE_IDS
        if known is None and self._unit is None and self._has_leading_zeros():
            codes = self._draft_category(fields, is_target, most=_MAX_LEVELS)
            if not isinstance(codes, str):
                return codes
            if not is_target:
                return "its leading zeros suggest codes, and there are too many different ones"
        return (
            fields
            | {"kind": "number"}
            | self._draft_range_and_unit(numbers, known)
            | self._missing_flag_field(is_target)
        )

    def _draft_despite_header(self, fields: dict[str, Any]) -> dict[str, Any] | str:
        """Return a column whose header suggests personal data as a category if it has few values; else `PERSONAL`."""
        if len(self._counts) > _FEW_VALUES or self._are_dates():
            return PERSONAL
        drafted = self._draft_category(fields, is_target=False)
        self.notes.append(
            f"{self._name}: all members can read its levels in the schema. Remove it if they identify people"
        )
        return PERSONAL if isinstance(drafted, str) else drafted

    def _look_like_ids(self, numbers: Numbers) -> bool:
        """Return whether whole numbers mostly differ under a header for IDs, and are not all small counts."""
        words = heading(_CAMEL_CASE.sub(" ", self.header))
        is_named_as_id = self._unit is None and _ID_ENDING.search(words) is not None
        mostly_differ = len(self._seen) > max(_FEW_VALUES, self._seen.total() / 2)
        return is_named_as_id and mostly_differ and max(numbers) > _MAX_SMALL_COUNT

    def _is_numbering(self, numbers: Numbers) -> bool:
        """Return whether each record has another value, and the numbers follow each other in steps of one."""
        if not len(self._seen) == self._seen.total() > DEFAULT_MIN_COUNT:
            return False
        low, others = min(numbers), self._given - numbers.total()
        has_no_gap = max(numbers) - low + 1 == self._records_with_value - others
        return has_no_gap and all((number - low) % 1 == 0 for number in numbers)

    def _has_leading_zeros(self) -> bool:
        """Return whether more cells begin as the code 0742 does than slips in typing would explain."""
        padded = sum(count for word, count in self._seen.items() if _LEADING_ZERO.match(word))
        return padded > max(1, min(DEFAULT_MIN_COUNT, _STRAY_SHARE * self._given))

    def _draft_as_kind(
        self, kind: str, mark: str, said: Mapping[str, int], *, is_mark_given: bool, is_target: bool
    ) -> dict[str, Any] | str:
        """Return the column's schema fields for the kind that the user chose, or why it cannot be of that kind."""
        fields: dict[str, Any] = {"name": self._name}
        if kind == DATE:
            return DATES if any(map(self._is_date, self._spelled.items())) else "none of its cells is a date"
        if kind == CATEGORY:
            return self._draft_category(fields, is_target)
        if kind == YES_NO:
            if not said and len(self._counts) == 2 and not self._counts.keys() <= YES | NO:
                self.codes = tuple(sorted(self._counts.items()))
            return (
                fields | {"kind": kind} | (self._meanings(said) if said else {}) | self._missing_flag_field(is_target)
            )
        numbers = self._numbers(mark, is_mark_given=is_mark_given) or max(
            self._parsed_numbers[0].values(), key=Counter.total
        )
        if not numbers:
            return "none of its cells is a number"
        return (
            fields
            | {"kind": kind}
            | self._draft_range_and_unit(numbers, plausible(self.header))
            | self._missing_flag_field(is_target)
        )

    def _meanings(self, said: Mapping[str, int]) -> dict[str, list[str]]:
        """Return the schema fields `means_yes` and `means_no` for this yes-no column, without any that would be empty.

        They list the column's own texts for yes and no, such as "dead" and "alive". Texts that every yes-no column
        accepts are omitted. `said` maps the texts that the file's owner has explained to 1 for yes or 0 for no.

        Raises:
            TableError: The file's owner has not said what one of the column's words means.
        """
        codes = WordCells(YesNo(self._name), frozenset(), said).meanings(self._counts)
        meanings = Meanings.of(self._name, codes, said)
        if question := meanings.question():
            raise TableError(
                question.text, code="FL-DATA-AMBIGUOUS", remedy="Pass the answer as an option of this command."
            )
        if meanings.opposite is not None:
            codes |= dict.fromkeys(meanings.unknown, meanings.opposite)
        own = {
            "means_yes": [word for word, code in codes.items() if code == 1 and word not in YES],
            "means_no": [word for word, code in codes.items() if code == 0 and word not in NO],
        }
        return {name: sorted(words) for name, words in own.items() if words}

    def _missing_flag_field(self, is_target: bool) -> dict[str, str]:
        """Return `{"if_missing": "flag"}` if this column is a predictor with missing values; otherwise `{}`.

        In a schema, this setting keeps such records, and adds a model input that marks the missing value.
        """
        return {"if_missing": "flag"} if self._lacks and not is_target else {}

    def _are_dates(self) -> bool:
        """Return whether nearly all of the column's first 200 distinct values are dates."""
        some = [*islice(self._spelled.items(), 200)]
        return sum(map(self._is_date, some)) > len(some) * (1 - _STRAY_SHARE)

    @staticmethod
    def _is_date(spelled: tuple[str, object]) -> bool:
        """Return whether a cell, given as a pair of its normalised text and its original value, is a date or time."""
        word, cell = spelled
        return isinstance(cell, date | time) or is_date(word)

    def _numbers(self, mark: str, *, is_mark_given: bool) -> Numbers | None:
        """Return the numbers, read with the decimal mark that fits most cells; None if the column is not numeric."""
        numbers, proofs, is_open = self._parsed_numbers
        taken = max(MARKS, key=lambda each: (numbers[each].total(), each == mark))
        best = numbers[taken]
        odd = self._given - best.total()
        if odd > max(2, _STRAY_SHARE * self._given) or best.total() <= 2:
            return None
        if limits := sum(count for word, count in self._counts.items() if word[0] in _LIMITS):
            self.notes.append(
                f"{self._name}: {limits} cells have < or >, and are limits: write numbers there, or --missing"
            )
        if is_open and not proofs[taken] and not is_mark_given:
            name = MARK_NAMES[taken]
            self.notes.append(
                f"{self._name}: is the decimal mark a point or a comma? The draft assumes a {name}. "
                f"If that is right, read the file with --decimal {name}; otherwise draft it again with the other one"
            )
        return best

    def _draft_category(self, fields: dict[str, Any], is_target: bool, most: int | None = None) -> dict[str, Any] | str:
        """Return the column's schema fields as a category, with rare values pooled, or why it cannot be a category.

        If `most` is given, only so many of the commonest values become levels.
        """
        common = {word: count for word, count in self._seen.most_common(most) if count >= DEFAULT_MIN_COUNT}
        rare = len(self._counts) - len(common)
        if not common or len(common) > _MAX_LEVELS or sum(common.values()) * 2 < self._given:
            return "free text, or too many different words"
        if len(common) == 1 and not rare:
            return "it is the same in nearly all records"
        spelled = (without_zeros(" ".join(str(self._spelled[word]).split())) for word in common)
        levels: list[Any] = sorted(spelled, key=lambda name: (len(name), name) if name.isdigit() else (99, name))
        if is_target and len(levels) == 2 and not rare:
            no, yes = levels
            words = inline_yaml({"kind": "yes-no", "means_yes": [yes], "means_no": [no]})[1:-1]
            self.notes.append(
                f"{self._name}: {no} and {yes} are two classes. If {yes} means yes, write {words} instead"
            )
        if rare:
            other = next(name for name in ("other", "others", "any other") if name not in common)
            levels.append({"name": other, "aliases": ["*"]})
            which = (
                f"all but the {most} commonest codes"
                if len(common) == most
                else f"words of fewer than {DEFAULT_MIN_COUNT} records"
            )
            bound = "" if self._seen.total() == self._given else "at least "
            self.notes.append(f"{self._name}: {which} count as {other} ({bound}{rare})")
        return fields | {"kind": "category", "levels": levels} | self._missing_flag_field(is_target)

    def _draft_range_and_unit(self, numbers: Numbers, known: Plausible | None) -> dict[str, Any]:
        """Return a numeric column's schema fields for unit, plausible range and decimals.

        The range comes from `known`, a common measurement, if the numbers fit it. Otherwise it is a placeholder.
        """
        decimals = _decimals(numbers)
        self.quarters = _quartiles(numbers)
        self.around = _outer_range(numbers)
        unknown = {"low": UNANSWERED, "high": UNANSWERED, "decimals": decimals}
        of_header = ({"unit": self._unit} if self._unit else {}) | unknown
        if known is None:
            return of_header
        named, other_unit = unit_in(self.header, (*filter(None, [known.unit]), *known.units))
        if other_unit or (self._unit and not named):
            return of_header
        fitting = [
            unit
            for unit in ([named] if named else [known.unit, *known.units])
            if _fits_plausible_range(numbers, known, unit)
        ]
        if not fitting:
            return unknown
        unit, spread = (
            fitting[0],
            {"low": _unquoted(known.low), "high": _unquoted(known.high), "decimals": decimals},
        )
        about: dict[str, Any] = {"unit": known.unit} if known.unit else {}
        if known.units:
            about["units"] = {
                other: {"factor": _unquoted(factor), "zero": _unquoted(known.zeros[other])}
                if other in known.zeros
                else _unquoted(factor)
                for other, factor in known.units.items()
            }
        if unit != known.unit:
            self.quarters = []
            spread["decimals"] = max(decimals, 1)
        if named is None and (unit != known.unit or len(fitting) > 1):
            self.notes.append(_unit_note(self._name, known.unit, fitting))
        return about | spread


def _quartiles(numbers: Numbers) -> list[str]:
    """Return the quartiles, rounded to two significant digits so that they reveal no exact value of the file."""
    rounded = {Decimal(f"{_quantile(numbers, share):.1e}") for share in (0.25, 0.5, 0.75)}
    return [f"{value:f}" for value in sorted(rounded)]


def _outer_range(numbers: Numbers) -> tuple[str, str]:
    """Return a proposed plausible range for a column, as text: round limits that enclose 0 and the numbers.

    The limits leave a margin beyond the numbers, except that a few extreme outliers are ignored as likely mistakes.
    """

    def outwards(share: float, end: Decimal) -> str:
        """Return 1.5 times the magnitude of a range's `end`, rounded up to 1, 2 or 5 times a power of ten.

        The quantile at `share` replaces an end whose magnitude is more than five times that of the quantile.
        """
        usual = _quantile(numbers, share)
        value = abs(end if abs(end) <= 5 * abs(usual) else usual) * 3 / 2
        steps = (Decimal(digit).scaleb(value.adjusted()) for digit in (1, 2, 5, 10))
        return f"{next(step for step in steps if step >= value):f}"

    low, high = min(numbers), max(numbers)
    return (f"-{outwards(0.005, low)}" if low < 0 else "0", outwards(0.995, high) if high > 0 else "0")


def _unit_note(name: str, unit: str | None, fitting: Sequence[str | None]) -> str:
    """Return a note that a column's numbers may be in another unit, with the `--unit` option that converts them."""
    others = " or ".join(str(other) for other in fitting if other != unit)
    option = shlex.quote(f"{name}={next(other for other in fitting if other != unit)}")
    if unit in fitting:
        return f"{name}: the draft assumes {unit}. If your file has {others}, read it with --unit {option}"
    return f"{name}: your numbers look like {others}: read them with --unit {option}"


def count_records(data: Any, options: ReadingOptions | None = None) -> int:
    """Return how many records a table has, whatever its columns mean.

    Raises:
        TableError: The data is not a table.
    """
    return _profile_table(data, options or ReadingOptions()).records


@dataclass(frozen=True)
class _TableProfile:
    """A table's headers and the value counts of its columns, from which a schema is drafted.

    Attributes:
        layout: The way in which the file was split into rows of cells.
        header: The row with the columns' names.
        names: The columns' names, made unique.
        cells: The value counts of each column.
        records: The number of records that were read.
        notes: Messages for the table's owner about its sheets and rows.
        unused: By name, the reason why a column cannot be a feature, whatever its cells are.
        sample: By name, a column's cells in some of the records.
    """

    layout: CellLayout
    header: Row
    names: list[str]
    cells: list[_ColumnProfile]
    records: int
    notes: list[str]
    unused: dict[str, str]
    sample: dict[str, list[object]]


def _profile_table(
    data: Any, options: ReadingOptions, target: str | None = None, *, is_header_only: bool = False
) -> _TableProfile:
    """Read a table without a schema, a block of rows at a time, and count the distinct values of each column."""
    layouts = layouts_of(data, options)
    layout, number = headed_layout(layouts)
    header = layout.head[number]
    names, places = distinct_names(header), [position for position, cell in enumerate(header) if word_of(cell)]
    units = units_below(layout.head, number)
    start = number + 1 + bool(units)
    blocks = _record_blocks(islice(layout.rows(), start, start if is_header_only else None), header)
    first = next(blocks, [])
    notes, unused = list(layout.notes), dict.fromkeys(layout.hidden_columns, "it is hidden in the sheet")
    if len(sheets := [sheet.sheet for sheet in similar_sheets(layouts)]) > 1:
        notes.append(sheet_question(sheets, layout.sheet).sentence)
    counted = count_column(header, first, options.answers.get(ROWS))
    if counted is not None and heading(names[counted]) != heading(target or ""):
        unused[counted] = COUNTS
    else:
        counted = None
    with_unit = {}
    for place, unit_column in unit_columns(header, first[:HEAD_ROWS]).items():
        unit = Counter(filter(None, (str(row[unit_column] or "").strip() for row in first))).most_common(1)[0][0]
        units.setdefault(place, unit)
        unused[unit_column] = f"it has the unit of {names[place]}"
        with_unit[place] = unit_column, unit_key(unit)
    no_value = NOTHING | {without_zeros(folded(word)) for word in options.missing}
    counts = {place: CellCounts(no_value) for place in places}
    records = 0
    for rows in chain([first], blocks):
        records += len(rows)
        for place, (unit_column, unit) in with_unit.items():
            for row in rows:  # the range is drafted from the values in one unit
                row[place] = row[place] if unit_key(str(row[unit_column])) == unit else ""
        for place in places:
            counts[place].add(_count_cells(rows, place, counted))
    for key, marked in layout.marked_rows.items():
        if key not in options.answers:
            notes.append(marked_rows_question(key, len(marked), max(records, len(marked))).sentence)
    cells = []
    for place in places:
        name = " ".join(str(header[place]).split())
        unit = f" ({units[place]})" if is_common_unit(units.get(place, "")) and split_header(name)[1] is None else ""
        cells.append(_ColumnProfile(name + unit, counts.pop(place), no_value))
    if COUNTS in unused.values() and ROWS not in options.answers:
        question = counts_question(names[counted or 0])
        notes.append(f"{question.text} The draft assumes that it does. {question.remedy}")
    why = {names[place]: unused[place] for place in places if place in unused}
    some = first[:: len(first) // _SAMPLED_RECORDS + 1]
    sample = {names[place]: [row[place] for row in some] for place in places}
    return _TableProfile(layout, header, [names[place] for place in places], cells, records, notes, why, sample)


def _record_blocks(rows: Iterator[Row], header: Row) -> Iterator[list[list[object]]]:
    for row in rows:
        yield _data_rows(chain([row], islice(rows, _BLOCK_ROWS - 1)), header)


def _count_cells(rows: Sequence[Row], place: int, counted: int | None) -> Counter[object]:
    """Count the records with each cell of a column. The column `counted` says for how many records a row stands."""
    if counted is None:
        # Each NaN of a DataFrame would count as another cell.
        return Counter(cell if (cell := row[place]) == cell else "" for row in rows)
    counts = Counter[object]()
    for row in rows:
        counts[row[place]] += count_in(row[counted]) or 0
    return +counts


def _data_rows(rows: Iterable[Row], header: Row) -> list[list[object]]:
    """Return a table's rows padded to the header's width, without empty rows, repeated headers and totals."""
    width = len(header)
    even = [[*row[:width], *[""] * (width - len(row))] for row in rows if not _is_no_record(row, header)]
    labels = [_label_of_totals(row) for row in even]
    # Without a schema, no value is known to be implausible. Instead, a row with a unique label may be a total.
    single = {label for label, count in Counter(labels).items() if label and count == 1}
    sparse = {
        index: [heading(word_of(cell)) for cell in row]
        for index, (row, label) in enumerate(zip(even, labels, strict=True))
        if label in single or (label and 2 * row.count("") >= width)
    }
    totals = Totals(even[:HEAD_ROWS]).among(RowBlock([columns_of(even)]), len(even), sparse) if even else set()
    return [row for index, row in enumerate(even) if index not in totals]


def _with_hours(counts: Counter[object]) -> Counter[object]:
    """Return a `Counter` of a column's cells in which durations such as 36:15:00 are converted to hours.

    It is unchanged if all such cells are texts below 24 hours, because these may be times of day.
    """
    hours = {cell: length for cell in counts if (length := hours_in(cell)) is not None}
    if not any(length >= 24 or not isinstance(cell, str) for cell, length in hours.items()):
        return counts
    converted = Counter[object]()
    for cell, count in counts.items():
        converted[Quantity(round(hours[cell], 2), "hours") if cell in hours else cell] += count
    return converted


def _with_currency_behind(counts: Counter[object]) -> Counter[object]:
    """Rewrite the amounts in a column's value counts from "($12.50)" to "-12.50 $", so that a currency is a unit."""
    moved = Counter[object]()
    for cell, count in counts.items():
        amount, currency = split_currency(folded(cell)) if isinstance(cell, str) else ("", "")
        moved[f"{minus_first(amount)} {currency.upper()}" if currency and is_number(amount) else cell] += count
    return moved


def _strip_lab_flag(word: str) -> str:
    return number if (number := without_flag(word)) != word and is_number(number) else word


def _is_no_record(row: Row, header: Row) -> bool:
    """Return whether a row holds no record: it is empty, has only one cell filled, or repeats the header."""
    filled = list(islice((cell for cell in row if cell != "" and word_of(cell)), 2))
    return len(filled) < (2 if len(header) > 2 else 1) or list(row) == list(header)


def _label_of_totals(row: Row) -> str:
    """Return a row's first text if it begins with a word such as "Total"; otherwise an empty text."""
    first = next((cell for cell in row if cell != "" and word_of(cell)), None)
    return label if isinstance(first, str) and begins_totals(label := heading(first)) else ""


def _unit_in_cells(words: Counter[str]) -> str:
    """Return the unit that follows most numbers of a column; "" if there is none, or there are several."""
    units = Counter[str]()
    for word, count in words.items():
        units[unit_behind(word)] += count
    unit, count = units.most_common(1)[0] if units else ("", 0)
    others = [other for other in units if other not in ("", unit) and is_common_unit(other)]
    return unit if is_common_unit(unit) and not others and count * 2 > words.total() else ""


def _column_index(found: _TableProfile, target: str) -> int:
    for index, (name, column) in enumerate(zip(found.names, found.cells, strict=True)):
        if heading(target) in map(heading, (name, column.header, without_unit(column.header))):
            return index
    raise TableError(
        f"the table has no column {target!r}",
        code="FL-DATA-TARGET",
        remedy=f"Name one of {', '.join(found.names[:40])}.",
    )


def _decimal_mark(columns: Sequence[_ColumnProfile]) -> str | None:
    """Return the decimal mark, point or comma, that most unambiguous cells use; None if there are no such cells."""
    proofs = sum((column.proofs for column in columns), Counter[str]())
    return proofs.most_common(1)[0][0] if proofs else None


def _decimals(numbers: Numbers) -> int:
    """Return the number of decimal places to propose for a column: enough for 99% of its numbers.

    Computed values such as 0.333333333333 have more digits than anyone would type. For these, the result is the fewest
    places (1 to 9) that divide the interquartile range into at least 1,000 steps.
    """
    lengths: Counter[int] = Counter()
    for number, count in numbers.items():
        lengths[max(0, -int(number.normalize().as_tuple().exponent))] += count
    most = _quantile(lengths, 0.99)
    if most <= _MAX_TYPED_DECIMALS:
        return most
    spread = _quantile(numbers, 0.75) - _quantile(numbers, 0.25)
    return next((decimals for decimals in range(1, 9) if spread.scaleb(decimals) >= 1000), 9)


def _quantile(values: Counter[Q], share: float) -> Q:
    """Return the quantile `share` (0 to 1) of values that are given as a `Counter`."""
    left = share * values.total()
    for value in sorted(values):
        left -= values[value]
        if left < 0:
            return value
    return max(values)


def _fits_plausible_range(numbers: Numbers, known: Plausible, unit: str | None) -> bool:
    factor = Fraction(ratio(known.units.get(unit or "", "1")))
    zero = Fraction(known.zeros.get(unit or "", "0"))
    low, high = Fraction(known.low) / factor + zero, Fraction(known.high) / factor + zero
    return sum(count for number, count in numbers.items() if low <= number <= high) >= 0.95 * numbers.total()


def _unquoted(text: str) -> Any:
    """Convert a number's text to an int or float, so that YAML writes it unquoted. A ratio such as 1/3 stays text."""
    return text if "/" in text else float(text) if "." in text else int(text)


def inline_yaml(value: Any) -> str:
    """Return a value as YAML on one line."""
    text = yaml.safe_dump(value, default_flow_style=True, sort_keys=False, allow_unicode=True, width=10**9)
    return text.removesuffix("...\n").strip()
