"""Read the identifier of a person or machine, however a program has written the number.

Linking, the schema's `group` and erasure all use `identifier`. One cell cannot show whether 12.000 is twelve or twelve
thousand, so `Notation` decides that for a whole column.
"""

from __future__ import annotations

import math
import re
from collections import defaultdict
from decimal import Decimal

from fabric_fl.data.words import BinaryText, word_of
from fl_device.garbling import ENCODING_ADVICE, UNDECODED, undecoded_fault

ROUNDED = (
    "is a long number that a spreadsheet has rounded, so that different people get the same one: export the table "
    "again, with this column as text"
)
"""Why a cell such as 1.23457E+11 identifies no patient."""

_SCIENTIFIC = re.compile(r"[0-9](?:[.,](?P<decimals>[0-9]+)e\+?|e\+)(?P<power>[0-9]{1,2})")
_AMBIGUOUS = re.compile(r"[1-9][0-9]{0,2}[.,][0-9]{3}")
_DECIMAL = re.compile(
    r"(?P<whole>-?[0-9]+|[0-9]{1,3}(?P<separator>[.,' \u2019])[0-9]{3}(?:(?P=separator)[0-9]{3})*)"
    r"(?!(?P=separator))(?P<mark>[.,])(?P<decimals>[0-9]+)"
)
_MAX_EXACT_POWER = 10  # Spreadsheets shorten numbers of twelve digits or more automatically.


class UuidText(str):
    """The usual text of a UUID that a Parquet file stores as 16 bytes."""

    __slots__ = ()


def identifier(cell: object) -> str:
    """Return "17" for 17, 0017, 17.0, 17,0 and 1.7e+01, and the normalised text of a cell that is no whole number."""
    word = word_of(cell)
    if word.isdecimal():
        return word.lstrip("0") or "0"
    if (match := _SCIENTIFIC.fullmatch(word)) and int(match["power"]) <= max(
        _MAX_EXACT_POWER, len(match["decimals"] or "")
    ):
        number = Decimal(word.replace(",", "."))
        return str(int(number)) if number == int(number) else word
    if (match := _DECIMAL.fullmatch(word)) and not match["decimals"].strip("0") and not _AMBIGUOUS.fullmatch(word):
        return identifier(match["whole"].replace(match["separator"] or " ", ""))
    return word


def is_rounded(cell: object) -> bool:
    """Return whether a cell is a number whose last digits a spreadsheet or floating point has dropped."""
    if isinstance(cell, float):
        return 2**53 <= cell < math.inf
    if not isinstance(cell, str) or "+" not in cell or not (match := _SCIENTIFIC.fullmatch(cell.strip().lower())):
        return False
    # R writes exactly 100000 as 1e+05. A spreadsheet has a capital E, and may mean 100001.
    return int(match["power"]) > max(len(match["decimals"] or ""), 0 if "E" in cell else _MAX_EXACT_POWER)


def may_be_garbled(cell: object, guess: str | None) -> bool:
    """Return whether an identifier has lost a character, or has one that depends on the guessed encoding `guess`.

    Unlike a level, an identifier has no list to be compared with, so a wrong guess would go unnoticed.
    """
    if not isinstance(cell, str) or cell.isascii() or isinstance(cell, BinaryText):
        return False
    return guess is not None or UNDECODED in cell


def garbled_id_fault(guess: str | None, *, is_text: bool) -> str:
    """Return what is wrong with an identifier that `may_be_garbled`. `is_text` says whether it is in a text file."""
    if guess is None:
        return f"the identifier {undecoded_fault(is_text=is_text)}"
    return f"the identifier has characters beyond ASCII, and the file's encoding is a guess: {ENCODING_ADVICE}"


def has_decimal_mark(word: str) -> bool:
    """Return whether an identifier is a number that could become another one without its point or comma."""
    return bool(_DECIMAL.fullmatch(word))


class Notation:
    """Finds out from a column's cells whether a mark before three digits separates decimals or thousands."""

    def __init__(self) -> None:
        self._round: dict[str, set[str]] = defaultdict(set)  # cells such as 12.000, by their mark
        self._uneven: set[str] = set()  # the marks of cells such as 12.001
        self._decimal: set[str] = set()  # the marks of cells such as 12.5
        self._most_digits = 0  # in a number without a mark

    def add(self, word: str) -> None:
        """Take account of a cell's normalised text."""
        if word.isdecimal():
            self._most_digits = max(self._most_digits, len(word.lstrip("0")))
        elif _AMBIGUOUS.fullmatch(word):
            if word.endswith("000"):
                self._round[word[-4]].add(word)
            else:
                self._uneven.add(word[-4])
        elif match := _DECIMAL.fullmatch(word):
            self._decimal.add(match["mark"])

    def whole_numbers(self) -> dict[str, str]:
        """Return the identifier of each cell such as 12.000 whose zeros are decimals."""
        return {
            word: word[:-4]
            for mark, words in self._round.items()
            if mark not in self._uneven and (mark in self._decimal or not self._most_digits)
            for word in words
        }

    def has_thousands(self, word: str) -> bool:
        """Return whether a cell such as 12.001 is in a column that separates all its thousands in this way."""
        return bool(_AMBIGUOUS.fullmatch(word)) and self._most_digits < 4 and word[-4] in self._uneven - self._decimal
