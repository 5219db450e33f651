"""`Site`: the organisation's name, metrics log and held-out records, for trainers that call user-written code."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from fabric_fl.learning.datasets.holdout import HoldoutMemory
from fabric_fl.learning.own_code.local_metrics import LocalMetrics


@dataclass(frozen=True)
class Site:
    """An organisation in one task.

    Attributes:
        name: The organisation's registered name.
        metrics: Where it keeps the metrics that it does not send.
        holdouts: The record of which duplicates the organisation has held out.
    """

    name: str
    metrics: LocalMetrics
    holdouts: HoldoutMemory | None = None

    @contextmanager
    def calling(self, function: str) -> Iterator[None]:
        """Add a note to any exception from this block that names the function and the organisation."""
        try:
            yield
        except Exception as error:
            error.add_note(
                f"This happened in `{function}` of {self.name}. The same call of `train` continues the task."
            )
            raise
