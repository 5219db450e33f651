"""The README's three organisations in Docker. The tests build on each other, in the order of this file."""

from __future__ import annotations

import json
import os
import re
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from docker_engine import Checkout, checkout_in, containers_in, docker
from pages import ROOT, Page
from waiting import wait_for

pytestmark = pytest.mark.timeout(1800)

*_STEPS, QUERIES = (step.text for step in Page((ROOT / "README.md").read_text()).steps)
JOBS = "".join(_STEPS).removeprefix("make network-up ENGINE=fabric\n")
CONTRACTS = {"fl-org1", "fl-org2", "fl-org3"}
NODES = {"ca-org1", "ca-org2", "ca-org3", "orderer-ca", "orderer1", "peer0-org1", "peer0-org2", "peer0-org3"}


@pytest.fixture(scope="module")
def checkout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Checkout]:
    with checkout_in(tmp_path_factory.mktemp("network")) as made:
        made.set_release("8.0.0")
        try:
            yield made
        finally:
            made.run("fabric-fl network down", FABRIC_RUNTIME="docker")


def digests(checkout: Checkout) -> list[str]:
    """Run the README's jobs and its audit, and return the digests of the committed models."""
    printed = checkout.run(JOBS)
    assert len(re.findall(r"^Org\dMSP: model 5, ", printed.out, re.MULTILINE)) == 3, printed
    assert printed.out.count(" identical\n") == 5, printed
    listing = "with fl.connect('.network/org1') as me: print(*(each.digest for each in me.ledger.models('cancer')))"
    return checkout.run(f'python -c "import fabric_fl as fl\n{listing}"').out.split()


def starts(checkout: Checkout) -> dict[str, tuple[str, str]]:
    return {name: (each["Id"], each["State"]["StartedAt"]) for name, each in containers_in(checkout.folder).items()}


def state_of(checkout: Checkout, name: str) -> dict:
    return containers_in(checkout.folder)[name]["State"]


def doctor(checkout: Checkout) -> str:
    return checkout.run("fabric-fl doctor", status=None).out


def await_health(checkout: Checkout) -> None:
    """Wait until Docker calls all containers healthy, and `doctor` finds no problem."""

    def healthy() -> set[str]:
        found = containers_in(checkout.folder).items()
        return {name for name, each in found if each["State"]["Health"]["Status"] == "healthy"}

    wait_for(lambda: healthy() == NODES | CONTRACTS, 300, 2)
    wait_for(lambda: "problem" not in doctor(checkout), 300, 2)
    checkout.run("fabric-fl doctor")


def test_the_readmes_jobs_give_the_digests_of_devnet(checkout: Checkout, record_property) -> None:
    checkout.run("make network-up ENGINE=devnet")
    on_devnet = digests(checkout)
    checkout.run("fabric-fl network down --wipe")

    began = time.monotonic()
    said = checkout.run("make network-up FABRIC_RUNTIME=docker", DOCKER_BUILDKIT="1").errors
    record_property("seconds_until_up_with_build", round(time.monotonic() - began))
    in_docker = digests(checkout)

    record_property("digests_on_devnet", json.dumps(on_devnet))
    record_property("digests_on_fabric", json.dumps(in_docker))
    assert "Building the image fabric-fl-chaincode:" in said
    assert in_docker == on_devnet
    latest, scores = map(json.loads, checkout.run(QUERIES).out.splitlines())
    assert latest["digest"] == in_docker[-1]
    assert all(f"Org{number}MSP" in json.dumps(scores) for number in (1, 2, 3))


def test_all_containers_are_healthy_unprivileged_and_without_a_volume(checkout: Checkout) -> None:
    await_health(checkout)

    for name, each in containers_in(checkout.folder).items():
        assert "volume" not in [mount["Type"] for mount in each["Mounts"]], name
        status, mounts = (docker("exec", each["Id"], "cat", f"/proc/1/{file}") for file in ("status", "mounts"))
        assert re.search(rf"Uid:\t{os.getuid()}\t.*CapBnd:\t0+\n.*NoNewPrivs:\t1", status, re.DOTALL), name
        assert re.search(r"^\S+ / \S+ ro,", mounts, re.MULTILINE), name
        assert re.search(r"^tmpfs /var/hyperledger ", mounts, re.MULTILINE), name
    seen = docker("exec", containers_in(checkout.folder)["peer0-org1"]["Id"], "ls", ".", "fabric")
    assert seen.split() == [".:", "fabric", "fabric:", "ccaas_builder", "chaincode", "peer0-org1"]
    assert "listens on localhost:" in checkout.run("fabric-fl network logs fl-org1").out


def test_a_second_up_replaces_no_container_and_an_upgrade_only_the_contracts(checkout: Checkout) -> None:
    before = starts(checkout)

    checkout.run("make network-up")
    assert starts(checkout) == before

    checkout.set_release("9.0.0")
    checkout.run("fabric-fl network upgrade")
    after = starts(checkout)
    assert after.keys() == before.keys()
    assert {name for name in after if after[name] != before[name]} == CONTRACTS
    committed = checkout.run("source .network/org1/env; peer lifecycle chaincode querycommitted -C fl").out
    assert "Version: 9.0.0+" in committed
    checkout.run("fabric-fl models latest cancer --profile .network/org2")


def test_a_killed_peer_returns(checkout: Checkout) -> None:
    killed = state_of(checkout, "peer0-org2")["Pid"]

    os.kill(killed, signal.SIGKILL)  # After `docker kill`, Docker would leave it stopped.

    wait_for(lambda: state_of(checkout, "peer0-org2")["Pid"] not in (0, killed), 120, 1)
    await_health(checkout)


def test_doctor_finds_an_unhealthy_container_and_its_remedy_works(checkout: Checkout) -> None:
    os.kill(state_of(checkout, "ca-org3")["Pid"], signal.SIGSTOP)
    wait_for(lambda: state_of(checkout, "ca-org3")["Health"]["Status"] == "unhealthy", 300, 2)

    said = doctor(checkout)

    assert "ca-org3 runs, but fails its health check" in said
    checkout.run(re.search(r"`([^`]* network restart ca-org3)`", said)[1])
    await_health(checkout)


def test_doctor_and_status_find_a_container_that_keeps_crashing(checkout: Checkout) -> None:
    key = checkout.folder / ".network/fabric/peer0-org3/tls/server.key"
    aside = key.rename(key.with_suffix(".aside"))
    try:
        checkout.run("fabric-fl network restart peer0-org3")
        wait_for(lambda: containers_in(checkout.folder)["peer0-org3"]["RestartCount"] >= 3, 300, 1)

        assert re.search(r"peer0-org3 keeps crashing: .*server\.key", doctor(checkout))
        assert "peer0-org3 keeps crashing" in checkout.run("fabric-fl network status", status=1).out
    finally:
        aside.rename(key)
    checkout.run("fabric-fl network restart peer0-org3")
    await_health(checkout)


def test_down_leaves_no_container(checkout: Checkout) -> None:
    checkout.run("make network-down")

    assert containers_in(checkout.folder) == {}


def test_the_ledger_returns_in_containers_without_dockers_proxy(checkout: Checkout, tmp_path: Path) -> None:
    own = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker")
    proxies = {f"{kind}Proxy": "http://proxy.invalid" for kind in ("http", "https", "ftp", "all", "no")}
    settings = {"proxies": {"default": proxies}, "cliPluginsExtraDirs": [str(own / "cli-plugins")]}
    (tmp_path / "config.json").write_text(json.dumps(settings))
    engine = docker("context", "inspect", "--format", "{{.Endpoints.docker.Host}}")
    variables = {"DOCKER_CONFIG": str(tmp_path), "DOCKER_HOST": engine}
    assert "proxy.invalid" in checkout.run("docker run --rm busybox env", **variables).out

    checkout.run("make network-up", **variables)

    for name, each in containers_in(checkout.folder).items():
        assert "proxy.invalid" not in docker("exec", each["Id"], "env"), name
    checkout.run("fabric-fl models latest cancer --profile .network/org3")


def test_down_removes_the_containers_of_a_deleted_folder(checkout: Checkout) -> None:
    assert containers_in(checkout.folder)

    checkout.run("mv .network ../deleted; make network-down FABRIC_RUNTIME=docker")

    assert containers_in(checkout.folder) == {}
