"""The scores and grades that pages show: for plain tasks, and for masked tasks, whose groups share them."""

from __future__ import annotations

import csv
import io
from pathlib import Path
from typing import Any

import organisations
from mirrored import RecordedLedger
from organisations import TASK, Consortium
from served_pages import ATTRIBUTES, ServedPages
from specifications import specification

from fabric_fl.reporting.round_scores import RoundScore, scores_of_round
from fl_chaincode import memory
from fl_chaincode.records import Settlement, Task
from hlf.devnet.identity import Organization

SIX = tuple(f"Org{number}MSP" for number in range(1, 7))


def settlement(scores: dict[str, int], scorers: tuple[str, ...], grades: dict[str, int] | None = None) -> Settlement:
    return Settlement(TASK, 1, 1, 0, scores, {}, scorers, {}, gain=None if grades is None else 1, grades=grades)


def test_single_scorer_gives_no_score_under_a_cumulative_rule():
    first, second, third = SIX[:3]
    task = Task.from_json(specification(id=TASK, sponsor=first))
    scores, grades = {first: 0, third: 5_000}, {first: 1, third: 2}

    assert scores_of_round(task, settlement(scores, (first, second), grades)) == {
        first: RoundScore(None, 1),  # the second alone marked it
        third: RoundScore(5_000, 2),
    }
    assert scores_of_round(task, settlement(scores, (first, second))) == {
        first: RoundScore(0),
        third: RoundScore(5_000),
    }


def test_pages_show_each_member_its_groups_score(tmp_path: Path, worker: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(organisations, "ORGANISATIONS", SIX)
    monkeypatch.setattr(memory, "MemoryLedger", RecordedLedger)
    consortium = Consortium(tmp_path / "consortium", worker=worker)
    scoring = {"rule": "standing", "checking_percent": 25, "cap_percent": 200}
    who = {"trainers": list(SIX), "k": 6, "min_updates": 3, "validators": list(SIX), "q": 4}
    consortium.create_task(rounds=1, patience_s=60, budget=0, masking={"groups": 2}, scoring=scoring, **who)
    consortium.run()

    organisation = Organization.create("org1", SIX[0], client_attributes=ATTRIBUTES)
    with ServedPages(consortium.chain._chain, tmp_path, organisation) as pages:
        (paid,) = pages.get(f"/api/v1/tasks/{TASK}/pay").json["rounds"]
        parts = pages.get(f"/api/v1/tasks/{TASK}/rounds/1").json["parts"]
        rows = list(csv.DictReader(io.StringIO(pages.get(f"/tasks/{TASK}/pay.csv").body.decode("utf-8-sig"))))
        shown = pages.get(f"/tasks/{TASK}/pay").text
    groups = consortium.ledgers[SIX[0]].round(TASK, 1).groups
    marks = {msp_id: paid["worth"][msp_id]["mark"] for msp_id in SIX}
    assert len({marks[msp_id] for msp_id in SIX}) == 2
    assert all(len({(marks[member], paid["worth"][member]["grade"]) for member in group}) == 1 for group in groups)
    assert {part["msp_id"]: part["score"] for part in parts} == marks
    assert {row["organisation"]: round(float(row["score"]) * 1e6) for row in rows} == marks
    assert all(f"{abs(mark) / 1e6:.4f}" in shown for mark in marks.values())
