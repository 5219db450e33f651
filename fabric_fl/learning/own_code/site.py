"""`Site`: the organisation's name, metrics log and held-out records, for trainers that call user-written code."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from fabric_fl.learning.datasets.holdout import HoldoutMemory
from fabric_fl.learning.local_state import LocalState
from fabric_fl.learning.own_code.local_metrics import LocalMetrics
from fabric_fl.learning.own_code.updates import RoundUpdates, Updates, UpdateSource, no_updates


@dataclass(frozen=True)
class Site:
    """What a trainer that calls user-written code needs from its organisation in one task: name and local storage.

    Attributes:
        name: The organisation's registered name.
        metrics: The local log of the metrics that are not sent to the ledger.
        holdouts: The stored list of duplicate records that the organisation has held out, so that they stay held out.
        local: The store for the model's arrays that are declared local, so that they survive a restart.
        updates: Reads the updates of the task's committed models.
    """

    name: str
    metrics: LocalMetrics
    holdouts: HoldoutMemory | None = None
    local: LocalState | None = None
    updates: UpdateSource | None = None

    def updates_in(self, number: int) -> Callable[[], Updates]:
        """Return a function that reads the updates in a committed model; none if the organisation trains alone."""
        return no_updates if self.updates is None else RoundUpdates(self.updates, number)

    @contextmanager
    def calling(self, function: str) -> Iterator[None]:
        """Add a note to any exception in the `with` block, naming the user's `function` and the organisation."""
        try:
            yield
        except Exception as error:
            if function == "fit" and re.search(r"\bJob\b", str(error)):  # It may have taken the job for its data.
                error.add_note("`fit(model, job)` gets a `Job` with the round's settings. Your data are `job.data`.")
            error.add_note(
                f"This happened in `{function}` of {self.name}. The same call of `train` continues the task."
            )
            raise
