"""The receipt of a `Result`, which is asked for only when it may be needed.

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

CLOSING_S = 2.0
"""Seconds for which a connection that closes waits for a receipt."""


class LazyReceipt:
    """The receipt of one committed model. Pickling asks for it, and leaves out the connection."""

    def __init__(self, ledger: FLLedger, task: str, number: int) -> None:
        self._ledger: FLLedger | None = ledger
        self._model = task, number
        # The receipt, or why there is none.
        self._outcome: Receipt | str = "the peers had not answered when the connection was closed"

    def get(self) -> Receipt:
        """Return the receipt. Until there is one, each call asks the peers while the connection is open.

        Raises:
            ReceiptError: There is none.
        """
        self._request()
        if isinstance(self._outcome, str):
            raise ReceiptError(self._outcome)
        return self._outcome

    def __getstate__(self) -> dict[str, Any]:
        self._request()
        return vars(self) | {"_ledger": None}

    def _request(self) -> None:
        if (ledger := self._ledger) is None or isinstance(self._outcome, Receipt):
            return
        try:
            self._outcome = ledger.receipt(*self._model)
        except FabricFLError as error:
            self._outcome = error.message
        except (RuntimeError, ValueError) as error:  # Python is shutting down, or gRPC's channel is closed.
            self._outcome = f"the peers could not be asked: {error}"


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
            each._outcome = first._outcome
        each._ledger = None
