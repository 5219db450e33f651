"""Check that a site with an installed systemd unit runs in that unit."""

from __future__ import annotations

import socket
from contextlib import suppress
from pathlib import Path

from fabric_fl.errors import FabricFLError
from fabric_fl.network.consortium import Address
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.finding import Finding
from fabric_fl.network.plan import NetworkPlan
from fabric_fl.network.runner import runner_of
from fabric_fl.network.site.installation import InstalledUnit
from fabric_fl.network.supervision import Supervisor
from hlf.osutil.http_client import is_loopback
from hlf.profile import ConnectionProfile


def check_unit(unit: InstalledUnit) -> list[Finding]:
    """Return a finding if a network's unit fails or is stopped, or if the site runs outside it."""
    if (state := unit.state()) is None or state.process:
        return []
    is_outside = Supervisor(unit.home).is_running()
    outside = f"the site runs outside {unit.name}, without its restrictions, and systemd cannot stop it"
    if state.has_failed:
        problem = f"{outside}, because the unit fails" if is_outside else f"{unit.name} fails when it is started"
        return [Finding(problem, unit.journal_remedy)]
    remedy = f"Run `sudo systemctl start {unit.name}`."
    if is_outside:
        return [Finding(outside, remedy)]
    return [Finding(f"{unit.name} is stopped, so no task is taken and no certificate renewed", remedy)]


def network_is_down(home: Home) -> Finding:
    """Return the finding for a network without processes. If its unit fails, `network up` would only hide that."""
    if (unit := InstalledUnit.find(home)) is not None and (state := unit.state()) is not None and state.has_failed:
        return Finding(f"the network is down, because {unit.name} fails when it is started", unit.journal_remedy)
    return Finding("the network is down", f"{home.command('network', 'up')} starts it.")


def profile_if_remote(home: Home, plan: NetworkPlan) -> Path | None:
    """Return the organisation's folder if its peer answers from another machine, whose folder is only mounted here."""
    if not (plan.here and plan.organisations):
        return None
    with suppress(FabricFLError):  # This machine may lack Docker.
        if runner_of(home).is_running():
            return None
    folder = home.organisation(plan.organisations[0].name)
    with suppress(FabricFLError, OSError):
        peer = Address.parse(ConnectionProfile.load(folder).peer.address)
        with socket.create_connection((peer.host, peer.port), timeout=2) as connection:
            own, other = connection.getsockname()[0], connection.getpeername()[0]
        return None if own == other or is_loopback(other) else folder
    return None
