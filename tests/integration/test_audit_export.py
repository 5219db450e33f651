"""A task's export: offline verification, and the detection of every changed byte."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pytest
from cryptography import x509
from devnet_tasks import ORGANISATIONS, Tasks, three_organisations
from exported_blocks import blocks_of, with_blocks
from fabric_protos.common import common_pb2
from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2
from faults import forged
from soaking import times
from waiting import wait_for

from fabric_fl.audit import archive, export, verify
from fabric_fl.audit.chain import Chain
from fabric_fl.audit.changes import CHANGED
from fabric_fl.audit.rebuilt_state import SnapshotState
from fabric_fl.audit.reexecute import describe_deviation
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.errors import FabricFLError
from fl_chaincode.levels import NEWEST_LEVEL
from hlf.gateway import Network
from hlf.ledger.rwset import TxRWSet
from hlf.profile import ConnectionProfile
from hlf.protoutil import (
    COMMIT_HASH,
    SIGNATURES,
    TRANSACTIONS_FILTER,
    unpack_envelope,
    unpack_transaction,
)

FLIPS = times(60, 3000)
RESEALED = times(12, 300)


@pytest.fixture(scope="module")
def tasks() -> Iterator[Tasks]:
    with three_organisations() as running:
        running.create("task-1", rounds=2, k=2, min_updates=1)
        running.finish("task-1")
        yield running


@pytest.fixture(scope="module")
def exported(tasks: Tasks, tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("export") / "task-1.tar"
    with tasks.network.gateway("org2") as gateway:
        done = export(gateway.network(tasks.network.channel), "fl", "task-1", path, reader_of(tasks, "Org2MSP"))
    assert done.missing == ()
    assert done.blobs == 5  # the initial model, and two updates of each round
    return path


def reader_of(tasks: Tasks, msp_id: str) -> BlobReader:
    settings = ConnectionProfile.load(tasks.folder(msp_id)).participant
    others = {other: BlobStore(url) for other, url in settings.stores.items() if other != msp_id}
    return BlobReader(BlobStore(settings.store), others)


def contents(path: Path) -> dict[str, bytes]:
    read = archive.read(path)
    return {name: read.content(name) for name in read.members}


def resealed(source: Path, target: Path, name: str, content: bytes) -> Path:
    """A file as somebody makes it who changes a member and writes a new manifest."""
    archive.write(target, archive.read(source).about, contents(source) | {name: content})
    return target


def test_an_export_verifies_and_reproduces_the_committed_models(exported: Path, tasks: Tasks) -> None:
    verification = verify(exported)
    assert verification.findings == ()
    assert [round_.recomputed for round_ in verification.rounds] == tasks.digests("task-1")[1:]
    assert verification.holds
    assert verification.blocks == archive.read(exported).about["height"]
    assert verification.transactions >= verification.blocks


def test_exports_at_one_height_are_identical_for_all_organisations(
    exported: Path, tasks: Tasks, tmp_path: Path
) -> None:
    with tasks.network.gateway("org3") as gateway:
        network = gateway.network(tasks.network.channel)
        export(network, "fl", "task-1", tmp_path / "b.tar", reader_of(tasks, "Org3MSP"))
    assert (tmp_path / "b.tar").read_bytes() == exported.read_bytes()


def test_an_export_until_the_tasks_end_has_its_last_record_and_does_not_grow(tasks: Tasks, tmp_path: Path) -> None:
    tasks.create("short", rounds=1, k=2, min_updates=1)
    tasks.finish("short")
    with tasks.network.gateway("org2") as gateway:
        network = gateway.network(tasks.network.channel)

        def until_end() -> tuple[int, bytes]:
            tasks.create(f"short-{network.height()}")  # Its name begins like the exported task's.
            path = tmp_path / "short.tar"
            done = export(network, "fl", "short", path, reader_of(tasks, "Org2MSP"), until_task_end=True)
            verification = verify(path)
            assert (verification.holds, verification.has_ended, len(verification.rounds)) == (True, True, 1)
            return done.blocks, path.read_bytes()

        finished, first = network.height(), until_end()
        assert first[0] <= finished
        assert until_end() == first
        tasks.ledgers["Org1MSP"].withdraw_task("short", "it used the wrong column")
        withdrawn = network.height()
        assert until_end()[0] == withdrawn


def test_export_and_verification_report_their_progress(
    tasks: Tasks, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fabric_fl.audit.progress._INTERVAL_S", 0)
    said: list[str] = []
    with tasks.network.gateway("org2") as gateway:
        network, reader = gateway.network(tasks.network.channel), reader_of(tasks, "Org2MSP")
        blocks = export(network, "fl", "task-1", tmp_path / "a.tar", reader, notify=said.append).blocks
    verify(tmp_path / "a.tar", notify=said.append)
    assert {f"read 3 of {blocks} blocks", f"checked 3 of {blocks} blocks"} <= set(said)
    assert {"collected the blobs of 1 of 2 rounds", "checked 1 of 2 rounds"} <= set(said)


def test_too_many_blobs_are_rejected_before_any_is_fetched(
    tasks: Tasks, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fabric_fl.audit.archive._BYTES_OF_LISTED", archive._MAX_MANIFEST_BYTES // 3)
    monkeypatch.delattr(BlobReader, "fetch")
    with tasks.network.gateway("org2") as gateway:
        network = gateway.network(tasks.network.channel)
        with pytest.raises(FabricFLError, match="task-1 has 4 updates, which are more than an export can list"):
            export(network, "fl", "task-1", tmp_path / "a.tar", reader_of(tasks, "Org2MSP"))
        assert not (tmp_path / "a.tar").exists()
        export(network, "fl", "task-1", tmp_path / "a.tar")


def test_updates_past_the_horizon_count_as_expired_for_the_limit(
    tasks: Tasks, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tasks.create("long", rounds=3, k=2, min_updates=2, horizon_rounds=2)
    tasks.finish("long")
    monkeypatch.setattr("fabric_fl.audit.archive._BYTES_OF_LISTED", archive._MAX_MANIFEST_BYTES // 5)
    with tasks.network.gateway("org2") as gateway:
        network = gateway.network(tasks.network.channel)
        assert export(network, "fl", "long", tmp_path / "a.tar", reader_of(tasks, "Org2MSP")).blobs == 7


WITH_SMALL_FILES = """
import resource, runpy
resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))
runpy.run_module("fabric_fl.cli", run_name="__main__")
"""


def test_verify_rebuilds_the_ledger_in_the_temporary_folder_and_reports_a_lack_of_space(
    exported: Path, tmp_path: Path
) -> None:
    command = [sys.executable, "-B", "-c", WITH_SMALL_FILES, "audit", "verify", exported]
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 4
    assert done.stderr.startswith(f"error FL-AUDIT-DISK: cannot keep the channel's blocks in {tmp_path}: ")
    assert not list(tmp_path.iterdir())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(tempfile, "tempdir", str(tmp_path))
        with closing(Chain("fl", "fl")):
            assert list(tmp_path.glob("*/ledger.sqlite3"))


class Busy:
    """A channel on which another round is committed whenever somebody has asked for its height."""

    def __init__(self, network: Network, newest: Callable[[], int]) -> None:
        self._network = network
        self._newest = newest

    def __getattr__(self, name: str) -> Any:
        return getattr(self._network, name)

    def _wait(self) -> None:
        before = self._newest()
        wait_for(lambda: self._newest() > before, 30)

    def height(self) -> int:
        self._wait()
        height = self._network.height()
        self._wait()
        return height


def test_an_export_of_a_running_task_verifies(tasks: Tasks, tmp_path: Path) -> None:
    tasks.create("busy", rounds=8, k=2, min_updates=1, scoring={"rule": "none", "cap_percent": 200})
    ledger = tasks.ledgers["Org2MSP"]
    with tasks.network.gateway("org2") as gateway, tasks.running("busy", *ORGANISATIONS):
        network = Busy(gateway.network(tasks.network.channel), lambda: ledger.latest_model("busy").j)
        export(network, "fl", "busy", tmp_path / "busy.tar", reader_of(tasks, "Org2MSP"))
    verification = verify(tmp_path / "busy.tar")
    assert verification.findings == ()
    assert verification.holds, [round_.findings for round_ in verification.rounds]
    assert 1 <= len(verification.rounds) < 8


def test_an_export_shows_what_was_aborted_and_who_was_outvoted(tasks: Tasks, tmp_path: Path) -> None:
    trained = ["Org1MSP", "Org2MSP"]
    tasks.create("outvoted", trainers=trained, k=2, min_updates=1, scoring={"rule": "none", "cap_percent": 200})
    for msp_id in trained:
        tasks.ledgers[msp_id].vote("outvoted", 1, "abort", tasks.ledgers[msp_id].round("outvoted", 1).attempt)
    tasks.ledgers["Org1MSP"].abort("outvoted", 1)
    with tasks.running("outvoted", *trained):
        pass
    true = tasks.ledgers["Org1MSP"].attestation("outvoted", 2, "Org1MSP").attestation
    own = ("task", "round", "organisation", "schema")
    fields = {name: value for name, value in true.to_json().items() if name not in own} | {"openings": []}
    base = tasks.ledgers["Org1MSP"].round("outvoted", 2).base
    tasks.ledgers["Org3MSP"].attest("outvoted", 2, forged({**fields, "base": base}, "outvoted", 2, model="f" * 64))

    file = tmp_path / "outvoted.tar"
    with tasks.network.gateway("org2") as gateway:
        export(gateway.network(tasks.network.channel), "fl", "outvoted", file, reader_of(tasks, "Org2MSP"))
    verification = verify(file)

    assert verification.holds
    assert [(round_.number, round_.status, round_.findings) for round_ in verification.uncommitted] == [
        (1, "aborted", ())
    ]
    (committed,) = verification.rounds
    assert [(dissent.organisation, dissent.where) for dissent in committed.dissents] == [
        ("Org3MSP", "round 2, attempt 1, version 1")
    ]
    assert "model" in committed.dissents[0].message


def test_an_export_without_blobs_verifies_and_lists_its_rounds_as_unchecked(tasks: Tasks, tmp_path: Path) -> None:
    with tasks.network.gateway("org1") as gateway:
        export(gateway.network(tasks.network.channel), "fl", "task-1", tmp_path / "bare.tar")
    verification = verify(tmp_path / "bare.tar")
    assert verification.holds
    assert verification.rounds == ()
    assert [round_.number for round_ in verification.unchecked] == [1, 2]
    assert not archive.read(tmp_path / "bare.tar").names("blobs")


def test_verify_trusts_only_the_given_root_certificates(exported: Path, tasks: Tasks) -> None:
    read = archive.read(exported)
    roots = {name: x509.load_pem_x509_certificate(read.content(name)) for name in read.names("certificates")}
    assert len(roots) == len(ORGANISATIONS) + 1  # the orderer's
    assert verify(exported, list(roots.values())).holds
    del roots["certificates/Org1MSP.pem"]
    verification = verify(exported, list(roots.values()))
    assert [(finding.what, finding.organisation) for finding in verification.findings] == [("certificate", "Org1MSP")]
    verification = verify(exported, [])  # trusts nobody, which is not the same as to give none
    assert len(verification.findings) == len(ORGANISATIONS) + 1


def test_verifying_loads_no_tensorflow_and_needs_no_network_and_no_other_process(exported: Path) -> None:
    program = """
import sys
from pathlib import Path
from fabric_fl.audit import verify
def refuse(event, _):
    if event.startswith(("socket.", "subprocess.", "os.exec", "os.fork", "os.posix_spawn")): raise OSError(event)
sys.addaudithook(refuse)
print(verify(Path(sys.argv[1])).holds)
print([name for name in sys.modules if name.startswith(("tensorflow", "hlf.devnet", "fabric_fl.network"))])
"""
    command = [sys.executable, "-c", program, str(exported)]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout.split() == ["True", "[]"]


class Region(NamedTuple):
    """Where a part of the archive is, as tar says, and what a finding in it is about."""

    start: int
    end: int
    found_at: int
    name: str


def regions(path: Path) -> list[Region]:
    """Return the parts of a file by the standard library's reader; together they are all of it."""
    regions: list[Region] = []
    with tarfile.open(path) as opened:
        for member in opened:
            start, end = member.offset_data, member.offset_data + member.size
            padded = end + -member.size % 512
            # the manifest and its digest vouch for each other
            content = 512 if member.name.startswith("manifest.") else start
            regions += [
                Region(member.offset, start, member.offset, member.name),
                Region(start, end, content, "manifest.json" if content == 512 else member.name),
                Region(end, padded, end, member.name),
            ]
    regions.append(Region(regions[-1].end, path.stat().st_size, regions[-1].end, "end"))
    return [region for region in regions if region.start < region.end]


@pytest.mark.soak
def test_any_flipped_byte_is_found_and_located(exported: Path, tmp_path: Path, record_property) -> None:
    good, path = bytearray(exported.read_bytes()), tmp_path / "flipped.tar"
    parts, random = regions(exported), np.random.default_rng(0)
    assert [part.end for part in parts[:-1]] == [part.start for part in parts[1:]]
    assert (parts[0].start, parts[-1].end) == (0, len(good))
    chosen = {at for part in parts[:6] for at in (part.start, part.end - 1)} | {len(good) - 1}
    chosen |= {int(at) for at in random.integers(0, len(good), FLIPS)}
    for index in random.integers(0, len(parts), FLIPS):
        chosen |= {parts[index].start, int(random.integers(parts[index].start, parts[index].end)), parts[index].end - 1}
    record_property("count", len(chosen))
    path.write_bytes(good)
    for at in sorted(chosen):
        (region,) = [part for part in parts if part.start <= at < part.end]
        flip(path, at, flipped := good[at] ^ (1 << int(random.integers(8))))
        assert flipped != good[at]
        (finding,) = archive.read(path).findings
        assert finding.where == f"byte {region.found_at}", (at, region, finding)
        assert region.name in finding.message, (at, region, finding)
        assert not verify(path).holds
        flip(path, at, good[at])
    assert archive.read(path).findings == ()


def flip(path: Path, at: int, byte: int) -> None:
    with path.open("r+b") as file:
        file.seek(at)
        file.write(bytes([byte]))


def test_a_cut_or_longer_file_is_found(exported: Path, tmp_path: Path) -> None:
    good, path = exported.read_bytes(), tmp_path / "cut.tar"
    for content in (good[:-1], good + b"\0", good[: len(good) // 2], good[:100], b""):
        path.write_bytes(content)
        assert not verify(path).holds


@pytest.mark.soak
def test_a_byte_of_a_block_is_found_though_the_manifest_was_written_anew(
    exported: Path, tmp_path: Path, record_property
) -> None:
    record_property("count", RESEALED)
    random = np.random.default_rng(1)
    blocks = blocks_of(exported)
    for number in map(int, random.integers(1, len(blocks), RESEALED)):
        content = bytearray(blocks[number])
        at = int(random.integers(len(content)))
        content[at] ^= 1 << int(random.integers(8))
        verification = verify(with_block(exported, tmp_path / "changed.tar", number, bytes(content)))
        assert not verification.holds, (number, at)
        # what a header commits to shows at the block after it, which names it
        first = next(finding for finding in verification.findings if finding.what != CHANGED)
        assert first.where.split(",")[0] in (f"block {number}", f"block {number + 1}"), (number, at)


def with_block(source: Path, target: Path, number: int, block: bytes) -> Path:
    blocks = blocks_of(source)
    blocks[number] = block
    return with_blocks(source, target, blocks)


@pytest.mark.parametrize("slot", [SIGNATURES, TRANSACTIONS_FILTER, COMMIT_HASH])
def test_changed_block_metadata_is_found(exported: Path, tmp_path: Path, slot: int) -> None:
    block = common_pb2.Block.FromString(blocks_of(exported)[4])
    metadata = bytearray(block.metadata.metadata[slot])
    metadata[-1] ^= 1
    block.metadata.metadata[slot] = bytes(metadata)
    verification = verify(with_block(exported, tmp_path / "changed.tar", 4, block.SerializeToString()))
    kinds = {SIGNATURES: "orderer", TRANSACTIONS_FILTER: "flags", COMMIT_HASH: "state"}
    assert verification.findings[0].what == kinds[slot]
    assert verification.findings[0].where.startswith("block 4")


Judge = Callable[[TxRWSet], str | None]


def writing_calls(path: Path) -> Iterator[tuple[TxRWSet, kv_rwset_pb2.KVRWSet, Judge]]:
    """Yield what each valid call that writes read and wrote, its part of the contract's, and how that is judged."""
    with closing(Chain("fl", "fl")) as chain:
        for number, data in enumerate(blocks_of(path)):
            block = common_pb2.Block.FromString(data)
            envelope = unpack_envelope(block.data.data[0])
            if envelope.channel_header.type == common_pb2.ENDORSER_TRANSACTION:
                call = unpack_transaction(envelope.payload.data)
                rwset = TxRWSet.parse(call.chaincode_action.results)
                own = [part.kv for part in rwset.namespaces if part.namespace == "fl" and part.kv.writes]
                if own and block.metadata.metadata[TRANSACTIONS_FILTER] == b"\0":
                    creator, args = envelope.signature_header.creator, list(call.spec.input.args)
                    with chain.ledger.snapshot() as snapshot:

                        def judge(given: TxRWSet, snapshot=snapshot, creator=creator, args=args) -> str | None:
                            return describe_deviation(
                                SnapshotState(snapshot, "fl"), "fl", creator, args, given, NEWEST_LEVEL
                            )

                        assert judge(rwset) is None
                        yield rwset, own[0], judge
            assert chain.add(number, data) == []


def test_an_endorsed_write_that_the_contract_does_not_make_is_named(exported: Path) -> None:
    judged = 0
    for rwset, own, judge in writing_calls(exported):
        own.writes[0].value += b" "
        difference = judge(rwset)
        assert difference is not None
        assert own.writes[0].key in difference or difference.startswith("the contract refuses"), difference
        judged += 1
    assert judged > 10


def test_each_read_that_colluding_endorsers_omit_is_named(exported: Path) -> None:
    """What a peer compares with the rest of the block are the recorded reads and no others."""
    judged = 0
    for rwset, own, judge in writing_calls(exported):
        for read in list(own.reads):
            own.reads.remove(read)
            assert judge(rwset).endswith(f"was signed without the keys that the contract reads for it: {read.key}")
            own.reads.append(read)
            judged += 1
    assert judged > 50


def test_a_blob_that_does_not_match_its_digest_is_found(exported: Path, tmp_path: Path) -> None:
    name = archive.read(exported).names("blobs")[0]
    verification = verify(resealed(exported, tmp_path / "changed.tar", name, b"something else"))
    assert not verification.holds
    assert any(Path(name).name in str(finding) for finding in verification.findings)


def test_the_commands_export_verify_and_replay(tasks: Tasks, tmp_path: Path) -> None:
    def run(*arguments: str, code: int = 0) -> dict:
        command = [Path(sys.executable).parent / "fabric-fl", "audit", *arguments, "--format", "json"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stderr
        assert "Traceback" not in done.stderr
        return json.loads(done.stdout or "{}")

    profile = ("--profile", str(tasks.folder("Org1MSP")))
    file, model = tmp_path / "task-1.tar", tmp_path / "rebuilt.safetensors"
    assert run("task-1", *profile)["identical"]
    run("export", "task-1", str(tmp_path / "no" / "task-1.tar"), *profile, code=1)
    assert run("export", "task-1", str(file), *profile)["blobs"] == 5
    assert run("verify", str(file))["holds"]
    file.write_bytes(file.read_bytes()[:-1] + b"x")
    assert not run("verify", str(file), code=1)["holds"]
    rebuilt = run("replay", "task-1", "--without", "Org2MSP", "--output", str(model), *profile)
    digest = subprocess.run(["sha256sum", model], capture_output=True, text=True, check=True).stdout.split()[0]
    assert rebuilt["rounds"][-1]["rebuilt"] == digest
    assert all("Org2MSP" not in round_["included"] for round_ in rebuilt["rounds"])


def test_a_task_with_sealed_sending_is_verified_from_its_export(tmp_path: Path) -> None:
    with three_organisations() as running:
        running.create("sealed", rounds=2, sending="sealed", scoring={"rule": "merit"})
        running.finish("sealed")
        with running.network.gateway("org2") as gateway:
            network = gateway.network(running.network.channel)
            done = export(network, "fl", "sealed", tmp_path / "sealed.tar", reader_of(running, "Org2MSP"))

    assert (done.missing, done.blobs) == ((), 7)  # the initial model, and three updates of each round
    verification = verify(tmp_path / "sealed.tar")
    assert (verification.findings, len(verification.rounds), verification.holds) == ((), 2, True)
