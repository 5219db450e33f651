"""Renew a site's certificates whenever they are due.

`python -m fabric_fl.network.site.renewing` is the program `renewal` of the service, in the network's directory.
"""

from __future__ import annotations

import datetime
import logging
import time
from typing import NoReturn

from fabric_fl.errors import FabricFLError
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.certificates import expiring
from fabric_fl.network.fabric.caconfig import renewal_period
from fabric_fl.network.fabric.renewal import renew

logger = logging.getLogger("fabric_fl.network.site.renewing")

_LONGEST_PAUSE = datetime.timedelta(hours=1)
_CHECKS = 20  # in a short renewal period
_FIRST_RETRY_S = 2.0


def keep_renewing(home: Home) -> NoReturn:
    """Renew certificates before `doctor` would warn of them, and try again with growing pauses after a failure."""
    period = renewal_period()
    pause = min(_LONGEST_PAUSE, period / _CHECKS)
    retry_s, is_complete = _FIRST_RETRY_S, False  # A reboot may have interrupted a renewal.
    while True:
        try:
            if not is_complete or expiring(home.root, datetime.datetime.now(datetime.UTC) + period + 2 * pause):
                is_complete = False
                # Certificates that end only a little later are included, so that each node restarts once.
                done = renew(home.root, within=1.5 * period, notify=logger.info)
                if done.certificates:
                    logger.info("Renewed: %s.", ", ".join(done.certificates))
                retry_s, is_complete = _FIRST_RETRY_S, True
        except FabricFLError as error:
            logger.warning("The renewal has failed, and is tried again: %s. %s", error, error.remedy)
        except Exception:  # The next attempt may succeed.
            logger.exception("The renewal has failed, and is tried again")
        else:
            time.sleep(pause.total_seconds())
            continue
        time.sleep(retry_s)
        retry_s = min(2 * retry_s, pause.total_seconds())


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    keep_renewing(Home.at("."))
