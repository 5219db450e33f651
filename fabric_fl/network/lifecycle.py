"""Start, inspect, restart and stop a network: `up`, `status`, `restart` and `down`."""

from __future__ import annotations

import dataclasses
import datetime
import os
import re
import shutil
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network import crashes, orphans, readiness
from fabric_fl.network.consortium import CHAINCODE_NAME, HOST_AND_PORT, Address, Consortium, address_rule
from fabric_fl.network.devnet import DEVNET
from fabric_fl.network.directory import Home
from fabric_fl.network.docker.client import DESKTOP_REMEDY, Docker
from fabric_fl.network.doctor.certificates import check_certificates
from fabric_fl.network.doctor.finding import Finding
from fabric_fl.network.doctor.service import check_unit
from fabric_fl.network.engine import choose_engine, find_program, remember_programs
from fabric_fl.network.errors import ConsortiumError, DockerError, NotReadyError, PortTakenError
from fabric_fl.network.participantfile import write_participant_files
from fabric_fl.network.plan import ExternalChaincode, NetworkPlan, load, resolve_ports, save
from fabric_fl.network.program import ProcessStatus
from fabric_fl.network.runner import Runner, runner_of
from fabric_fl.network.site.installation import InstalledUnit
from fabric_fl.network.site.programs import ServiceSettings, is_service_program
from fabric_fl.network.supervision import STOP_SECONDS
from hlf.clientfiles import extend_path
from hlf.osutil.atomic_write import sync_tree
from hlf.osutil.ports import claim, is_free

_PAUSE_SECONDS = 0.2
_WITHOUT_KEYS = ("blobs", "coordinator", "data", "desk", "logs", "private")  # Large, and without keys that `up` writes.


@dataclass(frozen=True)
class RunningNetwork:
    """A network that is ready to endorse transactions, with all ports assigned and profiles written."""

    home: Path
    plan: NetworkPlan

    @property
    def consortium(self) -> Consortium:
        """The network's organisations and channel settings, with all ports assigned."""
        return self.plan.consortium

    def profiles(self) -> list[Path]:
        """Return the profile folder of each organisation on this machine."""
        return [self.home / member.name for member in self.plan.members]


@dataclass(frozen=True)
class NetworkStatus:
    """The state of a network.

    Attributes:
        endorses: For each organisation, the reason why its gateway does not endorse; "" if the gateway works.
        jobs: Training jobs that have ended too early, and tasks that cannot continue.
        crashes: Processes that keep crashing.
    """

    home: Path
    plan: NetworkPlan
    processes: Sequence[ProcessStatus]
    endorses: dict[str, str]
    jobs: Sequence[Finding] = ()
    crashes: Sequence[Finding] = ()


def up(
    consortium: Consortium,
    *,
    home: str | Path = ".network",
    engine: str | None = None,
    memory: bool = False,
    chaincodes: Sequence[ExternalChaincode] = (),
    tell: Callable[[str], None] = lambda _: None,
    timeout_s: float = readiness.READY_SECONDS,
    here: Sequence[str] = (),
    any_ports: bool = False,
    listen: Mapping[int, Address] | None = None,
    upgrade: bool | None = None,
    only_own_nodes: bool = False,
) -> RunningNetwork:
    """Start the network's processes that are not running yet, and wait until it can endorse transactions.

    Args:
        consortium: The organisations and settings. Port 0 means a free port, which is chosen once and then kept.
        home: Directory for the network's keys, configuration, logs and ledger.
        engine: "fabric", or "devnet" for the built-in stand-in. If None, the environment variable ENGINE decides, or
            else FABRIC_RUNTIME=docker, or else the engine of the last start, or else whether Fabric is installed.
        memory: Whether to keep the ledger in memory only.
        chaincodes: Chaincode servers that the operator starts separately, so that this function does not.
        tell: Receives progress messages.
        timeout_s: Seconds to wait until endorsement works through all local gateways.
        here: The organisations whose nodes run on this machine, if the network spans several machines. If empty, the
            list of the last start applies, or all organisations for a new network.
        any_ports: Whether a port that is in use may be replaced by a free one. Ports of earlier starts are kept,
            and so are all ports of a network that spans several machines.
        listen: For published ports, the address on which that server listens instead, such as behind NAT. They are
            added to those of earlier starts.
        upgrade: On Fabric, True approves the installed contract without waiting for other machines, and False never
            does. By default, it is approved if it is of a later release than the one that runs.
        only_own_nodes: Whether to wait neither for other machines' peers nor for the service's programs.

    Raises:
        EngineError: The engine cannot run this network.
        NetworkChangedError: `home` holds a different network.
        PortTakenError: Another process listens on a port that the network needs.
        OthersAwaitedError: The certificates of organisations on other machines have not been imported yet.
        NotReadyError: The network did not endorse a test proposal within `timeout_s`, or a process keeps crashing.
        UpgradeError: `upgrade`, or on devnet any start, leads to the contract of an earlier release.
    """
    place = Home.at(home)
    environ = dict(os.environ)
    if environ.get("FABRIC_RUNTIME") == "docker":  # Only Fabric runs in containers, whatever ran here before.
        environ["ENGINE"] = environ.get("ENGINE") or "fabric"
    if place.record.exists():
        known = load(place)
        here, listen = here or known.here, {**dict(known.listen), **(listen or {})}
        for variable, value in (("ENGINE", known.engine), ("FABRIC_RUNTIME", known.runtime)):
            environ[variable] = environ.get(variable) or value
    if any(guest.name in here for guest in consortium.guests):
        return _up_as_guest(place, NetworkPlan("fabric", consortium, here=tuple(here)), tell)
    any_ports = any_ports and not here  # Other machines rely on the configured ports.
    chosen, notice = choose_engine(engine, environ, place)
    _check_chaincodes(consortium, chaincodes)
    _check_local_organisations(consortium, here)
    requested = NetworkPlan(
        *(chosen.name, consortium, memory, tuple(chaincodes), chosen.runtime, tuple(here)),
        listen=tuple(sorted((listen or {}).items(), key=lambda item: item[0])),
    )
    chosen.check(requested)
    with place.locked(), _with_known_remedy(place, chosen.runtime):
        if chosen.runtime == "docker" and not place.record.exists():
            _remove_abandoned_containers(place)
        plan = resolve_ports(place, requested)
        before = load(place).consortium if place.record.exists() else None
        kept = set(before.addresses().values()) if before is not None else set()
        if any_ports:
            free = plan.consortium.where_free(lambda host, port: Address(host, port) in kept or claim(host, port))
            if free != plan.consortium:
                tell("Other processes listen on some of Fabric's customary ports, so this network takes free ones.")
                plan = dataclasses.replace(plan, consortium=free)
        tell(notice)
        programs = chosen.programs(plan, place)
        supervisor = runner_of(place, plan.runtime)
        kept_ports = {address.port for address in kept}  # A node that only changes its host name still uses its port.
        new = {address for address in plan.consortium.addresses().values() if address.port not in kept_ports}
        if not (running := supervisor.is_running()):
            orphans.end(place, grace_s=STOP_SECONDS)
        _refuse_taken_ports(
            {
                what: address
                for program in programs
                for what, address in program.listens.items()
                if address in new or not running  # the running network holds its existing ports itself
            },
            movable=set() if any_ports else new,
        )
        # Record the plan only now, or changing a port that was in use would count as a different network.
        save(place, requested, plan)
        if plan.engine == "fabric":
            remember_programs(place)
        write_participant_files(place, plan, tell)
        supervisor.prepare(programs, tell)
        chosen.bring_up(plan, place, programs, supervisor, tell, upgrade=upgrade)
        # An explicit upgrade waits only for members whose committed contract runs on this machine.
        without = _without_local_contract(plan, supervisor) if upgrade and plan.here else []
        if only_own_nodes:
            without += [each.msp_id for each in plan.consortium.organisations if each not in plan.organisations]
        readiness.wait_until_ready(place, plan, timeout_s, supervisor.startup_error, tell, without=without)
        if not without:
            readiness.init_consortium(place, plan)
        if plan.engine != DEVNET:
            _finish_on_fabric(place, plan, supervisor.startup_error, tell, upgrade=upgrade)
        _wait_until_steady(place, supervisor, only_nodes=only_own_nodes)
        if plan.engine == DEVNET and (peer := find_program("peer", environ)):  # Devnet does not add `peer` to `env`.
            for organisation in plan.organisations:
                extend_path(place.organisation(organisation.name), [str(peer.parent)])
        sync_tree(place.root, _WITHOUT_KEYS)  # Fabric's CA and devnet write their keys themselves.
        newcomers = [each for each in plan.organisations if before and each.msp_id not in before.msp_ids]
        if newcomers:
            from fabric_fl.network.membership.after_admission import welcome

            tell(welcome(place, plan, newcomers))
        if ends := check_certificates(place.root, datetime.datetime.now(datetime.UTC)):
            tell(f"{len(ends)} certificates expire within a month: {place.command('network', 'renew')} renews them.")
    _report_service(place, tell)
    return RunningNetwork(place.root, plan)


def _remove_abandoned_containers(place: Home) -> bool:
    """Remove the containers of a network whose directory has been deleted; return whether there were any."""
    containers = runner_of(place, "docker")
    if has_any := containers.is_running():
        containers.shutdown()
    return has_any


def _report_service(place: Home, tell: Callable[[str], None]) -> None:
    """Warn if the network's unit in systemd has not started the site."""
    unit = InstalledUnit.find(place) if ServiceSettings.load(place) is not None else None
    for finding in check_unit(unit) if unit is not None else ():
        tell(f"Warning: {finding.problem}. {finding.remedy}")


@contextmanager
def _with_known_remedy(place: Home, runtime: str) -> Iterator[None]:
    """Replace the general remedy of an error about a node that is not ready, if its cause is known or likely."""
    try:
        yield
    except NotReadyError as error:
        if remedy := crashes.known_remedy(place, error.message):
            raise NotReadyError(error.message, remedy=remedy) from error
        if runtime == "docker" and Docker.find().is_desktop:
            raise NotReadyError(error.message, remedy=f"{error.remedy} {DESKTOP_REMEDY}") from error
        raise


def _wait_until_steady(place: Home, supervisor: Runner, *, only_nodes: bool) -> None:
    """Wait until each process that has crashed repeatedly runs steadily; raise `NotReadyError` if one crashes again."""

    def watched() -> list[ProcessStatus]:
        return [each for each in supervisor.processes() if not (only_nodes and is_service_program(each.name))]

    first = {process.name: process.pid for process in watched()}
    while names := crashes.crashing(place, processes := watched()):
        if again := [each for each in processes if each.name in names and not (0 < each.pid == first.get(each.name))]:
            finding = crashes.crash_findings(place, again, supervisor.log_end)[0]
            raise NotReadyError(finding.problem, remedy=finding.remedy)
        time.sleep(_PAUSE_SECONDS)


def _without_local_contract(plan: NetworkPlan, supervisor: Runner) -> list[str]:
    """Return the MSP IDs of the members for which this machine runs no process of the committed contract."""
    running = {process.name for process in supervisor.processes()}
    chaincode = plan.consortium.chaincode
    return [each.msp_id for each in plan.consortium.organisations if f"{chaincode}-{each.name}" not in running]


def _finish_on_fabric(
    place: Home,
    plan: NetworkPlan,
    startup_error: Callable[[], str],
    tell: Callable[[str], None],
    *,
    upgrade: bool | None,
) -> None:
    """Wait for the stores, publish their addresses, and say if the channel runs another contract than the installed."""
    from fabric_fl.network.fabric.contract_status import contract_status
    from fabric_fl.network.store.publishing import publish_addresses, wait_for_stores
    from fabric_fl.network.store.served import store_notices

    wait_for_stores(plan, place, startup_error)
    for notice in store_notices(plan, place):
        tell(notice)
    publish_addresses(plan, place, tell)
    if not upgrade and (contract := contract_status(place.root)) is not None and contract.advice:
        tell(contract.advice)


def _up_as_guest(place: Home, requested: NetworkPlan, tell: Callable[[str], None]) -> RunningNetwork:
    """Set up a guest, a member that runs no node: write its profile, test its operator's peer, publish its store."""
    from fabric_fl.network.guest import write_profile
    from fabric_fl.network.store.publishing import publish_addresses

    if len(requested.here) > 1:
        raise ConsortiumError("a guest needs a separate network directory", remedy="Name only the guest with --org.")
    with place.locked():
        plan = resolve_ports(place, requested)
        (guest,) = plan.guests
        write_profile(place, plan, guest)
        save(place, requested, plan)
        write_participant_files(place, plan, tell)
        if problem := readiness.endorse_for_guest(place, plan.consortium, guest):
            raise NotReadyError(
                f"{guest.operator}'s peer does not serve {guest.name}: {problem}",
                remedy=f"Check that this machine may connect to {plan.consortium.operator_of(guest).peers[0]}, "
                f"directly or through `https_proxy`. Ask {guest.operator} whether it runs, or has moved.",
            )
        publish_addresses(plan, place, tell)
        if ServiceSettings.load(place) is not None:
            runner_of(place).run([])  # A guest has only the service's programs.
    _report_service(place, tell)
    return RunningNetwork(place.root, plan)


def down(home: str | Path = ".network", *, wipe: bool = False) -> bool:
    """Stop the network's processes. Its ledger and keys are kept, unless `wipe` asks to delete them.

    Returns:
        Whether any of the network's processes was running.
    """
    place = Home.at(home)
    is_docker_requested = os.environ.get("FABRIC_RUNTIME") == "docker"
    if not place.root.exists():  # The directory was deleted, but the network's processes may still be running.
        ran = bool(orphans.find(place))
        orphans.end(place, grace_s=STOP_SECONDS)
        return (is_docker_requested and _remove_abandoned_containers(place)) or ran
    with place.locked():
        supervisor = runner_of(place)
        ran = supervisor.is_running() or bool(orphans.find(place))
        supervisor.shutdown()
        if is_docker_requested and not place.compose_file.exists():  # Containers of a deleted network may remain.
            with suppress(DockerError):  # The present network does not need Docker.
                ran |= _remove_abandoned_containers(place)
        # delete the directory only if `up` created a network in it
        if wipe and place.record.exists():
            shutil.rmtree(place.root)
    return ran


def status(home: str | Path = ".network") -> NetworkStatus:
    """Return the state of the network's processes, and whether transactions are endorsed through each gateway.

    Raises:
        NoNetworkError: There is no network in `home`.
    """
    place = Home.at(home)
    plan = load(place)
    runner = runner_of(place)
    processes = runner.processes()
    if processes or plan.guests:
        from fabric_fl.network.doctor import jobs

        crashing = crashes.crash_findings(place, processes, runner.log_end)
        endorses = readiness.probe(place, plan)
        return NetworkStatus(place.root, plan, processes, endorses, jobs.problems(place, plan), crashing)
    why = "supervisord has ended, but its processes are still running" if orphans.find(place) else "the network is down"
    return NetworkStatus(place.root, plan, [], {organisation.name: why for organisation in plan.organisations})


def restart(name: str, home: str | Path = ".network") -> None:
    """Restart one of the network's processes, such as a peer or an orderer, by its name.

    Raises:
        NoNetworkError: There is no such network or program.
    """
    place = Home.at(home)
    program = _program_of(load(place), name)
    with place.locked():
        runner_of(place).restart(program)


def log_command(name: str | None, home: str | Path = ".network", *, lines: int = 50, follow: bool = False) -> list[str]:
    """Return the command that prints the logs of all programs, or only that of `name`.

    Raises:
        NoNetworkError: There is no such log.
    """
    place = Home.at(home)
    program = _program_of(load(place), name) if name is not None and place.record.exists() else name
    return runner_of(place).log_command(program, lines, follow=follow)


def _program_of(plan: NetworkPlan, name: str) -> str:
    """Return the supervised process that a name refers to; on devnet, a chaincode's name means devnet itself."""
    contracts = [f"{plan.consortium.chaincode}-{organisation.name}" for organisation in plan.consortium.organisations]
    return DEVNET if plan.engine == DEVNET and name in contracts else name


def _check_local_organisations(consortium: Consortium, here: Sequence[str]) -> None:
    """Reject `--org` names that are not in the consortium, and ports left as 0 in a multi-machine network."""
    known = [
        *(organisation.name for organisation in consortium.organisations),
        *(["orderer"] if consortium.orderers else []),
    ]
    for name in here:
        if name not in known:
            raise ConsortiumError(f"--org {name} is not one of {', '.join(known)}", remedy="Write one of these names.")
    for field, address in consortium.addresses().items() if here else ():
        if address.port == 0:
            raise ConsortiumError(
                f"{field} is {address}: other machines must know every port",
                remedy="Write the ports into network/consortium.yaml, the same file on every machine.",
            )


def _check_chaincodes(consortium: Consortium, chaincodes: Sequence[ExternalChaincode]) -> None:
    """Reject `--chaincode` options that are malformed or name an unknown organisation."""
    names = {organisation.name for organisation in consortium.organisations}
    for external in chaincodes:
        given = f"--chaincode {external.name}@{external.organisation}={external.address}"
        remedy = "Write NAME@ORGANISATION=HOST:PORT."
        if external.organisation not in names:
            raise ConsortiumError(
                f"{given}: {external.organisation} is not one of {', '.join(sorted(names))}", remedy=remedy
            )
        if not re.fullmatch(CHAINCODE_NAME, external.name) or not re.fullmatch(HOST_AND_PORT, external.address):
            rule = address_rule(external.address)
            raise ConsortiumError(
                f"{given} is not a chaincode's name and an address" + (f": {rule}" if rule else ""), remedy=remedy
            )


def _refuse_taken_ports(listens: Mapping[str, Address], movable: Collection[Address]) -> None:
    for what, address in listens.items():
        if not is_free(address.host, address.port):
            raise PortTakenError(
                f"port {address.port} ({what}) is taken by another process",
                remedy=f"End it, or give {what} another port in network/consortium.yaml (0 takes any free one)."
                if address in movable
                else "End it: a network keeps the ports of its first `up`, which its members and clients know.",
            )
