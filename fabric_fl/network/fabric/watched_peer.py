"""Run a native peer as a child process, and restart it whenever its watch finds that it has stalled.

`python -m fabric_fl.network.fabric.watched_peer PEER ORGANISATION OPERATIONS COMMAND…` runs in the network's directory.
If the peer ends for any other reason, this program ends with its status, so supervisord sees each crash. If this
program is killed, so is the peer. SIGUSR1 is passed on, and makes the peer log its goroutines.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from queue import Empty, SimpleQueue
from subprocess import Popen

from hlf.osutil import child_process
from hlf.osutil.polling import poll_until

_STOP_S = 8.0  # before SIGKILL; supervisord itself waits for ten seconds


class WatchedPeer:
    """A peer's process, which another thread or a signal handler may restart or stop."""

    def __init__(self, command: Sequence[str]) -> None:
        self._command = command
        self._process: Popen[bytes] | None = None
        self._is_stalled = False
        self._is_stopping = False
        self._wakeups: SimpleQueue[object] = SimpleQueue()  # Unlike an event, a signal handler can use it safely.

    def run(self) -> int:
        """Run the peer until it ends or is stopped, and return its exit status as a shell would."""
        while True:
            status = self._run_once()
            if self._is_stopping or not self._is_stalled:
                return status if status >= 0 else 128 - status
            self._is_stalled = False

    def restart(self) -> None:
        """Have the peer restarted, and return when its present process has ended."""
        self._is_stalled = True
        self._wakeups.put(None)
        poll_until(lambda: not self._is_stalled, 0.1)

    def stop(self) -> None:
        """Have the peer ended, and not started again."""
        self._is_stopping = True
        self._wakeups.put(None)

    def send_signal(self, number: int) -> None:
        """Send a signal to the peer, if it runs."""
        if self._process is not None:
            self._process.send_signal(number)

    def _run_once(self) -> int:
        self._process = peer = child_process.start(self._command)
        threading.Thread(target=lambda: self._wakeups.put(peer.wait()), daemon=True).start()
        while not (self._is_stalled or self._is_stopping or peer.returncode is not None):
            with suppress(Empty):  # If another thread receives a signal, its handler runs only after this wait.
                self._wakeups.get(timeout=1)
        peer.terminate()
        child_process.end(peer, _STOP_S)
        return peer.returncode


def _watch(name: str, organisation: str, operations: str, restart: Callable[[], None]) -> None:
    from fabric_fl.network.fabric.peer_watch import keep_watching  # The peer should not wait for this slow import.

    keep_watching(name, organisation, operations, restart)


def main(name: str, organisation: str, operations: str, *command: str) -> int:
    """Run a peer with its watch, and return the peer's exit status."""
    peer = WatchedPeer(command)
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: peer.stop())
    signal.signal(signal.SIGUSR1, lambda number, _: peer.send_signal(number))
    threading.Thread(target=_watch, args=(name, organisation, operations, peer.restart), daemon=True).start()
    return peer.run()


if __name__ == "__main__":
    os._exit(main(*sys.argv[1:]))  # An ordinary exit would wait for a question to a silent orderer.
