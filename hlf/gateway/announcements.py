"""Make the running peers announce themselves to a gateway that has restarted, by causing a block.

Fabric's gossip drops the rest of a list of peers at the first one whose identity it does not know, and it never removes
an anchor peer from that list. So while one member's anchor peer is off, a restarted peer learns of the others only when
they announce a new height. If they all wait for that peer's organisation, they never do. No setting changes this.

References:
    `handleStateInfSnapshot` in gossip/gossip/channel/channel.go of Fabric 2.5 and 3.1.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Hashable
from dataclasses import dataclass

from hlf.gateway.errors import GatewayError
from hlf.osutil import scheduler

_log = logging.getLogger(__name__)

NO_MAJORITY = "no peer combination can satisfy the endorsement policy"
"""The gateway's message if it knows too few peers."""
_FIRST_WAIT_S = 5.0  # A restarted peer usually finds the others sooner, and a command still has time to retry.
_GROWTH = 4
_LONGEST_WAIT_S = 3600.0


@dataclass
class _Outage:
    block_due: float
    wait_s: float = _GROWTH * _FIRST_WAIT_S


class Outages:
    """The clients whose gateways know too few peers, with the time at which each may next cause a block.

    A client cannot distinguish this fault from a real outage. So the waits grow, to five blocks in the first hour and
    one in each later hour.
    """

    def __init__(self, clock: Callable[[], float] = scheduler.monotonic) -> None:
        self._clock = clock
        self._by_client: dict[Hashable, _Outage] = {}
        self._lock = threading.Lock()

    def note_failure(self, client: Hashable, cause_block: Callable[[], object]) -> None:
        """Record that a client's gateway knows too few peers, and cause a block if one is due."""
        with self._lock:
            now = self._clock()
            outage = self._by_client.setdefault(client, _Outage(now + _FIRST_WAIT_S))
            if now < outage.block_due:
                return
            outage.block_due = now + outage.wait_s
        try:
            cause_block()
        except GatewayError as error:  # Without a block, the wait need not grow.
            _log.debug("No block was caused: %s", error.message)
        else:
            _log.info(
                "Your peer knows too few others. An empty transaction was sent, so that they announce themselves."
            )
            outage.wait_s = min(_GROWTH * outage.wait_s, _LONGEST_WAIT_S)

    def note_success(self, client: Hashable) -> None:
        """Record that a client's gateway has collected enough endorsements."""
        self._by_client.pop(client, None)
