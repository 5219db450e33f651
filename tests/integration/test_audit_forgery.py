"""Exports that are incomplete, or forged by an attacker who recomputes every hash and has some of the keys."""

from __future__ import annotations

import base64
import json
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from devnet_tasks import FOLDERS, ORGANISATIONS, Tasks, three_organisations
from exported_blocks import blocks_of, with_blocks
from fabric_protos.common import common_pb2
from forged_transactions import Transaction, insider, node, rehashed, replacing
from soaking import times

import fabric_fl as fl
from fabric_fl.audit import Verification, archive, export, verify
from fabric_fl.audit.rebuilt_state import SnapshotState
from fabric_fl.audit.reexecute import describe_deviation
from fabric_fl.blobs import BlobReader, BlobStore
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.rwset import RWSetBuilder, RWSetError, TxRWSet
from hlf.profile import ConnectionProfile
from hlf.protoutil import (
    COMMIT_HASH,
    TRANSACTIONS_FILTER,
    MalformedMessage,
    block_header_hash,
    sign_envelope,
    unpack_envelope,
    unpack_transaction,
)

CHANNEL, TASK = "fl", "task-1"
ONES = "1" * 64


@dataclass(frozen=True)
class Exported:
    """An export of a task of two rounds, and where the second was committed.

    Attributes:
        block: Number of the block that commits round 2.
        index: The transaction in it.
        creator: MSP id of who sent it.
    """

    path: Path
    files: Mapping[str, bytes]
    about: Mapping[str, Any]
    block: int
    index: int
    creator: str

    @property
    def place(self) -> str:
        return f"block {self.block}, transaction {self.index}"

    @property
    def blocks(self) -> list[bytes]:
        return blocks_of(self.path)

    def resealed(self, target: Path, blocks: list[bytes], **about: Any) -> Path:
        """Write an export of other blocks, manifest and all."""
        return with_blocks(self.path, target, blocks, **about)


@pytest.fixture(scope="module")
def tasks() -> Iterator[Tasks]:
    with three_organisations() as running:
        running.create(TASK, rounds=2, k=2, min_updates=1, validators=["Org1MSP", "Org2MSP"])
        running.finish(TASK)
        yield running


@pytest.fixture(scope="module")
def exported(tasks: Tasks, tmp_path_factory: pytest.TempPathFactory) -> Exported:
    path = tmp_path_factory.mktemp("export") / "task-1.tar"
    with tasks.network.gateway("org1") as gateway:
        export(gateway.network(CHANNEL), "fl", TASK, path, reader_of(tasks))
    read = archive.read(path)
    files = {name: read.content(name) for name in read.members}
    places = []
    for block in map(common_pb2.Block.FromString, blocks_of(path)[1:]):
        for index, data in enumerate(block.data.data):
            call = unpack_transaction(unpack_envelope(data).payload.data)
            args = [argument.decode(errors="replace") for argument in call.spec.input.args]
            if args[:3] == ["rounds:Commit", TASK, "2"] and block.metadata.metadata[TRANSACTIONS_FILTER][index] == 0:
                places.append((block.header.number, index, creator_of(data)))
    return Exported(path, files, read.about, *places[0])


def reader_of(tasks: Tasks, without: str = "") -> BlobReader:
    """Return a reader over all stores, each without one blob."""
    stores = {}
    for msp_id in ORGANISATIONS:
        settings = ConnectionProfile.load(tasks.folder(msp_id)).participant
        stores[msp_id] = BlobStore(settings.store)
    return Lacking(without, BlobStore(tasks.folder("Org1MSP") / f"copies{without[:8]}"), stores)


class Lacking(BlobReader):
    """Stores that had to delete a blob."""

    def __init__(self, digest: str, own: BlobStore, others: Mapping[str, BlobStore]) -> None:
        super().__init__(own, others)
        self._lost = digest

    def fetch(self, digest: str, size: int, sources: Any = ()) -> Path:
        return super().fetch("f" * 64 if digest == self._lost else digest, size, sources)


def creator_of(envelope: bytes) -> str:
    identity = unpack_envelope(envelope).signature_header.creator
    return str(identity[2 : 2 + identity[1]].decode())  # the MSP id is the first field of a SerializedIdentity


def test_a_rehashed_export_of_the_same_blocks_is_the_export_itself(exported: Exported) -> None:
    assert rehashed(exported.blocks, -1, list) == exported.blocks


def test_a_record_that_was_changed_in_a_whole_rehashed_export_is_found_where_it_is(
    exported: Exported, tasks: Tasks, tmp_path: Path
) -> None:
    def forge(envelope: bytes) -> bytes:
        transaction = Transaction.of(envelope)
        transaction.set_digest(ONES)
        return transaction.put_together()

    blocks = rehashed(exported.blocks, exported.block, replacing(exported.index, forge))
    verification = verify(exported.resealed(tmp_path / "forged.tar", blocks))
    assert archive.read(tmp_path / "forged.tar").findings == ()
    assert (verification.findings[0].what, verification.findings[0].where) == ("orderer", f"block {exported.block}")
    flags = next(finding for finding in verification.findings if finding.what == "flags")
    assert (flags.organisation, flags.where) == (exported.creator, exported.place)
    assert flags.message == "recorded as VALID, and is BAD_CREATOR_SIGNATURE"
    assert changes(verification) == [changed_digest(tasks)]


def changes(verification: Verification) -> list[str]:
    return [str(finding) for finding in verification.findings if finding.what == "changed"]


def changed_digest(tasks: Tasks) -> str:
    true = tasks.digests(TASK)[2]
    return f'round 2 of {TASK}: digest in model/{TASK}/00000002 is "{ONES}", but the contract computes "{true}"'


def test_a_record_that_was_changed_without_new_hashes_is_named_with_its_round(
    exported: Exported, tasks: Tasks, tmp_path: Path
) -> None:
    block, blocks = common_pb2.Block.FromString(exported.blocks[exported.block]), list(exported.blocks)
    transaction = Transaction.of(block.data.data[exported.index])
    transaction.set_digest(ONES)
    block.data.data[exported.index] = transaction.put_together()
    blocks[exported.block] = block.SerializeToString()

    verification = verify(exported.resealed(tmp_path / "forged.tar", blocks))

    assert changes(verification) == [changed_digest(tasks)]
    assert (verification.findings[-1].what, verification.findings[-1].where) == ("chain", f"block {exported.block}")


def test_a_changed_blob_is_named_with_its_round(exported: Exported, tasks: Tasks, tmp_path: Path) -> None:
    _, reveal = tasks.ledgers["Org1MSP"].updates(TASK, 2)[0]
    expected = {
        reveal.digest: f"round 2 of {TASK}: the update of {reveal.participant} is not the one that the ledger records",
        tasks.digests(TASK)[0]: f"{TASK}: model 0 is not the one that the ledger records",
    }
    for digest, sentence in expected.items():
        archive.write(tmp_path / "forged.tar", exported.about, exported.files | {f"blobs/{digest}": b"other bytes"})

        assert changes(verify(tmp_path / "forged.tar")) == [sentence]


def test_a_participant_exports_only_what_its_organisation_may_read(tasks: Tasks, tmp_path: Path) -> None:
    with fl.connect(tasks.folder("Org1MSP")) as validator, fl.connect(tasks.folder("Org3MSP")) as other:
        assert validator.export_audit(TASK, str(tmp_path / "all.tar")).blobs == 5  # model 0, and four updates
        assert validator.export_audit(TASK, tmp_path / "bare.tar", blobs=False).blobs == 0
        assert other.export_audit(TASK, tmp_path / "other.tar").blobs == 0
        with pytest.raises(fl.FabricFLError, match=r"cannot write .*No such file"):
            validator.export_audit(TASK, tmp_path / "no" / "all.tar")

    assert [round_.identical for round_ in verify(tmp_path / "all.tar").rounds] == [True, True]


CHANGES: dict[str, tuple[Callable[[Transaction], None], bool, str]] = {
    "what was written": (lambda transaction: transaction.set_digest(ONES), True, "ENDORSEMENT_POLICY_FAILURE"),
    "what was called": (Transaction.call_another_function, True, "INVALID_ENDORSER_TRANSACTION"),
    "the transaction's id": (lambda transaction: transaction.set_tx_id(ONES), True, "BAD_PROPOSAL_TXID"),
    "the creator's certificate": (Transaction.flip_creator, False, "BAD_CREATOR_SIGNATURE"),
    "the creator's signature": (Transaction.flip_signature, False, "BAD_CREATOR_SIGNATURE"),
    "an endorser's certificate": (Transaction.flip_endorser, True, "ENDORSEMENT_POLICY_FAILURE"),
    "an endorser's signature": (Transaction.flip_endorsement, True, "ENDORSEMENT_POLICY_FAILURE"),
}


@pytest.mark.parametrize(("change", "signed", "code"), CHANGES.values(), ids=CHANGES)
def test_a_transaction_changed_by_the_orderer_and_its_sender_is_found(
    exported: Exported,
    tasks: Tasks,
    tmp_path: Path,
    change: Callable[[Transaction], None],
    signed: bool,
    code: str,
) -> None:
    def forge(envelope: bytes) -> bytes:
        transaction = Transaction.of(envelope)
        change(transaction)
        return transaction.put_together(insider(tasks, exported.creator) if signed else None)

    forged = replacing(exported.index, forge)
    blocks = rehashed(exported.blocks, exported.block, forged, node(tasks, "orderer", "OrdererMSP"))
    verification = verify(exported.resealed(tmp_path / "forged.tar", blocks))
    first = verification.findings[0]
    assert (first.what, first.where) == ("flags", exported.place)
    assert first.message == f"recorded as VALID, and is {code}"
    assert first.organisation in (exported.creator, None)


@pytest.mark.soak
@pytest.mark.parametrize("signed", [False, True], ids=["with the orderer's key", "with the sender's key as well"])
def test_any_changed_byte_of_a_transaction_is_found_though_everything_was_computed_anew(
    exported: Exported, tasks: Tasks, tmp_path: Path, signed: bool, record_property
) -> None:
    random, orderer, count = np.random.default_rng(2), node(tasks, "orderer", "OrdererMSP"), 0

    def forge(envelope: bytes) -> bytes:
        outer = common_pb2.Envelope.FromString(envelope)
        payload = bytearray(outer.payload)
        payload[int(random.integers(len(payload)))] ^= 1 << int(random.integers(8))
        outer.payload = bytes(payload)
        done = sign_envelope(outer, insider(tasks, exported.creator)) if signed else outer
        return bytes(done.SerializeToString())

    while count < times(8, 300):
        try:
            blocks = rehashed(exported.blocks, exported.block, replacing(exported.index, forge), orderer)
        except (MalformedMessage, RWSetError):
            continue  # no ledger would store that as valid
        verification = verify(exported.resealed(tmp_path / "forged.tar", blocks))
        assert (verification.findings[0].what, verification.findings[0].where) == ("flags", exported.place)
        count += 1
    record_property("count", count)


def test_arguments_that_are_no_text_are_a_finding() -> None:
    with closing(KVLedger.open(None, CHANNEL)) as ledger, ledger.snapshot() as snapshot:
        state = SnapshotState(snapshot, "fl")
        rwset = TxRWSet.parse(written("model/task-1/00000001", b"{}"))
        for args in ([b"\xff"], [], [b"rounds:Commit", b"\xff"]):
            difference = describe_deviation(state, "fl", b"", args, rwset)
            assert difference is not None
            assert "the contract refuses" in difference


def written(key: str, value: bytes) -> bytes:
    builder = RWSetBuilder()
    builder.add_write("fl", key, value)
    return builder.serialize()


def test_a_forgery_signed_by_all_endorsers_and_the_orderer_is_found_by_reexecution(
    exported: Exported, tasks: Tasks, tmp_path: Path
) -> None:
    def forge(envelope: bytes) -> bytes:
        transaction = Transaction.of(envelope)
        transaction.set_digest(ONES)
        peers = [node(tasks, folder, msp_id) for msp_id, folder in FOLDERS.items()]
        return transaction.put_together(insider(tasks, exported.creator), peers)

    forged = replacing(exported.index, forge)
    blocks = rehashed(exported.blocks, exported.block, forged, node(tasks, "orderer", "OrdererMSP"))
    verification = verify(exported.resealed(tmp_path / "forged.tar", blocks))
    first = verification.findings[0]
    assert (first.what, first.organisation, first.where) == ("contract", exported.creator, exported.place)
    assert first.message == f"rounds:Commit wrote what the contract does not write there: model/{TASK}/00000002"
    assert changes(verification) == [changed_digest(tasks)]
    assert [(round_.number, round_.identical) for round_ in verification.rounds] == [(1, True), (2, False)]


FORGERIES: dict[str, Callable[[list[bytes]], list[bytes]]] = {
    "a transaction left out": lambda data: data[1:],
    "a transaction twice": lambda data: [*data, data[0]],
}


@pytest.mark.parametrize("forge", FORGERIES.values(), ids=FORGERIES)
def test_a_rehashed_block_of_other_transactions_is_named(
    exported: Exported, tmp_path: Path, forge: Callable[[list[bytes]], list[bytes]]
) -> None:
    blocks = rehashed(exported.blocks, exported.block, forge)
    verification = verify(exported.resealed(tmp_path / "forged.tar", blocks))
    assert (verification.findings[0].what, verification.findings[0].where) == ("orderer", f"block {exported.block}")


def test_a_block_removed_from_a_rehashed_export_is_found(exported: Exported, tmp_path: Path) -> None:
    blocks = exported.blocks
    del blocks[exported.block]
    verification = verify(exported.resealed(tmp_path / "short.tar", rehashed(blocks, -1, list)))
    assert (verification.findings[0].what, verification.findings[0].where) == ("orderer", f"block {exported.block}")


def test_a_last_block_that_is_missing_or_cut_off_is_found(exported: Exported, tmp_path: Path) -> None:
    last = len(exported.blocks) - 1
    verification = verify(exported.resealed(tmp_path / "missing.tar", exported.blocks[:-1], height=last + 1))
    assert f"there are {last} blocks instead of {last + 1}" in {finding.message for finding in verification.findings}

    whole = exported.blocks[-1]
    for kept in (len(whole) - 1, len(whole) // 2, 1, 0):
        blocks = [*exported.blocks[:-1], whole[:kept]]
        verification = verify(exported.resealed(tmp_path / "cut.tar", blocks))
        assert (verification.findings[-1].what, verification.findings[-1].where) == ("chain", f"block {last}"), kept
        assert verification.blocks == last


def test_a_shortened_export_reports_its_last_block_and_fewer_rounds(exported: Exported, tmp_path: Path) -> None:
    before = exported.blocks[: exported.block]
    verification = verify(exported.resealed(tmp_path / "early.tar", before))
    header = common_pb2.Block.FromString(before[-1]).header
    assert verification.tip == base64.b64encode(block_header_hash(header)).decode()
    assert verification.tip != verify(exported.path).tip
    assert [round_.number for round_ in verification.rounds] == [1]


@pytest.mark.parametrize(
    "about",
    [
        {"height": -1},
        {"height": "9"},
        {"task": 1},
        {"task": "none"},
        {"channel": "other"},
        {"more": 1},
        {"schema": 9},
        {"schema": True},
        {"withheld": ["1"]},
        {"missing": [1]},
        {"freed": {"1": "Org1MSP"}},
    ],
    ids=str,
)
def test_an_invalid_manifest_is_a_finding(exported: Exported, tmp_path: Path, about: dict[str, Any]) -> None:
    verification = verify(exported.resealed(tmp_path / "odd.tar", exported.blocks, **about))
    assert not verification.holds
    assert verification.findings


def test_a_validators_export_names_expired_blobs_and_the_rounds_that_need_them(
    exported: Exported, tasks: Tasks, tmp_path: Path
) -> None:
    ledger = tasks.ledgers["Org1MSP"]
    lost = next(reveal for _, reveal in ledger.updates(TASK, 1) if reveal is not None)
    path = tmp_path / "expired.tar"
    with tasks.network.gateway("org1") as gateway:
        done = export(gateway.network(CHANNEL), "fl", TASK, path, reader_of(tasks, lost.digest))
    assert (done.missing, done.withheld, done.without) == ((lost.digest,), (), "")
    assert archive.read(path).about["missing"] == [lost.digest]

    verification = verify(path)
    assert verification.findings == ()
    first, second = verification.rounds
    assert (first.recomputed, [finding.what for finding in first.findings]) == (None, ["blob"])
    assert lost.digest in first.findings[0].message
    assert second.identical  # from the first model, which the export holds instead
    assert not verification.holds
    (line,) = [line for line in run("verify", path, code=3).splitlines() if line.startswith("missing")]
    assert lost.digest[:16] in line


def test_a_blob_removed_from_an_export_is_found(exported: Exported, tasks: Tasks, tmp_path: Path) -> None:
    lost = next(reveal for _, reveal in tasks.ledgers["Org1MSP"].updates(TASK, 2) if reveal is not None)
    files = {name: content for name, content in exported.files.items() if name != f"blobs/{lost.digest}"}
    archive.write(tmp_path / "lacking.tar", exported.about, files)
    first, second = verify(tmp_path / "lacking.tar").rounds
    assert first.identical
    assert lost.digest in second.findings[0].message


def run(*arguments: object, code: int = 0) -> str:
    command = [Path(sys.executable).parent / "fabric-fl", "audit", *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stderr
    return done.stdout


def test_a_non_validator_exports_no_blobs_and_verify_says_that_nothing_was_recomputed(
    exported: Exported, tasks: Tasks, tmp_path: Path
) -> None:
    file, profile = tmp_path / "bare.tar", ("--profile", tasks.folder("Org3MSP"))
    said = run("export", TASK, file, *profile)
    assert f"no blobs (they are for validators, and Org3MSP validates no round of {TASK})" in said
    done = json.loads(run("export", TASK, file, *profile, "--format", "json"))
    assert (done["blobs"], done["missing"]) == (0, [])

    answer = json.loads(run("verify", file, "--format", "json"))
    assert (answer["holds"], answer["recomputed"], answer["rounds"]) == (True, False, [])
    assert [round_["number"] for round_ in answer["unchecked"]] == [1, 2]
    assert answer["about"]["blobs"] is False
    lines = run("verify", file).splitlines()
    assert sum("not recomputed: the file has no blobs" in line for line in lines) == 2
    assert lines[-1].startswith("the chain holds")
    assert "0 of 2 committed rounds were recomputed" in lines[-1]
    for fingerprints in answer["roots"].values():
        assert sum(fingerprints[0] in line for line in lines) == 1

    lines = run("verify", exported.path).splitlines()
    assert lines[-1].startswith("holds ")
    assert "2 of 2 committed rounds were recomputed" in lines[-1]


def test_an_export_stripped_of_its_blobs_has_its_rounds_reported_as_unchecked(
    exported: Exported, tmp_path: Path
) -> None:
    files = {name: content for name, content in exported.files.items() if not name.startswith("blobs/")}
    archive.write(tmp_path / "stripped.tar", {**exported.about, "blobs": False}, files)
    verification = verify(tmp_path / "stripped.tar")
    assert (verification.findings, verification.rounds, [round_.number for round_ in verification.unchecked]) == (
        (),
        (),
        [1, 2],
    )

    archive.write(tmp_path / "halfway.tar", {**exported.about, "blobs": False}, exported.files)
    assert {finding.message for finding in verify(tmp_path / "halfway.tar").findings} == {
        "this is not part of an export"
    }


def test_exports_of_schemas_1_and_2_are_verified_as_they_were(exported: Exported, tmp_path: Path) -> None:
    files = {f"blocks/{number:08d}.block": data for number, data in enumerate(exported.blocks)}
    files |= {name: content for name, content in exported.files.items() if name != "blocks.bin"}
    first = {name: value for name, value in exported.about.items() if name != "withheld"} | {"schema": 1}
    for about in (first, {**exported.about, "schema": 2}):
        archive.write(tmp_path / "old.tar", about, files)
        verification = verify(tmp_path / "old.tar")
        assert (verification.findings, [round_.identical for round_ in verification.rounds]) == ((), [True, True])
    archive.write(tmp_path / "both.tar", exported.about, files | exported.files)
    assert {finding.message for finding in verify(tmp_path / "both.tar").findings} == {"this is not part of an export"}
    archive.write(tmp_path / "mixed.tar", {**exported.about, "schema": 1}, exported.files)
    assert [finding.message for finding in verify(tmp_path / "mixed.tar").findings] == [
        "it is not a manifest of an export"
    ]


def test_an_export_that_claims_blobs_but_has_none_is_a_finding(exported: Exported, tmp_path: Path) -> None:
    files = {name: content for name, content in exported.files.items() if not name.startswith("blobs/")}
    archive.write(tmp_path / "none.tar", exported.about, files)
    verification = verify(tmp_path / "none.tar")
    assert [finding.what for finding in verification.findings] == ["blob"]


def test_the_recipient_is_told_if_an_exporter_cuts_off_the_tasks_end(exported: Exported, tmp_path: Path) -> None:
    cut = exported.resealed(tmp_path / "cut.tar", exported.blocks[: exported.block])
    *_, note, verdict = run("verify", cut).splitlines()
    assert "The task had not ended" in note
    assert "1 of 1 committed rounds were recomputed" in verdict
    assert f"Revocations and anything else after block {exported.block - 1} of 20" in verdict
    assert verify(exported.path).has_ended


def test_only_the_first_findings_about_blocks_are_kept(
    exported: Exported, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fabric_fl.audit.finding._MAX_KEPT", 2)
    blocks = [common_pb2.Block.FromString(data) for data in exported.blocks]
    for block in blocks[1:8]:
        block.metadata.metadata[COMMIT_HASH] = b""
    forged = exported.resealed(tmp_path / "forged.tar", [block.SerializeToString() for block in blocks])
    first, second, rest = verify(forged).findings
    assert (first.where, second.where) == ("block 1", "block 2")
    assert rest.message == "5 further findings in later blocks are not listed"
