"""The Fabric engine: enrol identities, start the nodes, create the channel and deploy the contract."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from fabric_fl.network.chaincode import chaincode_programs
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import EngineError, NotReadyError, OthersAwaitedError
from fabric_fl.network.fabric import bootstrap_bundle, clients, connections, containers, programs
from fabric_fl.network.fabric.channel import ChannelJoiner
from fabric_fl.network.fabric.deployment import Deployment
from fabric_fl.network.fabric.enrolment import (
    Enrolment,
    authority_of,
    chaincode_enrolments,
    enrol_all,
    enrolments,
)
from fabric_fl.network.fabric.genesis import write_genesis
from fabric_fl.network.fabric.layout import Layout
from fabric_fl.network.fabric.metrics import channel_metrics
from fabric_fl.network.fabric.package import Package, package, rules_digest
from fabric_fl.network.fabric.tools import Tools, nodes_version
from fabric_fl.network.fabric.topology import Authority, Peer, Topology, load_topology, names_of
from fabric_fl.network.plan import Plan
from fabric_fl.network.program import Program
from fabric_fl.network.runner import Runner
from hlf.ca import CAClient, CAUnavailable

_SECONDS = 90.0
_PAUSE_SECONDS = 0.1


class FabricEngine:
    """Run Fabric's programs.

    Args:
        binaries: Path of each program, by name.
        runtime: native, or docker to run CAs, orderers, peers and the contract in containers. Tools run natively.
    """

    name = "fabric"

    def __init__(self, binaries: Mapping[str, Path], runtime: str = "native") -> None:
        self._binaries = binaries
        self._tools = Tools(binaries)
        self.runtime = runtime

    def check(self, plan: Plan) -> None:
        """Raise `EngineError` if Fabric cannot run the planned network, for example because its version is too old."""
        if plan.memory:
            raise EngineError("Hyperledger Fabric keeps its ledger on disk", remedy="Leave --memory out.")
        major, minor, _ = self._tools.version()
        if (major, minor) < (2, 5):
            raise EngineError(
                f"{self._binaries['peer']} is from Fabric {major}.{minor}",
                remedy="Fabric 2.5 or newer is required.",
            )
        requested = plan.consortium.fabric
        if requested is not None and (major, minor) < requested.minor:
            raise EngineError(
                f"{self._binaries['peer']} is from Fabric {major}.{minor}, "
                f"consortium.yaml asks for {requested.version}",
                remedy="Install that release, or name an older one as fabric.version in network/consortium.yaml.",
            )

    def programs(self, plan: Plan, home: Home) -> list[Program]:
        """Write Fabric's configuration files, and return the processes that must run on this machine.

        Raises:
            EngineError: The channel needs a newer Fabric.
        """
        layout, topology = Layout.of(home), load_topology(plan.consortium, Layout.of(home))
        own = _local_topology(plan, topology)
        version = nodes_version(self._tools, plan.consortium, self.runtime)
        # The capability's name is plain text in the block. Without this check, the nodes would panic.
        if version < (3, 0) and layout.genesis.exists() and b"\n\x04V3_0" in layout.genesis.read_bytes():
            raise EngineError(
                f"this channel was founded with Fabric 3, and cannot run on Fabric {version[0]}.{version[1]}",
                remedy="Name a folder with Fabric 3 in FABRIC_BIN; `fabric-fl network install` downloads one.",
            )
        programs.write_configurations(own, layout, version)
        in_docker = self.runtime == "docker"
        binaries = {name: Path(name) for name in programs.SERVERS} if in_docker else self._binaries
        natively = [
            *programs.authorities(binaries, own, plan.consortium),
            *programs.nodes(binaries, own, plan.consortium),
            *chaincode_programs(
                plan,
                _packages(plan)[plan.consortium.chaincode].id,
                connections.process_environment,
            ),
        ]
        return containers.with_containers(natively, own, plan.consortium) if in_docker else natively

    def bring_up(
        self, plan: Plan, home: Home, wanted: Sequence[Program], supervisor: Runner, notify: Callable[[str], None]
    ) -> None:
        """Start the Fabric processes in the list `wanted`, join the nodes to the channel, and deploy the chaincodes.

        If any identities still need certificates, the Fabric CAs are started first to issue them.

        Raises:
            OthersAwaitedError: The certificates of organisations on other machines have not been imported yet.
            NotReadyError: A step did not succeed in time.
        """
        layout, topology = Layout.of(home), load_topology(plan.consortium, Layout.of(home))
        own = _local_topology(plan, topology)
        deadline = time.monotonic() + _SECONDS
        self._enrol(plan, home, wanted, supervisor, deadline)
        _require_bundles(plan, topology, layout)
        clients.write_folders(
            plan.consortium, topology, home, [organisation.name for organisation in plan.organisations]
        )
        _write_connections(plan, layout)
        if bootstrap_bundle.creates_genesis(plan):
            write_genesis(self._tools, plan.consortium, topology, layout)
        packages = _packages(plan)
        for name in sorted({chaincode.name for chaincode in plan.chaincodes}):
            notify(f"The processes of the chaincode {name} that you run register with CHAINCODE_ID={packages[name].id}")
        running = {process.name for process in supervisor.processes() if process.state == "RUNNING"}
        everything_runs = all(program.name in running for program in wanted)
        if not everything_runs:
            supervisor.run(wanted)
        self._join_nodes_to_channel(plan, home, own, topology, supervisor, notify)
        deployment = Deployment(
            self._tools,
            plan.consortium.channel,
            topology,
            home,
            time.monotonic() + _SECONDS,
            supervisor.startup_error,
            own if plan.here else None,
        )
        for each in packages.values() if own.peers else ():
            deployment.deploy(each)
        if everything_runs:  # on an upgrade, restart the contract only once the definition names its new ID
            supervisor.run(wanted)

    def _enrol(self, plan: Plan, home: Home, wanted: Sequence[Program], supervisor: Runner, deadline: float) -> None:
        """Start the local Fabric CAs and enrol the identities that are still missing, if there are any."""
        layout, topology = Layout.of(home), _local_topology(plan, load_topology(plan.consortium, Layout.of(home)))
        needed = {authority: _enrolments(authority, plan, topology, home) for authority in topology.authorities}
        if all(enrolment.is_done() for each in needed.values() for enrolment in each):
            return
        running = {process.name for process in supervisor.processes()}
        names = running | {authority.name for authority in topology.authorities}
        supervisor.run([program for program in wanted if program.name in names])

        def enrol(authority: Authority) -> None:
            _wait_for_ca(authority, layout, deadline, supervisor)
            enrol_all(authority, needed[authority], layout)

        with ThreadPoolExecutor(len(needed)) as pool:
            list(pool.map(enrol, needed))

    def _join_nodes_to_channel(
        self,
        plan: Plan,
        home: Home,
        own: Topology,
        topology: Topology,
        supervisor: Runner,
        notify: Callable[[str], None],
    ) -> None:
        """Join the local orderers and peers to the channel, and wait until the peers have caught up."""
        deadline = time.monotonic() + _SECONDS
        admission = ChannelJoiner(self._tools, plan.consortium.channel, home, deadline, supervisor.startup_error)
        with ThreadPoolExecutor(len(own.orderers) + len(own.peers)) as pool:
            joining = [pool.submit(admission.orderer, orderer) for orderer in own.orderers]
            joining += [pool.submit(admission.peer, peer) for peer in own.peers]
            for node in joining:
                node.result()
            if own.peers:
                height = admission.height(own.peers[0], topology)

                def reported(peer: Peer) -> float | None:
                    """Return the ledger height that a peer reports in its metrics, or None."""
                    return channel_metrics(peer.operations, plan.consortium.channel).get("ledger_blockchain_height")

                list(
                    pool.map(lambda peer: admission.catch_up(peer, height, notify, partial(reported, peer)), own.peers)
                )


def _local_topology(plan: Plan, topology: Topology) -> Topology:
    """Return the CAs, peers and orderers of the network that run on this machine."""
    return topology.part(plan.here) if plan.here else topology


def _require_bundles(plan: Plan, topology: Topology, layout: Layout) -> None:
    """Raise `OthersAwaitedError` until other machines' certificates and the genesis block have been imported."""
    here = ", ".join(plan.here)
    if missing := bootstrap_bundle.missing_organisations(topology, layout):
        raise OthersAwaitedError(
            f"{here} is prepared; the files of {', '.join(missing)} have not been imported yet",
            remedy="`fabric-fl network share FILE` writes your file for them, and `fabric-fl network import FILE` "
            "reads theirs. Then run this command again.",
        )
    if not bootstrap_bundle.creates_genesis(plan) and not layout.genesis.exists():
        founder = plan.consortium.organisations[0].name
        raise OthersAwaitedError(
            f"{here} is prepared; the channel's first block, which {founder} creates, has not been imported yet",
            remedy=f"{founder} imports the others' parts and shares again; import that file, then run `up` again.",
        )


def _packages(plan: Plan) -> dict[str, Package]:
    """Return the Fabric chaincode packages of the fabric-fl contract and of any external chaincodes, by name."""
    ours = plan.consortium.chaincode
    names = dict.fromkeys([ours, *(chaincode.name for chaincode in plan.chaincodes)])
    return {name: package(name, rules_digest() if name == ours else None) for name in names}


def _enrolments(authority: Authority, plan: Plan, topology: Topology, home: Home) -> list[Enrolment]:
    """Return the identities to enrol with one CA: its organisation's nodes and users, and its chaincode's TLS."""
    wanted = enrolments(authority, topology, home)
    for organisation in plan.organisations:
        if organisation.name == authority.organisation:
            wanted += chaincode_enrolments(organisation.name, names_of(organisation.chaincode), Layout.of(home))
    return wanted


def _write_connections(plan: Plan, layout: Layout) -> None:
    """Write the connection files with which the local peers reach their chaincode processes."""
    for organisation in plan.organisations:
        connections.write_trusted(plan.consortium.chaincode, organisation, layout)
    for external in plan.chaincodes:
        connections.write_external(external.name, external.organisation, external.address, layout)


def _wait_for_ca(authority: Authority, layout: Layout, deadline: float, supervisor: Runner) -> None:
    """Wait until a Fabric CA has created its certificate and answers; raise `NotReadyError` if it does not."""
    problem = f"{authority.name} has made no certificate"
    while True:
        if layout.ca_certificate(authority.name).exists():
            try:
                CAClient(authority_of(authority, layout), authority.msp_id, timeout=5).ca_certificates()
            except CAUnavailable as error:
                problem = error.message
            else:
                return
        if dead := supervisor.startup_error():
            raise NotReadyError(dead)
        if time.monotonic() > deadline:
            raise NotReadyError(f"{authority.name} does not answer: {problem}")
        time.sleep(_PAUSE_SECONDS)
