"""What `network up --host --name` rejects. Founding itself needs Hyperledger Fabric."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.network import Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.plan import NetworkPlan, save

FOUNDER = ("--host", "localhost", "--name", "St Mary")


@pytest.fixture
def up(tmp_path, monkeypatch):
    """`network up` in an empty folder, on a machine without Fabric."""
    monkeypatch.chdir(tmp_path)
    environment = {
        "ENGINE": None,
        "FABRIC_RUNTIME": None,
        "FABRIC_BIN": None,
        "PATH": "",
        "XDG_CACHE_HOME": str(tmp_path),
    }
    return lambda *words: CliRunner().invoke(main, ["network", "up", *words], env=environment)


@pytest.mark.parametrize(
    "words",
    [
        FOUNDER[:2],
        FOUNDER[2:],
        (*FOUNDER, "--engine", "devnet"),
        (*FOUNDER, "--orgs", "2"),
        (*FOUNDER, "--org", "org1"),
        (*FOUNDER, "--memory"),
    ],
)
def test_host_and_name_go_together_and_only_with_fabric(up, words):
    result = up(*words)

    assert result.exit_code == 2
    assert "--host and --name go together" in result.stderr
    assert list(Path().iterdir()) == []


def test_without_fabric_nothing_is_written_that_would_stop_the_next_attempt(up):
    result = up(*FOUNDER)

    assert result.exit_code == 1
    assert result.stderr.startswith("error FL-NETWORK-ENGINE: ")
    assert "network install" in result.stderr
    assert "ENGINE=devnet" not in result.stderr
    assert list(Path().iterdir()) == []


@pytest.mark.parametrize("host", ["st_mary.example", "st-mary.example:7051", "https://st-mary.example"])
def test_a_host_that_is_not_valid_is_named_as_the_option(up, host):
    result = up("--host", host, "--name", "St Mary")

    assert result.exit_code == 1
    assert result.stderr.startswith(f"error FL-NETWORK-CONSORTIUM: --host {host} is not a host name")
    assert list(Path().iterdir()) == []


def test_an_existing_network_is_not_replaced(up):
    home, plan = Home.at(".network"), NetworkPlan("devnet", Consortium.default(2))
    home.root.mkdir()
    save(home, plan, plan)
    before = home.record.read_bytes()

    result = up(*FOUNDER)

    assert result.stderr.startswith("error FL-NETWORK-CHANGED: .network holds another network")
    assert (result.exit_code, home.record.read_bytes()) == (1, before)
