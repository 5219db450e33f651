"""The description of a task that computes common statistics of columns, as its `architecture` holds it."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Self

from fabric_fl.learning.errors import ModelError

ROUNDS = 2
"""The first round counts the organisations that fill each column, and the second adds up the totals."""
TOTALS, WIDTH = 4, 45
"""For each column: counts of organisations, the values, their sum and their squares. Each has so many digits."""


@dataclass(frozen=True)
class ColumnPlan:
    """What the organisations add up.

    Attributes:
        columns: The columns' names.
        least: An organisation fills a column only if it has at least so many values in it.
        fewest: A column that fewer organisations fill is withheld.
        organisations: The number of organisations that take part.
    """

    columns: tuple[str, ...]
    least: int
    fewest: int
    organisations: int

    @property
    def size(self) -> int:
        """The length of the task's model, which has the totals and then the number of their round."""
        return (len(self.columns) * TOTALS + 1) * WIDTH

    @property
    def is_masked(self) -> bool:
        """Whether members read only combined totals. Otherwise a column is not withheld."""
        return self.fewest > 1

    @property
    def withholding(self) -> str:
        """A sentence that says which columns a masked task withholds."""
        return (
            f"A column is withheld unless at least {self.fewest} organisations fill it, and enough values differ from "
            f"the commonest one: {(self.least + 1) // 2} at each of three organisations, or {self.least} at each of "
            "two."
        )

    def to_text(self) -> str:
        """Return the JSON text for the ledger."""
        return json.dumps(asdict(self), sort_keys=True, separators=(",", ":"))

    @classmethod
    def from_text(cls, text: str) -> Self:
        """Parse the JSON text, which another organisation may have written.

        Raises:
            ModelError: It describes no such task (FL-MODEL-SHAPE).
        """
        try:
            fields = json.loads(text)
            numbers = [int(fields[name]) for name in ("least", "fewest", "organisations")]
            return cls(tuple(map(str, fields["columns"])), *numbers)
        except (ValueError, TypeError, LookupError, OverflowError, RecursionError) as error:
            raise ModelError("the task does not describe statistics of columns", code="FL-MODEL-SHAPE") from error
