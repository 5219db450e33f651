"""Text helpers for messages: lists of names, plurals, capitalisation, sizes, time spans, and small numbers as words."""

from __future__ import annotations

from collections.abc import Sequence

_WORDS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")


def listed(names: Sequence[str]) -> str:
    """Join names into an English list, such as "heart, lungs and skin"."""
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))


def count_of(number: int, noun: str) -> str:
    """Return a number with its noun, in the singular or the regular plural: "1 record", "4,163 records"."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def capitalised(text: str) -> str:
    """Return the text with its first letter in upper case, and the other letters unchanged."""
    return text[:1].upper() + text[1:]


def in_words(number: int) -> str:
    """Return a number as text for a sentence: 0 as "no", 1 to 12 as words, and larger ones as digits."""
    return _WORDS[number] if number < len(_WORDS) else str(number)


def format_bytes(count: float) -> str:
    """Format a number of bytes in the largest unit up to TB that fits, with three significant digits."""
    for unit, scale in (("TB", 1e12), ("GB", 1e9), ("MB", 1e6), ("kB", 1e3)):
        if count >= 0.9995 * scale:  # From 999.5 MB on, for example, three digits would print as 1e+03 MB.
            return f"{count / scale:.3g} {unit}"
    return count_of(round(count), "byte")


def duration(seconds: float) -> str:
    """Return a time span as people say it: "40 s", "3 min", "2 h 5 min", "4 days"."""
    if seconds < 10:
        return f"{seconds:.1f} s"
    if seconds < 100:
        return f"{seconds:.0f} s"
    minutes = round(seconds / 60)
    if minutes < 100:
        return f"{minutes} min"
    if minutes < 48 * 60:
        return f"{minutes // 60} h {minutes % 60} min"
    return f"{round(minutes / 60 / 24)} days"
