"""Parse and validate a schema from a YAML file or a task. Errors name the file, line and field."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import date
from fractions import Fraction
from pathlib import Path

from fabric_fl.data.errors import SchemaError
from fabric_fl.data.schema import DEFAULT_MIN_COUNT, SPANS, Category, Column, GroupColumn, Level, Number, Schema, YesNo
from fabric_fl.data.words import folded, heading
from hlf.osutil.strictyaml import Field, load

_TEXT = r"[^\x00-\x1f\x7f]{1,200}"
_DECIMAL = r"-?[0-9]{1,15}(\.[0-9]{1,15})?"
_FACTOR = r"[0-9]{1,15}(\.[0-9]{1,15})?(/[0-9]{1,15}(\.[0-9]{1,15})?)?"
_COMMON = ("aliases", "missing", "if_missing")
_FIELDS = {
    "number": ("unit", "units", "low", "high", "decimals", "since", "until", "usual", "per"),
    "yes-no": ("means_yes", "means_no"),
    "category": ("levels", "join"),
}
UNANSWERED = "???"
"""The placeholder in a drafted schema for a value that a person must fill in."""
MAX_COLUMNS = 1000
TOO_WIDE = (
    "Keep the columns that matter. Or take part with arrays, which may have any width: `fabric-fl docs data` says "
    "how, under 'More than 1,000 columns'."
)
_MAX_STEPS = 1 << 52  # Below this, float64 holds every value exactly.


def read_schema(path: Path) -> Schema:
    """Read the schema in a YAML file.

    Raises:
        SchemaError: The schema is invalid. The message names file, line and field.
    """
    return schema_of(load(path, SchemaError))


def schema_of(root: Field) -> Schema:
    """Parse a schema from a field of a YAML or JSON document.

    Raises:
        SchemaError: The schema is invalid. The message names file, line and field.
    """
    fields = root.mapping(("columns", "target"), ("missing", "least", "group", "from"))
    columns: list[Column] = []
    headers: dict[str, str] = {}
    if (number := fields["columns"].length) > MAX_COLUMNS:
        raise SchemaError(
            fields["columns"].remark(f"{number:,} columns, and a schema has {MAX_COLUMNS:,} at most"), remedy=TOO_WIDE
        )
    for place in fields["columns"].sequence(minimum=2):
        column = column_of(place)
        if any(column.name == other.name for other in columns):
            raise place.error(f"there are two columns {column.name!r}")
        claim_headers(place, column, headers)
        columns.append(column)
    target = fields["target"].word(_TEXT, "the name of a column")
    if all(column.name != target for column in columns):
        raise fields["target"].error(f"no column is named {target!r}")
    return Schema(
        tuple(columns),
        target,
        _parse_text_list(fields, "missing"),
        fields["least"].integer(2, 1_000_000) if "least" in fields else DEFAULT_MIN_COUNT,
        _group(fields["group"], headers) if "group" in fields else None,
        _parse_entry_time_column(fields["from"], columns, target) if "from" in fields else None,
    )


def _parse_entry_time_column(place: Field, columns: list[Column], target: str) -> str:
    """Parse a schema's `from` field, which names the numeric column of entry times for survival analysis.

    An entry time is the time at which a record's follow-up begins (left truncation).
    """
    name = place.word(_TEXT, "the name of a column")
    if name == target or not any(each.name == name and isinstance(each, Number) for each in columns):
        raise place.error(f"expected the number column with the time from which a row is observed, found {name!r}")
    return name


def _group(place: Field, headers: dict[str, str]) -> GroupColumn:
    """Parse `group`, the column of patient or machine IDs. `headers` maps the headers in use to their columns."""
    fields = place.mapping(("name",), ("aliases",))
    group = GroupColumn(fields["name"].word(_TEXT, "a name"), _parse_text_list(fields, "aliases"))
    if not heading(group.name):
        raise fields["name"].error("a name needs letters or digits")
    for name in map(heading, headers_of(group)):
        if name in headers:
            raise place.error(
                f"the header {name!r} stands for the column {headers[name]!r}, which the model reads: name the column "
                "that identifies people or machines, and no other"
            )
    return group


def column_of(place: Field) -> Column:
    """Parse the definition of one column.

    Raises:
        SchemaError: The definition is invalid. The message names file, line and field.
    """
    fields = place.mapping(("name", "kind"), (*_COMMON, *(name for names in _FIELDS.values() for name in names)))
    name = fields["name"].word(_TEXT, "a name")
    if not heading(name):
        raise fields["name"].error("a name needs letters or digits")
    kind = fields["kind"].string("|".join(_FIELDS), "number, yes-no or category")
    for other in fields:
        if other not in ("name", "kind", *_COMMON, *_FIELDS[kind]):
            raise fields[other].error(f"a column of the kind {kind} has no such field")
    if "if_missing" in fields:
        fields["if_missing"].string("flag", "flag")
    aliases, missing, flagged = (
        _parse_text_list(fields, "aliases"),
        _parse_text_list(fields, "missing"),
        "if_missing" in fields,
    )
    if kind == "number":
        return _parse_number_column(place, fields, name, aliases, missing, flagged)
    if kind == "yes-no":
        column = YesNo(
            name, aliases, missing, flagged, _parse_text_list(fields, "means_yes"), _parse_text_list(fields, "means_no")
        )
        yes, no = ({folded(word) for word in words} for words in (column.means_yes, column.means_no))
        if yes & no:
            raise place.error("the same word means yes and no")
        return column
    known = _parse_category_levels(place, fields)
    return Category(
        name, aliases, missing, flagged, known, _parse_join(fields["join"], known) if "join" in fields else {}
    )


def _parse_number_column(
    place: Field, fields: dict[str, Field], name: str, aliases: tuple[str, ...], missing: tuple[str, ...], flagged: bool
) -> Number:
    """Parse and validate a numeric column of a schema file: its range, decimals, units and any start and end dates."""
    absent = [bound for bound in ("low", "high") if bound not in fields]
    if absent:
        raise place.error(f"{' and '.join(absent)} missing: what is plausible for this number anywhere?")
    for bound in ("low", "high"):
        if fields[bound].is_text(UNANSWERED):
            raise fields[bound].error(f"still to be answered: what is plausible for {name!r} anywhere?")
    units, zeros = {}, {}
    if "units" in fields:
        for unit, given in fields["units"].named(_TEXT, "the name of a unit"):
            factor = given
            if given.is_mapping:
                parts = given.mapping(("factor", "zero"))
                factor = parts["factor"]
                zeros[unit] = parts["zero"].decimal(_DECIMAL, "a number, such as 32 for °F where the column is in °C")
            units[unit] = factor.decimal(_FACTOR, "a factor above 0, such as 1000, 0.45 or 1/60")
            if not all(map(Fraction, units[unit].split("/"))):
                raise factor.error("expected a factor above 0")
    column = Number(
        name,
        aliases,
        missing,
        flagged,
        low=fields["low"].decimal(_DECIMAL, "a number"),
        high=fields["high"].decimal(_DECIMAL, "a number"),
        unit=fields["unit"].word(_TEXT, "a unit") if "unit" in fields else None,
        units={unit: ratio(factor) for unit, factor in units.items()},
        decimals=fields["decimals"].integer(0, 9) if "decimals" in fields else 0,
        since=_date_or_headers(fields, "since"),
        until=_date_or_headers(fields, "until"),
        zeros=zeros,
        usual=_parse_usual_range(fields["usual"], fields) if "usual" in fields else None,
        per=_parse_ratio_increment(fields["per"]) if "per" in fields else None,
    )
    low, high = column.bounds
    if low >= high:
        raise fields["high"].error("expected more than low")
    if max(-low, high) >= _MAX_STEPS:
        raise place.error("its largest value has more than 15 digits with these decimals")
    if units and column.unit is None:
        raise fields["units"].error("`unit` is missing: name the unit into which the factors convert")
    known = [heading(unit) for unit in (*units, column.unit) if unit is not None]
    if len({*known}) < len(known) or "" in known:
        raise place.error("two of its units are written alike, or one has no letters")
    if (column.since is None) != (column.until is None) or (
        isinstance(column.since, str) and isinstance(column.until, str)
    ):
        raise place.error("give both `since` and `until`, and at least one of them as a list of headers")
    if column.since is not None and column.unit not in SPANS:
        raise place.error(f"the time between two dates is counted in {', '.join(SPANS)}: give one of these as `unit`")
    return column


def _parse_usual_range(place: Field, fields: dict[str, Field]) -> tuple[str, str]:
    """Parse `usual`: the range that holds two thirds of a numeric column's values."""
    if not place.is_list:
        raise place.error("expected two numbers, the range of two thirds of the values, such as [20, 60]")
    start, end = (number.decimal(_DECIMAL, "a number") for number in place.sequence(2, 2))
    low, high = (fields[bound].decimal(_DECIMAL, "a number") for bound in ("low", "high"))
    if not Fraction(low) <= Fraction(start) < Fraction(end) <= Fraction(high):
        raise place.error(f"expected two numbers from {low} to {high}, the smaller one first")
    return start, end


def _parse_ratio_increment(place: Field) -> str:
    """Parse a numeric column's `per` field: the increase, such as 5 years, per which effect ratios are reported."""
    text = place.decimal(_DECIMAL, "a number above 0, such as 5 for ratios per 5 years")
    if Fraction(text) <= 0:
        raise place.error("expected a number above 0, such as 5 for ratios per 5 years")
    return text


def _parse_join(place: Field, levels: tuple[Level, ...]) -> dict[str, str]:
    """Parse a categorical column's `join` field, which maps a level to the level it merges into if it is too rare."""
    names = {level.name for level in levels}
    joined = {}
    for name, other in place.named(_TEXT, "the name of a level"):
        joined[name] = other.word(_TEXT, "the name of a level")
        if {name, joined[name]} - names or name == joined[name]:
            raise other.error(f"expected two of the levels {', '.join(level.name for level in levels)}, as {{4: 3}}")
    return joined


def ratio(factor: str) -> str:
    """Rewrite a unit conversion factor such as "1/1.609344" as a ratio of integers, which `Fraction` can parse.

    A factor without "/" is returned unchanged.
    """
    upper, _, lower = factor.partition("/")
    return str(Fraction(upper) / Fraction(lower)) if lower else factor


def _date_or_headers(fields: dict[str, Field], name: str) -> tuple[str, ...] | str | None:
    """Parse a duration's `since` or `until` field: a fixed ISO date, or the headers of a date column."""
    if name not in fields:
        return None
    if fields[name].is_list:
        return _parse_text_list(fields, name)
    text = fields[name].word(_TEXT, "a date such as 2020-03-01, or a list of headers")
    try:
        return date.fromisoformat(text).isoformat()
    except ValueError as error:
        raise fields[name].error("expected a date such as 2020-03-01, or a list of headers") from error


def _parse_category_levels(place: Field, fields: dict[str, Field]) -> tuple[Level, ...]:
    """Parse a categorical column's two or more levels with their aliases; reject a name that two levels share."""
    if "levels" not in fields:
        raise place.error("levels missing")
    levels, taken = [], set[str]()
    for field in fields["levels"].sequence(minimum=2):
        if field.is_mapping:
            parts = field.mapping(("name",), ("aliases",))
            level = Level(parts["name"].word(_TEXT, "a name"), _parse_text_list(parts, "aliases"))
        else:
            level = Level(field.word(_TEXT, "a name, or fields with names"))
        words = {folded(word) for word in (level.name, *level.aliases)}
        if words & taken:
            raise field.error("one of its words belongs to another level too")
        taken |= words
        levels.append(level)
    return tuple(levels)


def _parse_text_list(fields: dict[str, Field], name: str) -> tuple[str, ...]:
    if name not in fields:
        return ()
    return tuple(dict.fromkeys(field.word(_TEXT, "text") for field in fields[name].sequence()))


def claim_headers(place: Field, column: Column, taken: dict[str, str]) -> None:
    """Record the headers by which a schema column is recognised; raise an error if another column has one of them.

    `taken` maps each normalised header to its column's name, and is updated in place.
    """
    for name in {*map(heading, headers_of(column))}:
        if taken.setdefault(name, column.name) != column.name:
            raise place.error(f"the header {name!r} stands for {taken[name]!r} too")


def headers_of(column: Column) -> Iterator[str]:
    """Yield every header that identifies a column in a file: its name and aliases, with and without each of its units.

    Headers of the start and end dates from which a duration can be computed are not included.
    """
    for name in (column.name, *column.aliases):
        yield name
        if isinstance(column, Number):
            yield from (f"{name} {unit}" for unit in units_of(column))


def units_of(column: Number) -> Iterable[str]:
    """Return the unit in which a numeric column is stored, then the other units that the schema converts to it."""
    return (*([column.unit] if column.unit else []), *column.units)
