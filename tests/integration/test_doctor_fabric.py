"""The findings of `fabric-fl doctor` on a faulty Fabric network."""

from __future__ import annotations

import os
import shutil
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from fabric_programs import needs_fabric

from fabric_fl import network
from fabric_fl.network.consortium import Address, Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor import examine
from fabric_fl.network.doctor.finding import Finding
from fabric_fl.network.doctor.ledger import heights
from fabric_fl.network.engine import FABRIC_PROGRAMS, find_program
from fabric_fl.network.fabric.deployment import Deployment
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.package import package
from fabric_fl.network.fabric.tools import Tools
from fabric_fl.network.fabric.topology import Topology, assign_ports
from fabric_fl.network.plan import load
from fabric_fl.network.supervision import Supervisor

pytestmark = needs_fabric


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Three organisations, the second with two peers."""
    consortium = Consortium.default(3)
    first, second, third = consortium.organisations
    second = replace(second, peers=(*second.peers, Address("localhost", 0)))
    path = tmp_path_factory.mktemp("network")
    network.up(replace(consortium, organisations=(first, second, third)).on_free_ports(), home=path, engine="fabric")
    yield path
    network.down(path, wipe=True)


def findings(home: Path) -> dict[str, list[Finding]]:
    return {check.name: list(check.findings) for check in examine(home) if check.findings}


def test_the_height_of_every_peer_is_asked_for(home: Path) -> None:
    blocks = heights(Home.at(home), load(Home.at(home)))

    assert sorted(blocks) == ["peer0-org1", "peer0-org2", "peer0-org3", "peer1-org2"]
    assert max(blocks.values()) - min(blocks.values()) <= 1


def test_doctor_finds_a_stopped_chaincode_and_the_failing_endorsements(home: Path) -> None:
    supervisor = Supervisor(Home.at(home))
    with supervisor._rpc() as rpc:
        rpc.stopProcess("fl-org2")
    try:
        told = findings(home)
    finally:
        supervisor.restart("fl-org2")

    assert told["processes"][0].problem.startswith("fl-org2 does not run: STOPPED")
    logs, again = (Home.at(home).command("network", what, "fl-org2") for what in ("logs", "restart"))
    assert told["processes"][0].remedy == f"{logs} shows why; {again} tries again."
    assert len(told["endorsement"]) == 3
    assert all(
        "not every organisation endorses: FL-GATEWAY-ENDORSE" in finding.problem for finding in told["endorsement"]
    )
    assert set(told) == {"processes", "endorsement"}


def test_an_organisation_that_has_not_approved_an_upgrade_is_found(home: Path) -> None:
    """Two of three approve and commit another definition; the third one's peers endorse nothing from then on."""
    place = Home.at(home)
    consortium = load(place).consortium
    topology = Topology.of(consortium, assign_ports(FabricLayout.of(place), consortium))
    tools = Tools({name: path for name in FABRIC_PROGRAMS if (path := find_program(name, os.environ))})
    deployment = Deployment(
        tools, "fl", topology, place, time.monotonic() + 60, lambda: "", topology.part(["org1", "org2"])
    )
    assert deployment.propose(package("fl", "0" * 64), deployment.committed("fl").sequence + 1)

    told = findings(home)

    assert [approval.problem for approval in told["approvals"]] == [
        "Org3MSP has not approved the definition of the chaincode fl: its peers do not endorse"
    ]
    assert "fabric-fl network upgrade" in told["approvals"][0].remedy


def test_doctor_finds_missing_programs_and_taken_ports_of_a_stopped_network(
    home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.down(home)
    consortium = load(Home.at(home)).consortium
    ports = assign_ports(FabricLayout.of(Home.at(home)), consortium)
    for name in FABRIC_PROGRAMS[:-1]:
        (tmp_path / name).symlink_to(str(find_program(name, os.environ)))
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    monkeypatch.setenv("FABRIC_BIN", "")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    Home.at(home).programs.unlink()  # where it remembers them they still are
    assert shutil.which("fabric-ca-client") is None

    with (
        closing(socket.create_server(("127.0.0.1", consortium.orderers[0].port))),
        closing(socket.create_server(("127.0.0.1", ports["orderer1 admin"]))),
    ):
        told = findings(home)

    assert [finding.problem for finding in told["Fabric's programs"]] == ["the program fabric-ca-client was not found"]
    assert "`fabric-fl network install`" in told["Fabric's programs"][0].remedy
    assert [port.problem.partition(" (")[2] for port in told["ports"]] == [
        "orderers[0]) is taken by another process",
        "orderer1 admin) is taken by another process",
    ]
    assert [process.problem for process in told["processes"]] == ["the network is down"]
