"""An organisation's own privacy rules for analyses, such as the smallest group size that it accepts.

The rules also limit how many patients may have a unique combination of values, and say whether copies of the
organisation's tables are kept.
"""

from __future__ import annotations

from dataclasses import dataclass

from fabric_fl.data.schema import DEFAULT_MIN_COUNT, Schema
from fabric_fl.learning.errors import DataError


@dataclass(frozen=True)
class OwnRules:
    """An organisation's conditions for taking part in analyses, from its participant.json.

    Attributes:
        least: The lowest minimum group size (fewest people that a statistic may describe) that the organisation accepts
            in a task; None for the default of ten.
        alone: Maximum number of its patients with a unique combination of values; None for no limit.
        copies: Whether to keep copies of the tables that running analyses and the most recent one have used.
    """

    least: int | None = None
    alone: int | None = None
    copies: bool = True

    def require_least(self, schema: Schema, task: str) -> None:
        """Check a task's minimum group size, the fewest people that a statistic may describe, against the local rule.

        Raises:
            DataError: The task's minimum is lower than the organisation allows (FL-DATA-LEAST).
        """
        self.require_min_count(schema.least, task, " in its schema")

    def require_min_count(self, least: int, task: str, where: str = "") -> None:
        """Check a task's minimum group size `least`, as `require_least` does. `where` says where the task has it."""
        if least >= (self.least or DEFAULT_MIN_COUNT):
            return
        own = f"your participant.json asks for {self.least}" if self.least else f"the default is {DEFAULT_MIN_COUNT}"
        raise DataError(
            f"{task} has `least: {least}`{where}, and {own}",
            code="FL-DATA-LEAST",
            remedy=f'Ask the creator for a larger `least`, or accept it with `"least": {least}` in participant.json. '
            "Nothing was sent.",
        )

    def require_max_unique(self, alone: int, task: str) -> None:
        """Reject an analysis in which more patients have a unique combination of values than the organisation allows.

        `alone` is the number of such patients, who could be re-identified. The limit is set in participant.json.

        Raises:
            DataError: There are too many such patients (FL-DATA-ALONE).
        """
        if self.alone is not None and alone > self.alone:
            who = "1 person in your table is" if alone == 1 else f"{alone:,} people in your table are"
            raise DataError(
                f"{who} unique in their combination of properties in {task}, and your participant.json allows "
                f"{self.alone or 'nobody'}",
                code="FL-DATA-ALONE",
                remedy='Ask the creator for fewer columns, or change "alone" in participant.json. Nothing was sent.',
            )
