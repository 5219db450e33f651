"""Detect a table's summary rows, such as "Total" or "Ward A Average", so that they are not read as records.

The SDK uses this module too, when it reads a table or infers a schema.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import islice
from typing import Protocol

from fl_device.words import heading, word_of

Row = Sequence[object]

_TOTALS = (
    "total totals subtotal sum average mean count minimum maximum min max median gesamt gesamtergebnis summe "
    "gesamtsumme zwischensumme insgesamt mittelwert durchschnitt anzahl somme moyenne nombre suma promedio media "
    "totale somma totaal 合计 合計 小计 小計 总计 總計 平均"
)
TOTALS = frozenset(_TOTALS.split())
"""Words with which the label of a row of totals begins."""
_LABELS = (
    "subtotal,gesamtergebnis,gesamtsumme,gesamtmittelwert,zwischensumme,teilergebnis,sous total,total général,"
    "total general,moyenne générale,合计,合計,小计,小計,总计,總計,総計,平均值,总计平均值"
)
_CERTAIN = {*_LABELS.split(","), *(f"grand {word}" for word in TOTALS)}
"""Labels that mark a summary row, and are not expected as data values."""
_WORDS = TOTALS | {"ergebnis", "result", "汇总", "集計", "平均值"}
_NAMES = {"max", "min", "media", "nombre", "count", "suma", "somma"}  # These can also be names or data values.
_UNAMBIGUOUS_WORDS = TOTALS - _NAMES
_HINTS = tuple({word.split()[-1] for word in (*_CERTAIN, *_WORDS)})
_LAST_ROWS = 5  # rows at the end of a table that may be totals
_MIN_TEXT_SHARE = 0.6  # A text column has text in at least this share of the first records.


class Rows(Protocol):
    """A chunk of a table's rows, all of the same width."""

    def column(self, position: int) -> Sequence[object]:
        """Return the cells of one column, from all rows of this chunk of the table."""

    def row(self, index: int) -> Row:
        """Return the cells of one row of this chunk of the table."""


def begins_totals(word: str) -> bool:
    """Return whether a cell's normalised text begins with a word that marks a row of totals, such as "total"."""
    return word.partition(" ")[0] in TOTALS


class Totals:
    """Finds a table's summary rows, such as totals and averages, one chunk of rows at a time.

    A summary row is recognised by its label, a cell such as "Total" whose text is not also a value in ordinary records.
    What counts as a label depends on the row:

    - In a row with plausible numbers, all other text columns must be empty. The label must be a common one, such as
      "Subtotal", or repeat the cell above it with a summary word added, such as "North Average" below "North".
    - In a row in which at least half of the cells are empty or invalid, the label only has to begin with a summary
      word.

    Args:
        records: The first rows below the header, all of one width.
        is_number: Returns whether a cell's normalised text is a number.
        values: The category levels in the task's data schema, normalised by the function `heading`.
    """

    def __init__(self, records: Sequence[Row], is_number: Callable[[str], bool], values: Collection[str] = ()) -> None:
        filled = [row for row in records if any(map(word_of, row))]
        self._texts = [
            position
            for position, cells in enumerate(zip(*filled))
            if sum(bool(word := word_of(cell)) and not is_number(word) for cell in cells)
            >= _MIN_TEXT_SHARE * len(filled)
        ]
        self._is_number, self._values = is_number, set(values)
        self._in_records: set[tuple[int, str]] = set()  # (column, text) of labels also seen in ordinary records
        self._above: Row = ()

    def among(
        self, rows: Rows, count: int, sparse: Mapping[int, Sequence[str]], later: Callable[[], Iterable[Row]] = tuple
    ) -> set[int]:
        """Return the indices of the summary rows, such as totals or averages, in one chunk of a table's rows.

        Args:
            rows: The chunk. Chunks must be passed in the table's order.
            count: The number of rows in the chunk.
            sparse: For each row in which at least half of the cells are empty or invalid, its index and the normalised
                text of its cells.
            later: Function that returns the table's rows after this chunk.
        """
        totals = self._totals_by_label_alone(rows, count, later)
        totals |= self._totals_among_sparse_rows(rows, count, sparse, totals, later)
        self._above = rows.row(count - 1)
        return totals

    def texts_of(self, cells: Sequence[object]) -> set[str]:
        """Return a column's distinct text cells, which are the candidates for labels such as "Total"."""
        return {cell for cell in cells if isinstance(cell, str)}

    def is_filled(self, cells: Sequence[object]) -> bool:
        """Return whether every one of these table cells has a value."""
        return all(cells)

    def _totals_by_label_alone(self, rows: Rows, count: int, later: Callable[[], Iterable[Row]]) -> set[int]:
        """Return the indices of summary rows that are recognised by a label such as "Total", without reading numbers.

        A row qualifies only if its other text columns are empty, and the label is not also an ordinary data value.
        """
        totals: set[int] = set()
        for position in {0, *self._texts[:_LAST_ROWS]}:
            others = [other for other in self._texts if other != position]
            cells = rows.column(position)
            if others and self.is_filled(rows.column(others[0])):
                if position in self._texts and not self._above:
                    self._values.update(map(heading, self._texts_with_totals_word(cells)))
                continue
            labels = self._texts_with_totals_word(cells)
            places: dict[str, list[int]] = {}
            for index, cell in enumerate(cells) if labels else ():
                if isinstance(cell, str) and cell in labels:
                    places.setdefault(cell, []).append(index)
            for label, indices in places.items():
                word = heading(label)
                is_bare = all(not word_of(rows.row(index)[other]) for index in indices for other in others)
                is_only_text = not others and position in self._texts
                is_bare_word = word in _UNAMBIGUOUS_WORDS and (
                    not is_only_text or self._occurs_once_near_end(indices, count, later)
                )
                is_label = (
                    word in _CERTAIN
                    or is_bare_word
                    or all(self._is_subtotal_of_row_above(word, rows, at, position) for at in indices)
                )
                is_value = word in self._values or (
                    not others and _is_total_a_data_value(word, cells, indices, is_only_text)
                )
                if is_bare and is_label and not is_value:
                    totals.update(indices)
                else:
                    self._values.add(word)
        return totals

    def _totals_among_sparse_rows(
        self,
        rows: Rows,
        count: int,
        sparse: Mapping[int, Sequence[str]],
        known: set[int],
        later: Callable[[], Iterable[Row]],
    ) -> set[int]:
        """Return the indices of the summary rows, such as "Total", among the mostly blank rows in a chunk of a table.

        `known` has the summary rows that were found already, which are not returned again. A label does not mark a
        summary row if ordinary records have the same text in that column.
        """
        candidates = (
            (index, self._label_of(words, rows, index)) for index, words in sparse.items() if index not in known
        )
        labels = {index: label for index, label in candidates if label is not None}
        for position in {position for position, _ in {*labels.values()} - self._in_records}:
            cells = enumerate(rows.column(position))
            whole = [cell for index, cell in cells if index not in sparse and index not in known]
            self._in_records.update((position, heading(text)) for text in self._texts_with_totals_word(whole))
        labels = {index: label for index, label in labels.items() if label not in self._in_records}

        def is_name(index: int) -> bool:
            """Return whether "Max" is among records, and neither beside another summary nor at the end."""
            label = position, word = labels[index]
            if word not in _NAMES or position not in self._texts or self._occurs_once_near_end([index], count, later):
                return False
            return all(other not in known and labels.get(other, label) == label for other in (index - 1, index + 1))

        return {index for index in labels if not is_name(index)}

    def _label_of(self, words: Sequence[str], rows: Rows, index: int) -> tuple[int, str] | None:
        """Return the column index and text of the label, such as "Total", that marks a mostly blank row as totals.

        The result is None if the row has no such label, or looks like a record.
        """
        filled = [(position, word) for position, word in enumerate(words) if word]
        if filled and (filled[0][1] in _UNAMBIGUOUS_WORDS or filled[0][1] in _CERTAIN):
            return filled[0]
        for order, (position, word) in enumerate(filled):
            if word in TOTALS or (not order and begins_totals(word)):
                row = rows.row(index)
                others = (word_of(row[other]) for other, _ in filled if other != position and other in self._texts)
                return (position, word) if all(map(self._is_number, others)) else None
        return None

    def _occurs_once_near_end(self, indices: Sequence[int], count: int, later: Callable[[], Iterable[Row]]) -> bool:
        """Return whether a label such as "Total" occurs in only one row, and that row is among the table's last five.

        Args:
            indices: The rows that have the label, within the chunk of the table that is being read.
            count: The number of rows in that chunk.
            later: Function that returns the table's rows after that chunk.
        """
        room = _LAST_ROWS - (count - indices[0])  # how many rows may still follow this chunk
        if len(indices) > 1 or room < 0 or (indices[0] < 2 and not self._above):
            return False
        return next(islice((row for row in later() if any(map(word_of, row))), room, None), None) is None

    def _is_subtotal_of_row_above(self, label: str, rows: Rows, index: int, position: int) -> bool:
        """Return whether a row's label is the cell above it plus a summary word, like "North Average" below "North".

        Spreadsheets label their subtotal rows in this way.
        """
        above = rows.row(index - 1) if index else self._above
        value = heading(word_of(above[position])) if above else ""
        return bool(value) and any(label in (f"{value} {word}", f"{word} {value}") for word in _WORDS)

    def _texts_with_totals_word(self, cells: Sequence[object]) -> set[str]:
        """Return a column's distinct texts that contain a word such as "total", and so may label a row of totals.

        All texts are first searched at once, for speed, because most columns have no such word.
        """
        texts = self.texts_of(cells)
        joined = "\n".join(texts).lower()
        hints = [hint for hint in _HINTS if hint in joined]
        return {text for text in texts if any(hint in text.lower() for hint in hints)} if hints else set()


def _is_total_a_data_value(word: str, cells: Sequence[object], indices: Sequence[int], is_text: bool) -> bool:
    """Return whether "total" or "subtotal" is a data value (as in "total resection"), not a summary row's label.

    `indices` are the rows in which the word occurs in the column `cells`. It is a data value if two of these rows are
    adjacent. In a text column, "subtotal" is also a data value if the value just above it reappears further down,
    because a real subtotal would have ended that value's group of rows.
    """
    if word not in ("total", "subtotal"):
        return False
    if any(one + 1 == other for one, other in zip(indices, indices[1:])):
        return True
    last = {cell: index for index, cell in enumerate(cells)} if is_text and word == "subtotal" else {}
    return any(index and last.get(cells[index - 1], 0) > index for index in indices)
