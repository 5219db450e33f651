"""The lifecycle's steps against a `peer` program that remembers what it was asked."""

import stat
import time
from pathlib import Path

import pytest
from peer_program import Peers
from raft_channels import block_with, channel_with, new_orderer

from fabric_fl.network import Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NotReadyError
from fabric_fl.network.fabric.channel import ChannelJoiner
from fabric_fl.network.fabric.deployment import Deployment, package_of
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.package import package
from fabric_fl.network.fabric.tools import ToolError, Tools, retry_until
from fabric_fl.network.fabric.topology import Topology, local_ports
from fabric_fl.network.plan import NetworkPlan, save
from fabric_fl.network.program import program_environment


@pytest.fixture
def home(tmp_path):
    place = Home.at(tmp_path)
    FabricLayout.of(place).root.mkdir()
    return place


@pytest.fixture
def peers():
    return Peers()


@pytest.fixture
def deployment(home, peers):
    consortium = Consortium.default(2)
    topology = Topology.of(consortium, {name: 20_000 + index for index, name in enumerate(local_ports(consortium))})
    return Deployment(peers, "fl", topology, home, time.monotonic() + 5, lambda: "")


def test_a_chaincode_is_installed_everywhere_then_approved_by_all_then_committed_once(deployment, peers):
    assert deployment.deploy(package("fl")) == 1

    assert [{step for step, _ in peers.did[at : at + 2]} for at in (0, 2)] == [{"install"}, {"approve 1"}]
    assert sorted(peers.did[:4]) == [
        ("approve 1", "Org1MSP"),
        ("approve 1", "Org2MSP"),
        ("install", "Org1MSP"),
        ("install", "Org2MSP"),
    ]
    assert peers.did[4:] == [("commit 1", "Org1MSP")]


def test_a_second_deployment_changes_nothing(deployment, peers):
    deployment.deploy(package("fl"))
    before = list(peers.did)

    assert deployment.deploy(package("fl")) == 1
    assert peers.did == before


def test_an_interrupted_deployment_goes_on_where_it_stopped(deployment, peers):
    peers.installed["Org1MSP"] = {package("fl").id}
    peers.approved["Org1MSP", 1] = package("fl").id

    deployment.deploy(package("fl"))

    assert peers.did == [("install", "Org2MSP"), ("approve 1", "Org2MSP"), ("commit 1", "Org1MSP")]


def test_another_package_is_the_next_sequence(deployment, peers):
    peers.committed = 4
    peers.approved = {("Org1MSP", 4): "fl_1.0:old", ("Org2MSP", 4): "fl_1.0:old"}

    assert deployment.deploy(package("fl")) == 5

    assert peers.did[-1] == ("commit 5", "Org1MSP")
    assert {("approve 5", "Org1MSP"), ("approve 5", "Org2MSP")} < set(peers.did)


def test_an_organisation_that_came_later_approves_what_is_committed(deployment, peers):
    peers.committed = 1
    peers.installed["Org1MSP"] = {package("fl").id}
    peers.approved["Org1MSP", 1] = package("fl").id

    assert deployment.deploy(package("fl")) == 1

    assert peers.did == [("install", "Org2MSP"), ("approve 1", "Org2MSP")]


def test_organisation_that_lost_its_approval_triggers_the_next_sequence(deployment, peers):
    deployment.deploy(package("fl"))
    peers.lost = {1: {"Org2MSP"}}
    before = len(peers.did)

    assert deployment.deploy(package("fl")) == 2
    assert sorted(peers.did[before:]) == [("approve 2", "Org1MSP"), ("approve 2", "Org2MSP"), ("commit 2", "Org1MSP")]
    assert deployment.deploy(package("fl")) == 2, "from then on nothing is missing"


def test_an_approval_whose_answer_was_lost_counts(deployment, peers):
    approve = peers.approveformyorg

    def interrupted(msp_id, flags):
        answer = approve(msp_id, flags)
        if msp_id == "Org1MSP" and ("approve 1", "Org1MSP") not in seen:
            seen.append(("approve 1", "Org1MSP"))
            raise ToolError("peer lifecycle chaincode approveformyorg: timed out", "Error: timed out")
        return answer

    seen: list[tuple[str, str]] = []
    peers.approveformyorg = interrupted

    assert deployment.deploy(package("fl")) == 1


def test_temporarily_unreachable_peer_is_not_taken_for_unapproved(deployment, peers):
    deployment.deploy(package("fl"))
    before = list(peers.did)
    peers.failing = {"queryapproved": 3}

    assert deployment.deploy(package("fl")) == 1
    assert peers.did == before


def test_a_step_that_fails_for_a_while_is_tried_again(deployment, peers):
    peers.failing = {"approveformyorg": 2, "commit": 1}

    assert deployment.deploy(package("fl")) == 1


def test_a_step_that_does_not_succeed_in_time_is_named():
    def fail():
        raise ToolError("peer lifecycle chaincode commit: no Raft leader", "")

    with pytest.raises(NotReadyError, match="commit: no Raft leader"):
        retry_until(fail, time.monotonic() + 0.3, lambda: "")


def test_retry_stops_at_once_if_a_program_cannot_start():
    def fail():
        raise ToolError("connection refused", "")

    began = time.monotonic()
    with pytest.raises(NotReadyError, match="orderer1 ended as soon as it was started"):
        retry_until(fail, began + 60, lambda: "orderer1 ended as soon as it was started: panic")
    assert time.monotonic() - began < 50


def test_an_organisation_that_approved_without_a_package_has_none():
    assert package_of({"sequence": 1, "source": {"Type": {"Unavailable": {}}}}) is None
    assert package_of({"source": {"Type": {"LocalPackage": {"package_id": "fl_1.0:ab"}}}}) == "fl_1.0:ab"


def program(folder: Path, name: str, script: str) -> Tools:
    path = folder / name
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(path.stat().st_mode | stat.S_IXUSR)
    return Tools({name: path})


def test_a_failing_program_is_quoted_with_its_last_error(tmp_path):
    tools = program(tmp_path, "peer", "echo 'Error: proposal failed with status: 500'; echo 'Usage: …'; exit 1")

    with pytest.raises(ToolError) as failed:
        tools.run("peer", "channel", "join", "-b", "/secret/path")
    assert failed.value.message == "peer channel join -b: Error: proposal failed with status: 500"


@pytest.mark.parametrize(("said", "version"), [("Version: 3.1.5", (3, 1, 5)), (" Version: v2.5.12", (2, 5, 12))])
def test_the_version_is_what_the_program_says(said, version, tmp_path):
    assert program(tmp_path, "peer", f"printf 'peer:\\n {said}\\n Commit SHA: x\\n'").version() == version


def test_a_program_that_says_no_version_is_refused(tmp_path):
    with pytest.raises(ToolError, match="which is not a version"):
        program(tmp_path, "peer", "echo hello").version()


@pytest.mark.parametrize(
    ("status", "must_rejoin", "calls", "has_joined"),
    [(200, False, ["list"], True), (404, False, ["list", "join"], True), (404, True, ["list"], False)],
)
def test_orderer_joins_the_channel_unless_it_has_joined_or_must_rejoin(status, must_rejoin, calls, has_joined, home):
    script = f"""case $2 in list) echo "Status: {status}";; *) echo "Status: 201";; esac; echo '{{"name": "fl"}}'"""
    tools = program(home.root, "osnadmin", f'echo "$2" >> {home.root}/calls; {script}')
    consortium, layout = Consortium.default(1), FabricLayout.of(home)
    (orderer,) = Topology.of(consortium, dict.fromkeys(local_ports(consortium), 20_000)).orderers
    consenter = new_orderer("A", str(orderer.address))
    save(home, NetworkPlan("fabric", consortium), NetworkPlan("fabric", consortium))
    (layout.node(orderer.name) / "tls").mkdir(parents=True)
    (layout.node(orderer.name) / "tls" / "server.crt").write_text(consenter.certificate)
    layout.genesis.write_bytes(block_with(channel_with(A=[consenter])))
    if must_rejoin:
        layout.rejoin_mark(orderer.name).touch()

    assert ChannelJoiner(tools, "fl", home, time.monotonic() + 5, lambda: "").orderer(orderer) == has_joined
    assert (home.root / "calls").read_text().split() == calls


def test_an_orderer_that_refuses_is_a_failure_although_osnadmin_ends_with_code_0(home):
    tools = program(home.root, "osnadmin", "echo 'Status: 400'")
    consortium = Consortium.default(1)
    topology = Topology.of(consortium, dict.fromkeys(local_ports(consortium), 20_000))

    with pytest.raises(NotReadyError, match="orderer1 does not join fl: status 400"):
        ChannelJoiner(tools, "fl", home, time.monotonic() + 0.3, lambda: "").orderer(topology.orderers[0])


def test_program_environment_drops_a_shells_fabric_variables():
    environ = {"PATH": "/bin", "CORE_PEER_ADDRESS": "x", "FABRIC_CFG_PATH": "y", "ORDERER_CA": "z", "CHAINCODE_ID": "w"}

    assert program_environment(environ) == {"PATH": "/bin"}


def alone(home, peers, *own, seconds=5.0):
    """A machine that acts for some of three organisations."""
    consortium = Consortium.default(3)
    topology = Topology.of(consortium, {name: 20_000 + index for index, name in enumerate(local_ports(consortium))})
    return Deployment(peers, "fl", topology, home, time.monotonic() + seconds, lambda: "", topology.part(own))


def test_an_organisation_on_its_own_machine_acts_for_itself_and_waits_for_a_majority(home, peers):
    with pytest.raises(NotReadyError, match="definition waits for the approval of org2, org3"):
        alone(home, peers, "org1", seconds=0.3).deploy(package("fl"))
    assert peers.did == [("install", "Org1MSP"), ("approve 1", "Org1MSP")]

    assert alone(home, peers, "org3").deploy(package("fl")) == 1

    assert peers.did[2:] == [("install", "Org3MSP"), ("approve 1", "Org3MSP"), ("commit 1", "Org3MSP")]
    assert peers.endorsed == ["localhost:7051", "localhost:7071"], "who has not approved endorses no commit"


def test_an_organisation_that_comes_later_approves_what_is_committed(home, peers):
    alone(home, peers, "org1", "org2").deploy(package("fl"))
    before = len(peers.did)

    assert alone(home, peers, "org3").deploy(package("fl")) == 1

    assert peers.did[before:] == [("install", "Org3MSP"), ("approve 1", "Org3MSP")]


def test_other_machines_approve_the_next_sequence_after_one_lost_its_approval(home, peers):
    alone(home, peers, "org1", "org2").deploy(package("fl"))
    alone(home, peers, "org3").deploy(package("fl"))
    peers.lost = {1: {"Org2MSP"}}

    with pytest.raises(NotReadyError, match="waits for the approval of org1, org3") as refused:
        alone(home, peers, "org2", seconds=0.3).deploy(package("fl"))
    assert "`fabric-fl network up --org org1`, `fabric-fl network up --org org3`" in refused.value.remedy
    assert alone(home, peers, "org1").deploy(package("fl")) == 2
    assert alone(home, peers, "org2").deploy(package("fl")) == 2
    assert alone(home, peers, "org3").deploy(package("fl")) == 2

    assert [step for step in peers.did if step[0][-1] == "2"] == [
        ("approve 2", "Org2MSP"),
        ("approve 2", "Org1MSP"),
        ("commit 2", "Org1MSP"),
        ("approve 2", "Org3MSP"),
    ]


def test_a_definition_that_another_machine_commits_in_the_same_moment_is_approved_too(home, peers):
    alone(home, peers, "org1", "org2").deploy(package("fl"))
    alone(home, peers, "org3").deploy(package("fl"))
    peers.committing = 1

    assert alone(home, peers, "org3").deploy(package("fl")) == 2

    assert peers.did[-1] == ("approve 2", "Org3MSP")
