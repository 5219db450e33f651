"""Trainers whose blob store nobody has named here, because they have joined the channel since."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from fabric_fl.blobs import StoreUnknownError
from fabric_fl.ledger.display_names import all_of

_PATIENCE_S = 60.0
"""Another validator that knows the store has the update in its own by then, unless nobody knows it."""
_AWAY_S = 3.0
"""Longer than between two looks at a round: what was done meanwhile is no waiting."""


class Newcomers:
    """Say at once whose store is not known, and end a job that gets their update from nobody else either.

    Args:
        tell: Is given a sentence for each model that waits.
        clock: Tells seconds.
    """

    def __init__(self, tell: Callable[[str], None], clock: Callable[[], float] = time.monotonic) -> None:
        self._tell = tell
        self._clock = clock
        self._model = 0
        self._told: Sequence[str] = ()
        self._waited = 0.0
        self._looked = clock()

    def look(self, lacking: Sequence[str], model: int) -> None:
        """Take note of whose updates are missing for a model.

        Args:
            lacking: Trainers of whom no store is known, and whose update no known store has.
            model: Which model they are for. Runs that are repeated for one model are one waiting.

        Raises:
            StoreUnknownError: This has lasted for a minute.
        """
        now = self._clock()
        if model != self._model:
            self._model, self._told, self._waited = model, (), 0.0
        elif lacking and now - self._looked < _AWAY_S:
            self._waited += now - self._looked
        self._looked = now
        if not lacking:
            return
        error = StoreUnknownError(
            "participant.json does not say where to read the update of "
            + all_of(lacking)
            + ", and nobody else has it yet"
        )
        if self._waited >= _PATIENCE_S:
            raise error
        if lacking != self._told:
            self._told = lacking
            self._tell(error.message + f". {error.remedy}")
