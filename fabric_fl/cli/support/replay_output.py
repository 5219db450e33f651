"""Format the result of `fabric-fl audit TASK`, and choose its exit status.

An audit recomputes each round from its blobs, the model and update files kept off the ledger. A finding of the kind
"blob" means that one is unavailable. That is expected in a round that is `past` the retention period (horizon), and
in one whose files were freed.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from itertools import groupby
from typing import Any

from fabric_fl._text import listed
from fabric_fl.audit import RoundReplay, TaskReplay, UncommittedRound
from fabric_fl.audit.replay_result import DIFFERS, NOT_RECOMPUTED
from fabric_fl.reporting.caveat import NOT_PROVEN

COLUMNS = ("ROUND", "MODEL", "COMMITTED", "RECOMPUTED", "RESULT")
_STATUS = {DIFFERS: 1, NOT_RECOMPUTED: 3}  # click exits with 2 after a usage error.


def status(replay: TaskReplay) -> int:
    """Return an audit's exit status: 0 if it reproduced all results, 1 if one differs, 3 if it could not check them.

    Rounds whose files are past the task's retention period are ignored, provided that other rounds were recomputed.
    Freed rounds are not: all organisations agreed to that period, but each frees files on its own.
    """
    if (
        replay.outcome == NOT_RECOMPUTED
        and any(round_.recomputed for round_ in replay.rounds)
        and not _lost_rounds(replay)
        and not _freed_rounds(replay)
    ):
        return 0
    return _STATUS.get(replay.outcome, 0)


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


def replay_json(replay: TaskReplay) -> dict[str, Any]:
    """Return the result of an audit, which recomputes a task's rounds, as a dict for JSON output."""
    return {
        "task": replay.task,
        "identical": replay.identical,
        "outcome": replay.outcome,
        "first": first_difference(replay),
        "not_recomputed": sorted([*_expired_rounds(replay), *_freed_rounds(replay), *_lost_rounds(replay)]),
        "rounds": [
            {**dataclasses.asdict(replayed), "identical": replayed.identical, "outcome": replayed.outcome}
            for replayed in replay.rounds
        ],
        "uncommitted": [dataclasses.asdict(round_) for round_ in replay.uncommitted],
        "findings": [dataclasses.asdict(finding) for finding in replay.findings],
    }


def sentences(replay: TaskReplay) -> Iterator[str]:
    """Yield the notes that accompany the verdict of an audit, which recomputes a task's rounds.

    They name the first difference from the ledger and the rounds that could not be recomputed because their files are
    gone, or say that the task has no committed round.
    """
    differs = first_difference(replay)
    if differs:
        yield differs
    lost = _lost_rounds(replay)
    if lost:
        numbers = ", ".join(map(str, lost))
        rest = "" if differs else "; nothing is known to differ"
        yield f"not recomputed, because blobs have expired or cannot be read: round {numbers}{rest}"
    past = _expired_rounds(replay)
    if past:
        rounds = f"round {past[0]}" if len(past) == 1 else f"{len(past)} rounds, the last of them round {past[-1]},"
        yield f"past the task's horizon: the updates of {rounds} are not kept any more"
    for names in dict.fromkeys(round_.freed_by for round_ in replay.rounds if round_.freed_by):
        rounds = _ranges([round_.number for round_ in replay.rounds if round_.freed_by == names])
        yield f"not kept: {listed(names)} freed the files of {rounds} after the task's end"
    if not replay.rounds:
        yield f"no round of {replay.task} has been committed: there is no model to recompute"


def verdict(replay: TaskReplay) -> str:
    """Return the audit's verdict as a sentence."""
    if replay.outcome == DIFFERS:
        return f"Verdict: {replay.task} does not hold."
    count = len(replay.rounds)
    if not count:
        return "Verdict: there is nothing to verify yet."
    if replay.outcome == NOT_RECOMPUTED:
        done = count - len(_lost_rounds(replay)) - len(_expired_rounds(replay)) - len(_freed_rounds(replay))
        if status(replay) == 0:
            kept = "the one round" if done == 1 else f"each of the {done} rounds"
            same = f"{kept} whose updates are kept gives the same model, to the last bit"
            return f"Verdict: {replay.task} holds: {same}. {NOT_PROVEN}"
        rounds = f"{done} of {count} rounds of {replay.task}"
        return f"Verdict: nothing is known to be wrong, but only {rounds} were recomputed."
    rounds = "its one round" if count == 1 else f"each of its {count} rounds"
    same = f"{rounds} was recomputed and gives the same model, to the last bit"
    return f"Verdict: {replay.task} holds: {same}. {NOT_PROVEN}"


def first_difference(replay: TaskReplay) -> str | None:
    """Describe the first audited round that differs from the ledger, and who caused it, or else a task-wide finding."""
    for replayed in _all_rounds_in_order(replay):
        findings = [finding for finding in replayed.findings if finding.what != "blob"]
        if findings or (isinstance(replayed, RoundReplay) and replayed.outcome == DIFFERS):
            named = dict.fromkeys(finding.organisation for finding in findings if finding.organisation)
            who = ", ".join(named) or "the contract itself (`fabric-fl audit verify FILE` names the transaction)"
            return f"round {replayed.number} is the first that differs; the difference comes from {who}"
    return f"the task's account differs: {replay.findings[0]}" if replay.findings else None


def _lost_rounds(replay: TaskReplay) -> list[int]:
    """Return the numbers of the rounds that lack a model or update file, although it should still be retained."""
    lacking = [round_ for round_ in replay.rounds if any(finding.what == "blob" for finding in round_.findings)]
    return [round_.number for round_ in lacking if not (round_.past or round_.freed_by)]


def _freed_rounds(replay: TaskReplay) -> list[int]:
    """Return the numbers of the rounds that an audit could not recompute because their files were freed."""
    return [round_.number for round_ in replay.rounds if round_.freed_by]


def _ranges(numbers: list[int]) -> str:
    """Format ascending numbers of rounds as a phrase, such as "round 3" or "rounds 1 to 4 and 6"."""
    runs = [[number for _, number in run] for _, run in groupby(enumerate(numbers), lambda pair: pair[1] - pair[0])]
    parts = [str(run[0]) if len(run) == 1 else f"{run[0]} to {run[-1]}" for run in runs]
    return f"round{'s' if len(numbers) > 1 else ''} {listed(parts)}"


def _expired_rounds(replay: TaskReplay) -> list[int]:
    """Return the numbers of the rounds that an audit could not recompute because their files had expired."""
    return [round_.number for round_ in replay.rounds if round_.past]


def _all_rounds_in_order(replay: TaskReplay) -> list[RoundReplay | UncommittedRound]:
    return sorted((*replay.rounds, *replay.uncommitted), key=lambda round_: round_.number)
