"""Which column of somebody's table is meant by each column of a schema: by names and values together.

People keep their own headers. `HeaderFinder` knows those that a schema names; others are guessed here, for a person to
look at. A guess counts as one that fits only where both name and values say so, and no other name comes near.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from functools import cache, cached_property
from itertools import islice
from typing import Any

import numpy as np

from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.parsing.categories import words_of
from fabric_fl.data.parsing.header import distinct_names, headed_layout
from fabric_fl.data.parsing.numbers import MARKS, NumberCells
from fabric_fl.data.parsing.units import conversions, split_ending, unit_in, without_unit
from fabric_fl.data.quality.plausible_ranges import same_measure
from fabric_fl.data.reader import layouts_of
from fabric_fl.data.schema import Category, Column, Group, Number, YesNo
from fabric_fl.data.words import NOTHING, heading, word_of

_ROWS = 500  # that are looked at
_NAMED = 0.55  # below which nothing is proposed: values alone are wrong seven times of eight
_FITS, _PLAUSIBLE, _LEAD = 0.9, 0.5, 0.15
"""How well names and values agree in a guess that nobody has to look at, and how much worse all other names do."""
_GUESSED = 0.6
"""How well names agree that share a word which stands above no other column, such as cd4."""
_ALL = 0.95  # of the cells: some are mistakes
_SHORT = 3  # letters of a word that say nothing inside another word

_SAME = """
sex gender geschlecht sexe sexo sesso geslacht
smoker smoke smoking smokes raucher rauchen tobacco fumeur fumador
death dead died deceased mortality verstorben tod décès muerte
race ethnicity ethnic ethnie
education educ schooling bildung school
experience exper berufserfahrung
married marital maritl familienstand verheiratet
treatment treat trt rx arm therapy behandlung traitement
diabetes diabetic zuckerkrankheit
hypertension bluthochdruck hypertonie
"""
"""Words that mean the same above a column, a line each, beside those that `plausible` knows."""


@dataclass(frozen=True)
class Match:
    """The own column that is proposed for one of the schema's.

    Attributes:
        header: What stands above it; None where no column comes near.
        fits: Whether name and values leave no doubt. Somebody should look at any other.
        name: How well the names agree, from 0 to 1.
        values: The same for the values.
    """

    header: str | None = None
    fits: bool = False
    name: float = 0.0
    values: float = 0.0


@dataclass(frozen=True)
class Own:
    """One column of somebody's table.

    Attributes:
        header: What stands above it, the same for no other one.
        cells: The first ones.
    """

    header: str
    cells: Sequence[object]

    @cached_property
    def words(self) -> Counter[str]:
        """Return the words of its cells, without those that stand for no value."""
        return Counter(word for cell in self.cells if (word := word_of(cell)) and word not in NOTHING)

    @cached_property
    def given(self) -> list[object]:
        """Return its cells that have a value."""
        return [cell for cell in self.cells if word_of(cell) in self.words]


def own_columns(data: Any, options: ReadingOptions | None = None, rows: int = _ROWS) -> list[Own]:
    """Return the columns of a table, with the cells of its first rows.

    Raises:
        TableError: It is not a table, or no row has a name above each column.
    """
    layout, number = headed_layout(layouts_of(data, options or ReadingOptions()))
    below = [row for row in islice(layout.rows(), number + 1, number + 1 + rows) if any(map(word_of, row))]
    names = distinct_names(layout.head[number])
    return [
        Own(name, [row[place] if place < len(row) else "" for row in below]) for place, name in enumerate(names) if name
    ]


def matches(own: Sequence[Own], columns: Sequence[Column], known: Mapping[str, str] | None = None) -> dict[str, Match]:
    """Return what is proposed for each column of a schema.

    Args:
        own: The table's columns.
        columns: The schema's.
        known: By name in a schema, the header that stood for it in an earlier table. It holds where this one has it.
    """
    headers = {column.header for column in own}
    matched = {
        column.name: Match(header, fits=True, name=1.0, values=1.0)
        for column in columns
        if (header := (known or {}).get(column.name)) in headers
    }
    taken = {match.header for match in matched.values()}
    free = [each for each in own if each.header not in taken]
    scores = {
        (column.name, each.header): _score(column, each)
        for column in columns
        if column.name not in matched
        for each in free
    }
    for name, header in _telling(columns, free) & scores.keys():
        names, values = scores[name, header]
        if values >= _PLAUSIBLE:
            scores[name, header] = max(names, _GUESSED), values
    for name, header in sorted(scores, key=lambda pair: (-_total(scores[pair]), pair)):
        names, values = scores[name, header]
        if name in matched or header in taken or names < _NAMED:
            continue
        rivals = (score[0] for pair, score in scores.items() if (pair[0] == name) != (pair[1] == header))
        fits = names >= _FITS and values >= _PLAUSIBLE and names - max(rivals, default=0.0) >= _LEAD
        matched[name] = Match(header, fits, names, values)
        taken.add(header)
    return {column.name: matched.get(column.name, Match()) for column in columns}


def _telling(columns: Sequence[Column], own: Sequence[Own]) -> set[tuple[str, str]]:
    """Return the names and headers that share a word which no other column has."""
    named = _by_word((column.name, _words(column.name)) for column in columns)
    headed = _by_word((each.header, _words(each.header)) for each in own)
    both = [(named[word], headed[word]) for word in named.keys() & headed.keys()]
    return {(min(names), min(headers)) for names, headers in both if len(names) == len(headers) == 1}


def _by_word(columns: Iterable[tuple[str, Sequence[str]]]) -> dict[str, set[str]]:
    """Return the columns that have each word; those that mean the same are one, and short ones say nothing."""
    named: dict[str, set[str]] = {}
    for column, words in columns:
        for word in words:
            if len(word) > _SHORT or not word.isalpha():
                named.setdefault(_groups().get(word, word), set()).add(column)
    return named


def _total(score: tuple[float, float]) -> float:
    return score[0] * 0.7 + score[1] * 0.3


def _score(column: Column, own: Own) -> tuple[float, float]:
    """Return how well names and values agree; nothing where the values cannot be those of the column."""
    return max(_alike(name, own.header) for name in (column.name, *column.aliases)), _values(column, own)


def _values(column: Column, own: Own) -> float:
    """Return how well a table's cells agree with what the schema says of a column, from 0 to 1."""
    words, total = own.words, own.words.total()
    if not total:
        return 0.0
    if isinstance(column, Number):
        unit, _ = unit_in(own.header, conversions(column))
        return max(_number_values(column, own.given, unit, mark) for mark in MARKS)
    if isinstance(column, Group):
        return 0.5
    assert isinstance(column, YesNo | Category)
    known = words_of(column)
    named = sum(count for word, count in words.items() if word in known) / total
    if isinstance(column, YesNo):
        return 1.0 if named > _ALL else 0.5 if len(words) == 2 else 0.0
    return named or (0.3 if abs(len(words) - len(column.levels)) <= 1 else 0.0)


def _number_values(column: Number, cells: Sequence[object], unit: str | None, mark: str) -> float:
    reader = NumberCells(column, frozenset(), unit)
    block = reader.read(cells, mark, reader.glance(cells))
    bad = np.zeros(len(cells), np.bool_)
    for mask in (block.misfits, block.outside):
        if mask is not None:
            bad |= mask
    inside = 1 - bad.mean()
    if inside < 0.5:
        return 0.0
    if column.usual is None:
        return float(inside)
    low, high = (float(text) * 10**column.decimals for text in column.usual)
    values = block.values[~bad].astype(np.float64)
    own_low, own_high = np.quantile(values, (1 / 6, 5 / 6))
    width = max(high - low, own_high - own_low) or 1.0
    together = max(0.0, min(high, own_high) - max(low, own_low)) / width
    return float(inside * (0.4 + 0.6 * min(1.0, together * 1.6)))


def _alike(one: str, other: str) -> float:
    """Return how likely two headers name the same, from 0 to 1."""
    first, second = _words(one), _words(other)
    if first == second:
        return 1.0
    if not first or not second:
        return 0.0
    if same_measure(split_ending(one)[0], split_ending(other)[0]):
        return 0.95
    short, long = sorted((first, second), key=len)
    matched = [max(_word_alike(word, each) for each in long) for word in short]
    share = sum(matched) / len(matched)
    return share * (1 if len(short) == len(long) else 0.85)


@cache
def _word_alike(one: str, other: str) -> float:
    if one == other:
        return 1.0
    if _groups().get(one, one) == _groups().get(other, other):
        return 0.95
    short, long = sorted((one, other), key=len)
    if len(short) > _SHORT and long.startswith(short):
        return 0.85
    if len(short) > _SHORT and short in long:
        return 0.75
    ratio = SequenceMatcher(None, one, other).ratio()
    return ratio * 0.8 if ratio > 0.6 else 0.0


@cache
def _groups() -> dict[str, str]:
    return {word: line.split()[0] for line in _SAME.strip().splitlines() for word in line.split()}


@cache
def _words(header: str) -> tuple[str, ...]:
    """Return a header's words: "MomAge (years)" has two."""
    parted = re.sub(r"(?<=[a-zà-ÿ])(?=[A-ZÀ-Þ])", " ", without_unit(header))
    return tuple(heading(parted).split())
