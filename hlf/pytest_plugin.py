"""A pytest plugin with the `fabric_devnet` fixture, which starts a local Fabric-compatible network in one line.

::

    def test_my_chaincode(fabric_devnet):
        network = fabric_devnet(chaincode="assets", command=["python", "assets.py"])
        with network.gateway("org1") as gateway:
            gateway.network("fl").contract("assets").submit("Create", "a1")
"""

from __future__ import annotations

import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

import pytest

if TYPE_CHECKING:
    from hlf.testing import Network

N = TypeVar("N", bound="Network")

_SIGNAL_GRACE_S = 0.1
"""Seconds that the main thread gets to handle SIGTERM before the signal is sent to it again."""


@pytest.fixture(scope="session")
def fabric_devnet() -> Iterator[Callable[..., Network]]:
    """Provide tests with a function that starts a local Fabric-compatible network, an `hlf.testing.Network`.

    Calls with equal arguments return the same network. All networks are stopped at the end of the pytest session.
    """
    # Imported late, because every pytest run in this environment loads this module.
    from hlf.testing import Network

    with shared_networks(Network) as start:
        yield start


@contextmanager
def shared_networks(kind: type[N]) -> Iterator[Callable[..., N]]:
    """Yield a function that starts a test network of class `kind` from keyword arguments, and returns it.

    Calls with equal arguments return the same network. All networks are stopped when the context exits.
    """
    networks: dict[str, N] = {}
    with ExitStack() as stack:
        stack.enter_context(sigterm_interrupts())

        def start(**arguments: Any) -> N:
            """Return the test network with these arguments, which is started at the first request and then shared."""
            key = repr(sorted(arguments.items()))
            if key not in networks:
                network = kind(**arguments)
                stack.enter_context(network)
                networks[key] = network
            return networks[key]

        yield start


@contextmanager
def sigterm_interrupts() -> Iterator[None]:
    """Make SIGTERM raise KeyboardInterrupt within this context, so that pytest stops the processes it started."""
    main = threading.main_thread()
    if threading.current_thread() is not main:  # only the main thread can handle signals
        yield
        return

    def interrupt(*_: object) -> NoReturn:
        """Handle SIGTERM by raising `KeyboardInterrupt`, and ignore any further SIGTERM."""
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # a second SIGTERM must not interrupt the clean-up
        raise KeyboardInterrupt

    def wake() -> None:
        """Forward each SIGTERM to the main thread, in case another thread received the signal."""
        # The signal may be delivered to a gRPC thread, which would not wake a blocked main thread.
        while number := receiver.recv(1):
            if number[0] == signal.SIGTERM and main.ident is not None:
                time.sleep(_SIGNAL_GRACE_S)
                signal.pthread_kill(main.ident, signal.SIGTERM)

    receiver, sender = socket.socketpair()
    sender.setblocking(False)
    previous_handler = signal.signal(signal.SIGTERM, interrupt)
    wakeup_before = signal.set_wakeup_fd(sender.fileno(), warn_on_full_buffer=False)
    waker = threading.Thread(target=wake, daemon=True)
    waker.start()
    try:
        yield
    finally:
        signal.set_wakeup_fd(wakeup_before)
        sender.close()
        waker.join()
        receiver.close()
        signal.signal(signal.SIGTERM, previous_handler)
