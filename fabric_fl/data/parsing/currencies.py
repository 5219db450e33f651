"""Recognise currency codes and signs, such as EUR and €, and split them from the amount in a cell."""

from __future__ import annotations

import re

from fabric_fl.data.words import folded

_SIGNS = """
€ eur | euro eur | euros eur | £ gbp | us$ usd | c$ cad | ca$ cad | a$ aud | au$ aud | nz$ nzd | hk$ hkd | s$ sgd
r$ brl | mx$ mxn | ₹ inr | ₩ krw | ₽ rub | ₺ try | ₴ uah | ₪ ils | ₦ ngn | ₫ vnd | ฿ thb | ₱ php | zł pln | kč czk
元 cny | 円 jpy | $ usd cad aud nzd hkd sgd mxn ars clp cop twd | ¥ jpy cny | kr sek nok dkk isk | sfr chf
"""
"""Each sign, and the codes of the currencies that it can mean."""
_MEANT = {sign: codes for sign, *codes in map(str.split, re.split(r"[|\n]", _SIGNS.strip()))}
_OTHER_CODES = "aed bdt bgn egp ghs huf idr kes kwd lkr myr pkr qar ron rsd sar tzs ugx xaf xof zar"
_KNOWN = frozenset((*_MEANT, *(code for codes in _MEANT.values() for code in codes), *_OTHER_CODES.split()))
_SIGN = r"[^\s0-9().,+'-]{1,5}"
_BEFORE = re.compile(rf"([(+-]?) ?({_SIGN})(?:\. | )?([(+-]?) ?([0-9.,].*|)")
_AFTER = re.compile(rf"([(+-]?[0-9.,].*?[)-]?|-) ?({_SIGN})\.?([)-]?)")
_ROUND = re.compile(r"[.,]--?$")


def is_currency(text: str) -> bool:
    """Return whether a text is the code or sign of a currency."""
    return folded(text) in _KNOWN


def can_be_same(one: str, other: str) -> bool:
    """Return whether two texts can name one currency, as $ and USD do."""
    first, second = ({word, *_MEANT.get(word, ())} for word in map(folded, (one, other)))
    return is_currency(one) and not first.isdisjoint(second)


def split_currency(word: str) -> tuple[str, str]:
    """Split a cell's normalised text into amount and currency: "($12.50)" gives "(12.50)" and "$".

    A dash in place of the amount is 0, as in a spreadsheet's accounting format. The currency is "" if there is none.
    """
    if (match := _BEFORE.fullmatch(word)) and match[2] in _KNOWN:
        amount, currency = match[1] + match[3] + match[4], match[2]
    elif (match := _AFTER.fullmatch(word)) and match[2] in _KNOWN:
        amount, currency = match[1] + match[3], match[2]
    else:
        return word, ""
    return "0" if amount == "-" else _ROUND.sub("", amount), currency
