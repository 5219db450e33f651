"""Fabric's chaincode lifecycle: install, approve and commit a chaincode with the `peer` program.

Each step first queries the current state, so deployment is idempotent and can be resumed. The sequence number is raised
if an organisation has approved a different package, or if its peers have lost their approval. It cannot approve the
same sequence again, because Fabric compares with the lost record.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.channel import admin_environment, orderer_arguments
from fabric_fl.network.fabric.layout import Layout
from fabric_fl.network.fabric.package import VERSION, Package
from fabric_fl.network.fabric.tools import ToolError, Tools, retry_until
from fabric_fl.network.fabric.topology import Peer, Topology

# Prefix of every error from the lifecycle chaincode itself, as opposed to errors of the connection.
_REFUSED = "failed to invoke backing implementation"


@dataclass(frozen=True)
class Deployment:
    """Deploy chaincodes on a channel on behalf of all its organisations.

    Attributes:
        tools: Fabric's programs.
        channel: The channel's name.
        topology: The network's nodes.
        home: The network's directory.
        deadline: Time by `time.monotonic` at which to give up.
        startup_error: Returns a message about a program that cannot start, or "" if there is none.
        own: Nodes of the organisations to act for; None for all organisations.
    """

    tools: Tools
    channel: str
    topology: Topology
    home: Home
    deadline: float
    startup_error: Callable[[], str]
    own: Topology | None = None

    def deploy(self, package: Package, policy: str | None = None) -> int:
        """Install, approve and commit a package, and return the sequence number of its definition.

        Args:
            package: What to deploy.
            policy: Endorsement policy in Fabric's syntax; None for the channel's default.

        Raises:
            NotReadyError: Some step did not succeed in time.
        """
        own = self.own or self.topology
        first_peers = _first_peers(own)
        path = Layout.of(self.home).package(package.name)
        path.write_bytes(package.content)
        with ThreadPoolExecutor(len(first_peers)) as pool:
            list(pool.map(lambda peer: self._install(peer, package, path), own.peers))
            committed = self._committed_sequence(first_peers[0], package.name)
            approved = list(
                pool.map(lambda peer: self._approved_package_id(peer, package.name, committed), first_peers)
            )
            upgrade = (
                committed == 0
                or any(approval not in (None, package.id) for approval in approved)
                or self._is_approval_lost(first_peers, approved, package.name, committed)
                or self._is_upgrade_under_way(
                    first_peers[0], self._definition_arguments(package.name, committed + 1, policy)
                )
            )
            sequence = committed + 1 if upgrade else committed
            lacking = [
                peer for peer, approval in zip(first_peers, approved, strict=True) if upgrade or approval != package.id
            ]
            list(pool.map(lambda peer: self._approve(peer, package, sequence, policy), lacking))
        if upgrade:
            self._commit(first_peers[0], package.name, sequence, policy)
        return sequence

    def _install(self, peer: Peer, package: Package, path: Path) -> None:
        """Install a chaincode package on a peer unless it is there already, retrying until the deadline."""

        def install() -> str:
            if package.id in self._installed_package_ids(peer):
                return package.id
            return self._run_peer_as_admin(peer, "lifecycle", "chaincode", "install", path)

        retry_until(install, self.deadline, self.startup_error)

    def _installed_package_ids(self, peer: Peer) -> set[str]:
        """Return the IDs of the chaincode packages that are installed on a peer."""
        answer = json.loads(self._run_peer_as_admin(peer, "lifecycle", "chaincode", "queryinstalled", "-O", "json"))
        return {chaincode["package_id"] for chaincode in answer.get("installed_chaincodes", ())}

    def _committed_sequence(self, peer: Peer, name: str) -> int:
        """Return the sequence number of a chaincode's committed definition; 0 if there is none."""
        query = ("lifecycle", "chaincode", "querycommitted", "-C", self.channel, "-O", "json")
        answer = json.loads(
            retry_until(lambda: self._run_peer_as_admin(peer, *query), self.deadline, self.startup_error)
        )
        sequences = {
            chaincode["name"]: chaincode.get("sequence", 0) for chaincode in answer.get("chaincode_definitions", ())
        }
        return int(sequences.get(name, 0))

    def _approved_package_id(self, peer: Peer, name: str, sequence: int) -> str | None:
        """Return the chaincode package ID that a peer's organisation approved for a sequence number, or None."""
        query = ("lifecycle", "chaincode", "queryapproved", "-C", self.channel, "-n", name)

        def ask(requested: Peer) -> str:
            try:
                return self._run_peer_as_admin(requested, *query, "--sequence", str(sequence), "-O", "json")
            except ToolError as error:
                if _REFUSED in error.output:
                    return ""
                raise

        for each in self.topology.peers_of(peer.organisation) if sequence else ():
            if answer := retry_until(partial(ask, each), self.deadline, self.startup_error):
                return package_of(json.loads(answer))
        return None

    def _is_approval_lost(
        self, firsts: Sequence[Peer], approved: Sequence[str | None], name: str, sequence: int
    ) -> bool:
        """Return whether the channel records a chaincode approval that its organisation's peers no longer have."""
        unknown = {peer.msp_id for peer, approval in zip(firsts, approved, strict=True) if approval is None}
        if not unknown or not sequence:
            return False
        query = ("lifecycle", "chaincode", "querycommitted", "-C", self.channel, "-n", name, "-O", "json")
        answer = json.loads(
            retry_until(lambda: self._run_peer_as_admin(firsts[0], *query), self.deadline, self.startup_error)
        )
        return any(answer["approvals"].get(msp_id) for msp_id in unknown)

    def _is_upgrade_under_way(self, peer: Peer, definition: Sequence[str | Path]) -> bool:
        """Return whether a chaincode upgrade has begun: some organisation has approved `definition`, or committed it.

        This matters only for a network that spans several machines. On a single machine, the result is always False.
        """

        def ask() -> str:
            try:
                return "yes" if any(self._approvals(peer, definition).values()) else "no"
            except ToolError as error:
                if _REFUSED in error.output:  # it was committed in this moment
                    return "yes"
                raise

        return self.own is not None and retry_until(ask, self.deadline, self.startup_error) == "yes"

    def _approvals(self, peer: Peer, definition: Sequence[str | Path]) -> dict[str, bool]:
        """Return, by MSP ID, whether each organisation has approved a chaincode definition yet to be committed."""
        query = ("lifecycle", "chaincode", "checkcommitreadiness", *definition, "-O", "json")
        approvals: dict[str, bool] = json.loads(self._run_peer_as_admin(peer, *query))["approvals"]
        return approvals

    def _approve(self, peer: Peer, package: Package, sequence: int, policy: str | None) -> None:
        """Approve a chaincode definition for a peer's organisation, retrying until the deadline."""

        def approve() -> str:
            try:
                return self._run_peer_as_admin(
                    peer,
                    *("lifecycle", "chaincode", "approveformyorg", "--package-id", package.id),
                    *self._definition_arguments(package.name, sequence, policy),
                    *self._orderer_arguments(peer),
                )
            except ToolError:
                if (
                    self._approved_package_id(peer, package.name, sequence) == package.id
                ):  # by an attempt that was interrupted
                    return ""
                raise

        retry_until(approve, self.deadline, self.startup_error)

    def _commit(self, peer: Peer, name: str, sequence: int, policy: str | None) -> None:
        """Commit a chaincode definition to the channel unless it is there already, retrying until the deadline."""
        definition = self._definition_arguments(name, sequence, policy)

        def commit() -> str:
            if self._committed_sequence(peer, name) >= sequence:
                return ""
            endorsers: list[str | Path] = []
            for organisation in self._approving_peers(peer, definition):
                endorsers += [
                    "--peerAddresses",
                    str(organisation.address),
                    "--tlsRootCertFiles",
                    self._root_certificate_path(organisation.organisation),
                ]
            return self._run_peer_as_admin(
                peer, "lifecycle", "chaincode", "commit", *definition, *self._orderer_arguments(peer), *endorsers
            )

        retry_until(commit, self.deadline, self.startup_error)

    def _approving_peers(self, peer: Peer, definition: Sequence[str | Path]) -> list[Peer]:
        """Return one peer of each organisation that approved a chaincode definition; only they endorse its commit.

        Raises:
            ToolError: Fewer than the majority that the channel's policy requires have approved.
        """
        firsts = _first_peers(self.topology)
        if self.own is None:  # all have approved just now
            return firsts
        approvals = self._approvals(peer, definition)
        lacking = [peer.organisation for peer in firsts if not approvals.get(peer.msp_id)]
        if 2 * len(lacking) >= len(firsts):
            theirs = ", ".join(f"`fabric-fl network up --org {organisation}`" for organisation in lacking)
            raise ToolError(
                f"the chaincode's definition waits for the approval of {', '.join(lacking)}",
                "",
                remedy=f"They run {theirs} on their machines; then `up` continues here.",
            )
        return [peer for peer in firsts if approvals.get(peer.msp_id)]

    def _definition_arguments(self, name: str, sequence: int, policy: str | None) -> list[str | Path]:
        """Return the `peer` arguments that specify a chaincode definition: channel, name, sequence and policy."""
        arguments: list[str | Path] = ["-C", self.channel, "-n", name, "-v", VERSION, "--sequence", str(sequence)]
        return arguments + (["--signature-policy", policy] if policy else [])

    def _orderer_arguments(self, peer: Peer) -> list[str | Path]:
        """Return the `peer` arguments that select an orderer, preferring one of the peer's own organisation."""
        orderer = next(iter(self.topology.orderers_of(peer.organisation)), self.topology.orderers[0])
        return orderer_arguments(orderer, self.topology, Layout.of(self.home))

    def _root_certificate_path(self, organisation: str) -> Path:
        """Return the path of the root certificate of an organisation's CA."""
        return Layout.of(self.home).ca_certificate(self.topology.authority(organisation).name)

    def _run_peer_as_admin(self, peer: Peer, *arguments: str | Path) -> str:
        """Run Fabric's `peer` program as the administrator of a peer's organisation, and return its output."""
        return self.tools.run("peer", *arguments, environment=admin_environment(self.home, peer))


def _first_peers(part: Topology) -> list[Peer]:
    """Return the first peer of each organisation that has any."""
    return [
        part.peers_of(authority.organisation)[0]
        for authority in part.authorities
        if part.peers_of(authority.organisation)
    ]


def package_of(approved: dict[str, Any]) -> str | None:
    """Return the chaincode package ID from the output of `queryapproved`; None if no package was approved."""
    kind = approved.get("source", {}).get("Type", {})
    package_id: str | None = kind.get("LocalPackage", {}).get("package_id")
    return package_id
