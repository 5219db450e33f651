"""Four members on Fabric in one folder: a node is frozen, or a member is dismissed."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from fabric_programs import needs_fabric
from task_processes import frozen
from waiting import wait_for

import fabric_fl as fl
from fabric_fl import network
from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.consenters import consenters_of
from fabric_fl.network.plan import load_requested
from hlf.gateway import GatewayError
from hlf.gateway.client import GatewayClient
from hlf.gateway.peer import channel_config
from hlf.profile import ConnectionProfile

pytestmark = [*needs_fabric, pytest.mark.timeout(1800)]
WAIT_S = 300


@pytest.fixture
def home(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Path]:
    """A network in which the second member has 100 tokens. It has three orderers, or so many for each member."""
    home, consortium = tmp_path / ".network", network.Consortium.default(4)
    orderers = tuple(replace(consortium.orderers[0], port=port) for port in (7050, 8050, 9050))
    members = consortium.organisations
    if counts := getattr(request, "param", ()):
        members = tuple(replace(each, orderers=orderers[:count]) for each, count in zip(members, counts, strict=True))
    consortium = replace(consortium, organisations=members, orderers=() if counts else orderers).on_free_ports()
    try:
        profiles = network.up(consortium, home=home, engine="fabric", timeout_s=WAIT_S).profiles()
        for profile in profiles:
            with fl.connect(profile) as me:
                me.register(f"Clinic {profile.name}")
        for profile in (profiles[0], profiles[2], profiles[1]):
            with fl.connect(profile) as me:
                wait_for(lambda me=me: len(me.ledger.participants()) == 4, WAIT_S)
                me.ledger.issue("start", "Org2MSP", 100)
        yield home
    finally:
        network.down(home, wipe=True)


def command(*words: str | Path, fails: bool = False) -> str:
    done = subprocess.run(
        [sys.executable, "-m", "fabric_fl.cli", *words], capture_output=True, text=True, timeout=2 * WAIT_S, check=False
    )
    assert bool(done.returncode) == fails, done.stdout + done.stderr
    return done.stderr if fails else done.stdout


def test_transfers_pass_over_a_frozen_node_without_a_timeout_of_the_client(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    timeouts = []

    def watched(step):
        def call(*arguments):
            try:
                return step(*arguments)
            except GatewayError as error:  # The ledger's client would hide it by trying again.
                if "DEADLINE_EXCEEDED" in error.message:
                    timeouts.append(error)
                raise

        return call

    for name in ("endorse", "submit"):
        monkeypatch.setattr(GatewayClient, name, watched(getattr(GatewayClient, name)))
    with fl.connect(home / "org2") as me:
        with frozen(home, "fl-org3"):
            for _ in range(20):
                me.transfer("Org1MSP", 1)
        assert not timeouts
        assert me.balance("Org1MSP") == 20
    assert "Endorse call to endorser failed" in (Home.at(home).logs / "peer0-org2.log").read_text()

    for name in ("orderer1", "orderer2", "orderer3"):  # One of them leads, and one gives the payer's peer its blocks.
        with frozen(home, name):
            command("tokens", "transfer", "Org1MSP", "1", "--profile", home / "org2")
    assert json.loads(command("tokens", "balance", "--json", "--profile", home / "org2"))["balance"] == 77


def test_the_network_goes_on_after_the_first_member_is_dismissed_and_the_last_dismisses_itself(home: Path) -> None:
    started_with = load_requested(Home.at(home)).consortium

    def dismiss(subject: str, *voters: str) -> None:
        for voter in voters[:-1]:
            command("consortium", "dismiss", subject, "--no-wait", "--profile", home / voter)
        assert "no longer a member" in command("consortium", "dismiss", subject, "--profile", home / voters[-1])

    def check(*members: str) -> None:
        wait_for(lambda: network.status(home).endorses == dict.fromkeys(members, ""), WAIT_S)
        peers = {each.name for each in network.status(home).processes if each.name.startswith("peer")}
        assert peers == {f"peer0-{member}" for member in members}
        on_channel = channel_config(ConnectionProfile.load(home / "org2")).organizations
        assert sorted(on_channel) == [f"{member.capitalize()}MSP" for member in members]
        assert "up to date" in command("consortium", "follow", "--profile", home / "org3")
        command("tokens", "transfer", "Org3MSP", "1", "--profile", home / "org2")

    dismiss("Org1MSP", "org2", "org3", "org4")
    check("org2", "org3", "org4")
    dismiss("Org4MSP", "org2", "org4")
    check("org2", "org3")
    network.down(home)
    network.up(started_with, home=home, timeout_s=WAIT_S)
    check("org2", "org3")
    assert "org1" not in command("network", "status", "--home", home)


@pytest.mark.parametrize("home", [(2, 1, 1, 0)], indirect=True)
def test_members_are_dismissed_with_their_orderers_except_for_the_last_one(home: Path) -> None:
    started_with = load_requested(Home.at(home)).consortium
    for voter in ("org2", "org3", "org4"):  # Each change of the channel removes one orderer, and needs new signatures.
        command("consortium", "dismiss", "Org1MSP", "--no-wait", "--profile", home / voter)
    wait_for(lambda: len(consenters_of(channel_config(ConnectionProfile.load(home / "org2")).config)) == 3, WAIT_S)
    for subject, voters in (("Org1MSP", ("org2", "org3", "org4")), ("Org3MSP", ("org2", "org3"))):
        for voter in voters[:-1]:
            command("consortium", "dismiss", subject, "--no-wait", "--profile", home / voter)
        assert "no longer a member" in command("consortium", "dismiss", subject, "--profile", home / voters[-1])
        command("tokens", "transfer", "Org4MSP", "1", "--profile", home / "org2")
    assert "up to date" in command("consortium", "follow", "--profile", home / "org4")
    assert [each.name for each in network.status(home).processes if "orderer" in each.name] == ["orderer0-org2"]
    assert list(channel_config(ConnectionProfile.load(home / "org2")).orderer_organizations) == ["Org2MSP"]
    assert "suspend" in command("consortium", "dismiss", "Org2MSP", "--no-wait", "--profile", home / "org4", fails=True)

    network.down(home)
    network.up(started_with, home=home, timeout_s=WAIT_S)
    command("tokens", "transfer", "Org2MSP", "2", "--profile", home / "org4")
    assert "org1" not in command("network", "status", "--home", home)
