"""Parse the cells of yes-no and categorical columns into integer codes.

A cell's normalised text is a "word". The schema and common usage give words their meanings. The table's owner adds
more (`said`) in a web form, or with `--yes died=2`, `--no` and `--level`. An unknown word makes its cell invalid,
unless a level has the alias `*`, or the word gets the code `OTHER`. A garbled word is always invalid.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from datetime import date, time, timedelta

import numpy as np

from fabric_fl.data.formats.source import TypedCells
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.parsing.units import Quantity
from fabric_fl.data.schema import Category, Column, YesNo
from fabric_fl.data.values import Block, Integers, smallest_type
from fabric_fl.data.words import ERRORS, NO, PLACEHOLDERS, YES, folded, with_ascii_digits, without_zeros, word_of
from fl_device.garbling import ListedWords

_CACHE_SIZE = 20_000
_MISFIT = -2  # The code of an invalid cell, which the reader reports to the table's owner.
_MISSING = -1
OTHER = 2
"""The temporary code of an unknown word in a yes-no column, if the owner has explained another of its words.

After the last row, `booleans.Meanings.settle` replaces it. If there is one unknown word, and all others mean yes or all
mean no, it means the opposite. Otherwise its cells count as missing, and the owner is asked what they mean.
"""


class WordCells:
    """Parses the cells of a yes-no or categorical column into integers: 1 for yes, 0 for no, or a level's index.

    Args:
        column: The column's definition in the schema.
        missing: Normalised texts that mean a missing value. A text that the column itself defines keeps that meaning.
        said: The meanings that the owner has given to words: 1 for yes and 0 for no, or a level's index.
        listed: The schema's and the owner's words, of which a garbled one must not count as just another word.
    """

    def __init__(
        self,
        column: YesNo | Category,
        missing: frozenset[str],
        said: Mapping[str, int] | None = None,
        listed: ListedWords | None = None,
    ) -> None:
        self._known = _CodeCache(
            words_of(column, said) | ({"*": OTHER} if said and isinstance(column, YesNo) else {}), missing, listed
        )
        highest = OTHER if isinstance(column, YesNo) else len(column.levels)
        self._type = smallest_type(_MISFIT, highest)

    @property
    def placeholders(self) -> Mapping[object, str]:
        """The cells so far that got the code of `*`, although they may stand for a missing value, with their words."""
        return self._known.placeholders

    def has_only_foreign_words(self, values: Integers) -> bool:
        """Return whether none of a column's `values` is a listed word, and an unknown word was beyond ASCII."""
        return self._known.has_foreign_word and not ((values >= 0) & (values != self._known.other)).any()

    def meanings(self, cells: Iterable[object]) -> dict[str, int | None]:
        """Map each distinct normalised text in a yes-no or categorical column's cells to its integer code.

        The code is 1 for yes, 0 for no, or a level's index, and None for a missing value. An unknown text has the code
        of the level with the alias `*`, or `OTHER`, or else `_MISFIT`.
        """
        codes = {without_zeros(word): self._known[cell] for cell in cells if (word := word_of(cell))}
        return {word: None if code == _MISSING else code for word, code in codes.items()}

    def glance(self, cells: Sequence[object]) -> Integers:
        """Return the integer code of each cell of a yes-no or categorical column, for `read` to combine later.

        This first pass runs on a few rows at a time, while their cells are still in the CPU cache.
        """
        if isinstance(cells, TypedCells):
            words, places = cells.words()
            return self.glance(words)[places]
        return np.fromiter(map(self._known.__getitem__, cells), self._type, len(cells))

    def read(self, seen: Sequence[Integers]) -> Block:
        """Join the integer codes of a yes-no or categorical column's cells into one `Block` of parsed values.

        `seen` holds one array of codes per batch of rows, from `glance`. Missing and invalid cells become the lowest
        integer of the array's type, and invalid ones are also marked in a mask. `OTHER` stays as it is.
        """
        codes = np.concatenate(seen)
        if codes.min(initial=0) >= 0:
            return Block(codes)
        misfits = codes == _MISFIT
        values = np.where(codes < 0, np.iinfo(self._type).min, codes).astype(self._type)
        return Block(values, misfits if misfits.any() else None)


def words_of(column: YesNo | Category, said: Mapping[str, int] | None = None) -> dict[str, int]:
    """Map each normalised text that a yes-no or categorical column accepts to its code. ``*`` matches any other.

    Args:
        column: The column's definition in the schema.
        said: The meanings that the owner has given to words: 1 for yes and 0 for no, or a level's index.
    """
    if isinstance(column, Category):
        known = {
            folded(word): index for index, level in enumerate(column.levels) for word in (level.name, *level.aliases)
        }
        return known | dict(said or {})
    own = {folded(word): value for value, words in ((1, column.means_yes), (0, column.means_no)) for word in words}
    words = dict.fromkeys(YES, 1) | dict.fromkeys(NO, 0) | own
    if said and any(map(is_code, said)):  # The owner's codes replace the usual ones: if 2 means yes, 1 no longer does.
        words = {word: answer for word, answer in words.items() if not is_code(word)}
    return words | dict(said or {})


def missing_words(column: Column, everywhere: Iterable[str]) -> frozenset[str]:
    """Return the normalised texts that mean a missing value in a column; `everywhere` has those of all columns."""
    words = ERRORS | {"nan", *map(folded, (*everywhere, *column.missing))}
    # "na", "n/a" and "null" may be levels of a category, so they mean missing only in other columns.
    return words if isinstance(column, Category) else words | {"na", "n/a", "null"}


def listed_words(column: Column, missing: Iterable[str], explained: Iterable[str]) -> list[str]:
    """Return the words that are listed for a yes-no or categorical column, as they are spelt; none for other columns.

    Args:
        column: The column's definition in the schema.
        missing: The words that mean a missing value in all columns.
        explained: The words to which the owner has given a meaning in this column.
    """
    if isinstance(column, Category):
        words = [word for level in column.levels for word in (level.name, *level.aliases)]
    elif isinstance(column, YesNo):
        words = [*column.means_yes, *column.means_no]
    else:
        return []
    return [*words, *explained, *column.missing, *missing]


def other_word_option(column: YesNo | Category) -> str:
    """Return the option with which the owner gives a meaning to an unlisted word. WORD stands for that word."""
    if isinstance(column, YesNo):
        return " or ".join(shlex.join((option, f"{column.name}=WORD")) for option in ("--yes", "--no"))
    level = next((level.name for level in column.levels if "*" in level.aliases), "LEVEL")
    return shlex.join(ReadingOptions(levels={column.name: {"WORD": level}}).arguments())


def is_code(word: str) -> bool:
    """Return whether a cell's text is an integer, such as 1 or 2, and not a word that says what it means."""
    return word.lstrip("-").isdecimal()


class _CodeCache(dict[object, int]):
    """A cache that maps the cells of a yes-no or categorical column to integers: 1, 0, or a level's index."""

    def __init__(self, words: dict[str, int], missing: frozenset[str], listed: ListedWords | None) -> None:
        self._words = words
        self._missing = missing
        self._listed = listed
        self.other = words.get("*", _MISFIT)
        self.has_foreign_word = False
        self.placeholders: dict[object, str] = {}

    def __missing__(self, cell: object) -> int:
        # A date is invalid here: a spreadsheet has probably converted a level such as 1-2.
        code = _MISFIT if isinstance(cell, date | time | timedelta) else self._code_of_word(cell)
        if isinstance(cell, Quantity) and word_of(cell) not in self._words and isinstance(cell.number, float):
            # "50%" may be the level 0.5.
            code = self[round(cell.number / 100, 12) if cell.unit == "%" else cell.number]
        if len(self) < _CACHE_SIZE:
            self[cell] = code
        return code

    def _code_of_word(self, cell: object) -> int:
        """Return the code of a cell's normalised text; for an unknown text, that of the wildcard `*` or `_MISFIT`."""
        if not (word := word_of(cell)):
            return _MISSING
        for spelled in (word, without_zeros(word), word.rstrip("."), with_ascii_digits(word)):
            if spelled in self._words and spelled != "*":
                return self._words[spelled]
            if spelled in self._missing:
                return _MISSING
        if self._listed is not None and self._listed.is_garbled(str(cell)):
            return _MISFIT
        self.has_foreign_word |= not word.isascii()
        if "*" in self._words and word in PLACEHOLDERS:
            self.placeholders[cell] = word
        return self.other
