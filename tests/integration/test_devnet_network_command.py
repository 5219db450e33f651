"""`fabric-fl network` as docs/reference/devnet.md shows it: an in-memory devnet that runs a user's chaincode."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from hlf.gateway import connect
from hlf.osutil.ports import free_ports

COMMAND = Path(sys.executable).with_name("fabric-fl")
CONTRACT = Path(__file__).parents[1] / "conformance" / "kv_contract.py"


def call(folder: Path, *arguments: str, fails: bool = False) -> subprocess.CompletedProcess[str]:
    finished = subprocess.run(
        [COMMAND, "network", *arguments], cwd=folder, capture_output=True, text=True, timeout=150, check=False
    )
    assert bool(finished.returncode) == fails, finished.stdout + finished.stderr
    return finished


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    """One process of one's own, which serves both organisations."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    environment = {**os.environ, "CHAINCODE_ID": "assets_1.0", "CHAINCODE_SERVER_ADDRESS": address}
    process = subprocess.Popen([sys.executable, CONTRACT], env=environment, stderr=subprocess.DEVNULL)
    try:
        yield address
    finally:
        process.terminate()
        process.wait(60)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory, address: str) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("own")
    try:
        said = call(
            *(folder, "up", "--engine", "devnet", "--orgs", "2", "--memory"),
            *("--chaincode", f"assets@org1={address}", "--chaincode", f"assets@org2={address}"),
        )
        assert "The network is up: .network/org1, .network/org2." in said.stdout
        assert "without fault tolerance" in said.stderr
        yield folder
    finally:
        call(folder, "down", "--wipe")
    assert not (folder / ".network").exists()


def test_a_users_chaincode_runs_beside_the_contract(folder):
    with connect(folder / ".network" / "org1") as gateway:
        channel = gateway.network("fl")
        channel.contract("assets").submit("Put", "asset-1", "blue")
        assert channel.contract("assets").evaluate("Get", "asset-1") == b"blue"
        assert b"Org2MSP" in channel.contract("fl").evaluate("consortium:Read")


def test_a_network_in_memory_keeps_no_ledger(folder):
    assert not list((folder / ".network").rglob("ledger.sqlite3"))


def test_status_shows_every_process_and_that_each_gateway_endorses(folder):
    shown = call(folder, "status").stdout
    assert "devnet" in shown
    now = json.loads(call(folder, "status", "--format", "json").stdout)
    assert [organisation["endorses"] for organisation in now["organisations"]] == [True, True]
    assert [process["name"] for process in now["processes"]] == ["devnet"]


def test_logs_shows_devnets_log_and_rejects_an_unknown_process(folder):
    assert "one process that holds every key" in call(folder, "logs", "devnet").stdout
    assert "there is no log of nobody" in call(folder, "logs", "nobody", fails=True).stderr


def test_down_stops_the_network_and_a_second_down_says_that_none_runs(folder):
    assert call(folder, "down").stdout == "The network is down.\n"
    assert call(folder, "down").stdout == "No network was running.\n"
    assert "the network is down" in call(folder, "status", fails=True).stdout
