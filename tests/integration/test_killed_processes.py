"""Real processes on a real network: killed with SIGKILL at any step, started again, and the digests are the same."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import devnet_tasks
import pytest
from organisations import ORGANISATIONS
from task_processes import Network, each_or_all, finish, running_network, undisturbed
from waiting import wait_for

from fabric_fl.blobs import BlobStore
from fabric_fl.network.consortium import Consortium
from fabric_fl.testing import FL_CHAINCODE
from hlf.profile import ConnectionProfile

STEPS = ("trained", "journaled", "submitted", "published", "revealed", "aggregated", "scored", "attested")
LATE_STEPS = ("committed", "opened")


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    consortium = Consortium.default(3).on_free_ports()
    with running_network(tmp_path_factory.mktemp("network"), consortium, "devnet") as started:
        yield started


@pytest.mark.soak
@pytest.mark.parametrize("steps", each_or_all(STEPS), ids=" ".join)
def test_an_organisation_killed_after_a_step_goes_on_to_the_same_digests(
    steps: tuple[str, ...], network: Network, tmp_path: Path
) -> None:
    task = f"killed-{steps[0]}-{len(steps)}"
    network.create_task(task, rounds=3)
    with network.others_in_threads(task):
        for _ in network.kill_after(task, steps):
            pass
        finish([network.start(1, task)])
    assert network.digests(task) == undisturbed(task, tmp_path, rounds=3)


def test_an_organisation_killed_between_its_digest_and_its_file_hands_the_file_over_later(
    network: Network, tmp_path: Path
) -> None:
    task, ledger = "killed-sealed", network.ledgers["Org1MSP"]
    network.create_task(task, sending="sealed", patience_s=300)
    with network.others_in_threads(task):
        for _ in network.kill_after(task, ["submitted"]):
            wait_for(lambda: ledger.status(task).sealed, 60)
            sent = ledger.status(task).reveals["Org2MSP"].digest
            assert not BlobStore(ConnectionProfile.load(network.folders[1]).participant.store).has(sent)
        finish([network.start(1, task)])
    assert ledger.update(task, 1, "Org2MSP").reveal.digest == sent
    assert network.digests(task) == undisturbed(task, tmp_path)


@pytest.mark.parametrize("step", LATE_STEPS)
def test_an_organisation_killed_after_the_commit_changes_no_digest(step: str, network: Network, tmp_path: Path) -> None:
    task = f"killed-{step}"
    network.create_task(task)
    with network.others_in_threads(task):
        victim = network.start(1, task, step)
        victim.wait(timeout=90)  # whether it is this one that commits or opens depends on who is faster
        again = [] if victim.returncode == 0 else [network.start(1, task)]
        finish(again)
    assert network.digests(task) == undisturbed(task, tmp_path)


def test_the_ledger_killed_in_a_round_changes_no_digest(network: Network, tmp_path: Path) -> None:
    task = "killed-devnet"
    network.create_task(task)
    processes = [network.start(index, task) for index in range(3)]
    network.wait_until_submitted(task)
    network.kill("devnet")
    finish(processes)
    assert network.digests(task) == undisturbed(task, tmp_path)


def test_a_chaincode_process_killed_in_a_round_changes_no_digest(tmp_path: Path) -> None:
    with devnet_tasks.three_organisations(command=FL_CHAINCODE) as tasks:
        task = tasks.create("killed-chaincode", rounds=2)
        with tasks.running(task, *ORGANISATIONS):
            wait_for(lambda: tasks.ledgers["Org3MSP"].status(task).submitted, 60)
            tasks.network.restart("fl-org2")
        assert tasks.digests(task) == devnet_tasks.undisturbed(task, tmp_path, rounds=2)
