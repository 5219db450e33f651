"""Recognise units of measurement in several languages, and convert between units of time."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fractions import Fraction
from functools import lru_cache
from typing import NamedTuple

from fabric_fl.data.parsing.currencies import can_be_same, is_currency
from fabric_fl.data.schema import SPANS, Number
from fabric_fl.data.schemafile import units_of
from fabric_fl.data.words import heading

SECONDS = {
    "seconds": 1,
    "minutes": 60,
    "hours": 3600,
    "days": 86_400,
    "weeks": 604_800,
    "months": 2_629_800,
    "years": 31_557_600,
}
"""The length of each unit of time. A year has 365.25 days, and a month is a twelfth of a year."""

_SPELLINGS = """
years yrs jahre jahren ans années años anos anni | year yr y jahr an année año ano anno jaar 年 岁 歲 歳
months mths mos monate monaten mois meses mesi maanden | month mth mo monat mes mese maand 月 个月 個月 ヶ月 か月
weeks wks wochen semaines semanas settimane weken | week wk woche semaine semana settimana 周 週
days tage tagen jours días dias giorni dagen | day d tag jour día dia giorno dag 天 日
hours hrs stunden heures horas ore uren | hour hr h std stunde heure hora ora uur 小时 時間
minutes mins minuten minutos minuti | minute min minuto 分钟
seconds secs sekunden secondes segundos secondi seconden | second sec s sek sekunde 秒
kg kilograms kilogramm kilos | kilogram kilo 公斤 千克
g grams gramm | gram 克
lb lbs pounds | pound
cm centimetres centimeters zentimeter | 厘米
in inches | inch
% percent prozent pourcent | pct
µmol/l umol/l |
µg/l ug/l mcg/l |
µg/dl ug/dl mcg/dl |
"""
"""One unit per line: its usual name and the spellings that can end a header; after `|`, those that need brackets."""
_LINES = [[part.split() for part in line.split("|")] for line in _SPELLINGS.strip().splitlines()]
_NAMES = {heading(word): heading(plain[0]) for plain, others in _LINES for word in (*plain, *others)}
_PLAIN = frozenset(heading(word) for plain, _ in _LINES for word in plain) - {"in"}
_OTHERS = frozenset(
    heading(unit)
    for units in (
        "mg µg ug ng pg oz st stone stones t m mm µm km ft feet miles yd",
        "l dl ml µl mmol mol mmol/l nmol/l pmol/l mol/l mg/dl ng/dl g/dl g/l mg/l",
        "ng/l ng/ml pg/ml µg/ml ug/ml mmol/mol meq/l iu/l iu/ml u/l miu/l mmhg kpa hpa bar mbar psi °c °f c f k",
        "celsius fahrenheit kelvin ‰ bpm /min 1/min",
        "ml/min km/h mph kj kcal j w kw kwh mpa gpa n kn",
    )
    for unit in units.split()
)
_IN = frozenset(("in", "en", "em"))
_PER = frozenset(("per", "pro", "par", "por", "je", "last", "first", "of"))
_BRACKETED = re.compile(r"(.*?)\s*[(\[（【]([^()\[\]（）【】]{1,40})[)\]）】]\s*(.*)")  # noqa: RUF001 - Chinese brackets
_UNIT_WORDS = frozenset(
    heading("unit units uom einheit einheiten maßeinheit unité unités unidad unidade unità eenheid 单位 単位").split()
)

Conversion = tuple[Fraction, Fraction]
"""What is subtracted from a value, and the factor by which the rest is multiplied."""


class Quantity(NamedTuple):
    """A cell whose unit is not part of its text: the unit is in the cell's number format, or in the next column."""

    number: object
    unit: str

    def __str__(self) -> str:
        number = f"{self.number:.15g}" if isinstance(self.number, float) else self.number
        return f"{number}{'' if self.unit == '%' else ' '}{self.unit}"


def without_currency(cell: object) -> object:
    """Return the number in a cell whose format shows a currency, and any other cell as it is."""
    return cell.number if isinstance(cell, Quantity) and is_currency(cell.unit) else cell


@lru_cache(4096)
def unit_key(text: str) -> str:
    """Return the same text for all spellings of a unit: "months" for "Monate" and "mois"."""
    word = heading(text)
    return word if text.lstrip().startswith("/") else _NAMES.get(word, word)  # "/min" is a rate


def is_common_unit(text: str) -> bool:
    """Return whether a text is a well-known unit of measurement or a currency, such as "kg", "months" or "EUR"."""
    return heading(text) in _NAMES or heading(text) in _OTHERS or is_currency(heading(text))


def is_plain_unit(word: str) -> bool:
    """Return whether a normalised header word is a unit even without brackets: "lbs" is, "day" is not."""
    return word in _PLAIN


def usual_name(unit: str) -> str:
    """Return the spelling of a unit to write into a schema, such as "months" for "Monate".

    Units of time are translated into English. The symbols h, min and s, and all other units, are unchanged.
    """
    key = unit_key(unit)
    return key if key in SECONDS and unit not in ("h", "min", "s") else unit


def is_unit_header(header: str) -> bool:
    """Return whether a column with this header may hold the units of another column."""
    words = heading(header)
    return not _UNIT_WORDS.isdisjoint(words.split()) or words.endswith(("单位", "単位", "orresu", "stresu"))


def without_unit_word(header: str) -> str:
    """Return a normalised header without the word for "unit": "haemoglobin_unit" gives "haemoglobin"."""
    return " ".join(word for word in heading(header).split() if word not in _UNIT_WORDS).removesuffix("单位")


def conversions(column: Number) -> dict[str, Conversion]:
    """Map each unit that a numeric column accepts to the offset and factor that convert it to the column's unit.

    These are the units in the schema and, for a duration, all other units of time.
    """
    known = {unit: (column.zero(unit), column.factor(unit)) for unit in units_of(column)}
    if own := SECONDS.get(unit_key(column.unit or "")):
        named = set(map(unit_key, known))
        known |= {unit: (Fraction(0), Fraction(size, own)) for unit, size in SECONDS.items() if unit not in named}
    return known


def offered_units(column: Number) -> list[str]:
    """Return the units that a form offers for a numeric column, with the column's own unit first."""
    is_long = unit_key(column.unit or "") in SPANS
    unlikely = {"seconds", "minutes", "hours"} if is_long else {"weeks", "months", "years"}
    return [unit for unit in conversions(column) if unit not in unlikely or unit in units_of(column)]


def find_unit(text: str, units: Iterable[str]) -> str | None:
    """Return which of these units a text names, in any spelling; None if it names none of them."""
    known = list(units)
    same = [unit for unit in known if unit_key(unit) == unit_key(text) or heading(unit) == heading(text)]
    if not same and len(currencies := [unit for unit in known if can_be_same(text, unit)]) == 1:
        return currencies[0]
    return min(same, key=lambda unit: heading(unit) != heading(text), default=None)


def split_header(header: str) -> tuple[str, str | None]:
    """Split a header such as "Weight (kg)" into its name and its bracketed unit; the unit is None if it has none."""
    match = _BRACKETED.fullmatch(header)
    while match and match[3]:  # the last brackets count
        match = _BRACKETED.fullmatch(header, match.start(3))
    if (
        match
        and (name := header[: match.start(2) - 1].rstrip())
        and is_common_unit(unit := _strip_leading_in(match[2]))
    ):
        return name, unit
    return header, None


def without_unit(header: str) -> str:
    """Return a header without a unit in brackets at its end."""
    return split_header(header)[0]


def split_ending(header: str) -> tuple[str, str | None]:
    """Split a header into the column's name and a trailing unit, bracketed or not; the unit is None if there is none.

    "Age in months" and "followup_days" end with a unit. "Cigarettes per day" and "Dead at 30 days" do not.
    """
    if (split := split_header(header))[1] is not None:
        return split
    *words, last = heading(header).split() or [""]
    if len(words) > 1 and words[-1] in _IN and last in _NAMES:
        return " ".join(words[:-1]), last
    if words and last in _PLAIN and words[-1] not in _PER and not words[-1].isdigit() and "/" not in header:
        return " ".join(words), last
    return header, None


def unit_in(header: str, units: Iterable[str]) -> tuple[str | None, str | None]:
    """Return a pair: the one of `units` that a header names, and any other unit that it names in brackets.

    Each is None if there is no such unit. The second is looked for only if the first is None.

    Args:
        header: The header as it is written in the file, such as "Body weight (lb)".
        units: The units to look for.
    """
    known, bracketed, rest = list(units), [], header
    while match := _BRACKETED.fullmatch(rest):
        bracketed.append(_strip_leading_in(match[2]))
        rest = match[3]
    for text in bracketed:
        if unit := find_unit(text, known):
            return unit, None
    words = heading(header)
    ending = [unit for unit in known if unit not in SECONDS and words.endswith(f" {heading(unit)}")]
    if unit := max(ending, key=len, default=None) or find_unit(split_ending(header)[1] or "", known):
        return unit, None
    return None, next(filter(is_common_unit, bracketed), None)


def _strip_leading_in(text: str) -> str:
    first, _, rest = text.strip().partition(" ")
    return rest.strip() if rest and first.lower() in _IN else text.strip()
