"""docs/test-network.md as printed, with the scripts and configuration of the fabric-samples that FABRIC_SAMPLES names.

The test network has fixed ports and host names, so it runs in namespaces of its own, which end with the test.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from fabric_programs import needs_fabric
from pages import Page, Printed
from samples_docker import GATEWAY

from fabric_fl.network.engine import find_program

ROOT = Path(__file__).parents[2]
SAMPLES = os.environ.get("FABRIC_SAMPLES", "")
pytestmark = [
    *needs_fabric,
    pytest.mark.skipif(not SAMPLES, reason="FABRIC_SAMPLES is not set: Fabric's test network was not tried"),
]
ISOLATED = ("unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
HOSTS = "127.0.0.1 localhost orderer.example.com peer0.org1.example.com peer0.org2.example.com\n"
PREPARE = f"ip link set lo up\nip address add {GATEWAY} dev lo\nmount --bind hosts /etc/hosts\n"
UPGRADE = """
fabric-fl network attach "$SAMPLES/test-network" --host "$host" --port 9993
! fabric-fl doctor --profile .test-network/org1 > not-restarted.txt
for n in 1 2; do (. .test-network/org$n/contract.env && exec fl-chaincode) 2> /dev/null & done
fabric-fl models latest cancer --profile .test-network/org2 > upgraded.txt
"""


def lay_out(folder):
    """Copy the test network, and put Fabric's release beside it, as Fabric's installer does."""
    samples = folder / "fabric-samples"
    shutil.copytree(Path(SAMPLES) / "test-network", samples / "test-network")
    release = find_program("peer", os.environ).parents[1]
    for name in ("config", "builders"):
        (samples / name).symlink_to(release / name)
    (samples / "bin").mkdir()
    for name in ("peer", "orderer", "configtxgen", "configtxlator", "osnadmin", "fabric-ca-server", "fabric-ca-client"):
        (samples / "bin" / name).symlink_to(find_program(name, os.environ))
    (folder / "bin").mkdir()
    stand_in = Path(__file__).with_name("samples_docker.py")
    for name, words in {"docker": "", "docker-compose": "compose"}.items():  # network.sh takes either
        (folder / "bin" / name).write_text(f'#!/bin/sh\nexec "{sys.executable}" "{stand_in}" {words} "$@"\n')
        (folder / "bin" / name).chmod(0o755)
    shutil.copytree(ROOT / "examples", folder / "examples", ignore=shutil.ignore_patterns("out"))
    (folder / "hosts").write_text(HOSTS)
    return samples


@pytest.mark.timeout(900)
def test_the_page_leads_from_the_test_network_to_an_audited_task(tmp_path):
    *steps, stop = re.findall(r"^```sh\n(.*?)^```$", (ROOT / "docs" / "test-network.md").read_text(), re.M | re.S)
    path = f"{tmp_path / 'bin'}:{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin"

    done = subprocess.run(
        [*ISOLATED, "bash", "-ec", "".join([PREPARE, *steps, UPGRADE, stop])],
        cwd=tmp_path,
        env={"PATH": path, "HOME": str(tmp_path), "SAMPLES": str(lay_out(tmp_path))},
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode == 0, f"{done.stdout[-2000:]}\n{done.stderr[-3000:]}"
    assert "ok       anchor peers\n" in done.stdout
    (digest,) = set(re.findall(r"^Org[12]MSP: model 2, (\w{64})$", done.stdout, re.M))
    shown = "".join(step.shown for step in Page.read("test-network.md").steps)
    assert Printed(done.stdout, "").lacks(shown) == []
    assert done.stdout.count(" identical\n") == 2
    assert f'"digest":"{digest}"' in done.stdout
    assert "problem  contract's process: your peer gets no answer" in (tmp_path / "not-restarted.txt").read_text()
    assert digest in (tmp_path / "upgraded.txt").read_text()
