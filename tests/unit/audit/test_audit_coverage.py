"""Which blobs go into an export, which rounds are recomputed from it, and how the others are reported."""

from __future__ import annotations

import dataclasses
import hashlib
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
from organisations import ORGANISATIONS, TASK, Consortium

from fabric_fl.aggregation import AggregationResult, BlobFile, RoundInputs
from fabric_fl.audit.coverage import Recomputed, recompute
from fabric_fl.audit.export_blobs import Blobs, collect
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.blobs.statements import FreeingStatement
from fabric_fl.ledger import FLLedger
from fl_chaincode import hashes


def collected(consortium: Consortium, organisation: str | None = None) -> Blobs:
    ledger = consortium.ledgers["Org1MSP"]
    own = BlobStore(tempfile.mkdtemp(dir=consortium.folder))
    reader = BlobReader(own, consortium.stores)
    return collect(ledger, reader, ledger.task(TASK), organisation)


def recomputed(consortium: Consortium, held: Blobs, folder: Path, **about: Any) -> Recomputed:
    """Recompute from these blobs and no others, as from an export."""
    store = BlobStore(folder / "blobs")
    for digest, file in held.files.items():
        store.put(file.path.read_bytes(), digest)
    known = {"task": TASK, "blobs": True, "missing": list(held.missing), "withheld": list(held.withheld)} | about
    return recompute(consortium.ledgers["Org1MSP"], BlobReader(store, {}), known, folder / "replay")


def updates(ledger: FLLedger, number: int) -> set[str]:
    return {reveal.digest for _, reveal in ledger.updates(TASK, number) if reveal is not None}


def lose(consortium: Consortium, digests: Iterable[str]) -> None:
    for digest in digests:
        for msp_id in ORGANISATIONS:
            (consortium.folder / msp_id / "store" / digest).unlink(missing_ok=True)


@pytest.fixture
def succeeded(consortium: Consortium) -> Consortium:
    """A task whose first round Org1MSP and Org2MSP validate, and whose second Org2MSP and Org3MSP."""
    consortium.create_task(
        rounds=2, k=3, min_updates=3, patience_s=60, budget=0, validators=list(ORGANISATIONS[:2]), q=2
    )
    for msp_id in ORGANISATIONS[:2]:
        consortium.ledgers[msp_id].elect(TASK, 0, list(ORGANISATIONS[1:]), 2)
    consortium.run()
    rounds = consortium.ledgers["Org1MSP"].rounds(TASK)
    assert [round_.validators for round_ in rounds] == [ORGANISATIONS[:2], ORGANISATIONS[1:]]
    return consortium


def test_organisation_exports_only_the_updates_of_rounds_that_it_validated(
    succeeded: Consortium, tmp_path: Path
) -> None:
    ledger = succeeded.ledgers["Org1MSP"]
    initial, first, second = (ledger.model(TASK, number) for number in range(3))
    early, late = updates(ledger, 1), updates(ledger, 2)
    assert len(early) == len(late) == 3

    voted_out = collected(succeeded, "Org1MSP")
    assert voted_out.files.keys() == {initial.digest, *early, second.digest, second.state}
    assert (voted_out.missing, voted_out.withheld) == ((), (2,))
    voted_in = collected(succeeded, "Org3MSP")
    assert voted_in.files.keys() == {initial.digest, first.digest, first.state, *late}
    assert voted_in.withheld == (1,)
    for everything in (collected(succeeded, "Org2MSP"), collected(succeeded)):
        assert everything.files.keys() == {initial.digest, *early, *late}
        assert everything.withheld == ()

    verification = recomputed(succeeded, voted_out, tmp_path / "out")
    assert [(round_.number, round_.identical) for round_ in verification.rounds] == [(1, True)]
    assert [(round_.number, round_.j, round_.committed) for round_ in verification.unchecked] == [(2, 2, second.digest)]
    assert "does not validate it" in verification.unchecked[0].why
    verification = recomputed(succeeded, voted_in, tmp_path / "in")
    assert [(round_.number, round_.identical) for round_ in verification.rounds] == [(2, True)]
    assert [round_.number for round_ in verification.unchecked] == [1]
    assert verification.findings == ()


def test_round_declared_as_withheld_is_recomputed_if_its_blobs_are_present(
    succeeded: Consortium, tmp_path: Path
) -> None:
    blobs = dataclasses.replace(collected(succeeded), withheld=(1, 2))
    verification = recomputed(succeeded, blobs, tmp_path)
    assert [round_.number for round_ in verification.rounds] == [1, 2]
    assert verification.unchecked == ()


def test_export_without_blobs_reports_every_round_as_unchecked(succeeded: Consortium, tmp_path: Path) -> None:
    verification = recomputed(succeeded, Blobs({}, (), ()), tmp_path, blobs=False)
    assert verification.rounds == verification.findings == ()
    assert [(round_.number, round_.why) for round_ in verification.unchecked] == [
        (1, "the file has no blobs"),
        (2, "the file has no blobs"),
    ]


def test_a_task_that_is_not_on_the_ledger_is_a_finding(succeeded: Consortium, tmp_path: Path) -> None:
    for blobs in (True, False):
        verification = recomputed(succeeded, Blobs({}, (), ()), tmp_path, blobs=blobs, task="none")
        assert [finding.what for finding in verification.findings] == ["task"]


def test_lost_initial_model_is_listed_as_missing_and_every_round_is_accounted_for(
    succeeded: Consortium, tmp_path: Path
) -> None:
    initial = succeeded.ledgers["Org1MSP"].model(TASK, 0).digest
    lose(succeeded, [initial])
    blobs = collected(succeeded)
    assert blobs.missing == (initial,)
    verification = recomputed(succeeded, blobs, tmp_path)
    accounted = [round_.number for round_ in verification.rounds] + [round_.number for round_ in verification.unchecked]
    assert sorted(accounted) == [1, 2]
    assert verification.findings or not all(round_.identical for round_ in verification.rounds)


class Garbage:
    """A worker that sums correctly but attests bytes of the right size that are not a model."""

    def __init__(self, worker: Any) -> None:
        self._worker = worker

    def aggregate(self, inputs: RoundInputs, directory: Path) -> AggregationResult:
        right = self._worker.aggregate(inputs, directory)
        data = b"\x5a" * right.model.size
        right.model.path.write_bytes(data)
        model = BlobFile(right.model.path, hashlib.sha256(data).hexdigest(), len(data))
        fields = (inputs.task, inputs.round, inputs.attempt, inputs.base, right.included, right.refused)
        result = hashes.result_digest(*fields, model.digest, right.state.digest)
        return dataclasses.replace(right, model=model, result=result, aggregate="f" * 64)

    def leave_one_out_models(self, *args: Any) -> Any:
        return self._worker.leave_one_out_models(*args)


def test_garbage_that_a_majority_committed_as_a_model_is_exported_and_the_majority_named(
    consortium: Consortium, tmp_path: Path
) -> None:
    scoring = {"rule": "none", "cap_percent": 200}
    consortium.create_task(rounds=1, k=3, min_updates=3, patience_s=60, budget=0, scoring=scoring)
    consortium.tolerated = True  # nobody can read what was committed
    liars, ledger = ORGANISATIONS[1:], consortium.ledgers["Org1MSP"]
    garbage = Garbage(consortium._worker)
    people = [
        consortium.participant(organisation, worker=garbage if organisation in liars else None)
        for organisation in ORGANISATIONS
    ]

    def published() -> bool:
        digest = ledger.latest_model(TASK).digest
        return ledger.status(TASK).head.j == 1 and (consortium.folder / "Org2MSP" / "store" / digest).exists()

    consortium.run(people, until=published)
    committed = ledger.latest_model(TASK)

    verification = recomputed(consortium, collected(consortium), tmp_path / "whole")
    (only,) = verification.rounds
    assert only.recomputed != only.committed
    assert {finding.organisation for finding in only.findings if finding.what == "attestation"} == set(liars)

    lost = min(updates(ledger, 1))
    lose(consortium, [lost])
    blobs = collected(consortium)
    assert blobs.missing == (lost,)
    assert blobs.files[committed.digest].path.read_bytes() == b"\x5a" * committed_size(consortium)
    assert committed.state in blobs.files
    verification = recomputed(consortium, blobs, tmp_path / "lacking")
    accounted = [(round_.number, round_.committed) for round_ in (*verification.rounds, *verification.unchecked)]
    assert accounted == [(1, committed.digest)]
    assert not any(round_.identical for round_ in verification.rounds)


def committed_size(consortium: Consortium) -> int:
    return consortium.ledgers["Org1MSP"].task(TASK).model.size


def test_an_export_names_freed_rounds_also_one_that_lacks_only_its_base(succeeded: Consortium, tmp_path: Path) -> None:
    ledger = succeeded.ledgers["Org1MSP"]
    lose(succeeded, {*updates(ledger, 1), ledger.model(TASK, 1).digest})
    assert collected(succeeded).freed == {}
    for msp_id, store in succeeded.stores.items():
        FreeingStatement(frozenset()).publish(store, msp_id, ledger.head(TASK))

    held = collected(succeeded)
    assert held.freed == {1: ORGANISATIONS, 2: ORGANISATIONS[:2]}
    done = recomputed(succeeded, held, tmp_path, freed={str(number): names for number, names in held.freed.items()})
    assert (done.rounds, done.findings) == ((), ())
    assert done.unchecked[1].why == "the exporter says that Org1MSP and Org2MSP freed its files"
