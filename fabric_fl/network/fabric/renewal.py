"""Renew expiring certificates while the network keeps running.

Every identity keeps its key, and each certificate file is replaced atomically. So an interrupted renewal can be
repeated, and the channel's configuration, which identifies orderers by their keys, needs no update. Nodes read
certificates only at start-up, so each node that is older than its certificate is restarted, one at a time.
"""

from __future__ import annotations

import datetime
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cryptography import x509

from fabric_fl.network import guest, readiness
from fabric_fl.network.chaincode import contract_processes, write_connections
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NetworkError, NotReadyError
from fabric_fl.network.fabric import programs
from fabric_fl.network.fabric.caconfig import TLS_CERTIFICATE, renewal_period
from fabric_fl.network.fabric.channel import ChannelJoiner
from fabric_fl.network.fabric.engine import local_enrolments, local_topology
from fabric_fl.network.fabric.enrolment import Enrolment, authority_of, hosts_of, read_key, secret_of
from fabric_fl.network.fabric.open_network import ExistingNetwork, open_network
from fabric_fl.network.fabric.rules import load_served
from fabric_fl.network.fabric.tools import nodes_version
from fabric_fl.network.fabric.topology import Authority, Peer
from fabric_fl.network.plan import load
from fabric_fl.network.runner import Runner, runner_of
from fabric_fl.network.store.served import served_stores
from hlf.ca import CAClient, CAUnavailable
from hlf.osutil.atomic_write import sync_tree, write_atomically
from hlf.osutil.polling import poll_until

_SECONDS = 120.0  # for a restarted node to respond
_START_SECONDS = 10.0
_PAUSE_SECONDS = 0.2
_ROUNDING_SECONDS = 2.0  # A process's start time is known only to the second.


@dataclass(frozen=True)
class Renewal:
    """The result of a certificate renewal.

    Attributes:
        certificates: The files that hold a new certificate, relative to the network's directory.
        restarted: The network's processes that were restarted to load a new certificate.
        clients: The organisations whose client identities have a new certificate. Their running client programs keep
            using the old certificate until they are restarted.
    """

    certificates: tuple[str, ...]
    restarted: tuple[str, ...]
    clients: tuple[str, ...]


def renew(
    home: str | Path = ".network",
    *,
    within: datetime.timedelta | None = None,
    notify: Callable[[str], None] = lambda _: None,
) -> Renewal:
    """Renew the local organisations' certificates that expire soon, and restart the nodes that use them.

    Args:
        home: The network's directory.
        within: Certificates are renewed if they expire within this period from now. By default, that is a month, or a
            third of a shorter lifetime.
        notify: Receives progress messages.

    Raises:
        NoNetworkError: There is no network in `home`.
        EngineError: Fabric's programs are not found.
        NetworkError: The network is down.
        CAError: A Fabric CA rejected a request.
        NotReadyError: A restarted node did not respond in time. Calling this again completes the renewal.
    """
    place = Home.at(home)
    until = datetime.datetime.now(datetime.UTC) + (renewal_period() if within is None else within)
    plan = load(place)
    if plan.engine == "devnet":
        return Renewal((), (), ())  # Devnet's certificates last ten years.
    for member in plan.guests:  # A member without nodes has a separate directory, and only client certificates.
        files = tuple(str(file.relative_to(place.root)) for file in guest.renew_identities(place, member, until))
        return Renewal(files, (), (member.name,) if files else ())
    network = open_network(home, "peer", "osnadmin")
    with network.home.locked():
        supervisor = runner_of(network.home, network.plan.runtime)
        if not supervisor.is_running():
            up = network.home.command("network", "up")
            raise NetworkError("the network is down, and its CAs with it", remedy=f"{up} starts it.")
        return _Renewer(network, supervisor, until, notify).run()


class _Renewer:
    """Renews the expiring certificates of this machine's organisations, and restarts the nodes that use them."""

    def __init__(
        self, network: ExistingNetwork, supervisor: Runner, until: datetime.datetime, notify: Callable[[str], None]
    ) -> None:
        self._network = network
        self._layout = network.layout
        self._supervisor = supervisor
        self._until = until
        self._notify = notify
        self._own = local_topology(network.plan, network.topology)
        self._served = load_served(network.home, network.plan.consortium.chaincode)
        self._renewed: list[Path] = []
        self._restarted: list[str] = []

    def run(self) -> Renewal:
        """Renew the expiring certificates of local CAs, nodes and clients, and restart the affected processes."""
        plan = self._network.plan
        version = nodes_version(self._network.tools, plan.consortium, plan.runtime)
        programs.write_configurations(self._own, self._network.topology, self._layout, version)
        for authority in self._own.authorities:
            self._renew_authority(authority)
            self._renew_enrolments(authority)
        write_connections(plan, self._network.topology, self._layout, self._served)
        self._restart_nodes()
        root = self._network.home.root
        clients = [
            organisation.name
            for organisation in plan.organisations
            if any(path.is_relative_to(self._network.home.organisation(organisation.name)) for path in self._renewed)
        ]
        return Renewal(
            tuple(str(path.relative_to(root)) for path in self._renewed), tuple(self._restarted), tuple(clients)
        )

    def _renew_authority(self, authority: Authority) -> None:
        """Restart a CA so that it replaces its own expiring TLS certificate, without which it cannot renew others."""
        path = self._layout.node(authority.name) / TLS_CERTIFICATE
        if path.exists() and self._is_valid_long_enough(path):
            poll_until(lambda: self._is_responding(authority), _PAUSE_SECONDS, _START_SECONDS)  # It may be starting.
            return
        path.unlink(missing_ok=True)
        self._restart(authority.name, lambda: self._is_responding(authority))
        sync_tree(path.parent)
        self._renewed.append(path)

    def _renew_enrolments(self, authority: Authority) -> None:
        """Have one CA issue new certificates for those of its identities whose certificates expire soon."""
        network = self._network
        wanted = local_enrolments(authority, network.plan, network.topology, network.home)
        described = authority_of(authority, self._layout)
        client: CAClient | None = None
        for each in wanted:
            for certificate, key, profile in _certificate_files(each):
                if self._is_valid_long_enough(certificate):
                    continue
                client = client or CAClient(described, authority.msp_id, timeout=30)
                signer = client.enroll(
                    each.enrollment_id,
                    secret_of(self._layout.secret(authority.name, each.enrollment_id)),
                    profile=profile,
                    hosts=hosts_of(certificate) if profile else (),
                    key=read_key(key),
                )
                write_atomically(certificate, signer.identity.certificate_pem, durable=True)
                self._renewed.append(certificate)

    def _is_valid_long_enough(self, path: Path) -> bool:
        return x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc > self._until

    def _restart_nodes(self) -> None:
        """Restart each local orderer, chaincode process, peer and store that still runs with an old certificate.

        A process's start time is compared with its certificate files, so an interrupted renewal is completed too.
        """
        network, layout = self._network, self._layout
        plan = network.plan
        for orderer in self._own.orderers:
            if self._has_old_certificate(orderer.name, [layout.node(orderer.name)]):
                self._restart(orderer.name, lambda: True)
                deadline, error = time.monotonic() + _SECONDS, partial(self._startup_error, orderer.name)
                ChannelJoiner(network.tools, plan.consortium.channel, network.home, deadline, error).orderer(orderer)
        for contract in contract_processes(plan, layout, self._served):
            if self._has_old_certificate(contract.name, [layout.chaincode(contract.organisation) / "server"]):
                self._restart(contract.name, lambda: True)
        old = [
            peer
            for peer in self._own.peers
            if self._has_old_certificate(
                peer.name, [layout.node(peer.name), layout.chaincode(peer.organisation) / "client"]
            )
        ]
        for number, peer in enumerate(old, 1):
            later = {each.msp_id for each in old[number:]}
            self._restart(peer.name, partial(self._is_endorsing, peer, later))
        for store in served_stores(plan, network.home):
            places = [layout.node(store.name), network.home.organisation(store.organisation.name)]
            if self._has_old_certificate(store.name, places):
                self._restart(store.name, lambda: True)

    def _has_old_certificate(self, program: str, places: Iterable[Path]) -> bool:
        """Return whether a process may have started before its certificates were written; False if it is stopped."""
        process = next((each for each in self._supervisor.processes() if each.name == program), None)
        if process is None or process.state not in ("RUNNING", "STARTING", "BACKOFF"):
            return False
        files = [
            path
            for place in places
            for path in (place / "server.crt", place / "tls" / "server.crt", *place.glob("msp/signcerts/*.pem"))
            if path.exists()
        ]
        started = time.time() - process.uptime_s
        return any(path in self._renewed or path.stat().st_mtime > started + _ROUNDING_SECONDS for path in files)

    def _startup_error(self, program: str) -> str:
        """Return why one process cannot start, or "". Others may fail until their own turn, if they have expired."""
        error = self._supervisor.startup_error()
        return error if error.startswith(f"{program} ") else ""

    def _is_endorsing(self, peer: Peer, later: Collection[str]) -> bool:
        """Return whether this machine's organisations endorse through the gateway of a peer's organisation.

        Those with the MSP IDs `later` still have their old certificates, and are not asked. Nor are other machines,
        because their outage must not delay this renewal.

        Raises:
            NotReadyError: The peer cannot start.
        """
        if error := self._startup_error(peer.name):
            raise NotReadyError(error)
        plan = self._network.plan
        endorsers = {each.msp_id for each in plan.organisations if each.msp_id not in later} | {peer.msp_id}
        organisation = next(each for each in plan.organisations if each.msp_id == peer.msp_id)
        without = [msp_id for msp_id in plan.consortium.msp_ids if msp_id not in endorsers]
        return not readiness.endorse_with_all(self._network.home, plan.consortium, organisation, without)

    def _restart(self, program: str, serves: Callable[[], bool]) -> None:
        """Restart a process so that it uses its new certificate, and wait until it serves requests again."""
        self._notify(f"{program} starts again with its new certificate")
        self._supervisor.restart(program)
        if not poll_until(serves, _PAUSE_SECONDS, _SECONDS):
            raise NotReadyError(
                f"{program} did not come back",
                remedy=f"{self._network.home.command('network', 'logs', program)} says why; then repeat.",
            )
        self._restarted.append(program)

    def _is_responding(self, authority: Authority) -> bool:
        try:
            CAClient(authority_of(authority, self._layout), authority.msp_id, timeout=5).ca_certificates()
        except CAUnavailable:
            return False
        return True


def _certificate_files(enrolment: Enrolment) -> Iterator[tuple[Path, Path, str]]:
    if enrolment.msp is not None:
        yield next((enrolment.msp / "signcerts").glob("*.pem")), next((enrolment.msp / "keystore").iterdir()), ""
    if enrolment.tls is not None:
        yield enrolment.tls / "server.crt", enrolment.tls / "server.key", "tls"
