"""Fabric's chaincode lifecycle: install, approve and commit a chaincode with the `peer` program.

Each step first queries the current state, so deployment is idempotent and can be resumed. The sequence number is raised
if an organisation has approved a different package, or if its peers have lost their approval. In the latter case,
Fabric rejects a second approval of the same sequence, because the ledger still has the hash of the lost one.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.channel import admin_environment, orderer_arguments
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.package import Package
from fabric_fl.network.fabric.tools import ToolError, Tools, retry_until
from fabric_fl.network.fabric.topology import Peer, Topology

# Prefix of every error from the lifecycle chaincode itself, as opposed to errors of the connection.
_REFUSED = "failed to invoke backing implementation"


class FewApprovalsError(ToolError):
    """Fewer organisations have approved a chaincode definition than its commit needs."""

    code = "FL-NETWORK-APPROVALS"
    remedy = "`fabric-fl network upgrade` says which organisations have yet to approve."


@dataclass(frozen=True)
class Definition:
    """The sequence number and version of a chaincode's committed definition; 0 and "" if there is none."""

    sequence: int = 0
    version: str = ""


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
        first_peers = self._own_first_peers
        self.install(package)
        definition = self.committed(package.name)
        if (committed := definition.sequence) and package.source and definition.version != package.version:
            return committed  # Another machine has just committed another version. Only `propose` replaces it.
        approved = self._approved_package_ids(package, committed)
        upgrade = (
            committed == 0
            or any(approval not in (None, package.id) for approval in approved)
            or self._is_approval_lost(first_peers, approved, package.name, committed)
            or self._is_upgrade_under_way(package, committed + 1, policy)
        )
        sequence = committed + 1 if upgrade else committed
        self._approve_where_missing(package, sequence, policy, [None] * len(approved) if upgrade else approved)
        if upgrade:
            retry_until(partial(self._commit, package, sequence, policy), self.deadline, self.startup_error)
        return sequence

    def propose(self, package: Package, sequence: int, *, wait: bool = False) -> bool:
        """Install and approve a package for the next definition, and commit that if a majority has approved it.

        With `wait`, too few approvals are an error, which is raised at the deadline.

        Returns:
            Whether the definition is committed with this package.

        Raises:
            NotReadyError: Some step did not succeed in time.
        """
        self.install(package)
        self._approve_where_missing(package, sequence, None, self._approved_package_ids(package, sequence))

        def commit() -> str:
            with nullcontext() if wait else suppress(FewApprovalsError):
                self._commit(package, sequence, None)
            return ""

        retry_until(commit, self.deadline, self.startup_error)
        return self.committed(package.name).version == package.version

    def committed(self, name: str) -> Definition:
        """Return a chaincode's committed definition, as the first peer on this machine has it."""
        query = ("lifecycle", "chaincode", "querycommitted", "-C", self.channel, "-O", "json")
        answer = retry_until(
            lambda: self._run_peer_as_admin(self._own_first_peers[0], *query), self.deadline, self.startup_error
        )
        for chaincode in json.loads(answer).get("chaincode_definitions", ()):
            if chaincode["name"] == name:
                return Definition(chaincode.get("sequence", 0), chaincode.get("version", ""))
        return Definition()

    def approvals(self, name: str, upgrade: Package | None = None) -> dict[str, bool]:
        """Return, by MSP ID, who has approved a chaincode's committed definition, or `upgrade` as the next one."""
        peer, committed = self._own_first_peers[0], ("querycommitted", "-C", self.channel, "-n", name)

        def ask() -> str:
            sequence = self.committed(name).sequence + 1 if upgrade else 0
            query = (
                ("checkcommitreadiness", *self._definition_arguments(upgrade, sequence, None)) if upgrade else committed
            )
            return self._run_peer_as_admin(peer, "lifecycle", "chaincode", *query, "-O", "json")

        return dict(json.loads(retry_until(ask, self.deadline, self.startup_error))["approvals"])

    def has_approved(self, package: Package, sequence: int) -> bool:
        """Return whether an organisation on this machine has approved a package for a sequence number."""
        return package.id in self._approved_package_ids(package, sequence)

    @property
    def _own_first_peers(self) -> list[Peer]:
        return _first_peers(self.own or self.topology)

    def install(self, package: Package) -> None:
        """Install a chaincode package on each peer of this machine that lacks it, retrying until the deadline."""
        path = FabricLayout.of(self.home).package(package.name)
        path.write_bytes(package.content)

        def install(peer: Peer) -> str:
            if package.id in self._installed_package_ids(peer):
                return package.id
            return self._run_peer_as_admin(peer, "lifecycle", "chaincode", "install", path)

        peers = (self.own or self.topology).peers
        with ThreadPoolExecutor(len(peers)) as pool:
            list(pool.map(lambda peer: retry_until(partial(install, peer), self.deadline, self.startup_error), peers))

    def _installed_package_ids(self, peer: Peer) -> set[str]:
        answer = json.loads(self._run_peer_as_admin(peer, "lifecycle", "chaincode", "queryinstalled", "-O", "json"))
        return {chaincode["package_id"] for chaincode in answer.get("installed_chaincodes", ())}

    def _approved_package_ids(self, package: Package, sequence: int) -> list[str | None]:
        with ThreadPoolExecutor(len(self._own_first_peers)) as pool:
            return list(
                pool.map(lambda peer: self._approved_package_id(peer, package, sequence), self._own_first_peers)
            )

    def _approved_package_id(self, peer: Peer, package: Package, sequence: int) -> str | None:
        """Return the package ID that a peer's organisation approved with this version and sequence number, or None."""
        query = ("lifecycle", "chaincode", "queryapproved", "-C", self.channel, "-n", package.name)

        def ask(requested: Peer) -> str:
            try:
                return self._run_peer_as_admin(requested, *query, "--sequence", str(sequence), "-O", "json")
            except ToolError as error:
                if _REFUSED in error.output:
                    return ""
                raise

        for each in self.topology.peers_of(peer.organisation) if sequence else ():
            if answer := retry_until(partial(ask, each), self.deadline, self.startup_error):
                approval = json.loads(answer)
                return package_of(approval) if approval.get("version") == package.version else None
        return None

    def _is_approval_lost(
        self, firsts: Sequence[Peer], approved: Sequence[str | None], name: str, sequence: int
    ) -> bool:
        """Return whether the channel records a chaincode approval that its organisation's peers no longer have."""
        unknown = {peer.msp_id for peer, approval in zip(firsts, approved, strict=True) if approval is None}
        if not unknown or not sequence:
            return False
        return any(map(self.approvals(name).get, unknown))

    def _is_upgrade_under_way(self, package: Package, sequence: int, policy: str | None) -> bool:
        """Return whether an organisation has approved or committed the package's version with this sequence number.

        This matters only for a network that spans several machines. On a single machine, the result is always False.
        """
        definition = self._definition_arguments(package, sequence, policy)

        def ask() -> str:
            try:
                return "yes" if any(self._approvals(self._own_first_peers[0], definition).values()) else "no"
            except ToolError as error:
                if _REFUSED in error.output:  # A definition was committed meanwhile.
                    return "yes" if self.committed(package.name).version == package.version else "no"
                raise

        return self.own is not None and retry_until(ask, self.deadline, self.startup_error) == "yes"

    def _approvals(self, peer: Peer, definition: Sequence[str | Path]) -> dict[str, bool]:
        query = ("lifecycle", "chaincode", "checkcommitreadiness", *definition, "-O", "json")
        approvals: dict[str, bool] = json.loads(self._run_peer_as_admin(peer, *query))["approvals"]
        return approvals

    def _approve_where_missing(
        self, package: Package, sequence: int, policy: str | None, approved: Sequence[str | None]
    ) -> None:
        lacking = [peer for peer, known in zip(self._own_first_peers, approved, strict=True) if known != package.id]
        with ThreadPoolExecutor(len(approved)) as pool:
            list(pool.map(lambda peer: self._approve(peer, package, sequence, policy), lacking))

    def _approve(self, peer: Peer, package: Package, sequence: int, policy: str | None) -> None:
        """Approve a chaincode definition for a peer's organisation, retrying until the deadline."""
        orderers = self._orderer_arguments(peer)

        def approve() -> str:
            try:
                return self._run_peer_as_admin(
                    peer,
                    *("lifecycle", "chaincode", "approveformyorg", "--package-id", package.id),
                    *self._definition_arguments(package, sequence, policy),
                    *next(orderers),
                )
            except ToolError:
                if self._approved_package_id(peer, package, sequence) == package.id:  # An earlier attempt succeeded.
                    return ""
                raise

        retry_until(approve, self.deadline, self.startup_error)

    def _commit(self, package: Package, sequence: int, policy: str | None) -> str:
        """Commit a chaincode definition to the channel, unless one with this sequence number is there already.

        Raises:
            ToolError: Too few organisations have approved it, or every orderer failed.
        """
        peer, definition = self._own_first_peers[0], self._definition_arguments(package, sequence, policy)
        orderers = self._orderer_arguments(peer)
        for remaining in reversed(range(len(self.topology.orderers))):
            if self.committed(package.name).sequence >= sequence:
                break
            endorsers = [
                word for each in self._approving_peers(peer, definition) for word in self._peer_arguments(each)
            ]
            try:
                return self._run_peer_as_admin(
                    peer, "lifecycle", "chaincode", "commit", *definition, *next(orderers), *endorsers
                )
            except ToolError:
                if not remaining:
                    raise
        return ""

    def _approving_peers(self, peer: Peer, definition: Sequence[str | Path]) -> list[Peer]:
        """Return a peer that answers of each organisation that approved a definition; only they endorse its commit.

        Raises:
            ToolError: Fewer than the majority that the channel's policy requires have approved.
        """
        firsts = _first_peers(self.topology)
        if self.own is None:  # This machine has just approved for all organisations.
            return firsts
        approvals = self._approvals(peer, definition)
        lacking = [peer.organisation for peer in firsts if not approvals.get(peer.msp_id)]
        if 2 * len(lacking) >= len(firsts):
            theirs = ", ".join(f"`fabric-fl network up --org {organisation}`" for organisation in lacking)
            raise FewApprovalsError(
                f"the chaincode's definition waits for the approval of {', '.join(lacking)}",
                "",
                remedy=f"They run {theirs} on their machines, with the same release; then `up` continues here.",
            )
        approving = [each for each in firsts if approvals.get(each.msp_id)]
        with ThreadPoolExecutor(len(approving)) as pool:
            silent = [
                each
                for each, answers in zip(approving, pool.map(partial(self._answers, peer), approving), strict=True)
                if not answers
            ]
        if 2 * (len(lacking) + len(silent)) >= len(firsts):
            raise FewApprovalsError(
                f"the chaincode's definition waits for the peers of {', '.join(each.organisation for each in silent)}",
                "",
                remedy="Run this command again when they answer, or when another organisation has approved.",
            )
        return [each for each in approving if each not in silent]

    def _answers(self, caller: Peer, peer: Peer) -> bool:
        try:
            self._run_peer_as_admin(
                caller, "lifecycle", "chaincode", "querycommitted", "-C", self.channel, *self._peer_arguments(peer)
            )
        except ToolError:
            return False
        return True

    def _peer_arguments(self, peer: Peer) -> list[str | Path]:
        return [
            "--peerAddresses",
            str(peer.local),
            "--tlsRootCertFiles",
            self._root_certificate_path(peer.organisation),
        ]

    def _definition_arguments(self, package: Package, sequence: int, policy: str | None) -> list[str | Path]:
        arguments: list[str | Path] = ["-C", self.channel, "-n", package.name, "-v", package.version]
        return [*arguments, "--sequence", str(sequence), *(["--signature-policy", policy] if policy else [])]

    def _orderer_arguments(self, peer: Peer) -> Iterator[list[str | Path]]:
        """Yield the `peer` arguments that select each orderer in turn, starting with the peer's own organisation's."""
        orderers = sorted(self.topology.orderers, key=lambda orderer: orderer.organisation != peer.organisation)
        return (
            orderer_arguments(each, self.topology, FabricLayout.of(self.home)) for each in itertools.cycle(orderers)
        )

    def _root_certificate_path(self, organisation: str) -> Path:
        return FabricLayout.of(self.home).ca_certificate(self.topology.authority(organisation).name)

    def _run_peer_as_admin(self, peer: Peer, *arguments: str | Path) -> str:
        return self.tools.run("peer", *arguments, environment=admin_environment(self.home, peer))


def _first_peers(part: Topology) -> list[Peer]:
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
