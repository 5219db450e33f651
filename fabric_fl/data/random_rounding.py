"""Counts that an organisation tells in threes, so that none of them tells of one or two people.

7 is told as 6 or as 9, right on average. The organisation's private key decides, the same way each time: asking again
tells nothing more.
"""

from __future__ import annotations

import hmac
import math
from collections.abc import Callable, Iterable

Chance = Callable[[str], float]
"""Returns a number from 0 to 1 for a text: in an organisation always the same one, which nobody else knows."""


def round_to_base_3(size: int, label: str, chance: Chance) -> int:
    """Return a count as others may read it: a multiple of three, right on average.

    Args:
        size: The exact count.
        label: Of whom; the same wherever the same people are counted.
        chance: The organisation's own.
    """
    return 3 * (size // 3 + (chance(f"{label}\n{size}") < size % 3 / 3))


def nobody_or_three(size: int, label: str, chance: Chance) -> int:
    """Return the same where it matters whether there is anybody: 0 is told only for nobody."""
    return 3 if 0 < size < 3 else round_to_base_3(size, label, chance)


def running(counts: Iterable[int], label: str, chance: Chance) -> list[int]:
    """Return counts that follow one another in threes: the sum of any neighbours is off by two at most.

    Args:
        counts: The exact ones.
        label: As for `round_to_base_3`.
        chance: The organisation's own.
    """
    total, told = int(3 * chance(label)), []
    for count in counts:
        told.append(3 * ((total + count) // 3 - total // 3))
        total += count
    return told


def levels_in_threes(values: Iterable[float], label: str, chance: Chance) -> list[int]:
    """Return the values of a curve as multiples of three, right on average. Equal values stay equal, and in order.

    Args:
        values: The exact ones.
        label: As for `round_to_base_3`.
        chance: The organisation's own.
    """
    offset = chance(label)
    return [3 * math.floor(value / 3 + offset) for value in values]


def chance_of(key: bytes) -> Chance:
    """Return the chance of the organisation that has this private key."""

    def chance(label: str) -> float:
        digest = hmac.digest(key, f"fabric-fl/count\n{label}".encode(), "sha256")
        return int.from_bytes(digest[:6], "big") / 2**48

    return chance
