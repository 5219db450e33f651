"""Rows of a table that are not records: a program or a person has written them between those."""

from __future__ import annotations

from collections.abc import Sequence

_WORDS = (
    "total totals subtotal sum average mean count minimum maximum min max median gesamt gesamtergebnis summe "
    "gesamtsumme zwischensumme insgesamt mittelwert durchschnitt anzahl somme moyenne nombre suma promedio media "
    "totale somma totaal 合计 合計 小计 小計 总计 總計 平均"
)
TOTALS = frozenset(_WORDS.split())
"""What a row of totals begins with."""

SINGULAR = {
    "empty rows": "empty row",
    "repeated headers": "repeated header",
    "rows of totals": "row of totals",
    "notes": "note",
}
"""What `kind_of` says, and how one of them is called."""


def begins_totals(word: str) -> bool:
    """Return whether the first cell of a row, as `heading` gives it, announces totals."""
    return word.partition(" ")[0] in TOTALS


def kind_of(words: Sequence[str], above: Sequence[Sequence[str]]) -> str | None:
    """Return what a row is of which half is empty or does not fit; None where it may be a record.

    Args:
        words: Its cells, as `heading` gives them: a line of dashes has none.
        above: The header in the same form, and the row of units where there is one.
    """
    filled = [word for word in words if word]
    if not filled:
        return "empty rows"
    if any(list(words) == list(row) for row in above):  # a logger writes it again whenever it starts anew
        return "repeated headers"
    if begins_totals(filled[0]) or TOTALS & {*filled}:
        return "rows of totals"
    return "notes" if len(filled) == 1 and len(words) > 2 else None
