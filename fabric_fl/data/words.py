"""Word lists for reading tables in several languages: yes, no, missing values, and headers of personal data."""

from __future__ import annotations

import re
import unicodedata

from fl_device.garbling import UNDECODED
from fl_device.words import folded, heading, minus_first, without_zeros, word_of

__all__ = [
    "ERRORS",
    "NO",
    "NOTHING",
    "PLACEHOLDERS",
    "YES",
    "folded",
    "heading",
    "is_birthday",
    "is_personal",
    "minus_first",
    "with_ascii_digits",
    "without_zeros",
    "word_of",
]


def _split_into_word_set(text: str) -> frozenset[str]:
    return frozenset(text.split())


YES = _split_into_word_set("1 yes y true t ja j wahr oui o vrai sí si s verdadero vero sim verdadeiro waar 是 有")
NO = _split_into_word_set("0 no n false f nein falsch non faux falso não nao nee onwaar 否 无 無")
"""The words for yes and no, in the languages in which spreadsheets write them."""

ERRORS = _split_into_word_set(
    "#n/a #div/0! #ref! #value! #name? #num! #null! #spill! #calc! #nv #wert! #bezug! #zahl! #valeur! #nom? #nombre! "
    "#nul! #n/d #¡div/0! #¡ref! #¡valor! #¿nombre? #¡num! #¡nulo! #valor! #nome? #núm! #nulo! #valore! #rif! #nullo! "
    "#n/b #deel/0! #verw! #waarde! #naam? #getal! #leeg! #н/д #дел/0! #ссылка! #знач! #имя? #число! #пусто!"
)
"""The error values of failed spreadsheet formulas, which count as missing."""

NOTHING = _split_into_word_set(
    ". - -- ? na n/a n.a. nan null unknown unk missing unbekannt k.a. ka nd n.d. inconnu desconocido sconosciuto "
    "不详 未知 不明"
)
"""Words that people commonly write for a missing value."""

PLACEHOLDERS = NOTHING | {"\\n", "<na>"}
"""These words, and those that MySQL, PostgreSQL and pandas write."""

PERSONAL = _split_into_word_set(
    "id ids mrn ssn nhs name names surname firstname lastname vorname nachname nom prénom nombre apellido email mail "
    "phone telephone telefon address adresse street strasse straße zip postcode plz patientid patientennummer "
    "fallnummer insurance versichertennummer birthday geburtsdatum geburtstag dob"
)
"""Words in the headers of columns that may identify a person."""

BIRTHDAYS = _split_into_word_set(
    "birth birthday birthdate born dob geburt geburtsdatum geburtstag geboren naissance nacimiento"
)
"""Words in the headers of dates of birth."""


_PERSONAL_IN_CHINESE = re.compile(
    "(住院|门诊|門診|病案|病历|病歷|就诊|登记|患者|病人|医保|社保|护照|证件|卡|序|编|編|床)(号|號|番号)|身份[证證]|(患者|病人)id|姓名|氏名|电话|電話|手机|[地住]址"
)
_BIRTHDAY_IN_CHINESE = re.compile("出生(日|年|时间)|生日|生年月日")
_ESCAPES_TO_WINDOWS = {0xDC00 + byte: bytes([byte]).decode("cp1252", "replace") for byte in range(128, 256)}
_UUID_BYTES = 16
_DIGIT = re.compile(r"(?![0-9])\d")


def is_personal(header: str) -> bool:
    """Return whether a column with this header may identify a person."""
    words = heading(header)
    return not PERSONAL.isdisjoint(words.split()) or _PERSONAL_IN_CHINESE.search(words) is not None


def is_birthday(header: str) -> bool:
    """Return whether dates with this header are dates of birth."""
    words = heading(header)
    return not BIRTHDAYS.isdisjoint(words.split()) or _BIRTHDAY_IN_CHINESE.search(words) is not None


def with_ascii_digits(word: str) -> str:
    """Return a word with 0 to 9 for the digits of other scripts, such as Arabic, Persian and Devanagari."""
    return word if word.isascii() else _DIGIT.sub(lambda digit: str(unicodedata.decimal(digit[0])), word)


class BinaryText(str):
    """The text of 16 bytes that cannot all be decoded. They may be a UUID, by which an erasure finds this text."""

    __slots__ = ()


def decoded_bytes(cell: bytes) -> str:
    """Return the text of a cell that holds bytes: UTF-8, with any other bytes as Windows-1252."""
    text = cell.decode("utf-8", "surrogateescape").translate(_ESCAPES_TO_WINDOWS)
    return BinaryText(text) if len(cell) == _UUID_BYTES and UNDECODED in text else text
