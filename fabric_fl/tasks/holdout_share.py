"""Decide whether an organisation may hold out a share of its records: jobs, previews and pages use the same rule.

With a share, the published number of training records depends on their values, which noise does not cover.
"""

from __future__ import annotations

from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.sent_updates import has_update
from fabric_fl.ledger.taskgroup import Question, name_of
from fl_chaincode.records import Task


def share_finding(task: Task) -> str:
    """Return the clause that says what a share would reveal in a task with noise."""
    return (
        f"with a share as holdout, the number of records that you publish in {name_of(task)} depends on their values, "
        "and noise does not cover it"
    )


def leads_to_noise(ledger: FLLedger, task: Task, msp_id: str) -> bool:
    """Return whether a task has noise, or has the initial counts of one that the organisation joins only with noise."""
    if not kind_of(task.model.kind).is_counting:
        return task.privacy is not None
    return any(budget.purpose == task.purpose for budget in ledger.budgets(msp_id))


def has_sent(ledger: FLLedger, task: Task | str, msp_id: str) -> bool:
    """Return whether the ledger has an update of the organisation in a task, or in its initial counts."""
    question = Question.of(ledger, task)
    return any(has_update(ledger, each.id, msp_id) for each in (question.counts, question.task) if each is not None)
