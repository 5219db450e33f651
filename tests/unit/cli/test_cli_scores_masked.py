"""`fabric-fl scores` of masked tasks: groups are scored as a whole, and a single group is not scored."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import organisations
import pytest
from organisations import TASK, Consortium

from fabric_fl.ledger.memory import MemoryLedger

SIX = tuple(f"Org{number}MSP" for number in range(1, 7))
SCORING = {"rule": "standing", "checking_percent": 25, "cap_percent": 200}


@pytest.fixture
def names(request: Any, monkeypatch: Any) -> tuple[str, ...]:
    """Who takes part: as many as the test asks for."""
    chosen = SIX[: request.param]
    monkeypatch.setattr(organisations, "ORGANISATIONS", chosen)
    return chosen


@pytest.fixture
def consortium(names: tuple[str, ...], tmp_path: Path, worker: Any) -> Consortium:
    return Consortium(tmp_path / "consortium", worker=worker)


@pytest.fixture
def chain(consortium: Consortium) -> MemoryLedger:
    return consortium.chain


def create(consortium: Consortium, names: tuple[str, ...], groups: int, budget: int, **fields: Any) -> None:
    who = {"trainers": list(names), "k": len(names), "min_updates": 3}
    masked = {"masking": {"groups": groups}, "scoring": SCORING}
    consortium.create_task(rounds=1, patience_s=60, budget=budget, **who, **masked, **fields)


@pytest.mark.parametrize("names", [3], indirect=True)
def test_single_masked_group_has_no_scores_and_the_output_says_why(
    call: Any, consortium: Consortium, names: Any
) -> None:
    create(consortium, names, groups=1, budget=900)
    assert "this masked task computes none, because its scoring rule is standing" in call("scores", TASK).stdout
    early = call("scores", TASK, "--explain", "Org1MSP").stdout
    assert early == "Org1MSP was paid nothing yet: no round of the task task-1 has been settled.\n"
    consortium.run()

    people, why, rounds, *_ = call("scores", TASK).stdout.split("\n\n")
    assert [line.split()[5:] for line in people.splitlines()[1:]] == [["-", "-", "300"]] * 3
    assert why.startswith("There are no contribution scores: this masked task computes none")
    assert rounds.splitlines()[2].split()[2:] == ["900", *["-", "/", "300"] * 3]
    told = call("scores", TASK, "--explain", "Org1MSP").stdout
    assert "All updates are masked in one group, and this task scores none, because" in told
    assert "Training: 675 / 3 trainers = 225 tokens" in told
    assert "point" not in told  # there are none


@pytest.mark.parametrize("names", [6], indirect=True)
def test_members_of_a_masked_group_share_its_score_and_grade(call: Any, consortium: Consortium, names: Any) -> None:
    create(consortium, names, groups=2, budget=0, validators=list(names), q=4)
    consortium.run()

    groups = consortium.ledgers["Org1MSP"].round(TASK, 1).groups
    assert groups is not None
    told = call("scores", TASK).stdout
    assert (
        f"each group is scored as a whole and has one contribution: {'; '.join(', '.join(group) for group in groups)}."
        in told
    )
    participants = json.loads(call("scores", TASK, "--format", "json").stdout)["participants"]
    assert all(
        len({(participants[member]["grade"], participants[member]["score"]) for member in group}) == 1
        for group in groups
    )
    assert len({participant["grade"] for participant in participants.values()}) == 2


@pytest.mark.parametrize("names", [6], indirect=True)
def test_the_only_group_with_two_scorers_gets_no_contribution(call: Any, consortium: Consortium, names: Any) -> None:
    create(consortium, names, groups=2, budget=0)
    consortium.run()

    groups = consortium.ledgers["Org1MSP"].round(TASK, 1).groups
    assert groups is not None
    (few,) = (group for group in groups if len({*SIX[:3]} - set(group)) < 2)  # of the three validators
    assert "no contribution scores: an update needs two other validators" in call("scores", TASK).stdout
    participants = json.loads(call("scores", TASK, "--format", "json").stdout)["participants"]
    assert {name for name, participant in participants.items() if not participant["score"]} == set(few)
