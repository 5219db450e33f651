"""Check that a site with an installed systemd unit runs in that unit."""

from __future__ import annotations

from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.finding import Finding
from fabric_fl.network.site.installation import InstalledUnit
from fabric_fl.network.supervision import Supervisor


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
