"""Find a unit in a header, as in `weight_lbs`, or a scale, as in "income (000s)"."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fractions import Fraction
from typing import NamedTuple

from fabric_fl.data.parsing.currencies import is_currency
from fabric_fl.data.parsing.units import (
    SECONDS,
    conversions,
    find_unit,
    is_common_unit,
    is_plain_unit,
    split_ending,
    unit_in,
    unit_key,
)
from fabric_fl.data.schema import Number
from fabric_fl.data.words import folded, heading

_PREFIXES = {"k": 3, "h": 2, "": 0, "d": -1, "c": -2, "m": -3, "μ": -6, "u": -6, "mc": -6, "n": -9, "p": -12}
_BASES = {base: (base, Fraction(1)) for base in ("g", "l", "m", "mol", "pa", "u")} | {"iu": ("u", Fraction(1))}
_SIZES = {
    prefix + word: (base, size * Fraction(10) ** power)
    for prefix, power in _PREFIXES.items()
    for word, (base, size) in _BASES.items()
} | {
    "lb": ("g", Fraction("453.59237")),
    "oz": ("g", Fraction("28.349523125")),
    "in": ("m", Fraction("0.0254")),
    "ft": ("m", Fraction("0.3048")),
}
"""The kind and size of simple units. They only show whether two units differ: factors come from the schema."""
_EQUIVALENT_UNITS = ({"c", "°c", "celsius"}, {"f", "°f", "fahrenheit"}, {"bpm", "min", "1 min"}, {"mmhg", "mm hg"})
_SCALE = re.compile(
    r"(?<![^\W_])(?:thousands?|millions?|billions?|hundreds|tausend|millionen|tsd|mio|mrd|milliers|lakhs?|crores?"
    r"|(?:[x\u00d7*] ?|in )1[,. ]?000(?:[,. ]?000)*s?|(?<![0-9][,. ])(?:000s?|1,?000s)|10(?:\^|\*\*?|e)-?[0-9]{1,2}"
    r"|[kmt] ?(?:eur|usd|chf|gbp|[€$£])|[€$£] ?(?:k|mn?|bn))(?![^\W_])|[千万萬亿]元"
)
_NOT_BEFORE_UNIT = frozenset(("per", "pro", "par", "por", "je", "last", "first", "of"))
_MAX_UNIT_WORDS = 3


class OtherUnit(NamedTuple):
    """A unit or scale that a file names, and from which the schema cannot convert.

    Attributes:
        text: A description for messages, such as "the unit lb".
        is_certain: Whether the numbers surely differ from those in the column's unit.
    """

    text: str
    is_certain: bool


def unit_of_header(header: str, column: Number) -> tuple[str | None, OtherUnit | None]:
    """Return a pair: the unit in a header if it converts to that of `column`, and any unit or scale that does not.

    Either may be None. A scale is a multiplier, as in "income (000s)".
    """
    known = conversions(column)
    unit, bracketed = unit_in(header, known)
    own = heading(" ".join((column.name, *known)))
    scales = (match[0] for match in _SCALE.finditer(folded(header).replace("_", " ")))
    if scale := next(
        (scale for scale in scales if _normalise_without_spaces(scale) not in _normalise_without_spaces(own)), None
    ):
        return unit, OtherUnit(f"the scale {scale}", is_certain=column.unit is not None and "10" not in own)
    if bracketed is not None:
        return None, OtherUnit(f"the unit {bracketed}", is_certain=column.unit is not None)
    expected = column.unit or split_ending(column.name)[1]
    if unit is not None or expected is None:
        return unit, None
    for written in _units_among(header, own):
        if _are_same_unit(written, expected):
            break
        is_clear = len(written) > 1 and written != "in"
        if is_clear and (unit := find_unit(written, known)):
            return unit, None
        sizes = _dimension_and_scale(written), _dimension_and_scale(expected)
        is_certain = is_clear and column.unit is not None and _dimension_of(sizes[0]) == _dimension_of(sizes[1]) != ""
        return None, OtherUnit(f"the unit {written.replace(' ', '/')}", is_certain)
    return None, None


def is_unit(text: str) -> bool:
    """Return whether a text is a common unit, or one metric unit per another."""
    return is_common_unit(text) or (" " in heading(text) and _dimension_and_scale(text) is not None)


def _units_among(header: str, own: str) -> Iterator[str]:
    """Yield the units named in a header, longest first, except words that belong to the column's own name or units."""
    words = heading(re.sub(r"(?<=[a-z]{2})(?=[A-Z][a-z])", " ", header)).split()
    for length in range(_MAX_UNIT_WORDS, 0, -1):
        for start in range(len(words) - length, -1, -1):
            some, before = words[start : start + length], words[start - 1] if start else ""
            text, is_last = " ".join(some), start + length == len(words)
            if not is_unit(text) or before in _NOT_BEFORE_UNIT or (length == 1 and text in own.split()):
                continue
            if unit_key(text) in SECONDS:  # Mostly a time of measurement, as in "weight at 6 months".
                if is_plain_unit(text) and not before.isdigit() and not SECONDS.keys().isdisjoint(own.split()):
                    yield text
            elif length > 1 or is_plain_unit(text) or is_currency(text) or (start and (is_last or len(text) > 2)):
                yield text
                return  # Do not also try the single words of this unit.


def _dimension_and_scale(unit: str) -> tuple[str, Fraction] | None:
    """Return a metric unit's base unit and scale, such as "g/l" and 1/100 for mg/dl; None for any other text."""
    parts = [_SIZES.get(word) for word in unit_key(unit).split()]
    match parts:
        case [(kind, size)]:
            return kind, size
        case [(kind, size), (per, amount)]:
            return f"{kind}/{per}", size / amount
    return None


def _dimension_of(size: tuple[str, Fraction] | None) -> str:
    """Return the base unit of a (base unit, scale) pair, such as "g/l"; "" for None."""
    return "" if size is None else size[0]


def _are_same_unit(written: str, unit: str) -> bool:
    """Return whether two texts name one unit: ng/ml is µg/l."""
    if find_unit(written, [unit]) or (
        _dimension_and_scale(written) is not None and _dimension_and_scale(written) == _dimension_and_scale(unit)
    ):
        return True
    return _normalise_without_spaces(written) == _normalise_without_spaces(unit) or any(
        {written, heading(unit)} <= same for same in _EQUIVALENT_UNITS
    )


def _normalise_without_spaces(text: str) -> str:
    return heading(text).replace(" ", "")
