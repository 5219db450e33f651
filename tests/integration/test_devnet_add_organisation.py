"""Adding a third organisation to a devnet of two: the chain continues, and real peers validate it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest
from devnet_tasks import FOLDERS, Tasks
from fabric_peer import JOINS, running_peer
from fabric_protos.common import common_pb2

from fabric_fl.audit import export, verify
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.ledger import FLLedger
from fabric_fl.testing import Network
from hlf.channel.configvalidator import is_configuration
from hlf.devnet.identity import Organization
from hlf.profile import ConnectionProfile
from hlf.protoutil import TRANSACTIONS_FILTER, block_header_hash, last_config_index


def blocks_of(network: Network, organisation: str) -> list[common_pb2.Block]:
    with network.gateway(organisation) as gateway:
        channel = gateway.network("fl")
        height = channel.height()
        with channel.block_events(start_block=0) as events:
            return [next(iter(events)) for _ in range(height)]


@pytest.fixture(scope="module")
def grown(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SimpleNamespace]:
    """A network of three, and the blocks that it had while it was one of two."""
    directory = tmp_path_factory.mktemp("pilot")
    with Network(2, directory=directory, command=None) as network:
        for number, name in enumerate(network.names, 1):
            with network.gateway(name) as gateway:
                ledger = FLLedger.on(gateway.network("fl"))
                if number == 1:
                    ledger.init_consortium()
                ledger.register(f"Hospital {number}")
        before = blocks_of(network, "org1")
    # the configuration tells peers where the orderer is, so it stays there
    same = {"orderer": network.config.orderer}
    with Network(3, directory=directory, command=None, settings=same) as network, ExitStack() as resources:
        ledgers = {
            msp_id: FLLedger.on(resources.enter_context(network.gateway(folder)).network("fl"))
            for msp_id, folder in FOLDERS.items()
        }
        ledgers["Org3MSP"].register("Hospital 3")
        for member in ("Org1MSP", "Org2MSP"):
            ledgers[member].vote_on_motion("org3-joins", "add", "Org3MSP")
        yield SimpleNamespace(tasks=Tasks(network, ledgers), before=before)


def test_the_new_organisation_trains_with_the_others_and_the_export_verifies(
    grown: SimpleNamespace, tmp_path: Path
) -> None:
    tasks: Tasks = grown.tasks
    tasks.finish(tasks.create("with-three"))

    settings = ConnectionProfile.load(tasks.folder("Org3MSP")).participant
    reader = BlobReader(BlobStore(settings.store), {other: BlobStore(url) for other, url in settings.stores.items()})
    with tasks.network.gateway("org3") as gateway:
        export(gateway.network("fl"), "fl", "with-three", tmp_path / "task.tar", reader)
    verification = verify(tmp_path / "task.tar")

    assert verification.findings == ()
    assert verification.holds
    assert {replay.identical for replay in verification.rounds} == {True}
    assert set(verification.roots) == {"OrdererMSP", "Org1MSP", "Org2MSP", "Org3MSP"}


def test_the_chain_goes_on_with_one_block_that_brings_the_new_configuration(grown: SimpleNamespace) -> None:
    blocks, before = blocks_of(grown.tasks.network, "org3"), grown.before

    assert blocks[: len(before)] == before, "no block of the pilot has changed"
    assert [number for number, block in enumerate(blocks) if is_configuration(block)] == [0, len(before)]
    assert blocks[len(before)].header.previous_hash == block_header_hash(before[-1].header)
    assert {last_config_index(block) for block in before} == {0}
    assert {last_config_index(block) for block in blocks[len(before) :]} == {len(before)}


@pytest.mark.fabric
@pytest.mark.skipif(not JOINS, reason="a peer of Fabric 3.0 or newer is neither on PATH nor in FABRIC_BIN")
@pytest.mark.parametrize("organisation", ["org1", "org3"])
def test_a_real_peer_of_an_old_member_and_of_the_new_one_stores_every_block_byte_for_byte(
    grown: SimpleNamespace, organisation: str, tmp_path: Path
) -> None:
    network: Network = grown.tasks.network
    blocks = blocks_of(network, "org1")
    assert network.config.state is not None
    organization = Organization.load(network.config.state / "organizations" / organisation)
    with running_peer(organization, tmp_path / "peer") as peer:
        genesis = common_pb2.Block.FromString(blocks[0].SerializeToString())
        genesis.metadata.metadata[TRANSACTIONS_FILTER] = b""
        peer.join(genesis.SerializeToString())
        for block in blocks:
            assert peer.block("fl", block.header.number).SerializeToString() == block.SerializeToString()
