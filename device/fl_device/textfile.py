"""Detect a text file's encoding, and repair the damage that a power cut leaves in it.

UTF-8 and UTF-16 are detected reliably. For other bytes, the code page is guessed from the words that each candidate
decodes them to.
"""

from __future__ import annotations

import codecs
import re
from functools import partial
from itertools import islice
from pathlib import Path
from typing import BinaryIO, NamedTuple

CODE_PAGES = {"cp1252": "Windows-1252", "mac_roman": "Mac Roman", "cp850": "code page 850 of MS-DOS"}
"""The code pages that are guessed, the most common first. Excel for Mac saves a plain CSV in Mac Roman."""

_SCHEMA_ONLY_PAGES = {f"cp{number}": f"Windows-{number}" for number in (1250, 1251, 1253, 1254, 1257)}
"""Code pages that are chosen only if they decode to words of the task's schema."""

_DOUBLE_BYTE = {
    "cp949": ("Korean (code page 949)", rb"[\xb0-\xc8][\xa1-\xfe]"),
    "gb18030": ("Chinese (GB18030)", rb"[\xa1\xa3\xb0-\xd7][\xa1-\xfe]"),
    "cp932": ("Japanese (Shift JIS)", rb"[\x81-\x83\x88-\x97].|\x98[\x40-\x72]"),
    "cp950": ("Chinese (Big5)", rb"[\xa1\xa4-\xc5].|\xc6[\x40-\x7e]"),
}
"""Encodings of East Asia, each with the bytes of its common characters. Of two that fit, the first is taken."""
_ALPHABETS = {
    "cp1251": ("Cyrillic (Windows-1251)", "оеаинтсрвлкмдпуяыіьгзбчйхжшюцщэф"),
    "cp1253": ("Greek (Windows-1253)", "αοιετνσρηυπκμλςίόάέδγήωχύθφώβξζψ"),
    "cp1255": ("Hebrew (Windows-1255)", "יוהלמתראבשנעדקחפםכסגןטצזךףץ"),
    "cp1256": ("Arabic (Windows-1256)", "اليمونرتبةعدسفهكقأحجصشطىخإضزثذغئء"),
    "cp874": ("Thai (code page 874)", "านรอกเงม่ยลว้ดิัีสทะตบคหปพุจชขแใไู็โื์ำศผถ"),
}
"""Encodings of other scripts, each with its letters from the most frequent to the rare ones."""

OR_WINDOWS = "fl-cp1252"
"""For `errors`: bytes that are not UTF-8 are read as Windows-1252, because some programs mix both."""

BLANKS = "\x1f"
"""The separator that replaces the blanks between two cells, in a file that has no other separator."""

_MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),  # before UTF-16: its mark begins with that of UTF-16
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_PAGES = {**CODE_PAGES, **_SCHEMA_ONLY_PAGES}
_NAMES = {**_PAGES, **{page: name for page, (name, _) in {**_DOUBLE_BYTE, **_ALPHABETS}.items()}}
_LETTERS = re.compile(r"[^\W\d_]+")
_SNIFF_BYTES = 4096  # enough to decide whether a file is text
_CHUNK = 1 << 20
_MAX_WORDS = 1000
_SAMPLE = 1 << 16  # bytes examined to detect a non-Latin script
_LATIN = re.compile(rb"^[A-Za-z]|[A-Za-z]{2}")  # the second byte of an East Asian character may look like one letter
_NO_ASCII = re.compile(rb"[\x80-\xff]{3}|^[\x80-\xff]{2}$")
_FOREIGN = re.compile(r"[^\0-\x7f]+")
_ZERO_RUN = re.compile(rb"\0{4,}")
"""A run of zero bytes, which a power cut leaves where a program was writing."""
_CONTROLS = re.compile(rb"[\0-\x08\x0e-\x1a\x1c-\x1f]")
_WORD = re.compile(rb"[A-Za-z\x80-\xff]*[\x80-\xff][A-Za-z\x80-\xff]*")
_EDGE_PUNCTUATION = " \u00a0‘’‚“”„…•«»‹›–—°€£¥§©®™²³±¼½¾×÷¿¡·"  # noqa: RUF001 - punctuation around words
_NO_LETTER = "\u02c6"  # a modifier circumflex, which Python counts as a letter
_INNER_PUNCTUATION = re.compile("’|[–—](?=[A-ZÀ-Þ])")  # noqa: RUF001 - punctuation within words


_BETWEEN_BLANKS = re.compile(r'"(?:[^"]|"")*"|[^\s"]+')
_TORN = re.compile(r"[^\r\n\0]*\0{4,}(?=[^\0\r\n,;\t|\" ]|\Z)")
"""A line torn by a power cut: its beginning, and the zero bytes up to where writing resumed."""


class Encoding(NamedTuple):
    """The arguments with which to open a text file.

    Attributes:
        name: The `encoding` argument of `open`.
        errors: The `errors` argument of `open`.
        guess: Python's name of the code page that was guessed; None if no guess was needed.
    """

    name: str
    errors: str = "replace"
    guess: str | None = None


def encoding_of(path: Path, known: str = "") -> Encoding | None:
    """Detect a text file's encoding; return None if the file is not text.

    Args:
        path: The file.
        known: A text with words that the file probably contains, such as its column names. If the encoding must be
            guessed, one in which these words appear is preferred.

    Raises:
        OSError: The file cannot be read.
    """
    with path.open("rb") as file:
        start = file.read(4)
        for mark, encoding in _MARKS:
            if start.startswith(mark):
                return Encoding(encoding, OR_WINDOWS if mark == codecs.BOM_UTF8 else "replace")
        file.seek(0)
        text = _first_text(file)
        for encoding, zeros in (("utf-16-le", text[1::2]), ("utf-16-be", text[::2])):
            if zeros.count(0) > len(zeros) // 2:
                return Encoding(encoding)
        if not text or len(_CONTROLS.findall(text)) > len(text) // 100 + 1:
            return None
        file.seek(0)
        others = _non_utf8_sample(file)
    script = _guess_non_latin_encoding(others, known)
    if script is not None:
        return Encoding(script, guess=script)
    guess = _guess_code_page(others, known, ends_as_on_mac=b"\r" in text and b"\n" not in text) if others else None
    return Encoding("utf-8", f"fl-{guess}" if guess else OR_WINDOWS, guess)


def encoding_warning(guess: str | None) -> str | None:
    """Return a warning that a file's encoding had to be guessed, with advice; None if `guess` is None.

    `guess` is Python's name of the guessed encoding.
    """
    if guess is None:
        return None
    text = f"the file does not say which encoding it has, and is read as {_NAMES[guess]}"
    if guess in _DOUBLE_BYTE or guess in _ALPHABETS:
        return f"{text}. If the words are wrong, save it as CSV UTF-8; or name its encoding with --encoding"
    other = next(page for page in ("mac_roman", "cp1252") if page != guess)
    return f"{text}: if letters such as ö or é are wrong, try --encoding {other}, or another one such as cp1250"


def repair_torn_lines(text: str) -> str:
    """Remove the zero bytes from a file's text, and any incomplete line that a power cut left just before them."""
    return _TORN.sub("", text).replace("\0", "") if "\0" in text else text


def blanks_to_separator(line: str) -> str:
    """Replace the whitespace between the cells of a space-separated line with the separator character `BLANKS`.

    Whitespace within a quoted cell is kept.
    """
    return BLANKS.join(_BETWEEN_BLANKS.findall(line) if '"' in line else line.split())


def _first_text(file: BinaryIO) -> bytes:
    """Return a sample from the start of a file, without the runs of zero bytes that a power cut can leave in it."""
    while chunk := file.read(_CHUNK):
        if text := max(_ZERO_RUN.split(chunk), key=len):
            return text[:_SNIFF_BYTES]
    return b""


def _non_utf8_sample(file: BinaryIO) -> bytes:
    """Return a sample that begins at the file's first line that is not UTF-8; empty if all of it is UTF-8."""
    decoder = codecs.getincrementaldecoder("utf-8")()
    try:
        while chunk := file.read(_CHUNK):
            decoder.decode(chunk)
        decoder.decode(b"", final=True)
    except UnicodeDecodeError as error:
        line = error.object.rfind(b"\n", 0, error.start) + 1  # Start at a line, so no character is cut in two.
        return error.object[line:] + file.read(_CHUNK)
    return b""


def _guess_non_latin_encoding(text: bytes, known: str) -> str | None:
    """Return the encoding of a text that is not in Latin letters; None if it seems to be in Latin letters."""
    if len(text) > _SAMPLE:
        text = text[: text.rfind(b"\n", 0, _SAMPLE) + 1]
    words = set(_WORD.findall(text))
    scores: dict[str, tuple[int, float]] = {}
    wanted = {word for word in _LETTERS.findall(known.casefold()) if not word.isascii()}
    # In a Latin script, nearly every word with an accented letter also has ASCII letters.
    latin = sum(_LATIN.search(word) is not None for word in words)
    pure = sum(_NO_ASCII.search(word) is not None for word in words)
    long = sum(len(word) > 3 and _LATIN.search(word) is None for word in words)
    for page in (*_DOUBLE_BYTE, *_ALPHABETS):
        is_latin = latin >= (max(pure, long) if page in _DOUBLE_BYTE else pure)
        try:
            foreign = set(_FOREIGN.findall(text.decode(page)))
        except UnicodeDecodeError:
            continue
        share = (
            _common_share("".join(foreign), page) if page in _DOUBLE_BYTE else _letter_frequency_score(foreign, page)
        )
        hits = len(wanted.intersection(_LETTERS.findall(" ".join(foreign).casefold())))
        if hits or (not is_latin and share >= (0.9 if page in _DOUBLE_BYTE else 0.5)):
            scores[page] = hits, share
    return max(scores, key=scores.__getitem__, default=None)


def _common_share(characters: str, page: str) -> float:
    """Return the fraction of `characters` that are among the common characters of an East Asian encoding.

    `page` is the encoding's name. A high fraction suggests that the text was decoded with the correct encoding.
    """
    common = re.compile(_DOUBLE_BYTE[page][1], re.DOTALL)
    return sum(bool(common.fullmatch(each.encode(page, "replace"))) for each in characters) / max(1, len(characters))


def _letter_frequency_score(words: set[str], page: str) -> float:
    """Score from 0 to 1 how typical the words' letters are of a code page's alphabet; odd capitals lower it."""
    letters, total = _ALPHABETS[page][1], 0.0
    for word in words:
        weight = 1 if word[1:] == word[1:].lower() else 0.8 if word.isupper() else 0.3
        total += weight * sum(1 - letters.index(each) / len(letters) for each in word.lower() if each in letters)
    return total / max(1, sum(map(len, words)))


def _guess_code_page(text: bytes, known: str, *, ends_as_on_mac: bool) -> str:
    """Guess a text's code page: the one that decodes to the most known words, or else the fewest garbled ones."""
    words = {match[0] for match in islice(_WORD.finditer(text), _MAX_WORDS)}
    wanted = {word for word in _LETTERS.findall(known.casefold()) if not word.isascii()}
    hits = {page: sum(word.decode(page, "replace").casefold() in wanted for word in words) for page in _PAGES}
    if any(hits.values()):
        return max(hits, key=hits.__getitem__)
    pages = sorted(CODE_PAGES, key=lambda page: page != "mac_roman") if ends_as_on_mac else list(CODE_PAGES)
    return min(pages, key=lambda page: sum(_looks_garbled(word.decode(page, "replace")) for word in words))


def _looks_garbled(word: str) -> bool:
    """Return whether a word seems wrongly decoded: it has a symbol inside, or a capital after a small letter."""
    parts = [part for part in _INNER_PUNCTUATION.split(word.strip(_EDGE_PUNCTUATION)) if part]
    return not all(
        part.isalpha() and _NO_LETTER not in part and (part.isupper() or part[1:] == part[1:].lower()) for part in parts
    )


def _decode_fallback(page: str, error: UnicodeError) -> tuple[str, int]:
    """Codec error handler that decodes invalid UTF-8 bytes with the code page `page`, for files that mix both."""
    if not isinstance(error, UnicodeDecodeError):
        raise error
    return error.object[error.start : error.end].decode(page, "replace"), error.end


for _page in _PAGES:
    codecs.register_error(f"fl-{_page}", partial(_decode_fallback, _page))
