"""Found a network between companies: the first one starts alone, and then invites the others."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from pathlib import Path

from fabric_fl.network import lifecycle
from fabric_fl.network.consortium import ORDERER_PORT, Address, Consortium
from fabric_fl.network.directory import Home, shown
from fabric_fl.network.engine import GET_FABRIC, missing_programs
from fabric_fl.network.errors import ConsortiumError, EngineError, NetworkChangedError
from fabric_fl.network.membership.consortium_writer import render_consortium
from fabric_fl.network.membership.joining import connect_as, new_entry, write_consortium
from fabric_fl.network.plan import load_requested


def found(
    name: str,
    host: str,
    *,
    home: str | Path = ".network",
    file: Path = Path("network/consortium.yaml"),
    listen: Mapping[int, Address] | None = None,
    notify: Callable[[str], None] = lambda _: None,
) -> lifecycle.RunningNetwork:
    """Start a Fabric network whose only member is this organisation, and register it. Repeating this changes nothing.

    Args:
        name: The organisation's display name, from which its short name and MSP ID follow.
        host: The host name at which future members reach this machine.
        home: The network's directory.
        file: Path at which to write consortium.yaml.
        listen: For published ports, the address on which that server listens instead.
        notify: Receives progress messages.

    Raises:
        ConsortiumError: The name or the host is not valid.
        EngineError: Fabric's programs are not found.
        InvitationError: `file` describes another network.
        NetworkChangedError: `home` holds another network.
    """
    if not Address(host, ORDERER_PORT).is_valid:
        raise ConsortiumError(
            f"--host {host} is not a host name",
            remedy="Use only letters, digits, hyphens and dots, such as node.example.org.",
        )
    place, entry = Home.at(home), new_entry(name, host, with_orderer=True)
    if place.record.exists():
        known = load_requested(place)
        if [(each.name, each.peers[0].host) for each in known.organisations] != [(entry.name, host)]:
            raise NetworkChangedError(
                f"{shown(place.root)} holds another network",
                remedy="Leave out --host and --name to start that one, or found the new one in a separate folder.",
            )
        consortium = known.consortium
    elif missing := missing_programs(os.environ, place):  # A consortium.yaml from now could block the next attempt.
        raise EngineError(
            f"a network between companies needs Hyperledger Fabric: {', '.join(missing)} not found",
            remedy=f"{GET_FABRIC}. Then repeat this command.",
        )
    else:
        consortium = Consortium((entry,), ())
        write_consortium(file, render_consortium(consortium))
    running = lifecycle.up(consortium, home=home, engine="fabric", here=(entry.name,), listen=listen, tell=notify)
    with connect_as(place, entry.name) as ledger:
        if all(each.msp_id != entry.msp_id for each in ledger.participants()):
            ledger.register(name)
    return running
