"""What `fabric-fl audit TASK` says of a replay: sentences and statuses, case by case."""

from __future__ import annotations

from dataclasses import replace

import pytest

from fabric_fl.audit import Finding, RoundReplay, TaskReplay, UncommittedRound
from fabric_fl.cli.support import replay_output
from fabric_fl.reporting.caveat import NOT_PROVEN
from fabric_fl.reporting.verdict import TaskVerdict

LOST = Finding("blob", None, "a blob has expired")
WRONG = Finding("proof", "Org2MSP", "has not proven the sum")
ACCOUNT = Finding("payments", "Org1MSP", "the task's escrow holds 90; after all payments and returns it is 0")
RIGHT = RoundReplay(1, 1, "a" * 64, "a" * 64, ())
EXPIRED = RoundReplay(2, 2, "b" * 64, None, (LOST,))
PAST = RoundReplay(1, 1, "d" * 64, None, (Finding("blob", None, "not kept any more"),), past=True)
DIFFERENT = RoundReplay(3, 3, "c" * 64, "c" * 64, (WRONG,))
BOTH = RoundReplay(3, 3, "c" * 64, None, (WRONG, LOST))
ABORTED = UncommittedRound(2, 2, "aborted", (Finding("selection", "Org3MSP", "stands there"),))

MISSING = "could not be recomputed, because files are missing or cannot be read."
NOT_KEPT = "Round 1 could not be recomputed, because files past the task's horizon are not kept."
FIRST = "is the first that differs; the difference comes from"
SAME = f"committed rounds were recomputed, and gave the same models, to the last bit. {NOT_PROVEN}"


def verdict_of(replay: TaskReplay) -> TaskVerdict:
    return replay_output.with_replay(TaskVerdict("t", (), 0), replay)


@pytest.mark.parametrize(
    ("rounds", "uncommitted", "findings", "status", "said"),
    [
        ((RIGHT,), (), (), 0, []),
        ((RIGHT, EXPIRED), (), (), 3, [f"Round 2 {MISSING}"]),
        ((PAST, RIGHT), (), (), 0, [NOT_KEPT]),
        ((PAST, replace(PAST, number=2), RIGHT), (), (), 0, [NOT_KEPT.replace("Round 1", "Rounds 1 to 2")]),
        ((PAST,), (), (), 3, [NOT_KEPT]),
        ((RIGHT, EXPIRED, DIFFERENT), (), (), 1, [f"Round 3 {FIRST} Org2MSP.", f"Round 2 {MISSING}"]),
        ((RIGHT, BOTH), (), (), 1, [f"Round 3 {FIRST} Org2MSP.", f"Round 3 {MISSING}"]),
        ((RIGHT, DIFFERENT), (ABORTED,), (), 1, [f"Round 2 {FIRST} Org3MSP."]),
        ((), (), (), 3, []),
        ((), (), (ACCOUNT,), 1, [f"The task's account differs: Org1MSP: {ACCOUNT.message}."]),
    ],
    ids=[
        "right",
        "expired",
        "past",
        "two past",
        "all past",
        "expired and different",
        "both in one",
        "aborted",
        "nothing",
        "nothing but a budget",
    ],
)
def test_audit_status_and_sentences_distinguish_differences_from_unchecked_rounds(
    rounds: tuple[RoundReplay, ...],
    uncommitted: tuple[UncommittedRound, ...],
    findings: tuple[Finding, ...],
    status: int,
    said: list[str],
) -> None:
    replay = TaskReplay("t", rounds, uncommitted, findings)
    verdict = verdict_of(replay)
    assert (replay_output.status(verdict), list(verdict.notes)) == (status, said)
    whole = status == 0 and PAST not in rounds
    assert (verdict.tone == "good") is whole
    assert replay_output.replay_json(replay, verdict)["identical"] is (None if not rounds and status == 3 else whole)


def test_audit_rows_are_in_round_order_with_their_findings_and_dissents() -> None:
    dissent = Finding("dissent", "Org3MSP", "has attested another model", "round 1, attempt 1, version 1")
    outvoted = RoundReplay(1, 1, "a" * 64, "a" * 64, (), (dissent,))
    replay = TaskReplay("t", (outvoted, DIFFERENT), (ABORTED,), (ACCOUNT,))
    assert [(row[0], str(row[-1])) for row in replay_output.rows(replay)] == [
        (1, "identical"),
        (1, "dissent: round 1, attempt 1, version 1: Org3MSP: has attested another model"),
        (2, "aborted: Org3MSP: stands there"),
        (3, "Org2MSP: has not proven the sum"),
        ("", f"Org1MSP: {ACCOUNT.message}"),
    ]


@pytest.mark.parametrize(
    ("rounds", "expected"),
    [
        ((RIGHT, RIGHT), f"t holds: 2 of 2 {SAME}"),
        ((RIGHT, EXPIRED), "t is not fully checked: 1 of 2 committed rounds were recomputed, and no fault was found."),
        ((PAST, RIGHT), f"t holds: 1 of 2 {SAME}"),
        ((RIGHT, DIFFERENT), "t does not hold."),
    ],
)
def test_the_verdict_is_one_sentence(rounds: tuple[RoundReplay, ...], expected: str) -> None:
    assert verdict_of(TaskReplay("t", rounds, (), ())).sentence == f"Verdict: {expected}"
