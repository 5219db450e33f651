"""Paths in `.network/fabric`, the part of a network's directory that holds Fabric's own files."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.directory import Home


@dataclass(frozen=True)
class FabricLayout:
    """The paths of Fabric's configuration, certificates and data inside a network's directory."""

    root: Path

    @classmethod
    def of(cls, home: Home) -> FabricLayout:
        """Return the paths of Fabric's files inside a network's directory."""
        return cls(home.root / "fabric")

    @classmethod
    def relative(cls) -> FabricLayout:
        """Return the layout relative to the network's directory, as supervisord cannot parse all absolute paths."""
        return cls(Path("fabric"))

    @property
    def ports(self) -> Path:
        """Path of ports.json, which stores the automatically chosen ports that consortium.yaml does not name."""
        return self.root / "ports.json"

    @property
    def placements(self) -> Path:
        """Path of the file that says where nodes listen, if that differs from their published addresses."""
        return self.root / "placements.json"

    @property
    def known_orderers(self) -> Path:
        """Path of the list of all addresses that the channel's orderers have ever had, as far as this site knows."""
        return self.root / "orderers.json"

    @property
    def proxy(self) -> Path:
        """Path of the file with the proxy settings of the nodes and of Fabric's tools."""
        return self.root / "proxy.json"

    @property
    def contracts(self) -> Path:
        """Path of the folder with the copies of the contract's rules."""
        return self.root / "contract"

    @property
    def builder(self) -> Path:
        """Path of the external chaincode builder that every peer uses."""
        return self.root / "ccaas_builder"

    @property
    def genesis(self) -> Path:
        """Path of the channel's genesis block."""
        return self.root / "genesis.block"

    @property
    def configtx(self) -> Path:
        """The directory of configtx.yaml."""
        return self.root / "configtx"

    def package(self, name: str) -> Path:
        """Return the path of a chaincode's package file."""
        return self.root / f"{name}.tgz"

    def node(self, name: str) -> Path:
        """Return the directory of a CA, peer or orderer: its configuration, identity and data."""
        return self.root / name

    def chain(self, orderer: str, channel: str) -> Path:
        """Return the folder with an orderer's blocks, which exists once it has joined the channel."""
        return self.node(orderer) / "data" / "chains" / channel

    def rejoin_mark(self, orderer: str) -> Path:
        """Return the path of the file that keeps an orderer without data out of the channel until it may rejoin."""
        return self.node(orderer) / "rejoin"

    def ca_certificate(self, authority: str) -> Path:
        """Return the path of a CA's root certificate, which the CA creates at its first start."""
        return self.node(authority) / "ca-cert.pem"

    def secret(self, authority: str, enrollment_id: str) -> Path:
        """Return the path of an identity's enrolment secret."""
        return self.node(authority) / "secrets" / enrollment_id

    def msp(self, organisation: str) -> Path:
        """Return the path of an organisation's public MSP directory, which holds no key."""
        return self.root / "organisations" / organisation / "msp"

    def orderer_admin(self, organisation: str) -> Path:
        """Return the folder with the TLS certificate and key that osnadmin uses for an organisation's orderers."""
        return self.root / "orderer-admin" / organisation

    def chaincode(self, organisation: str) -> Path:
        """Return the folder with an organisation's chaincode TLS files and its peers' connection files."""
        return self.root / "chaincode" / organisation
