"""A site from compose.yaml, in the real contents of our images and with its service under a real systemd.

Its first certificates last five minutes, and those that its service gets an hour: on a busy machine, a renewal can take
minutes. The tests build on each other, in the order of this file.
"""

from __future__ import annotations

import datetime
import json
import re
import shlex
from collections.abc import Iterator
from functools import partial

import pytest
import yaml
from cryptography import x509
from docker_daemon import Daemon, docker_on
from hosts import Host, hosts
from images import Images
from private_keys import secrets_seen
from standing import ENTRY, assign, creating, write_data
from waiting import wait_for

pytestmark = pytest.mark.timeout(1800)

FOUND = "FABRIC_FL_CERTIFICATE_MINUTES=5 FABRIC_RUNTIME=docker fabric-fl network up"
FOUND += " --host node.org1.example --name org1"


@pytest.fixture(scope="module")
def host(images: Images) -> Iterator[Host]:
    with hosts(images.sdk(), ["node.org1.example"]) as (made,):
        yield made


@pytest.fixture(scope="module")
def docker(host: Host, images: Images) -> Iterator[Daemon]:
    with docker_on(host, images) as daemon:
        yield daemon


def shell(host: Host, script: str, *, check: bool = True) -> str:
    done = host.run("bash", "-euc", script, check=check, FABRIC_FL_CERTIFICATE_MINUTES="60", OMP_NUM_THREADS="1")
    return done.stdout + done.stderr


def services(host: Host) -> dict[str, dict]:
    return yaml.safe_load((host.folder / ".network" / "compose.yaml").read_text())["services"]


def train(host: Host, task: str) -> None:
    """Create a task, and wait until the site has finished it. A renewal may restart the peer meanwhile."""
    show = f"fabric-fl task show {task} --format json --profile .network/org1"
    wait_for(lambda: '"head"' in shell(host, f"{creating('.network/org1', task)}; {show}", check=False), 400, 2)
    wait_for(lambda: '"finished"' in shell(host, show, check=False), 300, 2)


def test_up_names_the_images_to_build_before_it_pulls_any(host: Host, docker: Daemon) -> None:
    commands = re.findall(r"`(docker build .*?)`", shell(host, FOUND, check=False))

    assert len(commands) == 2
    assert '"pull"' not in (docker.place / "calls").read_text()
    for command in commands:
        built = docker.answer(shlex.split(command)[1:])
        assert built.returncode == 0, built.stderr
    shell(host, FOUND)
    shell(host, "mkdir first; cd .network; cp --parents fabric/*/tls/*.crt org1/msp/signcerts/* ../first")


def test_the_site_takes_a_task_by_itself(host: Host, docker: Daemon) -> None:
    write_data(host.folder / ".network" / "org1" / "data.npz")
    assign(host.folder / ".network" / "org1", ENTRY)
    shell(host, "fabric-fl network service --install")

    train(host, "first")

    status = json.loads(host.run("fabric-fl", "network", "status", "--format", "json", check=False).stdout)
    assert {each["name"] for each in status["processes"]} == {*services(host), "participant-org1", "renewal"}


def test_the_stores_container_has_no_key_but_its_own_and_the_clients(host: Host, docker: Daemon) -> None:
    network, store = host.folder / ".network", services(host)["blobs-org1"]

    seen = secrets_seen(partial(docker.execute, store), network / "org1" / "private", network / "org1")

    assert seen == {str(network / "fabric/blobs-org1/tls/server.key"), *map(str, network.glob("org1/msp/keystore/*"))}
    assert docker.execute(store, "sh", "-c", "ls org1 fabric").split() == [
        "fabric:",
        "blobs-org1",
        "org1:",
        "blobs",
        "msp",
    ]
    assert "tensorflow" not in docker.execute(store, "pip", "list")


def test_the_site_outlives_its_certificates(host: Host, docker: Daemon) -> None:
    network = host.folder / "first"
    files = [*network.glob("fabric/*/tls/server.crt"), *network.glob("org1/msp/signcerts/*")]
    end = max(x509.load_pem_x509_certificate(file.read_bytes()).not_valid_after_utc for file in files)

    wait_for(lambda: datetime.datetime.now(datetime.UTC) > end, 400, 1)

    train(host, "second")
    wait_for(lambda: "problem" not in shell(host, "fabric-fl doctor", check=False), 180, 3)
    for service in services(host).values():  # Docker's health checks, in the images
        check = shlex.join(service["healthcheck"]["test"][1:])
        wait_for(
            lambda service=service, check=check: docker.execute(service, "sh", "-c", f"! {check} || echo ok"), 60, 1
        )


def test_down_ends_everything_and_up_returns_to_the_unit(host: Host, docker: Daemon) -> None:
    shell(host, "fabric-fl network down")
    assert "RUNNING" not in shell(host, "fabric-fl network status", check=False)

    assert "Warning" not in shell(host, "fabric-fl network up")

    assert shell(host, "systemctl is-active fabric-fl") == "active\n"
