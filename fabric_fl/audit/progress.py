"""Report the progress of a long export or verification."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

Notify = Callable[[str], None]
_Item = TypeVar("_Item")
_INTERVAL_S = 10.0


def reported(items: Iterable[_Item], total: int, sentence: str, notify: Notify | None) -> Iterator[_Item]:
    """Yield the items, and say every ten seconds how many of them are done.

    Args:
        items: The items.
        total: Their expected number.
        sentence: What to say, with `{}` in the place of the two numbers, as in "checked {} blocks".
        notify: Receives the sentences.
    """
    due = time.monotonic() + _INTERVAL_S
    for done, item in enumerate(items, 1):
        yield item
        if notify is not None and time.monotonic() >= due:
            notify(sentence.format(f"{done:,} of {total:,}"))
            due = time.monotonic() + _INTERVAL_S
