"""Run a site as one systemd service, which starts when the machine boots: nodes, store, renewal and participant.

`python -m fabric_fl.network.systemd` is what the service runs, in the network's directory. If Docker runs the nodes and
the store, the service runs only the renewal and the participant.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from fabric_fl.network import supervision
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NetworkError, NoNetworkError
from fabric_fl.network.plan import load
from fabric_fl.network.site import variables
from fabric_fl.network.site.installation import ARGUMENTS, UNIT, is_handed_over
from fabric_fl.network.site.programs import ServiceSettings
from fabric_fl.network.supervision import STOP_SECONDS, supervisord
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.systemd import quoted, unit
from hlf.profile import ParticipantFile, ProfileError

_CACHES = (".cache", ".keras", ".nv", ".triton")  # in the home folder: downloaded models, and compiled GPU code
_SYSTEMD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_RESTRICTIONS = (
    "# Devices, /tmp and writable code stay available: GPUs, the supervisor's socket and compilers need them.",
    "ProtectSystem=strict",
    "ProtectHome=read-only",
    "NoNewPrivileges=yes",
    "UMask=0077",
    "ProtectProc=invisible",
    "ProtectControlGroups=yes",
    "ProtectHostname=yes",
    "ProtectKernelLogs=yes",
    "ProtectKernelModules=yes",
    "ProtectKernelTunables=yes",
    "LockPersonality=yes",
    "RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK",
    "RestrictNamespaces=yes",
    "RestrictRealtime=yes",
    "RestrictSUIDSGID=yes",
    "SystemCallArchitectures=native",
    "SystemCallFilter=@system-service",
    "SystemCallErrorNumber=EPERM",
)


def write_unit(
    home: str | Path = ".network",
    settings: ServiceSettings | None = None,
    given: Mapping[str, str | None] | None = None,
) -> Path:
    """Write the systemd unit that starts a site at boot, and return its path.

    The settings, by default the earlier ones, are saved with the variables that `service_variables` takes from this
    process and from `given`. From the next `up` or start of the unit, the service's programs run too.

    Raises:
        NoNetworkError: No network was started in `home`.
        NetworkError: The network keeps its ledger in memory, or a setting cannot be passed on.
    """
    place = Home.at(home)
    plan = load(place)
    if plan.memory:
        raise NetworkError(
            "this network keeps its ledger in memory, so a reboot would erase it",
            remedy="Start one without --memory.",
        )
    if not (place.supervisor_config.exists() or place.compose_file.exists() or plan.guests):
        raise NoNetworkError(
            f"the network in {place.root} has not been started yet",
            remedy=f"Start it with {place.command('network', 'up')}.",
        )
    settings = settings or ServiceSettings.load(place) or ServiceSettings()
    environment = variables.service_variables(settings.environment, os.environ, given or {})
    docker = shutil.which("docker") if plan.runtime == "docker" else None
    if docker is not None and docker != shutil.which("docker", path=_SYSTEMD_PATH):
        environment.setdefault("PATH", f"{Path(docker).absolute().parent}:{_SYSTEMD_PATH}")
    settings = replace(settings, environment=environment)
    try:
        supervision.service_sections(place, settings)
    except ValueError:  # Its message could contain a proxy's password.
        raise NetworkError(
            "a variable or a path has a quotation mark, a line break, or a space before ; or #",
            remedy="The supervisor cannot pass these on. Rename the file, or percent-encode the proxy's password.",
        ) from None
    text = render(place, settings)
    # The service could not create these folders: for spent privacy budgets, for caches and for consortium.yaml.
    beside = () if plan.guests else (place.consortium_file.parent,)
    for folder in (_state_folder(settings), *_caches(settings), *beside):
        with suppress(OSError):  # The commands that write there report this.
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    settings.save(place)
    path = place.root / UNIT
    write_atomically(path, text)
    return path


def render(home: Home, settings: ServiceSettings | None = None) -> str:
    """Return the text of the systemd unit file that starts the network at boot.

    Raises:
        NetworkError: The directory's name cannot be written in a unit.
    """
    service = [
        "# the supervisor ends its programs itself",
        "KillMode=mixed",
        f"TimeoutStopSec={6 * STOP_SECONDS}",
        *_RESTRICTIONS,
        # Root keeps the rights to listen on port 443, and to read other users' data.
        f"CapabilityBoundingSet={'' if home.root.stat().st_uid else 'CAP_DAC_OVERRIDE CAP_NET_BIND_SERVICE'}",
        "# `fabric-fl network service --writable FOLDER` adds a folder; one with a minus sign may be missing.",
    ]
    settings = settings or ServiceSettings()
    paths = dict.fromkeys(_writable_paths(home, settings))
    if any(character in str(path) for path in paths for character in "\r\n"):
        raise NetworkError("systemd reads no path with a line break", remedy="Rename the directory.")
    service += [f"ReadWritePaths={quoted(f'-{path}')}" for path in paths]
    needed = [f"{name}={value}" for name, value in settings.environment.items() if name in variables.FOR_PYTHON]
    service += [f"Environment={quoted(each)}" for each in needed]
    after = "network-online.target" + " docker.service" * home.compose_file.exists()
    if home.supervisor_socket.parent != home.root:  # The socket is under TMPDIR, so the service needs the same one.
        service.append(f"Environment={quoted(f'TMPDIR={tempfile.gettempdir()}')}")
    try:
        return unit("Network of fabric-fl", home.root, ARGUMENTS, *service, after=after)
    except ValueError as error:
        raise NetworkError(str(error), remedy="Rename the directory.") from error


def _writable_paths(home: Home, settings: ServiceSettings) -> Iterator[Path]:
    """Yield the folders in which the service may write."""
    yield from (home.root, home.root.parent / "network", _state_folder(settings))
    yield from (Path("/tmp"), Path("/var/tmp"), Path(tempfile.gettempdir()))  # noqa: S108 -- not used, only allowed
    yield from (*_caches(settings), *map(Path, settings.writable))
    for member in load(home).members if home.record.exists() else ():
        with suppress(ProfileError):  # It has not been written yet, and will name folders within the network.
            own = ParticipantFile.load(home.organisation(member.name) / "participant.json")
            store, spent = () if "://" in own.store else (Path(own.store),), (own.spent.parent,) if own.spent else ()
            folders = (home.organisation(member.name), own.private, own.devices, *store, *spent)
            yield from (path for path in map(Path.resolve, folders) if not path.is_relative_to(home.root))


def _caches(settings: ServiceSettings) -> list[Path]:
    named = [Path(settings.environment.get(name, "")) for name in variables.CACHES]
    return [*(_home_folder(settings) / name for name in _CACHES), *filter(Path.is_absolute, named)]


def _home_folder(settings: ServiceSettings) -> Path:
    return Path(settings.environment.get("HOME") or os.path.expanduser("~")).absolute()  # noqa: PTH111 -- never raises


def _state_folder(settings: ServiceSettings) -> Path:
    return Path(settings.environment.get("XDG_STATE_HOME") or _home_folder(settings) / ".local" / "state") / "fabric-fl"


def run(home: Home) -> None:
    """Replace this process with an existing network's supervisord, after stopping any running instance."""
    if not is_handed_over(home):  # Otherwise `up` has done this, and holds the lock.
        plan = load(home)
        with home.locked():
            supervision.Supervisor(home).shutdown()
            home.logs.mkdir(exist_ok=True, mode=0o700)
            has_nodes = not plan.guests and plan.runtime != "docker"
            text = home.supervisor_config.read_text() if has_nodes else supervision.render(home, [])
            write_atomically(home.supervisor_config, supervision.with_service(home, text), mode=PRIVATE)
    command, environment = supervisord(home)
    os.chdir(home.root)
    os.execve(command[0], [*command, "--nodaemon"], environment)  # noqa: S606 -- it takes no shell


if __name__ == "__main__":
    run(Home.at("."))
