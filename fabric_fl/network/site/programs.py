"""The programs that `network service` adds to a network, and their settings in service.json."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Self

from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NetworkError
from fabric_fl.network.plan import load
from fabric_fl.network.program import Program
from hlf.osutil.atomic_write import PRIVATE, write_atomically

MONITOR, OFF = "127.0.0.1:9686", "off"
"""The usual address of /healthz and /metrics, and the value that turns them off."""
SETTINGS_FILE = "service.json"
_PARTICIPANT, _RENEWAL = "participant-", "renewal"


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
        try:
            saved = json.loads((home.root / SETTINGS_FILE).read_text(encoding="utf-8"))
            return cls(**saved | {"writable": tuple(saved["writable"])})
        except FileNotFoundError:
            return None
        except (OSError, ValueError, LookupError, TypeError) as error:
            remedy = f"Delete it, and run {home.command('network', 'service')} again."
            raise NetworkError(f"{home.root / SETTINGS_FILE} cannot be read: {error}", remedy=remedy) from error

    def save(self, home: Home) -> None:
        """Write the settings, for their owner only: a proxy's address may contain a password."""
        write_atomically(
            home.root / SETTINGS_FILE, json.dumps(asdict(self), indent=2) + "\n", mode=PRIVATE, durable=True
        )


def is_service_program(name: str) -> bool:
    """Return whether a process is one of `service_programs`, on which no node depends."""
    return name == _RENEWAL or name.startswith(_PARTICIPANT)


def service_programs(home: Home, settings: ServiceSettings) -> list[Program]:
    """Return the standing participant of each organisation on this machine, and the renewal of certificates.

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
    ]
