"""An organisation's own privacy rules for analyses."""

from __future__ import annotations

from dataclasses import dataclass

from fabric_fl.data.schema import LEAST, Schema
from fabric_fl.learning.errors import DataError


@dataclass(frozen=True)
class OwnRules:
    """What an organisation asks of studies before it takes part, as its participant.json says it.

    Attributes:
        least: It joins no study whose schema has a smaller `least`; None where that is only told.
        alone: So many of its patients may be unique in their combination of properties; None for any number.
        copies: Whether the private folder keeps the table of the last study, and of those that run.
    """

    least: int | None = None
    alone: int | None = None
    copies: bool = True

    def require_least(self, schema: Schema, task: str) -> str:
        """Return what to know of a study that tells of fewer people than usual; "" where it does not.

        Raises:
            DataError: It tells of fewer than the organisation allows (FL-DATA-LEAST).
        """
        if schema.least >= (self.least or LEAST):
            return ""
        if self.least is None:
            return f"{task} has `least: {schema.least}` in its schema: its totals can describe fewer people than usual."
        raise DataError(
            f"{task} has `least: {schema.least}` in its schema, and your participant.json asks for {self.least}",
            code="FL-DATA-LEAST",
            remedy='Ask the creator for a larger `least`, or change "least" in participant.json. Nothing was sent.',
        )

    def require_alone(self, alone: int, task: str) -> None:
        """Refuse a study in which more patients are alone in their combination than the organisation allows.

        Raises:
            DataError: FL-DATA-ALONE.
        """
        if self.alone is not None and alone > self.alone:
            who = "1 of your patients is" if alone == 1 else f"{alone:,} of your patients are"
            raise DataError(
                f"{who} unique in their combination of properties in {task}, and your participant.json allows "
                f"{self.alone or 'nobody'}",
                code="FL-DATA-ALONE",
                remedy='Ask the creator for fewer columns, or change "alone" in participant.json. Nothing was sent.',
            )
