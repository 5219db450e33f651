"""The contract upgraded by `network up` while a task runs: the same on devnet as on Fabric's own programs."""

from __future__ import annotations

import json

import pytest
from fabric_programs import needs_fabric
from fabric_protos.peer.lifecycle import lifecycle_pb2
from other_rules import install_other_rules
from task_processes import Network, finish, running_network, undisturbed

from fabric_fl import audit
from fabric_fl import network as networks
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.network import Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import UpgradeError
from fabric_fl.network.supervision import Supervisor
from hlf.gateway import connect
from hlf.profile import ConnectionProfile


@pytest.fixture(params=["devnet", pytest.param("fabric", marks=needs_fabric)])
def network(request, tmp_path):
    with running_network(tmp_path / "network", Consortium.default(3).on_free_ports(), request.param) as started:
        yield started


def test_an_upgrade_in_the_middle_of_a_task_loses_nothing_and_goes_on_when_it_is_interrupted(
    network, tmp_path, monkeypatch, record_property
):
    plan = networks.status(network.home).plan
    network.create_task("upgraded")
    processes = [network.start(index, "upgraded") for index in range(3)]
    network.wait_until_submitted("upgraded")
    before = pids(network)

    install_other_rules(monkeypatch, tmp_path)

    def run_until_upgraded(supervisor, programs, run=Supervisor.run):
        is_committed = any(each.name == "fl-org1" and "fl_9.0.0" in repr(each) for each in programs)
        (interrupt if is_committed else run)(supervisor, programs)

    with monkeypatch.context() as interruption:
        # On Fabric, the definition is committed by then, and the upgrade's own process serves it.
        interruption.setattr(Supervisor, "run", interrupt if plan.engine == "devnet" else run_until_upgraded)
        with pytest.raises(KeyboardInterrupt):
            networks.up(plan.consortium, home=network.home, engine=plan.engine)
    networks.up(plan.consortium, home=network.home, engine=plan.engine)

    restarted = {name for name, pid in pids(network).items() if pid != before[name]}
    assert restarted == ({"devnet"} if plan.engine == "devnet" else {"fl-org1", "fl-org2", "fl-org3"})
    printed = finish(processes)
    committed = network.digests("upgraded")
    record_property("digests", json.dumps(committed))
    assert printed == {committed[-1]}
    assert committed == undisturbed("upgraded", tmp_path / "memory")
    assert sequence(network) == 2
    with connect(network.folders[0]) as gateway:
        settings = ConnectionProfile.load(network.folders[0]).participant
        reader = BlobReader(
            BlobStore(settings.store), {organisation: BlobStore(url) for organisation, url in settings.stores.items()}
        )
        audit.export(gateway.network("fl"), "fl", "upgraded", tmp_path / "upgraded.tar", reader)
    verification = audit.verify(tmp_path / "upgraded.tar")
    assert verification.findings == ()
    assert [round_.recomputed for round_ in verification.rounds] == committed[1:]

    networks.up(plan.consortium, home=network.home, engine=plan.engine)
    assert sequence(network) == 2, "a second up changes nothing"

    running = pids(network)
    install_other_rules(monkeypatch, tmp_path, "8.0.0")
    with pytest.raises(UpgradeError, match=r"runs the contract 9\.0\.0 .* the installed one is earlier: 8\.0\.0"):
        networks.up(plan.consortium, home=network.home, engine=plan.engine, upgrade=plan.engine == "fabric" or None)
    assert (sequence(network), pids(network)) == (2, running)


def interrupt(*_: object) -> None:
    raise KeyboardInterrupt


def pids(network: Network) -> dict[str, int]:
    return {process.name: process.pid for process in Supervisor(Home.at(network.home)).processes()}


def sequence(network: Network) -> int:
    """Return the sequence of the committed definition, as every organisation's peer has it."""
    sequences = set()
    for folder in network.folders:
        with connect(folder) as gateway:
            argument = lifecycle_pb2.QueryChaincodeDefinitionArgs(name="fl").SerializeToString()
            answer = gateway.network("fl").contract("_lifecycle").evaluate("QueryChaincodeDefinition", argument)
        sequences.add(lifecycle_pb2.QueryChaincodeDefinitionResult.FromString(answer).sequence)
    (only,) = sequences
    return only
