"""One stream of chaincode events for many jobs in one process, so that devnet sends each event only once."""

from __future__ import annotations

import queue
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from hlf.gateway import GatewayError, Network


class _Listener:
    """The events that arrive from now on, until it is closed."""

    def __init__(self, listeners: set[_Listener]) -> None:
        self.arrived = queue.SimpleQueue()
        self._listeners = listeners
        listeners.add(self)

    def __iter__(self):
        return iter(self.arrived.get, None)

    def close(self) -> None:
        self._listeners.discard(self)
        self.arrived.put(None)


@contextmanager
def shared_events(network: Network, chaincode: str) -> Iterator:
    """Yield a function that opens a stream of events, as `FLLedger` takes it."""
    listeners: set[_Listener] = set()

    def pass_on() -> None:
        with suppress(GatewayError):
            for event in events:
                for listener in listeners.copy():
                    listener.arrived.put(event)

    with network.chaincode_events(chaincode) as events:
        thread = threading.Thread(target=pass_on, daemon=True)
        thread.start()
        yield lambda: _Listener(listeners)
    thread.join(timeout=10)
