"""Audits of trainer selection when trainers were suspended or their data were not declared."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import pytest
from organisations import ORGANISATIONS, TASK
from scripted_rounds import Script

from fabric_fl.audit import TaskReplay, replay_task
from fabric_fl.audit.coverage import recompute
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.ledger import FLLedger
from fl_chaincode import hashes
from fl_chaincode.records import Round


def audit(script: Script, folder: Path) -> TaskReplay:
    reader = BlobReader(BlobStore(folder / "auditor"), script.consortium.stores)
    return replay_task(script.ledger, reader, TASK, folder / "replay")


def in_order(j: int, base: str) -> list[str]:
    return sorted(ORGANISATIONS, key=lambda organisation: hashes.selection_rank(TASK, j, base, organisation))


def first_round(script: Script) -> tuple[Any, Any]:
    """Play round 1 with two of three selected; return the result and the attesters."""
    script.update(1)
    selected = script.ledger.round(TASK, 1).selected
    return script.sum(1, (script.initial, None), selected), ORGANISATIONS


@pytest.mark.parametrize("reinstated", [False, True])
def test_skipping_a_once_suspended_trainer_is_undecided_except_in_an_export(tmp_path: Path, reinstated: bool) -> None:
    script = Script(tmp_path, k=2)
    result, _ = first_round(script)
    first, second, third = in_order(2, result.model.digest)  # of round 2, which the commit opens
    script.ledgers[first].suspend()
    script.commit(1, result, *(organisation for organisation in ORGANISATIONS if organisation != first))
    if reinstated:
        script.ledgers[first].reinstate()
    assert script.ledger.round(TASK, 2).selected == (second, third)
    replay = audit(script, tmp_path)
    assert replay.outcome == "identical"
    (running,) = replay.uncommitted
    assert (running.status, running.findings) == ("open", ())
    assert [(finding.what, finding.organisation) for finding in running.undecided] == [("undecided", first)]
    # For an export, every transaction has been executed again, so the question is settled.
    reader = BlobReader(BlobStore(tmp_path / "auditor"), script.consortium.stores)
    (running,) = recompute(script.ledger, reader, {"task": TASK, "blobs": True}, tmp_path / "export").uncommitted
    assert (running.findings, running.undecided) == ((), ())


def test_trainer_whose_declaration_has_expired_must_not_be_selected(tmp_path: Path) -> None:
    # as the order of round 2 is known only with its base, everybody's declaration ends before it but two
    script = Script(tmp_path, dict.fromkeys(ORGANISATIONS), k=2, purpose="study")
    result, _ = first_round(script)
    gone = in_order(2, result.model.digest)[0]
    again = Script(
        tmp_path / "again",
        {organisation: 1 if organisation == gone else None for organisation in ORGANISATIONS},
        k=2,
        purpose="study",
    )
    result, _ = first_round(again)
    again.commit(1, result, *ORGANISATIONS)
    assert in_order(2, result.model.digest)[0] == gone
    assert gone not in again.ledger.round(TASK, 2).selected
    replay = audit(again, tmp_path)
    (running,) = replay.uncommitted
    assert (running.findings, running.undecided) == ((), ())
    assert replay.outcome == "identical"

    class SelectsNevertheless(FLLedger):
        def rounds(self, task: str) -> tuple[Round, ...]:
            selected = tuple(in_order(2, result.model.digest)[:2])
            return tuple(
                dataclasses.replace(round_, selected=selected) if round_.number == 2 else round_
                for round_ in super().rounds(task)
            )

    again.ledger = SelectsNevertheless(again.ledger._contract)
    (running,) = audit(again, tmp_path / "lying").uncommitted
    assert [(finding.what, finding.organisation) for finding in running.findings] == [("selection", gone)]


def test_skipping_a_trainer_with_a_revoked_declaration_is_undecided(tmp_path: Path) -> None:
    script = Script(tmp_path, dict.fromkeys(ORGANISATIONS), k=2, purpose="study")
    result, _ = first_round(script)
    first = in_order(2, result.model.digest)[0]
    script.ledgers[first].revoke("study", 1)
    script.commit(1, result, *ORGANISATIONS)
    assert first not in script.ledger.round(TASK, 2).selected
    (running,) = audit(script, tmp_path).uncommitted
    assert (running.findings, [finding.organisation for finding in running.undecided]) == ((), [first])


@pytest.mark.parametrize("blame", [{"missed": ("Org1MSP",)}, {"refused": {"Org1MSP": "FL-BLOB-BOUND"}}])
def test_trainer_wrongly_blamed_in_an_aborted_round_is_a_finding(tmp_path: Path, blame: dict[str, Any]) -> None:
    """It comes last in the next round's order then, which follows from the blame."""

    class Blames(FLLedger):
        def rounds(self, task: str) -> tuple[Round, ...]:
            first, second = super().rounds(task)
            return dataclasses.replace(first, **blame), dataclasses.replace(second, moved=("Org1MSP",))

    script = Script(tmp_path)
    script.update(1)
    script.abort(1)
    assert audit(script, tmp_path).uncommitted[0].findings == ()
    script.ledger = Blames(script.ledger._contract)
    first, _ = audit(script, tmp_path / "lying").uncommitted
    assert [(finding.what, finding.organisation) for finding in first.findings] == [("missed", "Org1MSP")]


def test_trainer_correctly_blamed_in_an_aborted_round_is_no_finding(tmp_path: Path) -> None:
    script = Script(tmp_path)
    script.ledgers["Org1MSP"].submit_update(TASK, 1, "1" * 64)
    script.abort(1)
    assert set(script.ledger.round(TASK, 1).missed) == {"Org2MSP", "Org3MSP"}
    script.update(2)
    for organisation in ORGANISATIONS:
        script.ledgers[organisation].vote(
            TASK, 2, "abort", 1, {"Org3MSP": "FL-BLOB-BOUND"} if organisation != "Org1MSP" else None
        )
    script.ledger.abort(TASK, 2)
    assert script.ledger.round(TASK, 2).refused == {"Org3MSP": "FL-BLOB-BOUND"}
    replay = audit(script, tmp_path)
    assert [round_.findings for round_ in replay.uncommitted] == [(), (), ()]


def test_settlement_without_late_scores_needs_q_settle_votes(tmp_path: Path) -> None:
    script = Script(tmp_path, rounds=1, budget=90, scoring={"rule": "leave-one-out", "cap_percent": 200})
    script.update(1)
    result = script.sum(1, (script.initial, None))
    scores = {
        organisation: {other: 1 for other in ORGANISATIONS if other != organisation} for organisation in ORGANISATIONS
    }
    nonce = "1" * 64
    for organisation in ORGANISATIONS:
        commitment = hashes.score_commitment(TASK, 1, organisation, nonce, scores[organisation], {"loss": 1})
        script.attest(organisation, 1, result, score_commitment=commitment)
    script.commit(1, result)
    for who in ORGANISATIONS:
        script.consortium.stores[who].put(result.model.path.read_bytes(), result.model.digest)
        script.consortium.stores[who].put(result.state.path.read_bytes(), result.state.digest)
    for organisation in ("Org1MSP", "Org2MSP"):
        script.ledgers[organisation].open_scores(TASK, 1, nonce=nonce, scores=scores[organisation], metrics={"loss": 1})
        script.ledgers[organisation].vote(TASK, 1, "settle", 1)
    script.ledger.settle(TASK, 1)
    script.ledgers["Org3MSP"].open_scores(TASK, 1, nonce=nonce, scores=scores["Org3MSP"], metrics={"loss": 1})
    (only,) = audit(script, tmp_path).rounds
    assert (only.outcome, only.undecided) == ("identical", ())

    class WithoutVotes(FLLedger):
        def records(self, kind: Any, where: Any = None, **more: Any) -> Any:
            return iter(()) if kind.PREFIX == "vote" else super().records(kind, where, **more)

    script.ledger = WithoutVotes(script.ledger._contract)
    (only,) = audit(script, tmp_path / "lying").rounds
    counted = "Org3MSP" in script.ledger.model(TASK, 1).attested_by
    assert counted
    assert [(finding.what, finding.organisation) for finding in only.findings] == [("scores", "Org3MSP")]
