"""What `fabric-fl audit TASK` prints of a replay, and the status that it exits with."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from typing import Any

from fabric_fl.audit import RoundReplay, TaskReplay, UncommittedRound
from fabric_fl.audit.replay_result import DIFFERS, NOT_RECOMPUTED
from fabric_fl.reporting.caveat import NOT_PROVEN

COLUMNS = ("ROUND", "MODEL", "COMMITTED", "RECOMPUTED", "RESULT")
_STATUS = {DIFFERS: 1, NOT_RECOMPUTED: 3}  # 2 is what a wrong call exits with


def status(replay: TaskReplay) -> int:
    """Return 0 where all that was committed follows, 1 where something does not, 3 where not all can be said.

    Rounds past the task's horizon count for nothing, as long as others were recomputed.
    """
    if replay.outcome == NOT_RECOMPUTED and any(round_.recomputed for round_ in replay.rounds) and not _lost(replay):
        return 0
    return _STATUS.get(replay.outcome, 0)


def rows(replay: TaskReplay) -> Iterator[tuple[object, ...]]:
    """Yield a line for each round, and one for each attestation that differs from what was committed."""
    for replayed in _rounds(replay):
        digests = (
            (replayed.committed[:16], (replayed.recomputed or "")[:16])
            if isinstance(replayed, RoundReplay)
            else ("", "")
        )
        yield replayed.number, replayed.j, *digests, replayed.told
        for finding in replayed.beside:
            yield replayed.number, replayed.j, "", "", f"{finding.what}: {finding}"
    for finding in replay.findings:
        yield "", "", "", "", finding


def value(replay: TaskReplay) -> dict[str, Any]:
    """Return the same for programs."""
    return {
        "task": replay.task,
        "identical": replay.identical,
        "outcome": replay.outcome,
        "first": first(replay),
        "not_recomputed": [*_past(replay), *_lost(replay)],
        "rounds": [
            {**dataclasses.asdict(replayed), "identical": replayed.identical, "outcome": replayed.outcome}
            for replayed in replay.rounds
        ],
        "uncommitted": [dataclasses.asdict(round_) for round_ in replay.uncommitted],
        "findings": [dataclasses.asdict(finding) for finding in replay.findings],
    }


def sentences(replay: TaskReplay) -> Iterator[str]:
    """Yield what a reader must not miss: what differs, what could not be recomputed, that there is nothing."""
    differs = first(replay)
    if differs:
        yield differs
    lost = _lost(replay)
    if lost:
        numbers = ", ".join(map(str, lost))
        rest = "" if differs else "; nothing is known to differ"
        yield f"not recomputed, because blobs have expired or cannot be read: round {numbers}{rest}"
    past = _past(replay)
    if past:
        rounds = f"round {past[0]}" if len(past) == 1 else f"{len(past)} rounds, the last of them round {past[-1]},"
        yield f"past the task's horizon: the updates of {rounds} are not kept any more"
    if not replay.rounds:
        yield f"no round of {replay.task} has been committed: there is no model to recompute"


def verdict(replay: TaskReplay) -> str:
    """Return in a sentence what came of it all."""
    if replay.outcome == DIFFERS:
        return f"Verdict: {replay.task} does not hold."
    count = len(replay.rounds)
    if not count:
        return "Verdict: there is nothing to verify yet."
    if replay.outcome == NOT_RECOMPUTED:
        done = count - len(_lost(replay)) - len(_past(replay))
        if status(replay) == 0:
            kept = "the one round" if done == 1 else f"each of the {done} rounds"
            same = f"{kept} whose updates are kept gives the same model, to the last bit"
            return f"Verdict: {replay.task} holds: {same}. {NOT_PROVEN}"
        rounds = f"{done} of {count} rounds of {replay.task}"
        return f"Verdict: nothing is known to be wrong, but only {rounds} were recomputed."
    rounds = "its one round" if count == 1 else f"each of its {count} rounds"
    same = f"{rounds} was recomputed and gives the same model, to the last bit"
    return f"Verdict: {replay.task} holds: {same}. {NOT_PROVEN}"


def first(replay: TaskReplay) -> str | None:
    """Return the first round that does not agree, and whose records it is; the task's account comes last."""
    for replayed in _rounds(replay):
        findings = [finding for finding in replayed.findings if finding.what != "blob"]
        if findings or (isinstance(replayed, RoundReplay) and replayed.outcome == DIFFERS):
            named = dict.fromkeys(finding.organisation for finding in findings if finding.organisation)
            who = ", ".join(named) or "the contract itself (`fabric-fl audit verify FILE` names the transaction)"
            return f"round {replayed.number} is the first that differs; the difference comes from {who}"
    return f"the task's account differs: {replay.findings[0]}" if replay.findings else None


def _lost(replay: TaskReplay) -> list[int]:
    """Return the rounds that lack a blob which somebody should still have."""
    lacking = [round_ for round_ in replay.rounds if any(finding.what == "blob" for finding in round_.findings)]
    return [round_.number for round_ in lacking if not round_.past]


def _past(replay: TaskReplay) -> list[int]:
    """Return the rounds past the task's horizon whose blobs are gone."""
    return [round_.number for round_ in replay.rounds if round_.past]


def _rounds(replay: TaskReplay) -> list[RoundReplay | UncommittedRound]:
    return sorted((*replay.rounds, *replay.uncommitted), key=lambda round_: round_.number)
