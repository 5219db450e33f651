"""Slow lines on the loopback interface: relays that pace, count and break the connections of an organisation."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress

_PIECE = 1 << 16
_CREDIT_S = 0.1
"""Seconds of idleness that a direction may make up for, because a busy machine wakes a thread late."""


class Direction:
    """One direction of a line, which all of its connections share.

    Attributes:
        carried: The bytes that it has carried.
        breaks: The number of connections that it has broken.
        busy: The start and the end of each period in which it carried bytes at its rate, on `time.monotonic`.

    Args:
        rate: Bytes per second; None for no limit.
        breaks_after: It breaks a connection whenever it has carried so many more bytes; None for never.
    """

    def __init__(self, rate: float | None = None, breaks_after: int | None = None) -> None:
        self.rate, self._breaks_after = rate, breaks_after
        self._lock = threading.Lock()
        self._free_at = 0.0
        self.carried = self.breaks = 0
        self.busy: list[tuple[float, float]] = []

    def book(self, count: int) -> float:
        """Book the line for `count` bytes, and return the value of `time.monotonic` at which they have passed.

        Raises:
            ConnectionError: The line breaks, and these bytes are lost.
        """
        with self._lock:
            if self._breaks_after and self.carried + count > (self.breaks + 1) * self._breaks_after:
                self.breaks += 1
                raise ConnectionError("the line broke")
            self.carried += count
            if self.rate is not None:
                start = max(self._free_at, time.monotonic() - _CREDIT_S)
                since = self.busy.pop()[0] if self.busy and start == self._free_at else start
                self._free_at = start + count / self.rate
                self.busy.append((since, self._free_at))
            return self._free_at


class Line:
    """An organisation's line to the internet, with rates in bytes per second; None for no limit."""

    def __init__(self, up: float | None = None, down: float | None = None, breaks_after: int | None = None) -> None:
        self.up, self.down = Direction(up, breaks_after), Direction(down, breaks_after)


def busy_seconds(directions: Iterable[Direction], start: float, end: float) -> float:
    """Return the seconds between two moments in which at least one of these directions carried bytes."""
    seconds, counted_until = 0.0, start
    for since, until in sorted(period for direction in directions for period in direction.busy):
        seconds += max(0.0, min(until, end) - max(since, counted_until))
        counted_until = max(counted_until, until)
    return seconds


@contextmanager
def relay(port: int, client: Line, server: Line | None = None) -> Iterator[int]:
    """Yield a port that leads to `port` through the client's line, and through the server's if it has one."""
    server = server or Line()

    def connect(near: socket.socket) -> None:
        with near, suppress(OSError), socket.create_connection(("127.0.0.1", port)) as far:
            back = threading.Thread(target=_pump, args=(far, near, (server.up, client.down)), daemon=True)
            back.start()
            _pump(near, far, (client.up, server.down))
            back.join()

    def accept() -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=connect, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        try:
            yield listener.getsockname()[1]
        finally:
            with suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)


def _pump(source: socket.socket, target: socket.socket, directions: Sequence[Direction]) -> None:
    """Copy bytes from one socket to another at the pace of the slowest direction, then end both connections."""
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while piece := source.recv(_PIECE):
            passed_at = max(direction.book(len(piece)) for direction in directions)
            time.sleep(max(0.0, passed_at - time.monotonic()))
            target.sendall(piece)
    for end in (source, target):
        with suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)
