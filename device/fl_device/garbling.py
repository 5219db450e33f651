"""Recognise words that a wrong encoding has garbled, so that they never count as "other", or as yes or no."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable
from contextlib import suppress

from fl_device.textfile import CODE_PAGES
from fl_device.words import folded

ENCODING_ADVICE = "save the file as CSV UTF-8; or name its encoding with --encoding"
NO_LEVEL = f"no cell has a listed word, and the file's encoding is a guess: {ENCODING_ADVICE}"
"""The fault of a column whose garbled words cannot be recognised singly."""
UNDECODED = "\ufffd"
"""The character that replaces bytes which are invalid in the encoding in which they are read."""

_BEYOND_ASCII = re.compile(r"[^\0-\x3e\x40-\x7f]+")  # with "?", which programs write for a letter that they lack
_LATIN = "LATIN"


def undecoded_fault(*, is_text: bool) -> str:
    """Return what is wrong with a cell that has `UNDECODED`. `is_text` says whether it is in a text file."""
    return f"has a character that could not be decoded: {ENCODING_ADVICE if is_text else 'correct it in the table'}"


def garbled_fault(original: str, option: str, *, is_text: bool) -> str:
    """Return what is wrong with a cell that may be a garbled word.

    Args:
        original: The listed word that it resembles.
        option: The option with which the owner says that it is another word.
        is_text: Whether it is in a text file.
    """
    remedy = "correct it or pass --encoding" if is_text else "correct it"
    return (
        f"differs from “{original}” only in characters beyond ASCII. "
        f"If it is garbled, {remedy}. If it is another word, pass {option}"
    )


class ListedWords:
    """The words that a schema and a table's owner list for one column, to compare unknown cells with.

    Args:
        words: The words that have a meaning in the column, also those for a missing value, as they are spelt.
        guess: The code page in which the file is read, if that is a guess.
    """

    def __init__(self, words: Iterable[str], guess: str | None) -> None:
        at_risk = [word for word in words if not word.isascii()]
        self._by_outline = {_outline(word): word for word in reversed(at_risk)}
        self._misread = {} if guess is None else {each: word for word in at_risk for each in _misreadings(word, guess)}
        self.may_hide_garbling = guess is not None and any(
            _scripts(word) - {_LATIN} or not _has_ascii(_outline(word)) for word in at_risk
        )
        """Whether the encoding is a guess, and ASCII letters do not suffice to recognise some of the words."""

    def is_garbled(self, cell: str) -> bool:
        """Return whether an unknown cell has lost a character, or seems a garbled form of a listed word."""
        return UNDECODED in cell or self.original_of(cell) is not None

    def fault(self, cell: str, option: str, *, is_text: bool) -> str:
        """Return what is wrong with a cell that `is_garbled`. The other arguments are those of `garbled_fault`."""
        original = None if UNDECODED in cell else self.original_of(cell)
        if original is None:
            return undecoded_fault(is_text=is_text)
        return garbled_fault(original, option, is_text=is_text)

    def original_of(self, cell: str) -> str | None:
        """Return the listed word of which an unknown cell seems a garbled form; None if there is none."""
        if not self._by_outline or not _BEYOND_ASCII.search(cell):
            return None
        if (word := self._misread.get(folded(cell))) is not None:
            return word
        outline = _outline(cell)
        word = self._by_outline.get(outline)
        if word is None or UNDECODED in cell:
            return word
        # Two words in one other script, such as the Chinese names of two wards, are simply different.
        is_other_word = _LATIN not in _scripts(cell) and _scripts(cell) & _scripts(word)
        return word if _has_ascii(outline) and not is_other_word else None


def _outline(text: str) -> str:
    """Return a word with one question mark for each run of characters beyond ASCII: "s?v?re" for "Sévère"."""
    return folded(_BEYOND_ASCII.sub("?", unicodedata.normalize("NFC", text)))


def _has_ascii(outline: str) -> bool:
    return any(map(str.isalnum, outline))


def _scripts(text: str) -> set[str]:
    """Return the scripts of a word's letters beyond ASCII, by Unicode's names, such as LATIN or CYRILLIC."""
    return {unicodedata.name(each, "").partition(" ")[0] for each in text if each.isalpha() and not each.isascii()}


def _misreadings(word: str, guess: str) -> set[str]:
    """Return what a word becomes if a file has it in any of the encodings, and is read in `guess`."""
    misread = set()
    for encoding in ("utf-8", *CODE_PAGES):
        for spelling in {word, word.lower(), word.capitalize(), word.upper()}:
            with suppress(UnicodeEncodeError):
                misread.add(folded(spelling.encode(encoding).decode(guess, "replace")))
    return misread
