"""An audit recomputes standings from the first round on, and names each falsified grade, turn or standing."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
from doctored_ledger import Doctored, setting
from organisations import BUDGET, ORGANISATIONS, TASK
from scripted_rounds import NONCE, Files, Script

from fabric_fl.audit import TaskReplay, replay_task
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.ledger import FLLedger
from fl_chaincode.hashes import score_commitment
from fl_chaincode.records import Standing

A, B, C = ORGANISATIONS
MARKS = {  # of three rounds: what each gives to A, B and C
    1: {A: (170, 150, 120), B: (160, 170, 110), C: (150, 140, 130)},
    2: {A: (11, 9, 7), B: (10, 10, 7), C: (10, 10, 6)},
    3: {A: (-3, -4, -6), B: (0, -7, -8), C: (-6, -5, -9)},
}


def play(script: Script, number: int, start: Files) -> Files:
    """Play a round, open everybody's scores and settle it."""
    script.update(number)
    result = script.sum(number, start)
    marks = {who: dict(zip(ORGANISATIONS, given, strict=True)) for who, given in MARKS[number].items()}
    for who, scores in marks.items():
        commitment = score_commitment(TASK, number, who, NONCE, scores, {})
        script.attest(who, number, result, score_commitment=commitment)
    script.ledger.commit(TASK, number, result.aggregate)
    for who, scores in marks.items():
        for file in (result.model, result.state):
            script.consortium.stores[who].put(file.path.read_bytes(), file.digest)
        script.ledgers[who].open_scores(TASK, number, nonce=NONCE, scores=scores, metrics={})
    script.ledger.settle(TASK, number)
    return result.model, result.state


@pytest.fixture(scope="module")
def script(tmp_path_factory: pytest.TempPathFactory) -> Script:
    done = Script(tmp_path_factory.mktemp("script"), budget=BUDGET, scoring={"rule": "standing"})
    files: Files = (done.initial, None)
    for number in MARKS:
        files = play(done, number, files)
    return done


def audit(script: Script, ledger: FLLedger, folder: Path) -> TaskReplay:
    reader = BlobReader(BlobStore(folder / "auditor"), script.consortium.stores)
    return replay_task(ledger, reader, TASK, folder / "replay")


def deviations(script: Script, ledger: FLLedger, folder: Path) -> list[tuple[int, str, str | None]]:
    rounds = audit(script, ledger, folder).rounds
    return [(round_.number, finding.what, finding.organisation) for round_ in rounds for finding in round_.findings]


def test_standings_audit_of_an_honest_ledger_has_no_findings(script: Script, tmp_path: Path) -> None:
    assert deviations(script, script.ledger, tmp_path) == []
    grades = [round_.settlement.grades for round_ in script.ledger.scores(TASK).rounds if round_.settlement]
    assert len(grades) == 3
    assert all(given and given[A] > given[B] > given[C] for given in grades)


def test_wrong_grade_names_its_member(script: Script, tmp_path: Path) -> None:
    held = script.ledger.scores(TASK).rounds[1].settlement
    assert held is not None
    assert held.grades is not None
    lying = Doctored(script.ledger, settlement=setting(grades={**held.grades, C: held.grades[C] + 1}))
    assert deviations(script, lying, tmp_path) == [(2, "standings", C)]


def test_wrong_gain_is_a_finding(script: Script, tmp_path: Path) -> None:
    lying = Doctored(script.ledger, settlement=setting(gain=1))
    assert deviations(script, lying, tmp_path) == [(2, "standings", None)]


def test_standing_that_does_not_follow_from_the_settlements_names_its_member(script: Script, tmp_path: Path) -> None:
    class Flatters(FLLedger):
        def records(self, kind: type[Any], where: Mapping[str, Any] | None = None, **options: Any) -> Iterator[Any]:
            for record in super().records(kind, where, **options):
                mine = kind is Standing and record.participant == B
                yield dataclasses.replace(record, credit=record.credit + 1) if mine else record

    assert deviations(script, Flatters(script.ledger._contract), tmp_path) == [(3, "standings", B)]


def test_falsified_turns_name_the_member_that_was_held_back(script: Script, tmp_path: Path) -> None:
    lying = Doctored(script.ledger, round=setting(turns={A: 1, B: 1, C: 5}))
    assert (2, "selection", C) in deviations(script, lying, tmp_path)
