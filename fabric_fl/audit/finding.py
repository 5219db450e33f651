"""`Finding`: one problem that an audit reports."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

_MAX_KEPT = 1000


@dataclass(frozen=True)
class Finding:
    """A recorded fact that failed an audit check.

    Attributes:
        what: The kind of finding, such as ``model``, ``proof``, ``chain`` or ``file``.
        organisation: The organisation that submitted the faulty record; None if no single organisation did.
        message: One sentence that says what is wrong.
        where: The place, such as ``round 3``, ``block 7, transaction 0`` or ``byte 1024``.
    """

    what: str
    organisation: str | None
    message: str
    where: str = ""

    def __str__(self) -> str:
        who = f"{self.organisation}: " if self.organisation else ""
        return f"{self.where}: {who}{self.message}" if self.where else f"{who}{self.message}"


class FirstFindings:
    """The first thousand findings, followed by one that counts the rest. One forgery can fail every later block."""

    def __init__(self) -> None:
        self._kept: list[Finding] = []
        self._omitted = 0

    def extend(self, findings: Iterable[Finding]) -> None:
        """Add findings, or only count them if enough are kept."""
        for finding in findings:
            if len(self._kept) < _MAX_KEPT:
                self._kept.append(finding)
            else:
                self._omitted += 1

    def __iter__(self) -> Iterator[Finding]:
        yield from self._kept
        if self._omitted:
            yield Finding("chain", None, f"{self._omitted:,} further findings in later blocks are not listed")
