"""A restart of Docker's daemon. It stops all of the engine's containers, so it needs a command in DOCKER_RESTART."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
from docker_engine import checkout_in, containers_in
from waiting import wait_for

RESTART = os.environ.get("DOCKER_RESTART", "")


@pytest.mark.skipif(not RESTART, reason="DOCKER_RESTART is not set: Docker's daemon was not restarted")
@pytest.mark.timeout(1800)
def test_the_network_returns_after_the_daemon_has_restarted(tmp_path: Path) -> None:
    def starts() -> set[str]:
        return {each["State"]["StartedAt"] for each in containers_in(checkout.folder).values()}

    with checkout_in(tmp_path) as checkout:
        checkout.set_release("8.0.0")
        try:
            checkout.run("fabric-fl network up", FABRIC_RUNTIME="docker")
            checkout.run("fabric-fl participant register Before --profile .network/org1")
            before = starts()

            subprocess.run(["sh", "-c", RESTART], check=True)

            wait_for(lambda: "problem" not in checkout.run("fabric-fl doctor", status=None).out, 300, 2)
            assert len(starts() - before) == len(before)
            checkout.run("fabric-fl participant register After --profile .network/org2")
            assert "Before" in checkout.run("fabric-fl participant list --profile .network/org2").out
        finally:
            checkout.run("fabric-fl network down")
