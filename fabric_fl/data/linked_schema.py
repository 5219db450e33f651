"""The schema of a linked analysis (vertical federated learning): each party's columns, and how people are linked.

Each party describes its table in a file, its "part": its columns, its maximum number of records, and the headers that
identify a person. The task file's `link` names these identifiers (`words`) and the rules that match records (`by`).
`read_parts` combines them into one schema for the ledger, in which each column names its owner (`from`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from fractions import Fraction
from itertools import pairwise
from pathlib import Path
from typing import Any

from fabric_fl.data.errors import SchemaError
from fabric_fl.data.schema import Category, Column, Level, Number, Schema
from fabric_fl.data.schemafile import UNANSWERED, claim_headers, column_of
from hlf.osutil.strictyaml import Field, load

IDENTIFIER_KINDS = ("number", "name", "date")
"""The kinds of identifiers by which people are linked."""
TRUSTED = "trusted"

_TEXT = r"[^\x00-\x1f\x7f]{1,200}"
_WORD = r"[a-z][a-z0-9_]{0,30}"
_MAX_CUTS = 40
_MAX_RECORDS = 1 << 24


class CrossingFileError(SchemaError):
    """A file of a linked analysis is not valid."""

    code = "FL-TASK-CROSSING"
    remedy = "Correct that line; `fabric-fl docs crossing` shows complete files."


@dataclass(frozen=True)
class LinkedParty:
    """One organisation in a linked analysis, and how its people are identified.

    Attributes:
        owner: The organisation's registered name, or its MSP id.
        records: The maximum number of records that it contributes.
        people: For each personal identifier by which records are matched, such as the surname, its column's header.
        missing: Words that mean a missing value in its table.
        name: The organisation's registered name, if `owner` is its MSP id.
    """

    owner: str
    records: int
    people: Mapping[str, str]
    missing: tuple[str, ...] = ()
    name: str | None = None

    def to_json(self) -> dict[str, Any]:
        """Return this party of a linked analysis as JSON, for storing in the task on the ledger."""
        fields: dict[str, Any] = {"from": self.owner, "records": self.records, "people": dict(self.people)}
        fields |= {"missing": list(self.missing)} if self.missing else {}
        return fields | ({"name": self.name} if self.name else {})


@dataclass(frozen=True)
class LinkedLayout:
    """The layout of a linked analysis: the owner of each column, and the rules that link people.

    Attributes:
        parts: The organisations that contribute columns.
        owners: The owner of each column, by column name.
        cuts: Ascending cut points that divide a numeric column into levels, by column name.
        words: The kind of each identifier (see `IDENTIFIER_KINDS`), by identifier name.
        by: The matching rules, in order. Each lists the identifiers that must be equal.
        trusted: Whether numeric columns may be used without being cut into levels.
    """

    parts: tuple[LinkedParty, ...]
    owners: Mapping[str, str]
    cuts: Mapping[str, tuple[str, ...]]
    words: Mapping[str, str]
    by: tuple[tuple[str, ...], ...]
    trusted: bool = False

    def to_json(self, schema: Schema) -> dict[str, Any]:
        """Return the schema, each column's owner and the linkage rules as JSON, for the `data` field of a task."""
        fields = schema.to_json()
        for column in fields["columns"]:
            column["from"] = self.owners[column["name"]]
            if column["name"] in self.cuts:
                column["cuts"] = list(self.cuts[column["name"]])
        fields["parts"] = [part.to_json() for part in self.parts]
        fields["link"] = {"words": dict(self.words), "by": [list(rule) for rule in self.by]}
        return fields | ({"numbers": TRUSTED} if self.trusted else {})

    def part(self, owner: str) -> LinkedParty | None:
        """Return the `LinkedParty` of the organisation `owner`; None if it contributes no columns."""
        return next((part for part in self.parts if part.owner == owner), None)

    def schema_of(self, schema: Schema, owner: str) -> Schema:
        """Return the schema of one organisation's own table."""
        part = self.part(owner)
        columns = tuple(column for column in schema.columns if self.owners[column.name] == owner)
        return replace(schema, columns=columns, missing=part.missing if part else ())

    def renamed(self, ids: Mapping[str, str], names: Mapping[str, str]) -> LinkedLayout:
        """Return a copy in which organisations are identified by MSP ID, and each party has its registered name."""
        return replace(
            self,
            parts=tuple(replace(part, owner=ids[part.owner], name=names[part.owner]) for part in self.parts),
            owners={column: ids[owner] for column, owner in self.owners.items()},
        )

    def levelled(self, schema: Schema) -> Schema:
        """Return a copy of the schema in which numeric columns that have cut points become categories of intervals."""
        return replace(schema, columns=tuple(self.levels_of(column) for column in schema.columns))

    def levels_of(self, column: Column) -> Column:
        """Turn a numeric column with cut points into levels such as "20 to 40 years"; return others unchanged."""
        if column.name not in self.cuts or not isinstance(column, Number):
            return column
        cuts = [f"{Decimal(cut):,}" for cut in self.cuts[column.name]]
        unit = f" {column.unit}" if column.unit else ""
        between = [f"{low} to {high}" for low, high in pairwise(cuts)]
        names = [*(f"{name}{unit}" for name in (f"below {cuts[0]}", *between)), f"{cuts[-1]}{unit} or more"]
        levels = tuple(map(Level, names))
        return Category(column.name, column.aliases, column.missing, column.flagged, levels)


@dataclass
class _ColumnCollector:
    """Collects the columns of all parties while their files are parsed."""

    columns: list[Column] = field(default_factory=list)
    owners: dict[str, str] = field(default_factory=dict)
    cuts: dict[str, tuple[str, ...]] = field(default_factory=dict)
    headers: dict[str, dict[str, str]] = field(default_factory=dict)

    def add(self, place: Field, owner: str) -> None:
        """Parse a column's definition, and record it with its owner and cut points. Reject a name or header in use."""
        fields = dict(place.named(r"[a-z_]+", "the name of a field"))
        own = place.without("from", "cuts")
        column = column_of(own)
        if column.name in self.owners:
            raise place.error(
                f"{self.owners[column.name]} has a column {column.name!r}, too: give one of them another name, and the "
                "old one under `aliases`"
            )
        claim_headers(own, column, self.headers.setdefault(owner, {}))
        self.columns.append(column)
        self.owners[column.name] = owner
        if "cuts" in fields:
            self.cuts[column.name] = _parse_cuts(fields["cuts"], column)


def read_parts(paths: Sequence[Path], link: Field, *, trusted: bool) -> tuple[Schema, LinkedLayout]:
    """Read the files in which each party of a linked analysis describes its columns, and combine them.

    Return the schema of all columns, and a `LinkedLayout`, which says who holds each column and how people are matched.

    Args:
        paths: The files, one per organisation.
        link: The task file's `link` field, which says how people are matched.
        trusted: Whether numeric columns may be used without dividing them into categories (`numbers: trusted`).

    Raises:
        CrossingFileError: A file is invalid. The message names file, line and field.
    """
    words, rules = _parse_link(link)
    known, parts, targets = _ColumnCollector(), list[LinkedParty](), list[tuple[Field, str]]()
    for path in paths:
        root = load(path, CrossingFileError)
        fields = root.mapping(("from", "records", "people", "columns"), ("target", "missing"))
        part = _parse_party(fields, words, rules)
        if any(part.owner == other.owner for other in parts):
            raise fields["from"].error(f"there are two parts from {part.owner}")
        parts.append(part)
        for place in fields["columns"].sequence():
            known.add(place, part.owner)
        if "target" in fields:
            targets.append((fields["target"], fields["target"].word(_TEXT, "the name of a column")))
    if len(targets) != 1:
        files = " and ".join(str(path) for path in paths)
        raise CrossingFileError(
            f"{files}: {len(targets) or 'none'} of them name a `target`; exactly one organisation must hold the target"
        )
    ((place, target),) = targets
    if target not in known.owners:
        raise place.error(f"no column is named {target!r}")
    schema = Schema(tuple(known.columns), target)
    crossing = LinkedLayout(tuple(parts), known.owners, known.cuts, words, rules, trusted)
    _validate_linked_schema(schema, crossing)
    return schema, crossing


def linked_schema_of(root: Field) -> tuple[Schema, LinkedLayout]:
    """Parse the `data` field of a linked analysis, as its task has it on the ledger.

    Return the schema of all columns, and a `LinkedLayout`, which says who holds each column and how people are matched.

    Raises:
        CrossingFileError: The field is not a valid linked schema.
    """
    fields = root.mapping(("columns", "target", "parts", "link"), ("numbers",))
    words, rules = _parse_link(fields["link"])
    parts = tuple(
        _parse_party(place.mapping(("from", "records", "people"), ("missing", "name")), words, rules)
        for place in fields["parts"].sequence()
    )
    known = _ColumnCollector()
    for place in fields["columns"].sequence():
        given = dict(place.named(r"[a-z_]+", "the name of a field"))
        if "from" not in given:
            raise place.error("`from` is missing: name the organisation that holds this column")
        owner = given["from"].word(_TEXT, "the organisation that holds it")
        if all(part.owner != owner for part in parts):
            raise given["from"].error(f"{owner} has no part")
        known.add(place, owner)
    target = fields["target"].word(_TEXT, "the name of a column")
    if target not in known.owners:
        raise fields["target"].error(f"no column is named {target!r}")
    if "numbers" in fields:
        fields["numbers"].string(TRUSTED, TRUSTED)
    schema = Schema(tuple(known.columns), target)
    crossing = LinkedLayout(parts, known.owners, known.cuts, words, rules, "numbers" in fields)
    _validate_linked_schema(schema, crossing)
    return schema, crossing


def proposed_cuts(usual: tuple[str, str]) -> list[str]:
    """Return three cut points: the ends and the middle of `usual`, the range of two thirds of a column's values."""
    start, end = map(Fraction, usual)
    return [_format_cut_point(value) for value in (start, (start + end) / 2, end)]


def _format_cut_point(value: Fraction) -> str:
    return f"{Decimal(value.numerator) / Decimal(value.denominator):.6g}" if value.denominator > 1 else str(value)


def _validate_linked_schema(schema: Schema, crossing: LinkedLayout) -> None:
    """Reject a linked analysis unless it has two to four parties, each with a column.

    Each numeric column must also have cut points that divide it into categories. Otherwise a dishonest party could
    submit crafted numbers that make the results reveal individuals' outcomes. The task file can waive this with
    `numbers: trusted`, for columns whose typical range (`usual`) the schema gives.
    """
    if not 2 <= len(crossing.parts) <= 4:
        raise CrossingFileError(f"{len(crossing.parts)} organisations provide columns; expected two to four")
    for part in crossing.parts:
        if part.owner not in crossing.owners.values():
            raise CrossingFileError(f"{part.owner} provides no column")
    for column in schema.columns:
        if not isinstance(column, Number) or column.name in crossing.cuts:
            continue
        name, owner = column.name, crossing.owners[column.name]
        if column.usual is None:
            raise CrossingFileError(
                f"{name} of {owner} is a number without `cuts`",
                remedy="Say where to cut it into levels, such as `cuts: [20, 40, 60]`: `task draft --part` does. To "
                "use the number uncut, give its `usual` range, and write `numbers: trusted` into the task file.",
            )
        if not crossing.trusted:
            cuts = ", ".join(proposed_cuts(column.usual))
            raise CrossingFileError(
                f"{name} of {owner} is a number, and a holder that invents numbers can read single people's outcomes",
                remedy=f"Cut it into levels: `cuts: [{cuts}]`. Or write `numbers: trusted` into the task file, if all "
                "parties trust each other not to invent numbers.",
            )


def _parse_link(place: Field) -> tuple[dict[str, str], tuple[tuple[str, ...], ...]]:
    """Parse a task's `link` field into the kind of each personal identifier and the rules for matching records."""
    fields = place.mapping(("words", "by"))
    words = {
        word: kind.string("|".join(IDENTIFIER_KINDS), "number, name or date")
        for word, kind in fields["words"].named(_WORD, "a word")
    }
    rules = []
    for rule in fields["by"].sequence(1, 9):
        names = tuple(name.word(_TEXT, "a word") for name in rule.sequence())
        for name in names:
            if name not in words:
                raise rule.error(f"{name} is not among the words")
        rules.append(names)
    return words, tuple(rules)


def _parse_party(fields: Mapping[str, Field], words: Mapping[str, str], rules: Sequence[Sequence[str]]) -> LinkedParty:
    """Parse one party of a linked analysis, and check that its identifier columns satisfy a matching rule."""
    for place in (fields["from"], *(header for _, header in fields["people"].named(_WORD, "a word"))):
        if place.is_text(UNANSWERED):
            raise place.error("still to be answered")
    people = {word: header.word(_TEXT, "a header") for word, header in fields["people"].named(_WORD, "a word")}
    for word in people:
        if word not in words:
            raise fields["people"].error(f"the task's link has no word {word!r}; it has {', '.join(words)}")
    if not any(all(word in people for word in rule) for rule in rules):
        wanted = " or ".join(" and ".join(rule) for rule in rules)
        raise fields["people"].error(f"this does not identify a person: name the headers of {wanted}")
    return LinkedParty(
        fields["from"].word(_TEXT, "the organisation that holds it"),
        fields["records"].integer(1, _MAX_RECORDS),
        people,
        tuple(word.word(_TEXT, "text") for word in fields["missing"].sequence()) if "missing" in fields else (),
        fields["name"].word(_TEXT, "a registered name") if "name" in fields else None,
    )


def _parse_cuts(place: Field, column: Column) -> tuple[str, ...]:
    if not isinstance(column, Number):
        raise place.error("only a number is cut into levels")
    cuts = tuple(_parse_cut_point_texts(place))
    values = [Fraction(cut) for cut in cuts]
    inside = Fraction(column.low) < values[0] and values[-1] <= Fraction(column.high)
    if not inside or any(low >= high for low, high in pairwise(values)):
        raise place.error(f"expected ascending numbers above {column.low} and up to {column.high}")
    return cuts


def _parse_cut_point_texts(place: Field) -> Iterator[str]:
    for number in place.sequence(1, _MAX_CUTS):
        yield number.decimal(r"-?[0-9]{1,15}(\.[0-9]{1,15})?", "a number")
