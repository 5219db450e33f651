"""Words of a closed list: yes and no, and the levels of a category."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import date, time, timedelta

import numpy as np

from fabric_fl.data.formats.source import TypedCells
from fabric_fl.data.parsing.units import Quantity
from fabric_fl.data.schema import Category, Column, YesNo
from fabric_fl.data.values import Block, Integers, smallest_type
from fabric_fl.data.words import ERRORS, NO, YES, folded, with_ascii_digits, without_zeros, word_of

_MEMORY = 20_000  # cells whose reading is remembered
_MISFIT = -2
_MISSING = -1
OTHER = 2
"""Stands for a word of which the file's owner has said nothing, while another one is known as yes or no."""


class WordCells:
    """Read the cells of one column of words: 1 and 0 for yes and no, a level's index for a category.

    Args:
        column: What the schema says of it.
        missing: Folded words for no value; a word that the column itself knows stays what it is there.
        said: What the file's owner has said that words mean: 1 for yes and 0 for no, or a level's index.
    """

    def __init__(
        self, column: YesNo | Category, missing: frozenset[str], said: Mapping[str, int] | None = None
    ) -> None:
        self._known = _Known(
            words_of(column, said) | ({"*": OTHER} if said and isinstance(column, YesNo) else {}), missing
        )
        highest = OTHER if isinstance(column, YesNo) else len(column.levels)
        self._type = smallest_type(_MISFIT, highest)

    def meanings(self, cells: Iterable[object]) -> dict[str, int | None]:
        """Return by word what cells stand for: None for no value, below 0 for nothing that the column knows."""
        codes = {without_zeros(word): self._known[cell] for cell in cells if (word := word_of(cell))}
        return {word: None if code == _MISSING else code for word, code in codes.items()}

    def glance(self, cells: Sequence[object]) -> Integers:
        """Look up what the cells stand for, while they are in the processor's cache."""
        if isinstance(cells, TypedCells):
            words, places = cells.words()
            return self.glance(words)[places]
        return np.fromiter(map(self._known.__getitem__, cells), self._type, len(cells))

    def read(self, seen: Sequence[Integers]) -> Block:
        """Judge what was seen of some cells and of the next ones."""
        codes = np.concatenate(seen)
        if codes.min(initial=0) >= 0:
            return Block(codes)
        misfits = codes == _MISFIT
        values = np.where(codes < 0, np.iinfo(self._type).min, codes).astype(self._type)
        return Block(values, misfits if misfits.any() else None)


def words_of(column: YesNo | Category, said: Mapping[str, int] | None = None) -> dict[str, int]:
    """Return the folded words that a column knows, and what each stands for; ``*`` for every other word.

    Args:
        column: What the schema says of it.
        said: What the file's owner has said that words mean: 1 for yes and 0 for no, or a level's index.
    """
    if isinstance(column, Category):
        known = {
            folded(word): index for index, level in enumerate(column.levels) for word in (level.name, *level.aliases)
        }
        return known | dict(said or {})
    own = {folded(word): value for value, words in ((1, column.means_yes), (0, column.means_no)) for word in words}
    words = dict.fromkeys(YES, 1) | dict.fromkeys(NO, 0) | own
    if said and any(map(is_code, said)):  # where 2 is yes, 1 no longer is
        words = {word: answer for word, answer in words.items() if not is_code(word)}
    return words | dict(said or {})


def missing_words(column: Column, everywhere: Iterable[str]) -> frozenset[str]:
    """Return the folded words that stand for no value in a column.

    Args:
        column: What the schema says of it.
        everywhere: Words that do so in every column of the table.
    """
    words = ERRORS | {"nan", *map(folded, (*everywhere, *column.missing))}
    return words if isinstance(column, Category) else words | {"na", "n/a", "null"}  # which may be one of its levels


def is_code(word: str) -> bool:
    """Return whether a word is a number, which means something by agreement alone."""
    return word.lstrip("-").isdecimal()


class _Known(dict[object, int]):
    """The codes of cells, each found once."""

    def __init__(self, words: dict[str, int], missing: frozenset[str]) -> None:
        self._words = words
        self._missing = missing

    def __missing__(self, cell: object) -> int:
        # a spreadsheet makes dates of words such as 1-2
        code = _MISFIT if isinstance(cell, date | time | timedelta) else self._find(word_of(cell))
        if isinstance(cell, Quantity) and word_of(cell) not in self._words and isinstance(cell.number, float):
            code = self[round(cell.number / 100, 12) if cell.unit == "%" else cell.number]  # the level may be 0.5
        if len(self) < _MEMORY:
            self[cell] = code
        return code

    def _find(self, word: str) -> int:
        if not word:
            return _MISSING
        for spelled in (word, without_zeros(word), word.rstrip("."), with_ascii_digits(word)):
            if spelled in self._words and spelled != "*":
                return self._words[spelled]
            if spelled in self._missing:
                return _MISSING
        return self._words.get("*", _MISFIT)
