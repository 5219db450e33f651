"""Fuzzy matching of a table's columns to those of a schema, by header and values together.

Organisations keep their own headers. `HeaderFinder` recognises those that a schema lists; others are guessed here, for
a person to review. A guess is confident only if both header and values agree, and no other header comes close.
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
from fabric_fl.data.schema import Category, Column, GroupColumn, Number, YesNo
from fabric_fl.data.words import NOTHING, heading, word_of

_SAMPLED_ROWS = 500
_MIN_NAME_SCORE = 0.55  # Below this, no match is proposed: matches by values only are wrong seven times out of eight.
_SURE_NAME_SCORE, _SURE_VALUE_SCORE, _SURE_LEAD = 0.9, 0.5, 0.15
"""A confident match needs this name score, this value score, and this lead over every other name score."""
_UNIQUE_WORD_SCORE = 0.6
"""The name score of two columns that share a word which no other column has, such as cd4."""
_NEARLY_ALL = 0.95  # This share of the cells counts as all, because some cells are mistakes.
_SHORT = 3  # Words of at most this length are not matched inside other words.

_SYNONYMS = """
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
"""Synonyms in headers, one group per line, in addition to those that `plausible` knows."""


@dataclass(frozen=True)
class Match:
    """The table's column that is proposed for one column of the schema.

    Attributes:
        header: The proposed column's header; None if no column is similar enough.
        fits: Whether the match is confident. If not, a person should review it.
        name: The similarity of the names, from 0 to 1.
        values: How well the values fit the schema's column, from 0 to 1.
    """

    header: str | None = None
    fits: bool = False
    name: float = 0.0
    values: float = 0.0


@dataclass(frozen=True)
class ColumnSample:
    """A sample of one column of the organisation's own table.

    Attributes:
        header: The column's header, made unique within the table.
        cells: The column's cells in the first rows.
    """

    header: str
    cells: Sequence[object]

    @cached_property
    def words(self) -> Counter[str]:
        """Return how often each normalised cell text occurs in the sample, without those that mean a missing value."""
        return Counter(word for cell in self.cells if (word := word_of(cell)) and word not in NOTHING)

    @cached_property
    def given(self) -> list[object]:
        """Return the sampled cells that are not empty or missing."""
        return [cell for cell in self.cells if word_of(cell) in self.words]


def sample_columns(data: Any, options: ReadingOptions | None = None, rows: int = _SAMPLED_ROWS) -> list[ColumnSample]:
    """Return the columns of a table, with the cells of its first rows.

    Raises:
        TableError: The data is not a table, or no row has a name above each column.
    """
    layout, number = headed_layout(layouts_of(data, options or ReadingOptions()))
    below = [row for row in islice(layout.rows(), number + 1, number + 1 + rows) if any(map(word_of, row))]
    names = distinct_names(layout.head[number])
    return [
        ColumnSample(name, [row[place] if place < len(row) else "" for row in below])
        for place, name in enumerate(names)
        if name
    ]


def matches(
    own: Sequence[ColumnSample], columns: Sequence[Column], known: Mapping[str, str] | None = None
) -> dict[str, Match]:
    """Propose the best-matching column of a table for each column of a schema, keyed by the schema's column name.

    Args:
        own: The header and sample cells of each column of the table.
        columns: The schema's columns.
        known: For a schema column's name, the header that was matched to it in an earlier table. The same match is made
            again if this table has that header.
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
    for name, header in _pairs_with_unique_word(columns, free) & scores.keys():
        names, values = scores[name, header]
        if values >= _SURE_VALUE_SCORE:
            scores[name, header] = max(names, _UNIQUE_WORD_SCORE), values
    for name, header in sorted(scores, key=lambda pair: (-_weighted_match_score(scores[pair]), pair)):
        names, values = scores[name, header]
        if name in matched or header in taken or names < _MIN_NAME_SCORE:
            continue
        # A rival is any pair that shares either the schema's column or the header with this one.
        rivals = (score[0] for pair, score in scores.items() if (pair[0] == name) != (pair[1] == header))
        fits = (
            names >= _SURE_NAME_SCORE and values >= _SURE_VALUE_SCORE and names - max(rivals, default=0.0) >= _SURE_LEAD
        )
        matched[name] = Match(header, fits, names, values)
        taken.add(header)
    return {column.name: matched.get(column.name, Match()) for column in columns}


def _pairs_with_unique_word(columns: Sequence[Column], own: Sequence[ColumnSample]) -> set[tuple[str, str]]:
    named = _columns_by_word((column.name, _header_words(column.name)) for column in columns)
    headed = _columns_by_word((each.header, _header_words(each.header)) for each in own)
    both = [(named[word], headed[word]) for word in named.keys() & headed.keys()]
    return {(min(names), min(headers)) for names, headers in both if len(names) == len(headers) == 1}


def _columns_by_word(columns: Iterable[tuple[str, Sequence[str]]]) -> dict[str, set[str]]:
    """Map each word to the columns whose names contain it. Synonyms are merged, and short words are ignored."""
    named: dict[str, set[str]] = {}
    for column, words in columns:
        for word in words:
            if len(word) > _SHORT or not word.isalpha():
                named.setdefault(_canonical_synonyms().get(word, word), set()).add(column)
    return named


def _weighted_match_score(score: tuple[float, float]) -> float:
    """Combine a column match's name score and value score into one, with the weights 0.7 and 0.3."""
    return score[0] * 0.7 + score[1] * 0.3


def _score(column: Column, own: ColumnSample) -> tuple[float, float]:
    """Return how well a table's column matches a schema's column, by name and by values, each from 0 to 1."""
    return max(_name_score(name, own.header) for name in (column.name, *column.aliases)), _value_score(column, own)


def _value_score(column: Column, own: ColumnSample) -> float:
    """Return how well a table's cells agree with what the schema says of a column, from 0 to 1."""
    words, total = own.words, own.words.total()
    if not total:
        return 0.0
    if isinstance(column, Number):
        unit, _ = unit_in(own.header, conversions(column))
        return max(_number_score(column, own.given, unit, mark) for mark in MARKS)
    if isinstance(column, GroupColumn):
        return 0.5
    assert isinstance(column, YesNo | Category)
    known = words_of(column)
    named = sum(count for word, count in words.items() if word in known) / total
    if isinstance(column, YesNo):
        return 1.0 if named > _NEARLY_ALL else 0.5 if len(words) == 2 else 0.0
    return named or (0.3 if abs(len(words) - len(column.levels)) <= 1 else 0.0)


def _number_score(column: Number, cells: Sequence[object], unit: str | None, mark: str) -> float:
    """Score from 0 to 1 how well cells fit a numeric column's plausible range and overlap its usual range."""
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
    overlap = max(0.0, min(high, own_high) - max(low, own_low)) / width
    return float(inside * (0.4 + 0.6 * min(1.0, overlap * 1.6)))


def _name_score(one: str, other: str) -> float:
    """Return the similarity of two headers, from 0 to 1."""
    first, second = _header_words(one), _header_words(other)
    if first == second:
        return 1.0
    if not first or not second:
        return 0.0
    if same_measure(split_ending(one)[0], split_ending(other)[0]):
        return 0.95
    short, long = sorted((first, second), key=len)
    matched = [max(_word_similarity(word, each) for each in long) for word in short]
    share = sum(matched) / len(matched)
    return share * (1 if len(short) == len(long) else 0.85)


@cache
def _word_similarity(one: str, other: str) -> float:
    """Return the similarity of two words from 0 to 1, by equality, synonym, prefix, substring or spelling."""
    if one == other:
        return 1.0
    if _canonical_synonyms().get(one, one) == _canonical_synonyms().get(other, other):
        return 0.95
    short, long = sorted((one, other), key=len)
    if len(short) > _SHORT and long.startswith(short):
        return 0.85
    if len(short) > _SHORT and short in long:
        return 0.75
    ratio = SequenceMatcher(None, one, other).ratio()
    return ratio * 0.8 if ratio > 0.6 else 0.0


@cache
def _canonical_synonyms() -> dict[str, str]:
    """Map each known header word to the first word of its group of synonyms."""
    return {word: line.split()[0] for line in _SYNONYMS.strip().splitlines() for word in line.split()}


@cache
def _header_words(header: str) -> tuple[str, ...]:
    """Split a header into normalised words, without its unit: "MomAge (years)" gives "mom" and "age"."""
    parted = re.sub(r"(?<=[a-zà-ÿ])(?=[A-ZÀ-Þ])", " ", without_unit(header))
    return tuple(heading(parted).split())
