"""Find a text file's encoding with chardet, and repair the damage that a power cut leaves in the file."""

from __future__ import annotations

import codecs
import re
from functools import partial
from pathlib import Path

CODE_PAGES = {
    "cp1252": "Windows-1252",
    "mac-roman": "Mac Roman",
    "cp850": "code page 850 of MS-DOS",
    "cp1250": "Central European (Windows-1250)",
    "cp1251": "Cyrillic (Windows-1251)",
    "cp1253": "Greek (Windows-1253)",
    "cp1254": "Turkish (Windows-1254)",
    "cp1255": "Hebrew (Windows-1255)",
    "cp1256": "Arabic (Windows-1256)",
    "cp1257": "Baltic (Windows-1257)",
    "cp874": "Thai (code page 874)",
    "cp932": "Japanese (Shift JIS)",
    "cp949": "Korean (code page 949)",
    "cp950": "Chinese (Big5)",
    "gb18030": "Chinese (GB18030)",
}
"""The encodings in which spreadsheets save a plain CSV file, with their names for people. They can only be guessed."""

GUESSED = "the file does not say which encoding it has"
"""How the warning about a guessed encoding begins."""

BLANKS = "\x1f"
"""The separator that replaces the blanks between two cells, in a file that has no other separator."""

_CERTAIN = ("ascii", "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32")
_BYTE_ORDER_MARKS = {
    "utf-8-sig": (codecs.BOM_UTF8,),
    "utf-32": (codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE),  # The first begins with a mark of UTF-16.
    "utf-16": (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE),
}
_BLOCK = 4096
_SAMPLE = 1 << 18  # chardet weighs no more.
_ZERO_RUN = re.compile(rb"\0{4,}")
"""A run of zero bytes, which a power cut leaves where a program was writing."""
_BEYOND_ASCII = bytes(range(128, 256))
_RUN_BEYOND_ASCII = re.compile(rb"[\x80-\xff]+")
_SEPARATORS_TO_SPACES = bytes.maketrans(b",;\t", b"   ")  # A vertical bar can be half of an East Asian character.

_BETWEEN_BLANKS = re.compile(r'"(?:[^"]|"")*"|[^\s"]+')
_TORN = re.compile(r"[^\r\n\0]*\0{4,}(?=[^\0\r\n,;\t|\" ]|\Z)")
"""A line torn by a power cut: its beginning, and the zero bytes up to where writing resumed."""


def declared_encoding(path: Path) -> str | None:
    """Return Python's name of the encoding that a file's byte order mark declares; None if it has no mark.

    Raises:
        OSError: The file cannot be read.
    """
    with path.open("rb") as file:
        start = file.read(len(codecs.BOM_UTF32))
    return next((encoding for encoding, marks in _BYTE_ORDER_MARKS.items() if start.startswith(marks)), None)


def encoding_of(path: Path) -> str | None:
    """Return Python's name of a text file's encoding; None if the file is not text. This needs Python 3.10.

    Raises:
        OSError: The file cannot be read.
    """
    import chardet

    if (declared := declared_encoding(path)) is not None:  # chardet ignores a mark if one byte does not fit it.
        return declared
    sample = _as_prose(_without_zero_runs(_sample(path)))
    found = chardet.detect(sample, max_bytes=_SAMPLE, include_encodings=(*_CERTAIN, *CODE_PAGES), compat_names=False)
    return found["encoding"]


def encoding_warning(guess: str | None) -> str | None:
    """Return a warning that a file is read in `guess`, one of `CODE_PAGES`; None if nothing was guessed."""
    if guess is None:
        return None
    return (
        f"{GUESSED}, and is read as {CODE_PAGES[guess]}. If its letters are wrong, "
        f"save it as CSV UTF-8; or name its encoding, as in --encoding {'cp1250' if guess == 'cp1252' else 'cp1252'}"
    )


def repair_torn_lines(text: str) -> str:
    """Remove the zero bytes from a file's text, and any incomplete line that a power cut left just before them."""
    return _TORN.sub("", text).replace("\0", "") if "\0" in text else text


def blanks_to_separator(line: str) -> str:
    """Replace the whitespace between the cells of a space-separated line with the separator character `BLANKS`.

    Whitespace within a quoted cell is kept.
    """
    return BLANKS.join(_BETWEEN_BLANKS.findall(line) if '"' in line else line.split())


def _sample(path: Path) -> bytes:
    """Return the part of a file where its first bytes beyond ASCII are, or else its beginning.

    The whole file may not fit the memory, and ASCII reads the same in every code page.
    """
    beginning = b""
    with path.open("rb") as file:
        for block in iter(partial(file.read, _BLOCK), b""):
            if not block.isascii():
                return block + file.read(_SAMPLE - _BLOCK)
            if not beginning and any(block):
                beginning = block
    return beginning


def _without_zero_runs(sample: bytes) -> bytes:
    """Remove the runs of zero bytes, each with the part of a character that the power cut may have left before it."""
    *torn, last = _ZERO_RUN.split(sample) if b"\0\0\0\0" in sample else [sample]
    return b"".join(part.rstrip(_BEYOND_ASCII) for part in torn) + last


def _as_prose(sample: bytes) -> bytes:
    """Return the first line and those with new bytes beyond ASCII, with spaces between their cells.

    chardet knows the letters of prose, whereas a table repeats a few words between separators.
    """
    if sample.isascii() or b"\0" in sample:  # In UTF-16, a line does not end with a single byte.
        return sample
    lines: list[bytes] = []
    seen: set[bytes] = set()
    for line in sample.splitlines(keepends=True):
        runs = _RUN_BEYOND_ASCII.findall(line)
        if not lines or not seen.issuperset(runs):
            lines.append(line)
            seen.update(runs)
    return b"".join(lines).translate(_SEPARATORS_TO_SPACES)
