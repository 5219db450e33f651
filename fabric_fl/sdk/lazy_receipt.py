"""The receipt of a `Result` and the members' warnings about it, which are asked for only when they may be needed.

A result is often saved after its connection is closed. So a connection that closes asks for the receipts of the results
that the program still holds. That never fails, and waits only briefly for peers that do not answer.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.receipts import Receipt, ReceiptError
from fabric_fl.reporting.retraction import Caveats

CLOSING_S = 2.0
"""Seconds for which a connection that closes waits for a receipt."""


def receipt_and_caveats(ledger: FLLedger, task: str, number: int) -> tuple[Receipt, Caveats]:
    """Return what a model's proof needs from the network. The caveats are at least as new as the receipt's date."""
    return ledger.receipt(task, number), Caveats.read(ledger, task, number)


class LazyReceipt:
    """The receipt of one committed model. Pickling asks for it, and leaves out the connection."""

    _caveats: Caveats | None = None  # A result that 0.5.0 has pickled has none.

    def __init__(self, ledger: FLLedger, task: str, number: int) -> None:
        self._ledger: FLLedger | None = ledger
        self._model = task, number
        # The receipt, or why there is none.
        self._outcome: Receipt | str = "the peers had not answered when the connection was closed"

    def get(self) -> tuple[Receipt, Caveats | None]:
        """Return the newest receipt and its caveats. Each call asks the peers while the connection is open.

        Raises:
            ReceiptError: There is none.
        """
        self._request()
        if isinstance(self._outcome, str):
            raise ReceiptError(self._outcome)
        return self._outcome, self._caveats

    def __getstate__(self) -> dict[str, Any]:
        self._request()
        return vars(self) | {"_ledger": None}

    def _request(self) -> None:
        if (ledger := self._ledger) is None:
            return
        try:
            receipt, self._caveats = receipt_and_caveats(ledger, *self._model)
        except FabricFLError as error:
            self._note_failure(error.message)
        except (RuntimeError, ValueError) as error:  # Python is shutting down, or gRPC's channel is closed.
            self._note_failure(f"the peers could not be asked: {error}")
        else:
            self._outcome = receipt

    def _note_failure(self, reason: str) -> None:
        if isinstance(self._outcome, str):  # An earlier receipt stays valid, and shows its date.
            self._outcome = reason


def detach(receipts: Iterable[LazyReceipt], timeout: float) -> None:
    """Ask for the missing receipts, once for each model, and end their use of the connection.

    After the first request that takes longer than `timeout` seconds, no further one is made.
    """
    asked: dict[tuple[str, int], LazyReceipt] = {}
    is_silent = False
    for each in list(receipts):
        if not isinstance(each._outcome, Receipt):
            first = asked.setdefault(each._model, each)
            if first is each and not is_silent:
                request = threading.Thread(target=each._request, name="receipt", daemon=True)
                with suppress(RuntimeError):  # No thread starts while Python is shutting down.
                    request.start()
                    request.join(timeout)
                is_silent = request.is_alive()
            each._outcome, each._caveats = first._outcome, first._caveats
        each._ledger = None
