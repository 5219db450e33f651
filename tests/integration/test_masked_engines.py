"""Masked tasks on devnet and on Fabric: equal digests, a valid export, and the rejection of a forged key."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fabric_programs import needs_fabric
from fabric_protos.common import common_pb2
from fabric_protos.gateway import gateway_pb2
from fabric_protos.ledger.rwset import rwset_pb2
from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2
from fabric_protos.peer import proposal_pb2
from forged_transactions import Transaction
from organisations import trainer
from task_processes import Network, finish, running_network, undisturbed
from waiting import wait_for

from fabric_fl import Participant
from fabric_fl.aggregation import MaskingError
from fabric_fl.aggregation.masking.keys import MaskingKey
from fabric_fl.audit import export, replay_task, verify
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.cli.support.session import open_session
from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.budgets import spent_of
from fabric_fl.network.consortium import Consortium
from fl_chaincode.records import Masking
from hlf.gateway import connect
from hlf.identity import SigningIdentity
from hlf.profile import ConnectionProfile

MASKED: dict[str, Any] = {"masking": {"groups": 1}, "scoring": {"rule": "none", "cap_percent": 200}, "budget": 0}
PEERS = {"devnet": "devnet/organizations/org{}/node/msp", "fabric": "fabric/peer0-org{}/msp"}


@pytest.fixture(scope="module", params=["devnet", pytest.param("fabric", marks=needs_fabric)])
def engine(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def network(engine: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with running_network(tmp_path_factory.mktemp(engine), Consortium.default(3).on_free_ports(), engine) as started:
        yield started


def test_a_masked_task_commits_the_same_digests_as_in_memory_and_its_export_verifies(
    network: Network, tmp_path: Path
) -> None:
    network.create_task("masked", **MASKED)
    finish([network.start(index, "masked") for index in range(3)])
    committed = network.digests("masked")
    assert committed == undisturbed("masked", tmp_path / "memory", **MASKED)

    settings = ConnectionProfile.load(network.folders[0]).participant
    stores = {msp_id: BlobStore(url) for msp_id, url in settings.stores.items()}
    with connect(network.folders[0]) as gateway:
        reader = BlobReader(BlobStore(settings.store), stores)
        export(gateway.network("fl"), "fl", "masked", tmp_path / "masked.tar", reader)
    verification = verify(tmp_path / "masked.tar")
    assert verification.findings == ()
    assert [round_.recomputed for round_ in verification.rounds] == committed[1:]
    assert verification.holds


def test_a_masking_key_forged_by_endorsers_is_rejected(engine: str, network: Network) -> None:
    """Two of three peers sign a record with their own key in it, and Org2's program sends it without reading it."""
    network.create_task("forged", **MASKED)
    network.start(2, "forged", "joined").wait(timeout=60)
    honest, forged = MaskingKey.generate().public, MaskingKey.generate().public
    peers = [
        SigningIdentity.from_msp_dir(network.home / PEERS[engine].format(number), f"Org{number}MSP")
        for number in (1, 3)
    ]
    with connect(network.folders[1]) as gateway:
        contract = gateway.network("fl").contract("fl")
        call = json.dumps({"public": honest, "num_examples": 40})
        prepared = gateway_pb2.PreparedTransaction.FromString(
            contract.new_proposal("masks:Join", "forged", call).endorse().get_bytes()
        )
        transaction = Transaction.of(prepared.envelope.SerializeToString())
        replace_written(transaction, honest, forged)
        prepared.envelope.CopyFrom(common_pb2.Envelope.FromString(transaction.put_together(endorsers=peers)))
        status = gateway.new_transaction(prepared.SerializeToString()).submit().status()
        assert status.successful

    def written():  # Org1's peer may get the block a moment later.
        maskings = network.ledgers["Org1MSP"].records(Masking, {"task": "forged"})
        return [masking.public for masking in maskings if masking.participant == "Org2MSP"]

    wait_for(written, 60)
    assert written() == [forged]

    with (
        Participant.connect(network.folders[0], trainer=trainer(0)) as me,
        pytest.raises(MaskingError, match="FL-MASK-SIGNATURE"),
    ):
        me.run("forged")
    assert not network.ledgers["Org1MSP"].updates("forged", 1)


def test_budgets_pay_for_noise_round_by_round_until_they_are_spent(network: Network, tmp_path: Path) -> None:
    """The last test here: whoever has a budget takes no further part in tasks without noise."""
    for ledger in network.ledgers.values():
        ledger.declare("credit", 1, digest="ab" * 32, num_examples=1000)
        ledger.declare_budget("credit", "3", "0.00001")
    five_steps = {"optimizer": "sgd", "learning_rate": "0.5", "epochs": 5, "batch_size": 8}
    noise = {"batches": 1, "clip": "1", "noise": "4.734"}  # of which two rounds fit
    spec = {"purpose": "credit", "privacy": noise, "training": five_steps, **MASKED}
    network.create_task("noisy", **spec)
    printed = finish([network.start(index, "noisy") for index in range(3)], seconds=300)
    assert printed == {network.digests("noisy")[2]}
    budgets = [ledger.budget(msp_id, "credit") for msp_id, ledger in network.ledgers.items()]
    assert [spent_of(budget) for budget in budgets] == ["3.00"] * 3
    with pytest.raises(LedgerRefused, match=r"after 1 rounds Org1MSP would have spent 3\.77 of 3 for credit"):
        network.create_task("more", **spec | {"rounds": 1})

    with open_session(network.folders[0]) as session:
        replayed = replay_task(session.ledger, session.reader, "noisy", tmp_path / "replay")
    assert replayed.identical, replayed


def replace_written(transaction: Transaction, old: str, new: str) -> None:
    """Change what the call writes, not what it asks for."""
    done = proposal_pb2.ChaincodeAction.FromString(transaction.response.extension)
    results = rwset_pb2.TxReadWriteSet.FromString(done.results)
    for part in results.ns_rwset:
        written = kv_rwset_pb2.KVRWSet.FromString(part.rwset)
        for write in written.writes:
            write.value = write.value.replace(old.encode(), new.encode())
        part.rwset = written.SerializeToString()
    transaction.set_results(results.SerializeToString())
