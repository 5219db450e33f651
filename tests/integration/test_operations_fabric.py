"""Monitoring, backups and recovery from a lost disk on a Fabric network, as operations.md describes them."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from fabric_programs import needs_fabric
from fabric_protos.peer.lifecycle import lifecycle_pb2
from served_store import ask_store
from waiting import wait_for

from fabric_fl import network
from fabric_fl.cli.support.session import open_session
from fabric_fl.network import orphans
from fabric_fl.network.consortium import Address
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.ledger import heights
from fabric_fl.network.fabric.metrics import channel_metrics
from fabric_fl.network.plan import load
from hlf.gateway import connect

pytestmark = needs_fabric

PAGE = Path(__file__).parents[2] / "docs/operate/operations.md"
CONSORTIUM = """\
schema: 1
channel: fl
orderers: [localhost:0]
organisations:
  - {name: org1, msp_id: Org1MSP, peers: [localhost:0], ca: localhost:0, chaincode: localhost:0}
  - {name: org2, msp_id: Org2MSP, peers: [localhost:0], ca: localhost:0, chaincode: localhost:0}
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A working directory with a network on which something is written."""
    folder = tmp_path_factory.mktemp("work")
    (folder / "network").mkdir()
    (folder / "network" / "consortium.yaml").write_text(CONSORTIUM)
    shell(folder, "fabric-fl network up")
    register(folder, "before")
    yield folder
    network.down(folder / ".network")
    assert orphans.find(Home.at(folder / ".network")) == []


def shell(folder: Path, script: str) -> None:
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = {**os.environ, "ENGINE": "fabric", "PATH": path}
    done = subprocess.run(
        ["sh", "-euc", script], cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr


def block(containing: str) -> str:
    blocks = re.findall(r"^```\w*\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    (block,) = [block for block in blocks if containing in block]
    return block.replace("/mnt/", "")


def sequence(folder: Path) -> int:
    with connect(folder / ".network" / "org1") as gateway:
        contract = gateway.network("fl").contract("_lifecycle")
        asked = lifecycle_pb2.QueryChaincodeDefinitionArgs(name="fl").SerializeToString()
        answer = contract.evaluate("QueryChaincodeDefinition", asked)
    sequence: int = lifecycle_pb2.QueryChaincodeDefinitionResult.FromString(answer).sequence
    return sequence


def register(folder: Path, name: str) -> None:
    with open_session(folder / ".network" / "org1") as session:
        session.ledger.register(name)


def registered(folder: Path, organisation: str) -> str:
    with open_session(folder / ".network" / organisation) as session:
        return session.ledger.participant("Org1MSP").name


@pytest.mark.parametrize(
    ("name", "metric"), [("peer0-org2", "ledger_blockchain_height"), ("orderer1", "consensus_etcdraft_active_nodes")]
)
def test_a_nodes_metrics_and_log_level_need_a_certificate(folder: Path, name: str, metric: str) -> None:
    nodes = folder / ".network" / "fabric"
    port = json.loads((nodes / "ports.json").read_text())[f"{name} operations"]

    assert ask_store(port, None, "GET", "/healthz")[0] == 200
    assert ask_store(port, None, "GET", "/metrics")[0] == 401
    assert ask_store(port, None, "PUT", "/logspec", '{"spec": "fatal"}')[0] == 401
    assert channel_metrics(nodes / name, Address("127.0.0.1", port), "fl")[metric] >= 1


def test_a_backup_restores_one_peer_or_the_whole_network(folder: Path) -> None:
    place = Home.at(folder / ".network")
    shell(folder, block("network backup"))
    register(folder, "after")
    height = max(heights(place, load(place)).values())  # of the peer that has told of the commit

    shell(folder, block("peer0-org2/data"))

    # it endorses before it has fetched the last blocks
    wait_for(lambda: heights(place, load(place))["peer0-org2"] >= height, 60)
    assert registered(folder, "org2") == "after"

    shell(folder, block("network restore /mnt/backup/fabric-fl\n").splitlines()[0])

    assert registered(folder, "org2") == "before"
    register(folder, "again")
    wait_for(lambda: registered(folder, "org2") == "again", 60)  # another organisation's peer is a little later


def test_a_lost_peer_disk_needs_a_new_approval_only_if_there_is_no_second_peer(
    folder: Path,
) -> None:
    lose = "fabric-fl network down; rm -rf .network/fabric/peer0-org2/data; fabric-fl network up"
    first = sequence(folder)

    shell(folder, lose)

    assert sequence(folder) == first + 1, "what org2 had approved is gone, so all have approved anew"
    assert registered(folder, "org2") == "again"

    consortium = folder / "network" / "consortium.yaml"
    consortium.write_text(
        CONSORTIUM.replace("Org2MSP, peers: [localhost:0]", "Org2MSP, peers: [localhost:0, localhost:0]")
    )
    shell(folder, "fabric-fl network up")
    place = Home.at(folder / ".network")
    assert set(heights(place, load(place))) == {"peer0-org1", "peer0-org2", "peer1-org2"}
    shell(folder, lose)

    assert sequence(folder) == first + 1
    register(folder, "with three peers")
    assert registered(folder, "org1") == "with three peers"
