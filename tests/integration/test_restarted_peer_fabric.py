"""On Fabric, a peer that restarts while another member's is off finds the running ones again."""

import time

import pytest
from fabric_programs import needs_fabric
from test_member_faults_fabric import WAIT_S, command
from waiting import wait_for

import fabric_fl as fl
from fabric_fl import network
from fabric_fl.audit import evidence, verify
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger import FLLedger
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor import examine
from fabric_fl.network.supervision import Supervisor
from hlf.gateway import connect
from hlf.profile import ConnectionProfile

pytestmark = [*needs_fabric, pytest.mark.timeout(900)]


@pytest.fixture
def home(tmp_path):
    home = tmp_path / ".network"
    try:
        network.up(network.Consortium.default(3).on_free_ports(), home=home, engine="fabric", timeout_s=WAIT_S)
        yield home
    finally:
        network.down(home, wipe=True)


def invalid_transactions(home):
    with connect(home / "org2") as gateway:
        channel = gateway.network("fl")
        blocks = [evidence.block(channel, number) for number in range(channel.height())]
    return [
        each["code"]
        for block in blocks
        for each in block["transactions"]
        if not each["endorsers"] and each["code"] != "VALID"
    ]


def restart_second_peer(home):
    time.sleep(3)  # An announcement of the last block that came after the restart would hide the fault.
    network.restart("peer0-org2", home)


def is_explained_by_doctor(home):
    problems = (finding.problem for check in examine(home) for finding in check.findings)
    return any(each.startswith("the gateway of org2 does not know the running peer0-org1") for each in problems)


def test_a_command_and_a_guest_write_through_the_restarted_peer_and_the_audit_holds(home, tmp_path):
    Supervisor(Home.at(home)).stop("peer0-org3")
    with fl.connect(home / "org1") as me:
        me.register("Shop 1")
    assert invalid_transactions(home) == []

    restart_second_peer(home)
    wait_for(lambda: is_explained_by_doctor(home), WAIT_S)
    command("participant", "register", "Shop 2", "--profile", home / "org2")
    assert invalid_transactions(home) == ["ENDORSEMENT_POLICY_FAILURE"]

    restart_second_peer(home)
    # Like a guest, org3 uses the peer of another organisation.
    with connect(home / "org2", identity=ConnectionProfile.load(home / "org3").identity) as gateway:
        FLLedger.on(gateway.network("fl")).register("Shop 3")
    assert len(invalid_transactions(home)) >= 2

    with fl.connect(home / "org2") as me:
        me.create_task("after", describe_mlp([4, 1]), rounds=1, masking=False)
        me.export_audit("after", tmp_path / "audit.tar")
    verdict = verify(tmp_path / "audit.tar")
    assert verdict.holds, verdict
