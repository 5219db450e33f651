"""Report trainers whose blob store is missing from participant.json, usually because they joined the channel later."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from fabric_fl.blobs import StoreUnknownError
from fabric_fl.jobs.context import OrganisationContext
from fabric_fl.jobs.watchers.wait_notices import with_names
from fabric_fl.ledger.display_names import all_of
from fabric_fl.notices import Notice
from hlf.osutil import scheduler

_PATIENCE_S = 60.0
"""Seconds after which a validator that knows the store would have copied the update to its own store."""
_MAX_POLL_GAP_S = 3.0
"""A longer gap between two polls means that the job was busy, and does not count as waiting."""


def unknown_stores(member: OrganisationContext) -> UnknownStores:
    """Return the check for one organisation's job, which warns with the members' names."""
    return UnknownStores(lambda text: member.notify(Notice("FL-WARN-STORE", with_names(text, member.ledger))))


class UnknownStores:
    """Warns when participant.json does not list a trainer's blob store, so that its update cannot be fetched.

    The job fails if no other organisation's store supplies that update within a minute.

    Args:
        notify: Callback that receives the warnings.
        clock: Monotonic clock, in seconds.
    """

    def __init__(self, notify: Callable[[str], None], clock: Callable[[], float] = scheduler.monotonic) -> None:
        self._notify = notify
        self._clock = clock
        self._model = 0
        self._reported: Sequence[str] = ()
        self._waited = 0.0
        self._looked = clock()

    def observe(self, lacking: Sequence[str], model: int) -> None:
        """Warn if updates cannot be fetched because participant.json does not list their trainers' blob stores.

        The warning is repeated only if the trainers or the model change.

        Args:
            lacking: The trainers whose store is not listed and whose update is in none of the listed stores.
            model: The number of the model that the updates are for. Repeated rounds for one model share one timeout.

        Raises:
            StoreUnknownError: These updates have been missing for a minute.
        """
        now = self._clock()
        if model != self._model:
            self._model, self._reported, self._waited = model, (), 0.0
        elif lacking and now - self._looked < _MAX_POLL_GAP_S:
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
        if lacking != self._reported:
            self._reported = lacking
            self._notify(error.message + f". {error.remedy}")
