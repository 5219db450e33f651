"""A company's site in Docker, with its store and its service, in a folder whose name has a space.

The tests build on each other, in the order of this file.
"""

from __future__ import annotations

import json
import re
import shutil
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from docker_engine import Checkout, checkout_in, containers_in, docker
from private_keys import secrets_seen
from standing import ENTRY, assign, creating, write_data
from waiting import wait_for

from hlf.osutil.ports import free_ports

pytestmark = pytest.mark.timeout(1800)

FOUND = "FABRIC_RUNTIME=docker fabric-fl network up --org org1"
SERVE = "fabric-fl network service --monitor off; fabric-fl network up"
# The first certificates last ten hours. Each of these longer lifetimes makes the present ones due at once.
RENEWALS = {
    "service": f"export FABRIC_FL_CERTIFICATE_MINUTES=6000; {SERVE}",
    "command": "env -u FABRIC_FL_CERTIFICATE_MINUTES fabric-fl network renew",
}
CONSORTIUM = """
schema: 1
channel: fl
organisations:
  - name: org1
    msp_id: Org1MSP
    peers: ["localhost:{}"]
    orderers: ["localhost:{}"]
    ca: localhost:{}
    chaincode: localhost:{}
    blobs: https://localhost:{}
"""


@dataclass
class Site:
    checkout: Checkout
    folder: Path

    def run(self, script: str, **options) -> str:
        return str(self.checkout.run(script, self.folder, **options))

    def train(self, task: str) -> None:
        """Create a task, and wait until the service has finished it."""
        self.run(creating(".network/org1", task))
        wait_for(lambda: self.has_finished(task), 400, 2)

    def has_finished(self, task: str) -> bool:
        return '"finished"' in self.run(f"fabric-fl task show {task} --format json --profile .network/org1")

    def in_store(self, *command: str) -> str:
        return docker("exec", containers_in(self.folder)["blobs-org1"]["Id"], *command)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    top = tmp_path_factory.mktemp("site")
    with checkout_in(top) as checkout:
        checkout.set_release("8.0.0")
        checkout.variables |= {"FABRIC_FL_CERTIFICATE_MINUTES": "600"}
        made = Site(checkout, top / "our site")
        (made.folder / "network").mkdir(parents=True)
        (made.folder / "network" / "consortium.yaml").write_text(CONSORTIUM.format(*free_ports(5)))
        try:
            yield made
        finally:
            made.run("fabric-fl network down", FABRIC_RUNTIME="docker")


def test_a_failed_build_shows_its_cause(site: Site) -> None:
    requirements = site.checkout.folder / "chaincode" / "requirements.txt"
    pinned = requirements.read_text()
    requirements.write_text("./not-there.whl\n")
    try:
        said = site.run(FOUND, status=1)
    finally:
        requirements.write_text(pinned)

    assert re.search(r"ERROR: .*not.there", said), said
    assert "Start Docker" not in said


def test_both_images_are_built_without_buildkit_and_docker_gets_no_key(site: Site) -> None:
    said = site.run(FOUND, DOCKER_BUILDKIT="0")

    assert re.findall(r"Building the image ([\w-]+):", said) == ["fabric-fl-chaincode", "fabric-fl-store"]
    shutil.copytree(site.folder / ".network" / "org1" / "msp", site.checkout.folder / ".network" / "msp")
    listing = f"FROM busybox\nLABEL {site.checkout.mark}=1\nCOPY . /sent\nRUN ls -A /sent\n"
    sent = site.checkout.run(f"docker build --file - . <<END\n{listing}END", DOCKER_BUILDKIT="0").out.split()
    assert "fabric_fl" in sent
    assert not {".network", ".venv"} & {*sent}


def test_the_service_takes_a_task_beside_the_containers(site: Site) -> None:
    site.run("fabric-fl participant register One --profile .network/org1")
    write_data(site.folder / ".network" / "org1" / "data.npz")
    assign(site.folder / ".network" / "org1", ENTRY)

    site.run(SERVE)

    site.train("first")
    status = json.loads(site.checkout.run("fabric-fl network status --format json", site.folder).out)
    names = {each["name"] for each in status["processes"]}
    assert names == {*containers_in(site.folder), "participant-org1", "renewal", "watch.peer0-org1"}


def test_the_stores_container_has_no_key_but_its_own_and_the_clients(site: Site) -> None:
    network = site.folder / ".network"

    seen = secrets_seen(site.in_store, network / "org1" / "private", network / "org1")

    assert seen == {str(network / "fabric/blobs-org1/tls/server.key"), *map(str, network.glob("org1/msp/keystore/*"))}
    assert "tensorflow" not in site.in_store("pip", "list")


@pytest.mark.parametrize("renewer", RENEWALS)
def test_renewed_certificates_reach_the_containers(site: Site, renewer: str) -> None:
    status = json.loads(site.checkout.run("fabric-fl network status --format json", site.folder).out)
    store = next(each for each in containers_in(site.folder)["blobs-org1"]["Config"]["Env"] if "FL_STORE=" in each)
    ports = {"peer0-org1": status["organisations"][0]["gateway"], "blobs-org1": store}

    def served() -> dict[str, str]:
        return {name: ssl.get_server_certificate(("localhost", at.rpartition(":")[2])) for name, at in ports.items()}

    before = served()

    site.run(RENEWALS[renewer])

    wait_for(lambda: "Renewed" in (site.folder / ".network/logs/renewal.log").read_text(), 300, 1)
    site.train(f"after-{renewer}")
    wait_for(lambda: "problem" not in site.run("fabric-fl doctor", status=None), 300, 2)
    for name, certificate in served().items():
        assert before[name] != certificate == (site.folder / ".network/fabric" / name / "tls/server.crt").read_text()


def test_a_backup_is_restored_while_the_lost_folders_containers_still_run(site: Site) -> None:
    site.run("fabric-fl network backup '../our backup'")
    site.run("mv .network ../lost")

    site.run("fabric-fl network restore --rewind '../our backup'")

    assert site.has_finished("after-command")
    for name, each in containers_in(site.folder).items():
        for mount in (mount["Source"] for mount in each["Mounts"] if mount["Type"] == "bind"):
            assert int(docker("exec", each["Id"], "stat", "-c", "%i", mount)) == Path(mount).stat().st_ino, name
    site.run(SERVE)
    site.train("restored")


def replaced(site: Site, before: dict[str, dict]) -> list[str]:
    return [name for name, each in containers_in(site.folder).items() if each["Id"] != before[name]["Id"]]


def test_a_change_of_the_source_replaces_only_the_stores_container(site: Site) -> None:
    before = containers_in(site.folder)
    site.checkout.replace("fabric_fl/network/store/server.py", r"\Z", "CHANGED = True\n")

    site.run("fabric-fl network up", DOCKER_BUILDKIT="1")

    assert replaced(site, before) == ["blobs-org1"]
    site.in_store("python", "-c", "from fabric_fl.network.store.server import CHANGED")


def test_a_change_of_the_contracts_libraries_replaces_only_its_container(site: Site) -> None:
    before = containers_in(site.folder)
    site.checkout.replace("chaincode/requirements.txt", r"\Z", "# changed\n")

    site.run("fabric-fl network up")

    assert replaced(site, before) == ["fl-org1"]
    assert site.has_finished("restored")
