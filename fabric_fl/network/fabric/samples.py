"""Deploy the contract on the test network of fabric-samples, and write a folder for each of its organisations."""

from __future__ import annotations

import json
import os
import secrets
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.engine import GET_FABRIC, find_program
from fabric_fl.network.errors import EngineError, NetworkChangedError, NoNetworkError
from fabric_fl.network.fabric import contract_tls
from fabric_fl.network.fabric.enrolment import ALL_ROLES
from fabric_fl.network.fabric.package import Package, package, refuse_downgrade
from fabric_fl.network.fabric.tools import ToolError, Tools
from fl_chaincode.release import rules_digest, version_of
from hlf import clientfiles
from hlf.ca import CAClient
from hlf.identity import SigningIdentity
from hlf.mspdir import write_msp_dir, write_private
from hlf.profile import ConnectionProfile

_CHAINCODE = "fl"
_ORDERER = "localhost:7050"  # The test network's connection profiles name no orderer.
_ORDERER_ROOT = "organizations/ordererOrganizations/example.com/tlsca/tlsca.example.com-cert.pem"
_START = "Run `./network.sh up createChannel -ca` in fabric-samples/test-network, and pass that folder."


@dataclass(frozen=True)
class _Organisation:
    """An organisation of fabric-samples' test network, with the fabric-fl profile folder that is created for it."""

    profile: ConnectionProfile
    folder: Path

    @property
    def root(self) -> bytes:
        """The root certificate of the organisation's CA in PEM; that CA also issues its TLS certificates."""
        return self.profile.peer.tls_ca_certs or b""

    @property
    def member(self) -> clientfiles.Member:
        """The organisation's name, MSP ID, peer and CA, as needed to write its connection files."""
        peer, authority = self.profile.peer, self.profile.authority
        return clientfiles.Member(
            self.folder.name,
            self.profile.msp_id,
            (clientfiles.Server(peer.name, peer.address, self.root, peer.server_name),),
            clientfiles.Authority(authority.ca_name, authority.url.removeprefix("https://"), self.root),
        )


def attach(
    network: Path, out: Path, *, host: str, port: int, channel: str, notify: Callable[[str], None] = lambda _: None
) -> list[Path]:
    """Deploy the chaincode on a fabric-samples test network, and return a new profile folder for each organisation.

    The file `contract.env` in each folder has the environment variables for starting that organisation's chaincode
    server. Calling this again keeps the enrolled identities, and upgrades the chaincode.

    Args:
        network: The folder `test-network` of fabric-samples.
        out: The folder in which to create the organisations' profile folders.
        host: The name or address at which the peers reach this machine.
        port: The port of the first organisation's chaincode server. The other servers use the following ports.
        channel: The channel's name.
        notify: Receives progress messages.

    Raises:
        NoNetworkError: The test network was not started with certificate authorities.
        NetworkChangedError: `out` has the folders of an earlier test network.
        EngineError: Fabric's `peer` program is missing, or one of its commands failed.
        UpgradeError: The channel runs the contract of a later release.
        CAUnavailable: A certificate authority does not answer.
    """
    organisations = _read_test_network_organisations(network, out.absolute())
    samples_bin = network.resolve().parent / "bin"
    peer = find_program("peer", {"FABRIC_BIN": str(samples_bin)}) or find_program("peer", os.environ)
    if peer is None:
        raise EngineError(f"peer not found in {samples_bin}, on PATH or in FABRIC_BIN", remedy=f"{GET_FABRIC}.")
    orderer = clientfiles.Server("orderer.example.com", _ORDERER, (network / _ORDERER_ROOT).read_bytes())
    members = [organisation.member for organisation in organisations]
    for organisation in organisations:
        _enrol(organisation)
        clientfiles.write_client_files(organisation.folder, organisation.member, members, [orderer], channel)
        clientfiles.extend_path(organisation.folder, [str(peer.parent)])
        _write_settings(organisation, organisations, channel)
    lifecycle = _Lifecycle(Tools({"peer": peer}), orderer, channel)
    definition = lifecycle.next_definition(organisations[0])
    for number, organisation in enumerate(organisations):
        notify(f"{organisation.profile.msp_id} installs and approves the contract.")
        contract = _prepare_process(organisation, host, port + number, [member.msp_id for member in members])
        lifecycle.approve(organisation, contract, definition)
    lifecycle.commit(organisations, definition)
    return [organisation.folder for organisation in organisations]


def _read_test_network_organisations(network: Path, out: Path) -> list[_Organisation]:
    """Return the organisations of a fabric-samples test network, each with its future profile folder under `out`.

    Raises:
        NoNetworkError: The test network has not been started, or was started without Fabric CAs.
    """
    profiles = sorted(network.glob("organizations/peerOrganizations/*/connection-*.json"))
    if not profiles or not (network / _ORDERER_ROOT).is_file():
        raise NoNetworkError(f"{network} is not the folder of a test network that has been started", remedy=_START)
    if not all((profile.parent / "msp" / "signcerts").is_dir() for profile in profiles):
        raise NoNetworkError(
            "the test network was started without -ca, and only a Fabric CA puts roles into certificates",
            remedy=f"Stop it with `./network.sh down`. {_START}",
        )
    return [
        _Organisation(ConnectionProfile.load(profile), out / profile.stem.removeprefix("connection-"))
        for profile in profiles
    ]


def _enrol(organisation: _Organisation) -> None:
    """Create a client identity for a test network's organisation, and save it and the admin identity in its folder.

    The client is enrolled with the organisation's Fabric CA, with every fabric-fl role in its `fl.roles` attribute. An
    existing client identity is kept.
    """
    profile, folder, roots = organisation.profile, organisation.folder, [organisation.root]
    known = folder / "msp" / "cacerts" / "ca.pem"
    if known.exists() and known.read_bytes() != organisation.root:
        raise NetworkChangedError(
            f"{folder} belongs to another network", remedy="Name a new folder with --out, or delete the old one."
        )
    write_msp_dir(folder / "admin" / "msp", ca_certs=roots, tls_ca_certs=roots, signer=profile.admin)
    if not known.exists():
        # network.sh enrols the CA's registrar into the organisation's own MSP folder.
        registrar = SigningIdentity.from_msp_dir(profile.folder / "msp", profile.msp_id)
        authority, name = CAClient(profile.authority, profile.msp_id), f"fl-{secrets.token_hex(4)}"
        client = authority.enroll(name, authority.register(registrar, name, attributes={"fl.roles": ALL_ROLES}))
        write_msp_dir(folder / "msp", ca_certs=roots, tls_ca_certs=roots, signer=client)


def _write_settings(organisation: _Organisation, organisations: Sequence[_Organisation], channel: str) -> None:
    """Create an organisation's blob folder and its participant.json, unless they exist."""
    (organisation.folder / "blobs").mkdir(exist_ok=True)
    if not (organisation.folder / "participant.json").exists():
        stores = {each.profile.msp_id: f"../{each.folder.name}/blobs" for each in organisations if each != organisation}
        clientfiles.write_participant_file(
            organisation.folder, organisation.profile.msp_id, channel, _CHAINCODE, stores
        )


def _prepare_process(organisation: _Organisation, host: str, port: int, members: Sequence[str]) -> Package:
    """Write the TLS files and environment of an organisation's chaincode process; return its chaincode package."""
    tls = organisation.folder / "contract-tls"
    contract = package(_CHAINCODE, rules_digest(), contract_tls.issue(f"{host}:{port}", tls))
    variables = {
        "CHAINCODE_ID": contract.id,
        "CHAINCODE_SERVER_ADDRESS": f"0.0.0.0:{port}",
        "FL_CONSORTIUM": ",".join(members),
        "CHAINCODE_TLS_KEY": str(tls / "server.key"),
        "CHAINCODE_TLS_CERT": str(tls / "server.crt"),
        "CHAINCODE_CLIENT_CA_CERT": str(tls / "ca.crt"),
    }
    lines = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    (organisation.folder / "contract.env").write_text(lines)
    return contract


@dataclass(frozen=True)
class _Lifecycle:
    """Fabric's chaincode lifecycle, carried out by `peer` as each organisation's administrator."""

    tools: Tools
    orderer: clientfiles.Server
    channel: str

    def next_definition(self, organisation: _Organisation) -> list[str]:
        """Return the `peer` arguments that specify the chaincode definition with the next sequence number."""
        answer = json.loads(self._run(organisation, "querycommitted", "-C", self.channel, "-O", "json"))
        committed = {each["name"]: each for each in answer.get("chaincode_definitions", ())}.get(_CHAINCODE, {})
        version, sequence = version_of(rules_digest()), committed.get("sequence", 0) + 1
        refuse_downgrade(committed.get("version", ""), version)
        return ["-C", self.channel, "-n", _CHAINCODE, "-v", version, "--sequence", str(sequence)]

    def approve(self, organisation: _Organisation, contract: Package, definition: Sequence[str]) -> None:
        """Install the contract's package on an organisation's peer, and approve its chaincode definition."""
        file = organisation.folder / "contract-tls" / "fl.tgz"
        write_private(file, contract.content)  # It holds the peer's key.
        self._run(organisation, "install", file)
        self._submit(organisation, "approveformyorg", *definition, "--package-id", contract.id)

    def commit(self, organisations: Sequence[_Organisation], definition: Sequence[str]) -> None:
        """Commit the chaincode definition to the channel, endorsed by every organisation's peer."""
        endorsers: list[str | Path] = []
        for each in organisations:
            endorsers += [
                "--peerAddresses",
                each.profile.peer.address,
                "--tlsRootCertFiles",
                each.folder / "tls/ca.pem",
            ]
        # Commit through the last approver's peer, the only one that is certain to have every approval.
        self._submit(organisations[-1], "commit", *definition, *endorsers)

    def _submit(self, organisation: _Organisation, *arguments: str | Path) -> None:
        """Run a `peer lifecycle chaincode` command that sends a transaction to the orderer."""
        root = organisation.folder / "tls" / "orderer.pem"
        self._run(organisation, *arguments, "-o", self.orderer.address, "--tls", "--cafile", root)

    def _run(self, organisation: _Organisation, *arguments: str | Path) -> str:
        """Run a `peer lifecycle chaincode` command as an organisation's administrator, and return its output."""
        folder = organisation.folder
        variables = dict(clientfiles.peer_variables(folder, organisation.member, self.orderer, self.channel))
        variables["CORE_PEER_MSPCONFIGPATH"] = str(folder / "admin" / "msp")
        try:
            return self.tools.run("peer", "lifecycle", "chaincode", *arguments, environment=variables)
        except ToolError as error:
            remedy = f"Check that the test network runs, with the channel {self.channel}; --channel names another."
            raise ToolError(error.message, error.output, remedy) from error
