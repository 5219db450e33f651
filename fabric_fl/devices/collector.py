"""Ask an organisation's devices, and decide when enough have answered."""

from __future__ import annotations

import logging
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from fabric_fl.devices.registry import Register
from fabric_fl.devices.service import Round, Service

logger = logging.getLogger(__name__)


class Gathering:
    """The devices that call, and the round that is open among them.

    Args:
        folder: Where they are registered.
        listen: Where they reach this process.
        enough: A round ends when so many percent of the devices that were heard of within a day have sent.
        within: After so many seconds it ends with fewer.
        least: But never with fewer than these.

    Raises:
        DeviceError: No device is registered, or the address cannot be listened on.
    """

    def __init__(self, folder: Path, listen: str, enough: int, within: float, least: int) -> None:
        self._enough, self._within, self.least = enough, within, least
        self._round: Round | None = None
        self._deadline = 0.0
        self._told = False
        self.register = Register(folder)
        try:
            self.service = Service(folder, self.register, listen)
        except BaseException:
            self.register.close()
            raise

    def can_begin(self, task: str, work: Mapping[str, Any]) -> bool:
        """Return whether enough devices have data that fits, and tell those that wait what it will be needed for."""
        self.service.expect(work)
        number = len(self.register.ready())
        if number >= self.least:
            self._told = False
            return True
        if not self._told:
            text = "%s waits until at least %d devices can train, and %d can: `fabric-fl device list` shows them"
            logger.warning(text, task, self.least, number)
            self._told = True
        return False

    def is_open(self, name: str) -> bool:
        """Return whether this round is the one that is open."""
        return self._round is not None and self._round.id == name

    def open(self, round_: Round) -> None:
        """Ask the devices from now on."""
        self._round, self._deadline = round_, time.monotonic() + self._within
        self.service.open(round_)

    def ended(self) -> Round | None:
        """Return the open round once enough devices have answered, and end it; None before."""
        assert self._round is not None
        sent = len(self._round.shares)
        if sent < self.least:
            return None
        awaited = len(self.register.ready())
        if time.monotonic() < self._deadline and sent * 100 < awaited * self._enough:
            return None
        self.service.end()  # nobody adds anything from here on
        round_, self._round = self._round, None
        awaited = max(awaited, len(round_.shares))
        self.register.record(round_.id, round_.task, awaited, round_.shares)
        logger.info("%s: %d of %d devices took part in this round", round_.task, len(round_.shares), awaited)
        return round_

    @property
    def room(self) -> int:
        """Return how many devices a round must have room for."""
        return 2 * max(self.register.number, self.least)

    def close(self) -> None:
        """Stop listening."""
        self.service.close()
        self.register.close()
