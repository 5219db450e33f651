"""Watch one peer, and restart it whenever it has stalled.

For a native peer, `watched_peer` runs the watch. For one in Docker, it is a program of the service, in the network's
directory: `python -m fabric_fl.network.fabric.peer_watch PEER ORGANISATION OPERATIONS`.
"""

from __future__ import annotations

import logging
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import NoReturn

from fabric_fl.network.consortium import Address
from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.metrics import channel_metrics
from fabric_fl.network.fabric.stall import Stall
from hlf.errors import FabricError
from hlf.gateway.orderer import OrdererConnections
from hlf.gateway.peer import peer_height
from hlf.profile import ConnectionProfile

logger = logging.getLogger("fabric_fl.network.fabric.peer_watch")

_LOOK_S = 4.0
_LOOK_CLOSELY_S = 1.0


class PeerWatch:
    """Compares one peer's height with the orderers'.

    Args:
        home: The network's directory.
        name: The peer's name.
        organisation: The name of its organisation, whose profile names the orderers.
        operations: The address of the peer's metrics.
        restart: Restarts the peer.
    """

    def __init__(
        self, home: Home, name: str, organisation: str, operations: Address, restart: Callable[[], None]
    ) -> None:
        self._folder = home.organisation(organisation)
        self._name = name
        self._node = FabricLayout.of(home).node(name)
        self._operations = operations
        self._restart = restart
        self._stall = Stall()
        self._orderers = OrdererConnections()

    def look(self) -> float:
        """Restart the peer if it has stalled, and return the seconds until the next look."""
        try:
            profile = ConnectionProfile.load(self._folder)  # Certificates and orderers change while the peer runs.
            if len(profile.orderers) > 1:  # Otherwise a restart would lead to the same orderer.
                self._compare(profile)
        except (FabricError, OSError):  # The peer or its profile is not ready, which `doctor` reports.
            self._stall.interrupt()
        return _LOOK_CLOSELY_S if self._stall.is_urgent else _LOOK_S

    def _compare(self, profile: ConnectionProfile) -> None:
        # Unlike a query, reading the metrics adds no line to the peer's log.
        metrics = channel_metrics(self._node, self._operations, profile.participant.channel)
        height = int(metrics.get("ledger_blockchain_height", 0))
        if not height:
            self._stall.interrupt()
            return
        orderers = self._orderers.heights(profile, expected=height) if height == self._stall.height else {}
        if max(orderers.values(), default=0) > height:
            # A peer has metrics while it still rebuilds its state, but it answers a query only afterwards.
            height = max((peer_height(profile, peer) for peer in profile.peers if peer.name == self._name), default=0)
        if 2 * sum(blocks > height for blocks in orderers.values()) <= len(profile.orderers):
            orderers = {}  # Nothing verifies these heights, so a minority must not restart the others' peers.
        if height and self._stall.observe(height, orderers, time.monotonic()):
            listed = ", ".join(f"{name} has {blocks:,}" for name, blocks in sorted(orderers.items()))
            text = "%s stays at %s blocks, while %s. It is restarted, so that it chooses an orderer again."
            logger.warning(text, self._name, f"{height:,}", listed)
            self._stall.note_restart()
            self._restart()


def keep_watching(name: str, organisation: str, operations: str, restart: Callable[[], None]) -> NoReturn:
    """Watch a peer of the network in the working directory, and write each restart to standard error."""
    logging.basicConfig(format="%(asctime)s %(levelname)s [fabric-fl] %(message)s")
    logging.getLogger("hlf").setLevel(logging.ERROR)  # A warning about the profile would return with each look.
    watch = PeerWatch(Home.at("."), name, organisation, Address.parse(operations), restart)
    while True:
        try:
            time.sleep(watch.look())
        except Exception:  # If the watch ended, nothing would start it again.
            logger.exception("The watch of %s has failed, and continues in a minute", name)
            time.sleep(60)


def _restart_container(name: str) -> None:
    from fabric_fl.network import lifecycle

    try:
        lifecycle.restart(name, ".")
    except FabricError as error:
        logger.warning("%s cannot be restarted: %s. %s", name, error.message, error.remedy)


if __name__ == "__main__":
    keep_watching(sys.argv[1], sys.argv[2], sys.argv[3], partial(_restart_container, sys.argv[1]))
