"""Write each organisation's client folder for a Fabric network, with its connection profile.

Devnet writes the same folders.
"""

from __future__ import annotations

from collections.abc import Sequence

from fabric_fl.network.consortium import Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.caconfig import REGISTRAR
from fabric_fl.network.fabric.enrolment import secret_of
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import Topology
from hlf.clientfiles import Authority, Member, Server, extend_path, write_client_files


def write_folders(consortium: Consortium, topology: Topology, home: Home, own: Sequence[str]) -> None:
    """Write the connection profile and other client files for each organisation whose name is in the list `own`.

    The files go to `.network/<organisation>`. Each organisation gets the registrar's secret of its own Fabric CA only.
    """
    layout = FabricLayout.of(home)
    names = [organisation.name for organisation in consortium.organisations]
    for name in own:
        members = [_member_connection_details(other, topology, layout, with_secret=other == name) for other in names]
        # List the organisation's own orderers first, because they are the nearest.
        orderers = [
            Server(
                orderer.name,
                str(orderer.local),
                layout.ca_certificate(topology.authority(orderer.organisation).name).read_bytes(),
            )
            for orderer in sorted(topology.orderers, key=lambda each: each.organisation != name)
        ]
        write_client_files(home.organisation(name), members[names.index(name)], members, orderers, consortium.channel)
        extend_path(home.organisation(name), home.program_folders())


def _member_connection_details(
    organisation: str, topology: Topology, layout: FabricLayout, *, with_secret: bool
) -> Member:
    authority = topology.authority(organisation)
    root = layout.ca_certificate(authority.name).read_bytes()
    registrar = (REGISTRAR, secret_of(layout.secret(authority.name, REGISTRAR))) if with_secret else None
    return Member(
        organisation,
        authority.msp_id,
        tuple(Server(peer.name, str(peer.local), root) for peer in topology.peers_of(organisation)),
        Authority(authority.name, str(authority.local), root, registrar),
    )
