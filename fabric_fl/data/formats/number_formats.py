"""Convert between a number with a spreadsheet's number format, such as `#,##0.00`, and the text that it shows."""

from __future__ import annotations

import re
from decimal import Decimal
from functools import lru_cache
from typing import Any, NamedTuple

from fabric_fl.data.parsing.currencies import is_currency

_DIGITS = 15  # A spreadsheet keeps this many.
_TOKEN = re.compile(r'"([^"]*)"|\\(.)|\[\$([^\]-]*)[^\]]*\]|(\[[A-Za-z][^\]]*\]|[_*].)|(.)', re.DOTALL)
"""Matches quoted text, an escaped character, a currency, a colour or padding, or any other character of a format."""
_PLACES = ("0", "#", "?")
_UNSUPPORTED = re.compile(r"[A-Za-z/@\[]|,(?![0#?])")  # General, exponents, fractions, conditions, scaled numbers
_WRITTEN = re.compile(r"([^0-9]*)([0-9](?:[0-9.,' \u00a0\u202f]*[0-9])?)([^0-9]*)")


class Formatted(NamedTuple):
    """A number or date in a workbook, with the code of its number format."""

    value: Any
    code: str


def shown_text(number: float, code: str, mark: str = ".") -> str:
    """Return a number as its format shows it, with the decimal mark `mark`, but with any decimals that it hides.

    A format that would show another number, such as a fraction or thousands, is ignored.
    """
    value = Decimal(int(number) if number % 1 == 0 and abs(number) < 2**53 else f"{number:.{_DIGITS}g}")
    sections = _sections(code)
    has_own_sign = value < 0 and len(sections) > 1
    tokens = sections[has_own_sign]
    symbols = "".join(symbol for symbol, _ in tokens)
    places = [index for index, (symbol, _) in enumerate(tokens) if symbol in _PLACES]
    if not places or _UNSUPPORTED.search(symbols):
        return f"{value:f}".replace(".", mark)
    whole, _, decimals = f"{abs(value).scaleb(2 * symbols.count('%')):f}".partition(".")
    before, _, after = symbols.partition(".")
    whole = whole.zfill(before.count("0"))
    decimals = decimals.ljust(after.count("0"), "0")
    if "," in before:
        whole = re.sub(r"(?<=.)(?=(...)+$)", "," if mark == "." else ".", whole)
    texts = [text for _, text in tokens]
    first, *others = places[: max(1, sum(map(before.count, _PLACES)))]
    for index in reversed(others):  # Text can come between the digits, as in 000-0000.
        whole, texts[index] = whole[:-1], whole[-1:]
    texts[first] = whole
    texts[max([first, *others])] += mark + decimals if decimals else ""
    text = "".join(texts).strip()
    is_marked = has_own_sign and ("-" in text or "(" in text)  # A colour alone does not survive in a text.
    return f"-{text}" if value < 0 and not is_marked else text


@lru_cache(1024)
def _sections(code: str) -> list[list[tuple[str, str]]]:
    """Split a format into its sections. Each token is a symbol ("" for literal text), and the text that it shows."""
    sections: list[list[tuple[str, str]]] = [[]]
    for quoted, escaped, currency, _, symbol in _TOKEN.findall(code):
        if symbol == ";":
            sections.append([])
        else:
            sections[-1].append((symbol, quoted + escaped + currency + symbol.strip("0#?.,")))
    return sections


def formatted_number(text: str, mark: str) -> Formatted | None:
    """Return the number, percentage or amount in a text, with a format that shows this text; else None."""
    match = _WRITTEN.fullmatch(text)
    if match is None:
        return None
    prefix, written, suffix = match.groups()
    unit = (prefix + suffix).strip("-() \u00a0\u202f")
    whole, _, decimals = written.partition(mark)
    digits = re.sub(r"[^0-9]", "", whole)
    is_amount = unit in ("", "%") or (is_currency(unit) and not prefix.rstrip("-")[-1:].isalpha())  # KR-12 is an ID.
    if not (is_amount and (digits + decimals).isdigit() and len((digits + decimals).lstrip("0")) <= _DIGITS):
        return None
    places = "#,##0" if digits != whole else "0" * (len(digits) if digits[0] == "0" else 1)
    places += "." + "0" * len(decimals) if decimals else ""
    is_negative = "-" in prefix + suffix or "(" in prefix
    number = float(Decimal(f"{'-' * is_negative}{digits}.{decimals}").scaleb(-2 * (unit == "%")))
    code = _quoted(prefix.removeprefix("-")) + places + _quoted(suffix)
    if is_negative and not prefix.startswith("-"):
        code = f"{places};{code}"
    # A spreadsheet groups digits in its user's way.
    grouped = re.sub(r"[^0-9.,]", "," if mark == "." else ".", written)
    return Formatted(number, code) if shown_text(number, code, mark) == prefix + grouped + suffix else None


def _quoted(text: str) -> str:
    return re.sub(r"[^%]+", r'"\g<0>"', text)
