"""`Finding`: one problem that an audit reports."""

from __future__ import annotations

from dataclasses import dataclass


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
