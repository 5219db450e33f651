"""Decide whether a job repeats a step that has failed, or ends with its error."""

from __future__ import annotations

import logging

from fabric_fl.blobs import BlobStoreError
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.retry import StoreOutage
from fabric_fl.jobs.waiting.patience import transfer_allowance_s
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.notices import warn
from fl_chaincode.records import SUSPENDED
from hlf.gateway import GatewayError

logger = logging.getLogger(__name__)

_REFUSALS = 5  # This many equal rejections in a row are not a race that reading again would resolve.


class StepFailures:
    """The limits on one job's failures in a row.

    Attributes:
        store_outage: The limit on its wait for blob stores.
    """

    def __init__(self, context: JobContext) -> None:
        self._member = member = context.organisation
        self._refusals = _Refusals(member.ledger, member.msp_id)
        # A committed model is in no store while its validators are still uploading it.
        self.store_outage = StoreOutage(context.task.patience_s + transfer_allowance_s(context.task), member.notify)

    def is_dismissal(self, error: Exception) -> bool:
        """Return whether a call has failed because the channel has removed this organisation."""
        return isinstance(error, GatewayError) and error.refuses_organisation and self._member.is_dismissed()

    def raise_unless_transient(self, error: LedgerRefused | GatewayError | BlobStoreError) -> None:
        """Raise the error of a step, unless a later step may succeed."""
        if isinstance(error, LedgerRefused):  # The ledger has moved on in between, so read it again.
            self._refusals.count(error)
        elif isinstance(error, GatewayError):
            self._member.outage.raise_unless_transient(error)
        else:
            self.store_outage.raise_unless_transient(error)

    def clear(self) -> None:
        """End all outages, after a step has succeeded."""
        self._refusals.clear()
        self.store_outage.end()
        self._member.outage.end()


class _Refusals:
    """Counts a job's consecutive rejected transactions, to stop the job if the same rejection keeps recurring.

    A single rejection is harmless: it usually means that another organisation changed the ledger first.
    """

    def __init__(self, ledger: FLLedger, msp_id: str) -> None:
        self._ledger, self._msp_id = ledger, msp_id
        self._last, self._times = "", 0
        self._has_warned = False

    def count(self, refusal: LedgerRefused) -> None:
        """Count a rejected transaction, and raise its error if the same one has occurred too often in a row.

        Rejections because the organisation is suspended do not count.
        """
        if refusal.code == "FL-PARTICIPANT-INACTIVE" and self._is_suspended():
            return
        text = str(refusal)
        self._times = self._times + 1 if text == self._last else 1
        self._last = text
        logger.info("refused, reading the ledger again: %s", text)
        if self._times >= _REFUSALS:
            raise refusal

    def clear(self) -> None:
        """Reset the count of consecutive rejected transactions."""
        self._last, self._times = "", 0

    def _is_suspended(self) -> bool:
        participant = self._ledger.participant(self._msp_id)
        if participant.status == SUSPENDED and not self._has_warned:
            text = "%s is suspended by the %s. Its job waits until it is reinstated, or until the task has ended."
            warn(logger, "FL-WARN-SUSPENDED", text, self._msp_id, participant.suspended_by)
            self._has_warned = True
        return participant.status == SUSPENDED
