"""The programs that `network service` adds to a network, and their settings in service.json."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Self

from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NetworkError
from fabric_fl.network.plan import load
from fabric_fl.network.program import Program
from hlf.osutil.json_files import read_json, write_json

MONITOR, OFF = "127.0.0.1:9686", "off"
"""The usual address of /healthz and /metrics, and the value that turns them off."""
SETTINGS_FILE = "service.json"
_PARTICIPANT, _RENEWAL = "participant-", "renewal"
_WATCH = "watch."  # No chaincode's name has a dot.


@dataclass(frozen=True)
class ServiceSettings:
    """The settings of a network's service.

    Attributes:
        monitor: The address of /healthz and /metrics, or "off".
        certificate: The absolute path of their TLS certificate; "" without TLS.
        key: The absolute path of its key.
        writable: Further folders, as absolute paths, in which the service may write.
        environment: Variables for jobs and renewal, which neither systemd nor supervisord would pass on.
    """

    monitor: str = MONITOR
    certificate: str = ""
    key: str = ""
    writable: tuple[str, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)

    @classmethod
    def load(cls, home: Home) -> Self | None:
        """Return a network's settings; None if `network service` has not been run.

        Raises:
            NetworkError: The file is damaged.
        """
        return read_json(
            home.root / SETTINGS_FILE,
            lambda saved: cls(**saved | {"writable": tuple(saved["writable"])}),
            missing=None,
            error=NetworkError,
            remedy=f"Delete it, and run {home.command('network', 'service')} again.",
        )

    def save(self, home: Home) -> None:
        """Write the settings, for their owner only: a proxy's address may contain a password."""
        write_json(home.root / SETTINGS_FILE, asdict(self), durable=True, indent=2)


def is_service_program(name: str) -> bool:
    """Return whether a process is one of `service_programs`, on which no node depends."""
    return name == _RENEWAL or name.startswith((_PARTICIPANT, _WATCH))


def service_programs(home: Home, settings: ServiceSettings) -> list[Program]:
    """Return the standing participant of each organisation on this machine, the renewal, and containers' watches.

    The first participant has the monitoring port, whose problems and nodes are those of the whole machine.
    """
    from importlib.metadata import version  # This import is slow, and most networks have no service.

    # The release is not read. It makes `up` restart these programs after an installation.
    environment = {**settings.environment, "FABRIC_FL_RELEASE": version("fabric-fl")}
    tls = ("--certificate", settings.certificate, "--key", settings.key) if settings.certificate else ()
    names = [each.name for each in load(home).members if (home.organisation(each.name) / "connection.json").exists()]
    serve = (sys.executable, "-m", "fabric_fl.cli", "participant", "serve")
    participants = [
        Program(
            _PARTICIPANT + name,
            (*serve, "--profile", name, "--monitor", *((OFF,) if number else (settings.monitor, *tls))),
            environment,
        )
        for number, name in enumerate(names)
    ]
    return [
        *participants,
        Program(_RENEWAL, (sys.executable, "-m", "fabric_fl.network.site.renewing"), environment),
        *_container_watches(home, environment),
    ]


def _container_watches(home: Home, environment: Mapping[str, str]) -> list[Program]:
    """Return a watch for each peer that runs in Docker, whose image has no Python. A native peer has its own."""
    plan = load(home)
    if plan.runtime != "docker" or plan.guests:
        return []
    from fabric_fl.network.fabric.layout import FabricLayout
    from fabric_fl.network.fabric.programs import container_watch
    from fabric_fl.network.fabric.topology import load_topology

    topology = load_topology(plan.consortium, FabricLayout.of(home))
    own = topology.part(plan.here) if plan.here else topology
    return [Program(_WATCH + peer.name, container_watch(peer), environment) for peer in own.peers]
