"""Run the network as a systemd service, which starts when the machine boots.

`python -m fabric_fl.network.systemd` is what the service runs, in the network's directory.
"""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NetworkError, NoNetworkError
from fabric_fl.network.lifecycle import down
from fabric_fl.network.plan import load
from fabric_fl.network.supervision import STOP_SECONDS, supervisord
from hlf.osutil.atomic_write import write_atomically
from hlf.osutil.systemd import quoted, unit

UNIT = "fabric-fl.service"
_MODULE = "fabric_fl.network.systemd"


def write_unit(home: str | Path = ".network") -> Path:
    """Write the systemd unit that starts a network at boot, and return its path.

    Raises:
        NoNetworkError: No network was started in `home`.
        NetworkError: The network runs in Docker, which needs no unit, or keeps its ledger in memory.
    """
    place = Home.at(home)
    plan = load(place)
    if plan.runtime == "docker":
        raise NetworkError(
            "Docker runs this network, and restarts it after a reboot automatically",
            remedy="`systemctl is-enabled docker` says whether Docker starts with the machine.",
        )
    if plan.memory:
        raise NetworkError(
            "this network keeps its ledger in memory, so a reboot would erase it",
            remedy="Start one without --memory.",
        )
    if not place.supervisor_config.exists():
        raise NoNetworkError(
            f"the network in {place.root} has not been started yet",
            remedy=f"Start it with {place.command('network', 'up')}.",
        )
    path = place.root / UNIT
    write_atomically(path, render(place))
    return path


def render(home: Home) -> str:
    """Return the text of the systemd unit file that starts the network at boot.

    Raises:
        NetworkError: The directory's name cannot be written in a unit.
    """
    service = [
        "# the supervisor ends its programs itself",
        "KillMode=mixed",
        f"TimeoutStopSec={6 * STOP_SECONDS}",
    ]
    if home.supervisor_socket.parent != home.root:  # The socket is under TMPDIR, so the service needs the same one.
        service.append(f"Environment={quoted(f'TMPDIR={tempfile.gettempdir()}')}")
    try:
        return unit("Network of fabric-fl", home.root, ("-m", _MODULE), *service)
    except ValueError as error:
        raise NetworkError(str(error), remedy="Rename the directory.") from error


def run(home: Home) -> None:
    """Replace this process with an existing network's supervisord, after stopping any running instance."""
    load(home)
    down(home.root)
    command, environment = supervisord(home)
    os.chdir(home.root)
    os.execve(command[0], [*command, "--nodaemon"], environment)  # noqa: S606 -- it takes no shell


if __name__ == "__main__":
    run(Home.at("."))
