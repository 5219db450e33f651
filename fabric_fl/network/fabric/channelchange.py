"""Create unsigned channel configuration updates, which administrators sign with Fabric's `peer` program."""

from __future__ import annotations

import tempfile
from pathlib import Path

from fabric_protos.common import configtx_pb2

from fabric_fl.network.errors import NetworkError
from fabric_fl.network.fabric import bootstrap_bundle, configupdate, listed_policies
from fabric_fl.network.fabric.channel import admin_environment
from fabric_fl.network.fabric.configupdate import config_of, update
from fabric_fl.network.fabric.enrolment import Enrolment, authority_of, enrol_all
from fabric_fl.network.fabric.genesis import make_genesis
from fabric_fl.network.fabric.open_network import open_network
from fabric_fl.network.fabric.topology import Orderer
from hlf.ca import CAClient


class ChannelChange:
    """Creates configuration updates on a member's machine.

    Args:
        home: The network's directory.

    Raises:
        NoNetworkError: There is no network in `home`.
        EngineError: The network does not run on Fabric, or Fabric's programs are not found.
    """

    def __init__(self, home: str | Path = ".network") -> None:
        network = open_network(home, "peer", "configtxgen")
        self._home, self._plan, self._tools = network.home, network.plan, network.tools
        self._layout, self._topology = network.layout, network.topology

    def revoke(self, organisation: str, enrollment_id: str) -> bytes:
        """Revoke an identity at its organisation's CA, and propose the CA's new certificate revocation list (CRL).

        A revocation that was interrupted is completed when it is repeated.

        Raises:
            CAError: The CA refused.
            NetworkError: The organisation is not one of this machine's.
        """
        if organisation not in [organisation.name for organisation in self._plan.organisations]:
            raise NetworkError(
                f"{organisation} is not run here", remedy="Only its own administrator can revoke its certificates."
            )
        authority = self._topology.authority(organisation)
        described = authority_of(authority, self._layout)
        assert described.registrar is not None
        client = CAClient(described, authority.msp_id, timeout=30)
        registrar = client.enroll(*described.registrar)
        revoked = client.revoke(registrar, enrollment_id, crl=True)
        # after an interrupted call there is nothing left to revoke, and the CA returns no CRL
        crl = revoked.crl or client.generate_crl(registrar)
        return self._build_config_update(configupdate.revoke(authority.msp_id, crl))

    def admit(self, organisation: str) -> bytes:
        """Return an unsigned channel update that adds an organisation whose certificates have been imported.

        Raises:
            NetworkError: Its certificates have not been imported yet.
        """
        if organisation in bootstrap_bundle.missing_organisations(self._topology, self._layout):
            raise NetworkError(
                f"the file that {organisation} shares has not been imported yet",
                remedy="`fabric-fl network import FILE` takes it.",
            )
        with tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder:
            path = Path(folder) / "described.block"
            make_genesis(self._tools, self._plan.consortium, self._topology, self._layout, path)
            described = config_of(path.read_bytes())
        return self._change_members(configupdate.admit(self._msp_id(organisation), described))

    def dismiss(self, organisation: str) -> bytes:
        """Return an unsigned channel update that removes an organisation from the channel."""
        return self._change_members(configupdate.dismiss(self._msp_id(organisation)))

    def relist(self) -> bytes:
        """Return an unsigned channel update that lets the policies which list the members name the present ones.

        Raises:
            NetworkError: No list is stale.
        """
        return self._build_config_update(listed_policies.relist)

    def renew_orderer(self, name: str) -> bytes:
        """Issue an orderer a new TLS certificate as `tls.new`, and return the unsigned channel update that adopts it.

        Raises:
            CAError: The CA refused.
            NetworkError: There is no such orderer here.
        """
        orderer = self._own_orderer(name)
        fresh = self._layout.node(name) / "tls.new"
        wanted = Enrolment(name, "orderer", tls=fresh, hosts=orderer.hosts)
        enrol_all(self._topology.authority(orderer.organisation), [wanted], self._layout)
        certificate = (fresh / "server.crt").read_bytes()
        return self._build_config_update(
            configupdate.renew_orderer(orderer.address.host, orderer.address.port, certificate)
        )

    def move_orderer(self, name: str) -> bytes:
        """Return the unsigned channel update that adopts the address which consortium.yaml now gives an orderer.

        Raises:
            NetworkError: There is no such orderer here, or it has not moved.
        """
        orderer = self._own_orderer(name)
        if not orderer.former:
            raise NetworkError(
                f"{name} has not moved from {orderer.address}",
                remedy=f"Change its address in network/consortium.yaml, and run {self._home.command('network', 'up')}.",
            )
        certificate = (self._layout.node(name) / "tls" / "server.crt").read_bytes()
        return self._build_config_update(
            configupdate.move_orderer(orderer.msp_id, orderer.former, orderer.address, certificate)
        )

    def _own_orderer(self, name: str) -> Orderer:
        known = {orderer.name: orderer for orderer in self._topology.orderers}
        orderer = known.get(name)
        if orderer is None or (self._plan.here and orderer.organisation not in self._plan.here):
            raise NetworkError(f"the orderer {name} is not run here: known are {', '.join(known)}")
        return orderer

    def _change_members(self, change: configupdate.Change) -> bytes:
        return self._build_config_update(configupdate.keeping_guests_out(change, self._plan.consortium.endorsement))

    def _build_config_update(self, change: configupdate.Change) -> bytes:
        before = self._fetch_channel_config()
        return update(self._plan.consortium.channel, before, configupdate.with_change(before, change))

    def _fetch_channel_config(self) -> configtx_pb2.Config:
        peer = self._topology.peers_of(self._plan.organisations[0].name)[0]
        with tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder:
            path = Path(folder) / "config.block"
            self._tools.run(
                "peer",
                *("channel", "fetch", "config", path, "-c", self._plan.consortium.channel),
                environment=admin_environment(self._home, peer),
            )
            return config_of(path.read_bytes())

    def _msp_id(self, organisation: str) -> str:
        for authority in self._topology.authorities:
            if authority.organisation == organisation:
                return authority.msp_id
        for guest in self._plan.consortium.guests:
            if guest.name == organisation:
                return guest.msp_id
        raise NetworkError(f"{organisation} is not in consortium.yaml")
