"""Bring the channel's configuration into line with nodes that have moved to another host or port."""

from __future__ import annotations

from collections.abc import Callable

from fabric_fl.network.directory import Home
from fabric_fl.network.fabric import configupdate
from fabric_fl.network.fabric.channel import submit_config_update
from fabric_fl.network.fabric.tools import Tools
from fabric_fl.network.fabric.topology import Topology
from hlf.gateway.peer import channel_config
from hlf.profile import ConnectionProfile


def announce_moves(tools: Tools, home: Home, own: Topology, topology: Topology, notify: Callable[[str], None]) -> None:
    """Give the channel the new address of each local anchor peer that has moved, and report moved orderers.

    A node's `former` lists its earlier addresses. An organisation can change its anchor peer with its own signature. An
    orderer's move needs a majority's, so `notify` only receives the command that prepares it.

    Raises:
        NotReadyError: No orderer accepted an update in time.
    """
    for peer in (peer for peer in own.peers if peer.former):
        config = channel_config(ConnectionProfile.load(home.organisation(peer.organisation)))
        anchors = config.anchor_peers.get(peer.msp_id, ())
        if any((former.host, former.port) in anchors for former in peer.former):
            after = configupdate.with_change(
                config.config, configupdate.move_anchor(peer.msp_id, peer.former, peer.address)
            )
            submit_config_update(
                tools,
                home,
                peer,
                topology,
                config.channel_id,
                configupdate.update(config.channel_id, config.config, after),
            )
            notify(f"The channel now lists {peer.name} at {peer.address}.")
    for orderer in (orderer for orderer in own.orderers if orderer.former and own.peers):
        config = channel_config(ConnectionProfile.load(home.organisation(own.peers[0].organisation)))
        if str(orderer.address) not in config.orderer_addresses:
            command = home.command("channel", "move-orderer", orderer.name, "move.tx")
            notify(f"The other orderers reach {orderer.name} once a majority has signed its new address: {command}")
