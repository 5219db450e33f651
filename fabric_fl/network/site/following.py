"""Follow changes of membership in the background, for the standing participant and the web interface."""

from __future__ import annotations

import logging
import threading
import time
from pathlib import Path

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.standing.connection import is_renewed, open_ledger
from fabric_fl.network.membership.members import Members
from hlf.profile import ConnectionProfile

logger = logging.getLogger(__name__)

_PAUSE_S = 10.0
_PATIENCE_S = 15.0  # for a peer that restarts


def start_following(profile: Path, home: Path) -> None:
    """Start a thread that applies a majority's admissions and dismissals to the network in `home`."""
    threading.Thread(target=_follow, args=(profile, home), name="members", daemon=True).start()


def _follow(folder: Path, home: Path) -> None:
    reported = ""
    while True:
        try:
            profile = ConnectionProfile.load(folder)
            with open_ledger(profile, _PATIENCE_S) as ledger:
                members = Members(folder, ledger, home, notify=logger.info)
                for _ in members.keep_following(logger.info, _PAUSE_S, continue_on_error=True):
                    reported = ""
                    if is_renewed(profile):
                        break
        except Exception as error:  # If this thread ended, the site would never learn of new members.
            if str(error) != reported:
                is_known = isinstance(error, FabricFLError)
                logger.warning("Changes of membership cannot be followed now: %s", error, exc_info=not is_known)
            reported = str(error)
            time.sleep(_PAUSE_S)
