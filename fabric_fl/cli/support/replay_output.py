"""Format the result of `fabric-fl audit TASK` as table rows or JSON, and choose its exit status."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from typing import Any

from fabric_fl.audit import RoundReplay, TaskReplay, UncommittedRound
from fabric_fl.audit.replay_result import for_verdict
from fabric_fl.reporting.verdict import TaskVerdict

COLUMNS = ("ROUND", "MODEL", "COMMITTED", "RECOMPUTED", "RESULT")


def with_replay(before: TaskVerdict, replay: TaskReplay) -> TaskVerdict:
    """Add a replay's results to the verdict that was read before it began."""
    rounds = tuple(for_verdict(_all_rounds_in_order(replay), replay.findings))
    return dataclasses.replace(before, rounds=rounds, committed=len(replay.rounds))


def status(verdict: TaskVerdict) -> int:
    """Return an audit's exit status: 0 if the task holds, 1 if a result differs, 3 if it could not check them."""
    if verdict.wrong:
        return 1
    return 0 if verdict.holds else 3  # click exits with 2 after a usage error.


def rows(replay: TaskReplay) -> Iterator[tuple[object, ...]]:
    """Yield an audit's table rows: one per round, one per attestation that differs, and one per general finding."""
    for replayed in _all_rounds_in_order(replay):
        digests = (
            (replayed.committed[:16], (replayed.recomputed or "")[:16])
            if isinstance(replayed, RoundReplay)
            else ("", "")
        )
        yield replayed.number, replayed.j, *digests, replayed.summary
        for finding in replayed.remarks:
            yield replayed.number, replayed.j, "", "", f"{finding.what}: {finding}"
    for finding in replay.findings:
        yield "", "", "", "", finding


def replay_json(replay: TaskReplay, verdict: TaskVerdict) -> dict[str, Any]:
    """Return the result of an audit, which recomputes a task's rounds, as a dict for JSON output."""
    wrong = verdict.wrong
    return {
        "task": replay.task,
        "identical": replay.identical,
        "outcome": replay.outcome,
        "first": wrong and wrong[0].lower() + wrong[1:-1],  # a clause, without capital or full stop
        "not_recomputed": list(verdict.gaps),
        "verdict": verdict.to_json(),
        "rounds": [
            {**dataclasses.asdict(replayed), "identical": replayed.identical, "outcome": replayed.outcome}
            for replayed in replay.rounds
        ],
        "uncommitted": [dataclasses.asdict(round_) for round_ in replay.uncommitted],
        "findings": [dataclasses.asdict(finding) for finding in replay.findings],
    }


def _all_rounds_in_order(replay: TaskReplay) -> list[RoundReplay | UncommittedRound]:
    return sorted((*replay.rounds, *replay.uncommitted), key=lambda round_: round_.number)
