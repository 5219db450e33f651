"""Round counts to multiples of three, at random and without bias, so that none reveals one or two people.

7 is published as 6 or as 9, and is 7 on average. The organisation's private key decides, the same way each time, so
asking again reveals nothing more.
"""

from __future__ import annotations

import hmac
import math
from collections.abc import Callable, Iterable

KeyedUniform = Callable[[str], float]
"""A keyed function from a string to a number in [0, 1): repeatable in an organisation, and unpredictable to others."""


def round_to_base_3(size: int, label: str, uniform: KeyedUniform) -> int:
    """Round a count to a multiple of three, at random and without bias.

    Args:
        size: The exact count.
        label: Identifies the counted group. The same label and count always round the same way.
        uniform: The organisation's keyed random function.
    """
    return 3 * (size // 3 + (uniform(f"{label}\n{size}") < size % 3 / 3))


def round_keeping_nonzero(size: int, label: str, uniform: KeyedUniform) -> int:
    """Round a count as `round_to_base_3` does, but round 1 and 2 up to 3, so that 0 always means none."""
    return 3 if 0 < size < 3 else round_to_base_3(size, label, uniform)


def round_series(counts: Iterable[int], label: str, uniform: KeyedUniform) -> list[int]:
    """Round a series of counts to multiples of three, so that the sum of any consecutive ones is off by two at most.

    Args:
        counts: The exact counts.
        label: Identifies the series. The same label always gives the same random offset.
        uniform: The organisation's keyed random function.
    """
    total, rounded = int(3 * uniform(label)), []
    for count in counts:
        rounded.append(3 * ((total + count) // 3 - total // 3))
        total += count
    return rounded


def round_curve(values: Iterable[float], label: str, uniform: KeyedUniform) -> list[int]:
    """Round the values of a curve to multiples of three, without bias. Equal values stay equal, and order is kept.

    Args:
        values: The exact values.
        label: Identifies the curve. The same label always gives the same random offset.
        uniform: The organisation's keyed random function.
    """
    offset = uniform(label)
    return [3 * math.floor(value / 3 + offset) for value in values]


def keyed_uniform(key: bytes) -> KeyedUniform:
    """Return a function that maps a label to a repeatable pseudo-random number in [0, 1), by HMAC-SHA256 with `key`.

    Counts are rounded with it, so that asking again gives the same result and the rounding cannot be averaged away.
    """

    def uniform(label: str) -> float:
        """Return a pseudo-random number from 0 to below 1 that depends only on the key and the label."""
        digest = hmac.digest(key, f"fabric-fl/count\n{label}".encode(), "sha256")
        return int.from_bytes(digest[:6], "big") / 2**48

    return uniform
