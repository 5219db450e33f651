"""Rows of totals that look like records, because all their numbers are plausible: "Ward A Average", "Grand Total"."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import islice, pairwise

import numpy as np

from fabric_fl.data.formats.source import Row, Stretch, TypedCells
from fabric_fl.data.parsing.numbers import POINT, is_number
from fabric_fl.data.words import TOTALS, heading, word_of

_LABELS = (
    "subtotal,gesamtergebnis,gesamtsumme,gesamtmittelwert,zwischensumme,teilergebnis,sous total,total général,"
    "total general,moyenne générale,合计,合計,小计,小計,总计,總計,総計,平均值,总计平均值"
)
_CERTAIN = {*_LABELS.split(","), *(f"grand {word}" for word in TOTALS)}
"""Labels that no record has."""
_WORDS = TOTALS | {"ergebnis", "result", "汇总", "集計", "平均值"}
_ALONE = TOTALS - {"max", "min", "media", "nombre", "count", "suma", "somma"}  # these are names or values, too
_HINTS = tuple({word.split()[-1] for word in (*_CERTAIN, *_WORDS)})
_LAST = 5  # rows at the end of a table that may be totals
_FILLED = 0.6  # of the first records have text in a column of text


class Totals:
    """Find the rows of totals in a table, a stretch at a time.

    Such a row has a label in one column, and nothing in the other columns of text. The label is one that no record has,
    or the value above it with a word such as "Average". Such a word by itself is a label unless a record has it too.

    Args:
        records: The first rows below the header.
        values: Words that the schema names as levels, as `heading` writes them.
    """

    def __init__(self, records: Sequence[Row], values: Collection[str] = ()) -> None:
        filled = [row for row in records if any(map(word_of, row))]
        self._texts = [
            position
            for position, cells in enumerate(zip(*filled, strict=True))
            if sum(bool(word := word_of(cell)) and not is_number(word) for cell in cells) >= _FILLED * len(filled)
        ]
        self._values = set(values)
        self._above: Row = ()

    def among(self, rows: Stretch, count: int, later: Callable[[], Iterable[Row]] = tuple) -> set[int]:
        """Return the indices of the rows of totals among the next `count` rows. `later` gives the rows after these."""
        totals = set[int]()
        for position in {0, *self._texts[:_LAST]}:
            others = [other for other in self._texts if other != position]
            if others and all(rows.column(others[0])):
                self._note_values(rows.column(position), is_text=position in self._texts)
                continue
            cells = rows.column(position)
            labels = _labels(cells)
            places: dict[object, list[int]] = {}
            for index, cell in enumerate(cells) if labels else ():
                if isinstance(cell, str) and cell in labels:
                    places.setdefault(cell, []).append(index)
            for label, indices in places.items():
                word = heading(str(label))
                is_bare = all(not word_of(rows.row(index)[other]) for index in indices for other in others)
                is_only_text = not others and position in self._texts
                is_alone = word in _ALONE and (not is_only_text or self._is_last(indices, count, later))
                is_label = (
                    word in _CERTAIN or is_alone or all(self._follows(word, rows, at, position) for at in indices)
                )
                is_value = word in self._values or (not others and _is_operation(word, cells, indices, is_only_text))
                if is_bare and is_label and not is_value:
                    totals.update(indices)
                else:
                    self._values.add(word)
        self._above = rows.row(count - 1)
        return totals

    def _is_last(self, indices: Sequence[int], count: int, later: Callable[[], Iterable[Row]]) -> bool:
        """Return whether a label occurs once, in one of the last rows of the whole table."""
        room = _LAST - (count - indices[0])  # for rows after this stretch
        if len(indices) > 1 or room < 0 or (indices[0] < 2 and not self._above):
            return False
        return next(islice((row for row in later() if any(map(word_of, row))), room, None), None) is None

    def _note_values(self, cells: Sequence[object], *, is_text: bool) -> None:
        """Remember words such as "average" that the first records have as values."""
        if is_text and not self._above:
            self._values.update(heading(str(label)) for label in _labels(cells))

    def _follows(self, label: str, rows: Stretch, index: int, position: int) -> bool:
        """Return whether a label is the value above it and a word such as "Average", as a spreadsheet writes it."""
        above = rows.row(index - 1) if index else self._above
        value = heading(word_of(above[position])) if above else ""
        return bool(value) and any(label in (f"{value} {word}", f"{word} {value}") for word in _WORDS)


def _is_operation(word: str, cells: Sequence[object], indices: Sequence[int], is_text: bool) -> bool:
    """Return whether "total" or "subtotal" is a value, as of a resection, because it does not close a group of rows.

    It then occurs twice in succession, or the text above it comes again below it.
    """
    if word not in ("total", "subtotal"):
        return False
    if any(one + 1 == other for one, other in pairwise(indices)):
        return True
    last = {cell: index for index, cell in enumerate(cells)} if is_text and word == "subtotal" else {}
    return any(index and last.get(cells[index - 1], 0) > index for index in indices)


def _labels(cells: Sequence[object]) -> set[str]:
    """Return the texts that contain a word for totals. Most columns have none, which one search shows."""
    if isinstance(cells, TypedCells):
        cells, _ = cells.words(~np.isfinite(cells.numbers(POINT)))
    texts = {cell for cell in cells if isinstance(cell, str)}
    joined = "\n".join(texts).lower()
    hints = [hint for hint in _HINTS if hint in joined]
    return {text for text in texts if any(hint in text.lower() for hint in hints)} if hints else set()
