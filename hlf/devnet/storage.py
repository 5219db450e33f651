"""The folder in which devnet keeps its state: keys, CA registries, chaincode packages, ports and the ledger.

Keep or delete it as a whole: the ledger is usable only with its keys.
"""

from __future__ import annotations

import secrets
import tempfile
from collections.abc import Mapping
from pathlib import Path

from hlf.devnet.ca.registry import Registry
from hlf.devnet.identity import Organization
from hlf.osutil.atomic_write import READABLE, read_or_create_secret
from hlf.osutil.json_files import json_object, read_json, write_json
from hlf.osutil.portability import set_mode

_PORTS = "ports.json"


class Storage:
    """Devnet's state in `folder`. With None, keys are in a temporary folder and the databases are in memory."""

    def __init__(self, folder: Path | None) -> None:
        self._persistent = folder is not None
        self._temporary = tempfile.TemporaryDirectory(prefix="fabric-devnet-") if folder is None else None
        self.folder = Path(self._temporary.name) if self._temporary is not None else folder or Path()
        self.folder.mkdir(parents=True, exist_ok=True)
        set_mode(self.folder, 0o700)
        file = self.folder / _PORTS
        self.ports: dict[str, int] = read_json(file, json_object, missing={})

    @property
    def ledger(self) -> Path | None:
        """The path of the folder in which devnet stores the channel's ledger, or None if it is kept in memory."""
        return self.folder / "ledger" if self._persistent else None

    def organization(self, name: str, msp_id: str, role: str, client_attributes: Mapping[str, str]) -> Organization:
        """Load an organisation's keys and certificates from devnet's state folder, generating them on first use."""
        folder = self._organization_folder(name)
        try:
            return Organization.load(folder)
        except FileNotFoundError:
            organization = Organization.create(name, msp_id, node_role=role, client_attributes=client_attributes)
            organization.save(folder)
            return organization

    def tls_files(self, name: str) -> tuple[Path, Path]:
        """Return the paths of the TLS certificate and private key that an organisation's servers use."""
        folder = self._organization_folder(name) / "tls"
        return folder / "server.crt", folder / "server.key"

    def registry(self, name: str) -> Registry:
        """Open and return the database in which an organisation's CA records identities and certificates."""
        return Registry(self._organization_folder(name) / "registry.sqlite3" if self._persistent else ":memory:")

    def registrar_secret(self, name: str) -> str:
        """Return the enrolment secret of the registrar of an organisation's CA, drawing it on first use."""
        file = self._organization_folder(name) / "registrar.secret"
        return read_or_create_secret(file, lambda: secrets.token_hex(16).encode()).decode()

    def packages(self, name: str) -> Path | None:
        """Return the folder of an organisation's installed chaincode packages, or None if they are kept in memory."""
        return self._organization_folder(name) / "chaincodes" if self._persistent else None

    def save_ports(self, ports: Mapping[str, int]) -> None:
        """Save the chosen ports, so that devnet uses the same ones after a restart."""
        self.ports = dict(ports)
        write_json(self.folder / _PORTS, self.ports, mode=READABLE, indent=2)

    def close(self) -> None:
        """Delete devnet's state folder if it is a temporary one."""
        if self._temporary is not None:
            self._temporary.cleanup()

    def _organization_folder(self, name: str) -> Path:
        """Return the path of the folder that holds an organisation's keys, CA database and chaincode packages."""
        return self.folder / "organizations" / name
