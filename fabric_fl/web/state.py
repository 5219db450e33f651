"""The server's shared state: the copy of the ledger, its block subscription, health checks and change notifications."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator, Sequence

from fabric_protos.common import common_pb2

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.mirror import Follower, Mirror, MirrorProgress, Snapshot
from fabric_fl.ledger.mirror.follower import Blocks
from fabric_fl.web.queries import Finding, has_ended
from fl_chaincode.caller import Caller
from fl_chaincode.codec import Record
from hlf.channel.channelconfig import ChannelConfig
from hlf.osutil.polling import poll_until

_log = logging.getLogger(__name__)
_HEALTH_SECONDS = 30.0
_NEWS_SECONDS = 1.0
_COPY_SECONDS = 5.0

Health = Callable[[], Sequence[Finding]]
"""Runs the network's health checks; may take seconds."""


class CopyMissing(FabricFLError):  # noqa: N818 -- it names the condition
    """The web server's local copy of the ledger cannot be read yet, or may not have reached a record yet."""

    code = "FL-COORDINATOR-COPY"
    remedy = "Ask again in a moment."


class Service:
    """The state that all pages and API routes of one server process share.

    Args:
        network: The channel that is followed.
        chaincode: The contract's name.
        caller: The organisation's own identity, in whose name the contract is asked.
        mirror: The local copy of the ledger.
        health: Runs the network's health checks, every 30 seconds; None for no checks.
        profile: The organisation's folder, for the commands that pages show; "" if readers use other machines.
    """

    def __init__(
        self,
        network: Blocks,
        chaincode: str,
        caller: Caller,
        mirror: Mirror,
        health: Health | None = None,
        profile: str = "",
    ) -> None:
        self.profile = profile
        self.caller = caller
        self.mirror = mirror
        self.findings: tuple[Finding, ...] = ()
        self.changes = ChangeNotifier(_NEWS_SECONDS)
        self._health = health
        self._config: tuple[int, ChannelConfig] | None = None
        self._follower = Follower(network, chaincode, mirror, lambda _: self.changes.notify())
        self._closed = threading.Event()
        self._health_thread = threading.Thread(target=self._run_health_checks, name="health", daemon=True)

    @property
    def following(self) -> MirrorProgress:
        """How up to date the local ledger copy is: its height, its lag in blocks, and any connection problem."""
        return self._follower.following

    def start(self) -> None:
        """Start the background threads that copy new blocks from the ledger and run the health checks."""
        self._follower.start()
        if self._health is not None:
            self._health_thread.start()

    def close(self) -> None:
        """Stop copying blocks from the ledger, and signal the health checks to stop."""
        self._closed.set()
        self._follower.close()

    @contextlib.contextmanager
    def snapshot(self) -> Iterator[Snapshot]:
        """Yield a consistent snapshot of the copy of the ledger.

        Raises:
            CopyMissing: The copy cannot be read yet, or it lacks a requested record and may be behind the ledger.
        """
        following = self.following  # Read before the snapshot, so that a new block does not make it look incomplete.
        try:
            with self.mirror.reading() as snapshot:
                if snapshot.height < following.height and not following.problem:
                    self._follower.renew()  # Another process has begun a new copy, and may end before it is complete.
                try:
                    yield snapshot
                except FabricFLError as error:
                    if _is_not_found(error) and following.may_lack_blocks(snapshot.height):
                        raise CopyMissing(f"{error.message}, but the copy of the ledger may be behind") from error
                    raise
        except sqlite3.OperationalError as error:
            if not self.following.problem:
                self._follower.renew()  # The copy's file may have been deleted, so restart the stream of blocks.
            raise CopyMissing(f"the copy of the ledger cannot be read: {error}") from error

    def has_ended(self, task: str) -> bool:
        """Return whether a task and its helper tasks have all ended; False while the ledger copy cannot be read."""
        with contextlib.suppress(CopyMissing), self.snapshot() as snapshot:
            return has_ended(snapshot, task)
        return False

    def await_copy(self, record: Record) -> None:
        """Wait up to five seconds until the local ledger copy has a newly written record, so that pages show it."""
        wanted = record.encode()

        def has_arrived() -> bool:
            with self.snapshot() as snapshot:
                return snapshot.get(record.key) == wanted

        poll_until(has_arrived, 0.05, _COPY_SECONDS)

    def channel_config(self) -> ChannelConfig:
        """Return the channel's latest configuration, which validates certificates.

        Raises:
            CopyMissing: The channel's configuration has not been copied yet, or predates this organisation's joining.
        """
        with self.snapshot() as snapshot:
            number = snapshot.meta("configured")
            if number is None:
                raise CopyMissing("the channel's configuration has not been read yet")
            if self._config is None or self._config[0] != number:
                block = common_pb2.Block.FromString(snapshot.meta("configuration"))
                self._config = number, ChannelConfig.from_block(block)
        config, following = self._config[1], self.following
        if self.caller.msp_id not in config.organizations and (following.behind or not following.height):
            raise CopyMissing("the copy of the ledger has not reached the block that admitted this organisation")
        return config

    def _run_health_checks(self) -> None:
        health = self._health
        while health is not None and not self._closed.is_set():
            try:
                findings = tuple(health())
            except Exception as error:  # noqa: BLE001 -- shown on the page as a finding
                _log.warning("the network cannot be examined: %s", error)
                findings = (Finding("network", str(error), "`fabric-fl doctor` says more."),)
            if findings != self.findings:
                self.findings = findings
                self.changes.notify()
            self._closed.wait(_HEALTH_SECONDS)


class ChangeNotifier:
    """Notifies waiting coroutines of changes, by a counter. Nothing is queued per waiter.

    Changes in quick succession are coalesced into one notification, so that each page is rendered once for them all.

    Args:
        seconds: Minimum time between two notifications.
    """

    def __init__(self, seconds: float = 0.0) -> None:
        self._seconds = seconds
        self._numbers = itertools.count(1)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._changed = asyncio.Event()
        self._lock = threading.Lock()
        self._notified_at = -seconds
        self._late: threading.Timer | None = None
        self.number = 0

    def notify(self, *, immediately: bool = False) -> None:
        """Notify waiters of a change, from any thread. `immediately` skips the delay, for a user's own action."""
        with self._lock:
            wait = 0.0 if immediately else self._notified_at + self._seconds - time.monotonic()
            if wait <= 0:
                self._publish_change()
            elif self._late is None:
                self._late = threading.Timer(wait, self.notify, kwargs={"immediately": True})
                self._late.daemon = True
                self._late.start()

    def _publish_change(self) -> None:
        if self._late is not None:
            self._late.cancel()
            self._late = None
        self._notified_at = time.monotonic()
        self.number = next(self._numbers)
        loop = self._loop
        if loop is not None:
            with contextlib.suppress(RuntimeError):  # the server has just ended
                loop.call_soon_threadsafe(self._wake_waiters)

    async def wait_after(self, number: int, seconds: float) -> int:
        """Wait up to `seconds` until the change counter differs from `number`, and return the counter."""
        self._loop = asyncio.get_running_loop()
        changed = self._changed
        if self.number == number:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(changed.wait(), seconds)
        return self.number

    def _wake_waiters(self) -> None:
        """Wake all coroutines that wait for a change. This must run in the event loop's thread."""
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()


def status_of(error: FabricFLError) -> int:
    """Return the HTTP status code for an error."""
    if isinstance(error, CopyMissing):
        return 503
    if error.code == "FL-PAGE-ROLE":
        return 403
    return 404 if _is_not_found(error) else 422


def _is_not_found(error: FabricFLError) -> bool:
    return error.code.endswith("-UNKNOWN")
