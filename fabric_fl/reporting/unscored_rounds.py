"""Say how many rounds of a task with a score exchange had no scores, and why."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from fabric_fl._util.text import count_of
from fabric_fl.aggregation.unscored import FALSE, MISSING, NO_PROBE, REPEATED, UNREADABLE, reasons_in
from fabric_fl.ledger.display_names import called, joined
from fl_chaincode.records import Settlement, Task

_OF_A_MEMBER = {
    MISSING: ("a message from ", " was missing"),
    UNREADABLE: ("a message from ", " was unreadable"),
    NO_PROBE: ("the job of ", " could not score"),
}
_OF_THE_ROUND = {FALSE: "a message was false, and nobody can tell whose", REPEATED: "the round was a repetition"}


def unscored_rounds(task: Task, settlements: Sequence[Settlement]) -> str | None:
    """Return sentences on the settled rounds whose exchange has failed; None if there are none."""
    failed = [settlement for settlement in settlements if settlement.lacking]
    if not failed:
        return None
    causes = Counter(cause for settlement in failed for cause in _causes(task, settlement))
    paid = "equally" if len(failed) == len(settlements) else "by the contributions so far"
    text = f"{len(failed)} of {count_of(len(settlements), 'round')} had no scores"
    text += f", so the trainers were paid {paid}." if task.budget else "."
    return joined(" ", [text, *(f"In {count_of(count, 'round')}, " + cause + "." for cause, count in causes.items())])


def _causes(task: Task, settlement: Settlement) -> Iterator[str]:
    """Yield what the validators have reported about a round, and whose scores have not come at all."""
    reasons = reasons_in(settlement.metrics, task.trainers)
    for reason, member in reasons.items():
        if reason in _OF_THE_ROUND:
            yield _OF_THE_ROUND[reason]
        elif reason in _OF_A_MEMBER and member is not None:
            before, after = _OF_A_MEMBER[reason]
            yield before + called(member) + after
    for validator in settlement.lacking or ():
        if not reasons or (validator not in settlement.scorers and validator not in reasons.values()):
            yield "the scores of " + called(validator) + " were missing"
