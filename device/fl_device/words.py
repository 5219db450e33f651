"""Normalise the text of cells and headers, so that different spellings compare equal."""

from __future__ import annotations

import re
import unicodedata

_INVISIBLE = re.compile("[\u00ad\u200b-\u200f\u202a-\u202e\u2060-\u2064\ufeff\x00]")
_SIGNS = "%‰°"  # A unit can consist of one of these.
_ASCII_WORD = re.compile("[a-z0-9$%]+")
_NEGATIVE = re.compile(r"\(([0-9][0-9.,' ]*)\)|([0-9][0-9.,' ]*)(?<![.,])-")  # "12,-" is a price, not negative
_WHOLE = re.compile(r"(-?[0-9]+)\.0+")


def folded(text: str) -> str:
    """Normalise a cell's text: Unicode NFKC, case folding, single spaces, and no invisible characters."""
    if text.isascii():
        return " ".join(text.replace("\0", "").split()).lower()
    plain = unicodedata.normalize("NFKC", text).replace("\u2212", "-")
    return " ".join(_INVISIBLE.sub("", plain).split()).casefold()


def heading(text: str) -> str:
    """Normalise a header or cell for comparison: fold its case, and replace punctuation with single spaces.

    Letters, digits, currency symbols and the symbols of units are kept.
    """
    if text.isascii():  # This gives the same result as the general rule below, but more quickly.
        return " ".join(_ASCII_WORD.findall(folded(text)))
    kept = (
        char if char.isalnum() or char in _SIGNS or unicodedata.category(char) in ("Sc", "Mn", "Mc") else " "
        for char in folded(text)
    )
    return " ".join("".join(kept).split())


def word_of(cell: object) -> str:
    """Convert a table cell of any type to normalised, case-folded text; "" if the cell is empty."""
    if isinstance(cell, str):
        return folded(cell)
    if cell is None or cell != cell:  # noqa: PLR0124 - not a number
        return ""
    if isinstance(cell, float) and cell.is_integer():
        return str(int(cell))
    return folded(str(cell))


def without_zeros(word: str) -> str:
    """Strip the zero decimals from the text of a whole number, so that "1.0" becomes "1"; leave other text unchanged.

    Programs write "1.0" for an integer if its column has missing values.
    """
    match = _WHOLE.fullmatch(word)
    return match[1] if match else word


def minus_first(word: str) -> str:
    """Rewrite an accountant's negative number, "(12.50)" or "12.50-", as "-12.50"; leave other text unchanged."""
    match = _NEGATIVE.fullmatch(word)
    return f"-{match[1] or match[2]}" if match else word
