"""Admission control: limit the transactions in flight, and drain them at shutdown."""

import asyncio


class Admission:
    """A limit on how many transactions a chaincode server handles at once, counted over all connected peers.

    It is not thread-safe, so call it only from the event loop.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._in_flight = 0
        self._closed = False
        self._idle = asyncio.Event()
        self._idle.set()

    def enter(self) -> str:
        """Count a new transaction as running and return "", or return the reason why the server cannot accept it."""
        if self._closed:
            return "the chaincode is shutting down"
        if self._in_flight >= self._limit:
            return f"the chaincode is busy with {self._limit} transactions"
        self._in_flight += 1
        self._idle.clear()
        return ""

    def leave(self) -> None:
        """Count a running transaction as finished, which frees its slot under the concurrency limit."""
        self._in_flight -= 1
        if not self._in_flight:
            self._idle.set()

    async def drain(self, timeout: float) -> bool:  # noqa: ASYNC109 - a timeout is a result here, not an error
        """Stop admitting transactions, and wait at most `timeout` seconds for the running ones to finish.

        Returns:
            Whether all transactions have finished.
        """
        self._closed = True
        try:
            await asyncio.wait_for(self._idle.wait(), timeout)
        except TimeoutError:
            return False
        return True
