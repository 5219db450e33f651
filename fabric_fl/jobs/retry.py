"""Retry a job's steps while the ledger or a blob store is unavailable, so that an outage only delays the job."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TypeVar

from fabric_fl.blobs import BlobStoreError, BlobUnavailableError, StoreWaitError
from fabric_fl.jobs.waiting.phase_timer import PhaseTimer
from fabric_fl.ledger import FLLedger
from fabric_fl.notices import Notice, Notify
from hlf.gateway.errors import CommitError, GatewayError
from hlf.gateway.retry import is_doubtful, is_outage
from hlf.osutil import scheduler

_Result = TypeVar("_Result")
_LOOK_S = 1.0
_MAX_OUTAGE_S = 86_400.0
"""How long to wait for a store that does not answer, or for a peer whose error is not known to be temporary."""


class StoreOutage:
    """Decides how long a job keeps retrying when a blob store is unreachable, or when no store has a file.

    Args:
        patience_s: Seconds to wait for a missing file while every store responds. An unreachable store is given a day,
            or this time if it is longer.
        notify: Callback that receives a message whenever the reason for waiting changes.
    """

    def __init__(self, patience_s: float, notify: Notify) -> None:
        self._missing = PhaseTimer(patience_s)
        self._away = PhaseTimer(max(patience_s, _MAX_OUTAGE_S))
        self._notify = notify
        self._reported: object = ""

    def raise_unless_transient(self, error: BlobStoreError) -> None:
        """Raise a blob store's `error` if the outage has exceeded its time limit; otherwise return, for a retry.

        The user is notified whenever the reason for waiting changes.
        """
        answers = isinstance(error, BlobUnavailableError) and not error.away
        if (self._missing if answers else self._away).has_timed_out():
            raise error
        reason = error.reasons if isinstance(error, BlobUnavailableError) else error.message  # Details come and go.
        if reason != self._reported:
            self._reported = reason
            self._notify(Notice("FL-WARN-STORE", f"waits for a blob store: {error.message}. {error.remedy}"))

    def call_with_retry(self, call: Callable[[], _Result], stop: threading.Event | None) -> _Result:
        """Return the result of a call, which is retried until the stores are back, time is up or `stop` is set."""
        while True:
            try:
                return call()
            except (BlobUnavailableError, StoreWaitError) as error:
                if stop is not None and stop.is_set():
                    raise
                self.raise_unless_transient(error)
            scheduler.sleep(_LOOK_S)

    def end(self) -> None:
        """Reset the timers that limit the wait for blob stores, after a step of the job has succeeded."""
        self._missing.reset()
        self._away.reset()
        self._reported = ""


class LedgerOutage:
    """The retry policy for an unavailable ledger. It reports the start and the end of an outage once each.

    A transaction may have been committed although its call failed. So use this only for work that reads the ledger
    again before it writes, as every step of a job does.

    Args:
        ledger: The ledger client. If it has never had a response, the settings may be wrong, so nothing is retried.
        notify: Callback for messages to the user.
    """

    def __init__(self, ledger: FLLedger, notify: Notify) -> None:
        self._ledger = ledger
        self._notify = notify
        self._unexplained = PhaseTimer(_MAX_OUTAGE_S)
        self._is_waiting = False

    def raise_unless_transient(self, error: GatewayError) -> None:
        """Raise a gateway error unless waiting for the ledger can help. Notify the user when the wait begins."""
        # Every repetition after a CommitError would add another invalid transaction to the ledger.
        is_unexplained = is_doubtful(error) and not isinstance(error, CommitError)
        can_end = is_outage(error) or (is_unexplained and not self._unexplained.has_timed_out())
        if not (can_end and self._ledger.has_answered):
            raise error
        if not self._is_waiting:
            self._is_waiting = True
            self._notify(
                Notice("FL-WARN-LEDGER-OUTAGE", f"waits for the ledger, and continues automatically: {error.message}")
            )

    def call_with_retry(self, call: Callable[[], _Result], stop: threading.Event | None = None) -> _Result:
        """Return the result of a call, which is repeated until the ledger is back or `stop` is set."""
        while True:
            try:
                result = call()
            except GatewayError as error:
                if stop is not None and stop.is_set():
                    raise
                self.raise_unless_transient(error)
            else:
                self.end()
                return result
            scheduler.sleep(_LOOK_S)

    def end(self) -> None:
        """Reset the outage timer after a successful step, and notify a waiting user that the ledger is back."""
        self._unexplained.reset()
        if self._is_waiting:
            self._is_waiting = False
            self._notify(Notice("FL-NOTE-LEDGER-BACK", "the ledger is available again"))
