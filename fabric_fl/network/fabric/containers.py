"""Define a Docker container for each program of a network. Each mounts only the directories that it needs."""

from __future__ import annotations

import hashlib
import importlib.metadata
import importlib.util
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from fabric_fl.network.chaincode import ContractProcess
from fabric_fl.network.consortium import Address, Consortium, Versions
from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import Orderer, Peer, Topology
from fabric_fl.network.program import Container, Program, Recipe
from fabric_fl.network.store.served import ServedStore
from fabric_fl.network.store.store_profile import blobs_folder, store_profile
from fl_chaincode.release import rules_digest

CHAINCODE_IMAGE = "fabric-fl-chaincode"
_STORE_PACKAGES = ("fabric_fl", "hlf", "chaincode/fl_chaincode", "device/fl_device")
_DIGITS = 16  # hex digits of the source's digest in an image's tag


def with_containers(
    programs: Sequence[Program],
    topology: Topology,
    consortium: Consortium,
    contracts: Sequence[ContractProcess],
    stores: Sequence[ServedStore],
    home: Home,
) -> list[Program]:
    """Return the network's programs, each with the definition of the Docker container in which it runs."""
    versions = consortium.fabric or Versions()
    authorities = {authority.name for authority in topology.authorities}
    nodes: dict[str, Peer | Orderer] = {orderer.name: orderer for orderer in topology.orderers}
    nodes |= {peer.name: peer for peer in topology.peers}
    chaincodes = {contract.name: contract for contract in contracts}

    def container(program: Program) -> Container:
        if program.name in authorities:
            return _ca_container(program, versions)
        if program.name in nodes:
            return _peer_or_orderer_container(program, nodes[program.name], versions)
        if program.name in chaincodes:
            return _chaincode_container(program, chaincodes[program.name])
        return _store_container(program, next(store for store in stores if store.name == program.name), home)

    return [replace(program, container=container(program)) for program in programs]


def chaincode_image(digest: str | None = None) -> str:
    """Return the name of the contract's Docker image, tagged with the digest of its rules; by default the installed."""
    return f"{CHAINCODE_IMAGE}:{(digest or rules_digest())[:_DIGITS]}"


def _ca_container(program: Program, versions: Versions) -> Container:
    return Container(
        image=f"hyperledger/fabric-ca:{versions.ca}",
        command=_container_command(program),
        reads=(),
        writes=(str(FabricLayout.relative().node(program.name)),),
        alive=_health_check_command(program),
    )


def _peer_or_orderer_container(program: Program, node: Peer | Orderer, versions: Versions) -> Container:
    """Return the definition of the Docker container in which a Fabric peer or orderer runs."""
    layout = FabricLayout.relative()
    directory = layout.node(node.name)
    reads, writes = [directory], [directory / "data"]
    if isinstance(node, Peer):
        reads += [layout.builder, layout.chaincode(node.organisation) / "connections"]
        writes += [directory / "snapshots"]
    kind = "peer" if isinstance(node, Peer) else "orderer"
    return Container(
        image=f"hyperledger/fabric-{kind}:{versions.version}",
        command=_container_command(program),
        reads=tuple(map(str, reads)),
        writes=tuple(map(str, writes)),
        alive=_health_check_command(program, 400),  # Bash has no TLS, so the node's rejection shows that it answers.
    )


def _chaincode_container(program: Program, contract: ContractProcess) -> Container:
    digest = contract.rules.package.source
    dockerfile = _dockerfile("fl_chaincode", "Dockerfile") if digest == rules_digest() else None
    # The tag has only the rules' digest, so that a later release still finds this image until the upgrade.
    libraries = _digest(dockerfile.parent, [dockerfile, dockerfile.with_name("requirements.txt")]) if dockerfile else ""
    return Container(
        image=chaincode_image(digest),
        command=(),
        reads=(str(FabricLayout.relative().chaincode(contract.organisation) / "server"),),
        writes=(),
        alive=_port_check_command(program, "/opt/chaincode/bin/python"),
        build=dockerfile,
        recipe=Recipe("chaincode/Dockerfile", libraries=libraries),
    )


def _store_container(program: Program, store: ServedStore, home: Home) -> Container:
    """Return the store's container. Other companies connect to it, so it gets only its TLS key and the client's."""
    layout, version = FabricLayout.relative(), importlib.metadata.version("fabric-fl")
    command = list(program.command[program.command.index("store") :])
    command[command.index("--profile") + 1] = str(store_profile(layout, store))
    dockerfile = _dockerfile("fabric_fl", "deploy/Dockerfile")
    # In a checkout, the source changes although the version does not.
    tag = version if dockerfile is None else f"{version}-{_source_digest(dockerfile)[:_DIGITS]}"
    return Container(
        image=f"fabric-fl-store:{tag}",
        command=tuple(command),
        reads=(f"{store.organisation.name}/msp", str(layout.node(store.name))),
        writes=(str(blobs_folder(home, store)),),
        alive=_port_check_command(program, "/opt/fabric-fl/bin/python"),
        build=dockerfile,
        recipe=Recipe("deploy/Dockerfile", {"EXTRAS": ""}, substitute=f"fabric-fl:{version}"),
    )


def _source_digest(dockerfile: Path) -> str:
    """Return the SHA-256 of the store's Dockerfile, and of the code and the list of libraries in its checkout."""
    checkout = dockerfile.parents[1]
    code = [file for package in _STORE_PACKAGES for file in sorted((checkout / package).rglob("*.py"))]
    return _digest(checkout, [dockerfile, checkout / "uv.lock", *code])


def _digest(folder: Path, files: Sequence[Path]) -> str:
    """Return the SHA-256 of files, with their paths within a folder."""
    digest = hashlib.sha256()
    for file in files:
        content = file.read_bytes()
        digest.update(f"{file.relative_to(folder)} {len(content)}\n".encode() + content)
    return digest.hexdigest()


def _port_check_command(program: Program, python: str) -> tuple[str, ...]:
    (address,) = program.listens.values()
    return (python, "-c", f"import socket; socket.create_connection(({address.host!r}, {address.port}), 3).close()")


def _dockerfile(package: str, name: str) -> Path | None:
    spec = importlib.util.find_spec(package)
    assert spec is not None
    assert spec.origin is not None
    dockerfile = Path(spec.origin).parents[1] / name
    return dockerfile if dockerfile.exists() else None


def _container_command(program: Program) -> tuple[str, ...]:
    """Return a program's command for use inside its container, without the executable's directory."""
    return (Path(program.command[0]).name, *program.command[1:])


def _health_check_command(program: Program, status: int = 200) -> tuple[str, ...]:
    """Return a bash command that expects a status from a node's /healthz; the official images lack curl and wget."""
    at: Address = program.listens[f"{program.name} operations"]
    ask = f"exec 3<>/dev/tcp/{at.host}/{at.port} && printf 'GET /healthz HTTP/1.0\\r\\n\\r\\n' >&3"
    # Docker kills a check that takes too long. Without `exec`, its grep would remain, because nodes reap no children.
    return ("bash", "-c", f"{ask} && exec grep -q ' {status} ' <&3")
