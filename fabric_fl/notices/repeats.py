"""Let a simulation give each warning once, and not once for each of its organisations."""

from __future__ import annotations

import re
import threading
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from fabric_fl.notices.codes import GROUPS

_ONLY_FIRST = "A simulation reports this only for the first organisation"
_ABOUT_OWN_WORK = {*GROUPS["model"].meanings, *GROUPS["advice"].meanings}
"""In these warnings, a name is that of the organisation that warns. In others, it may be a partner's."""


class _Simulation:
    def __init__(self, names: Collection[str]) -> None:
        longest_first = sorted(names, key=len, reverse=True)
        self.names = re.compile(rf"(?<![\w'-])(?:{'|'.join(map(re.escape, longest_first))})(?![\w-])")
        self.given: set[tuple[str, str]] = set()


_lock = threading.Lock()
_running: list[_Simulation] = []


@contextmanager
def without_repeats(names: Collection[str]) -> Iterator[None]:
    """Drop the warnings in a block that equal an earlier one, or differ from it only in one of these names."""
    simulation = _Simulation(names)
    with _lock:
        _running.append(simulation)
    try:
        yield
    finally:
        with _lock:
            _running.remove(simulation)


def addition_to(code: str, text: str) -> str | None:
    """Return what to append to a warning about an organisation's own data or code; None if it is a repeat."""
    with _lock:
        if not _running:
            return ""
        simulation = _running[-1]
        common = simulation.names.sub("", text) if code in _ABOUT_OWN_WORK else text
        if (code, common) in simulation.given:
            return None
        simulation.given.add((code, common))
    return "" if common == text else f"{'' if text.endswith('.') else '.'} {_ONLY_FIRST}."
