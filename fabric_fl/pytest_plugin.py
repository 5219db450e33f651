"""A pytest plugin whose `fabric_devnet` fixture starts a local development network with fabric-fl's chaincode.

pytest finds this plugin automatically, and a test starts a network in one line.

::

    def test_my_chaincode(fabric_devnet):
        network = fabric_devnet(chaincode="assets", command=["python", "assets.py"])
        with network.gateway("org1") as gateway:
            gateway.network("fl").contract("assets").submit("Create", "a1")

Tests that name no chaincode get fabric-fl's contract.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import pytest

from hlf.pytest_plugin import shared_networks, sigterm_interrupts

if TYPE_CHECKING:
    from fabric_fl.testing import Network

__all__ = ["fabric_devnet", "sigterm_interrupts"]


@pytest.fixture(scope="session")
def fabric_devnet() -> Iterator[Callable[..., Network]]:
    """Yield a function that starts a `fabric_fl.testing.Network`.

    Calls with equal arguments share one network. All networks stop at the end of the session.
    """
    from fabric_fl.testing import Network  # Imported late, because every pytest run loads this plugin.

    with shared_networks(Network) as start:
        yield start
