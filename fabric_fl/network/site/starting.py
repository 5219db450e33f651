"""`network service --install`: start a site's unit, and wait until the site runs in it."""

from __future__ import annotations

import os
import time
from contextlib import suppress

from fabric_fl.network import crashes
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NotReadyError
from fabric_fl.network.plan import load
from fabric_fl.network.program import ProcessStatus
from fabric_fl.network.readiness import wait_for_own_peers
from fabric_fl.network.site import installation
from fabric_fl.network.site.installation import UNIT, InstalledUnit
from fabric_fl.network.site.programs import is_service_program
from fabric_fl.network.supervision import Supervisor
from hlf.osutil.polling import poll_until

_START_S = 180.0  # Nodes whose certificates have expired crash until the renewal reaches them.
_JOURNAL_S = 3.0  # The journal may lag behind. After five seconds, systemd starts another process.


def start_service(home: Home) -> None:
    """Install and start a network's unit, and wait until all its processes run.

    Raises:
        NetworkError: The unit cannot be installed.
        NotReadyError: It has ended, or one of its processes does not run.
    """
    unit, supervisor, began = InstalledUnit(home), Supervisor(home), time.time() - 1
    installation.install(home.root / UNIT)

    def has_started() -> bool:
        state = unit.state()
        if state is None or not state.process:
            poll_until(lambda: bool(unit.last_line(began)), 0.5, _JOURNAL_S)
            said = unit.last_line(began) or "the journal has no message from it"
            raise NotReadyError(f"{UNIT} has ended as soon as it was started: {said}", remedy=unit.journal_remedy)
        if supervisor.process_id() != state.process:  # It has yet to replace the supervisor that `up` started.
            return False
        processes = supervisor.processes()
        _require_no_crash(home, [each for each in processes if is_service_program(each.name)])
        # Under sudo, root does not find the socket of a network whose path is very long.
        is_known = bool(processes) or os.geteuid() != home.root.stat().st_uid
        return is_known and all(each.state == "RUNNING" for each in processes)

    if not poll_until(has_started, 0.3, _START_S):
        _require_no_crash(home, supervisor.processes())
        raise NotReadyError(f"{UNIT} has not started the site in {_START_S:.0f} s", remedy=unit.journal_remedy)
    if (plan := load(home)).organisations:
        with suppress(NotReadyError):  # The cause may be at another site, and `doctor` names it.
            wait_for_own_peers(home, plan, supervisor.startup_error)


def _require_no_crash(home: Home, processes: list[ProcessStatus]) -> None:
    for finding in crashes.crash_findings(home, processes):
        raise NotReadyError(f"{UNIT} is started, but {finding.problem}", remedy=finding.remedy)
