"""What `fabric-fl audit TASK` says of a replay: sentences and statuses, case by case."""

from __future__ import annotations

import pytest

from fabric_fl.audit import Finding, RoundReplay, TaskReplay, UncommittedRound
from fabric_fl.cli.support import replay_output
from fabric_fl.reporting.caveat import NOT_PROVEN

LOST = Finding("blob", None, "a blob has expired")
WRONG = Finding("proof", "Org2MSP", "has not proven the sum")
ACCOUNT = Finding("payments", "Org1MSP", "the task's escrow holds 90; after all payments and returns it is 0")
RIGHT = RoundReplay(1, 1, "a" * 64, "a" * 64, ())
EXPIRED = RoundReplay(2, 2, "b" * 64, None, (LOST,))
PAST = RoundReplay(1, 1, "d" * 64, None, (Finding("blob", None, "not kept any more"),), past=True)
DIFFERENT = RoundReplay(3, 3, "c" * 64, "c" * 64, (WRONG,))
BOTH = RoundReplay(3, 3, "c" * 64, None, (WRONG, LOST))
ABORTED = UncommittedRound(2, 2, "aborted", (Finding("selection", "Org3MSP", "stands there"),))

NOTHING = "no round of t has been committed: there is no model to recompute"
NOT_RECOMPUTED = "not recomputed, because blobs have expired or cannot be read: round"
NOT_KEPT = "past the task's horizon: the updates of"
FIRST = "is the first that differs; the difference comes from"


@pytest.mark.parametrize(
    ("rounds", "uncommitted", "findings", "status", "said"),
    [
        ((RIGHT,), (), (), 0, []),
        ((RIGHT, EXPIRED), (), (), 3, [f"{NOT_RECOMPUTED} 2; nothing is known to differ"]),
        ((PAST, RIGHT), (), (), 0, [f"{NOT_KEPT} round 1 are not kept any more"]),
        ((PAST, PAST, RIGHT), (), (), 0, [f"{NOT_KEPT} 2 rounds, the last of them round 1, are not kept any more"]),
        ((PAST,), (), (), 3, [f"{NOT_KEPT} round 1 are not kept any more"]),
        ((RIGHT, EXPIRED, DIFFERENT), (), (), 1, [f"round 3 {FIRST} Org2MSP", f"{NOT_RECOMPUTED} 2"]),
        ((RIGHT, BOTH), (), (), 1, [f"round 3 {FIRST} Org2MSP", f"{NOT_RECOMPUTED} 3"]),
        ((RIGHT, DIFFERENT), (ABORTED,), (), 1, [f"round 2 {FIRST} Org3MSP"]),
        ((), (), (), 3, [NOTHING]),
        ((), (), (ACCOUNT,), 1, [f"the task's account differs: Org1MSP: {ACCOUNT.message}", NOTHING]),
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
    assert (replay_output.status(replay), list(replay_output.sentences(replay))) == (status, said)
    whole = status == 0 and PAST not in rounds
    assert replay_output.replay_json(replay)["identical"] is (None if not rounds and status == 3 else whole)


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
        ((RIGHT,), "t holds: its one round was recomputed and gives the same model, to the last bit. " + NOT_PROVEN),
        (
            (RIGHT, RIGHT),
            "t holds: each of its 2 rounds was recomputed and gives the same model, to the last bit. " + NOT_PROVEN,
        ),
        ((RIGHT, EXPIRED), "nothing is known to be wrong, but only 1 of 2 rounds of t were recomputed."),
        (
            (PAST, RIGHT),
            "t holds: the one round whose updates are kept gives the same model, to the last bit. " + NOT_PROVEN,
        ),
        ((RIGHT, DIFFERENT), "t does not hold."),
    ],
)
def test_the_verdict_is_one_sentence(rounds: tuple[RoundReplay, ...], expected: str) -> None:
    assert replay_output.verdict(TaskReplay("t", rounds, (), ())) == f"Verdict: {expected}"
