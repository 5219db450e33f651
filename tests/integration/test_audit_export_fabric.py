"""An export from a real Hyperledger Fabric network verifies, and a changed one does not."""

from __future__ import annotations

from pathlib import Path

from exported_blocks import blocks_of, with_blocks
from fabric_programs import needs_fabric
from fabric_protos.common import common_pb2
from task_processes import finish, running_network

from fabric_fl.audit import export, verify
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.network.consortium import Consortium
from hlf.gateway import connect
from hlf.profile import ConnectionProfile

pytestmark = needs_fabric


def test_an_export_from_fabric_verifies_and_a_changed_block_is_found(tmp_path: Path, record_property) -> None:
    with running_network(tmp_path / "network", Consortium.default(3).on_free_ports(), "fabric") as network:
        network.create_task("audited")
        finish([network.start(index, "audited") for index in range(3)])
        settings = ConnectionProfile.load(network.folders[0]).participant
        stores = {msp_id: BlobStore(url) for msp_id, url in settings.stores.items()}
        with connect(network.folders[0]) as gateway:
            reader = BlobReader(BlobStore(settings.store), stores)
            export(gateway.network("fl"), "fl", "audited", tmp_path / "audited.tar", reader)
        committed = network.digests("audited")

    verification = verify(tmp_path / "audited.tar")
    record_property("blocks", verification.blocks)
    assert verification.findings == ()
    assert [round_.recomputed for round_ in verification.rounds] == committed[1:]
    assert verification.holds

    *earlier, changed, last = blocks_of(tmp_path / "audited.tar")
    block = common_pb2.Block.FromString(changed)
    block.data.data[0] = block.data.data[0][:-1] + bytes([block.data.data[0][-1] ^ 1])
    with_blocks(tmp_path / "audited.tar", tmp_path / "changed.tar", [*earlier, block.SerializeToString(), last])
    assert verify(tmp_path / "changed.tar").findings[0].where == f"block {len(earlier)}"
