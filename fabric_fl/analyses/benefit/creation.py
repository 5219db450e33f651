"""Create the follow-up task that compares a finished task's global model with local models, unless it exists.

The task uses masking (secure aggregation), and measures the combined benefit for all organisations.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from fabric_fl.analyses.benefit.task import allows_benefit, benefit_spec, evaluated_model, initial_model
from fabric_fl.blobs import BlobStore
from fabric_fl.disclosure.sums.masked_weights import MaskedTasks
from fabric_fl.ledger import FLLedger, LedgerFormatError, LedgerRefused
from fabric_fl.ledger.client import LONGEST_ID, with_newest_versions
from fabric_fl.ledger.display_names import all_of, listed, named
from fabric_fl.ledger.taskgroup import Question, benefit_id
from fabric_fl.reporting.best_model import number_to_use
from fl_chaincode import canonical
from fl_chaincode.records import CANCELLED, RUNNING, WAITING, Task
from fl_chaincode.training.spec_parser import specification

_AGREED = ("trainers", "validators", "q", "model", "data", "max_examples", "quantisation")


def ensure_benefit_task(ledger: FLLedger, store: BlobStore, task: Task) -> Task | None:
    """Return the follow-up task that compares the global model with local ones, and create it if needed.

    The result is None unless `task` has ended with a model that may be compared.

    Args:
        ledger: The ledger, accessed as one organisation.
        store: That organisation's blob store, from which the others fetch the initial model.
        task: The finished task.

    Raises:
        LedgerRefused: A different task was created under the follow-up task's ID (FL-CONFLICT).
    """
    if not _is_due(ledger, task):
        return None
    benefit_task = Question(ledger, task.id).benefit
    number = number_to_use(ledger, task.id) if benefit_task is None else evaluated_model(benefit_task)
    return ensure_task(ledger, store, benefit_spec(task, number), initial_model(), _AGREED)


def why_no_benefit(ledger: FLLedger, task: Task) -> str:
    """Return a sentence that says why a task's global model cannot be compared with all local models; else "".

    That comparison (the combined benefit) publishes held-out errors summed over all organisations. It is rejected if
    its task ID would be too long, or if it would allow a differencing attack. Organisations hold out the same records
    for each task. So a total of five organisations, minus a total of three of them, reveals how many records the other
    two have held out, and their local models' errors. Each of the two can subtract its own sums, and read the other's.

    Args:
        ledger: The ledger, which is only read.
        task: The task whose models would be evaluated.
    """
    if not _is_due(ledger, task):
        return ""
    if len(benefit_id(task.id)) > LONGEST_ID:
        return f"The combined benefit is not computed: its ID would exceed {LONGEST_ID} characters."
    benefit_task = Question(ledger, task.id).benefit
    if benefit_task is None:  # Draft the task only to compare its settings; any model number will do.
        spec = with_newest_versions(benefit_spec(task, 1), None)
        benefit_task = specification("task", canonical.encode(dict(spec)).decode())
    elif ledger.round(benefit_task.id, 1).status != WAITING:
        return ""
    try:
        exposed = MaskedTasks.begun(ledger).exposed(benefit_task)
    except LedgerFormatError as error:
        return f"The combined benefit is not computed: {error.message}."
    if not exposed:
        return ""
    others = listed(
        [name for name in dict.fromkeys(name for case in exposed for name in case.tasks) if name != benefit_task.id]
    )
    members = [case.member for case in exposed]
    why = "The combined benefit is not computed: its totals, minus those of " + others + ", would reveal what "
    sentence = why + all_of(members) + (" has added." if len(members) == 1 else " have added.")
    return named(sentence, {participant.msp_id: participant.name for participant in ledger.participants()})


def _is_due(ledger: FLLedger, task: Task) -> bool:
    """Return whether a task has ended with a model that can be compared with the organisations' local models."""
    if not allows_benefit(task):
        return False
    status = ledger.status(task.id)
    return status.head.status != RUNNING and status.state != CANCELLED and bool(status.head.j)


def ensure_task(
    ledger: FLLedger, store: BlobStore, spec: Mapping[str, Any], initial: bytes, agreed: Sequence[str]
) -> Task:
    """Return the task with the ID in `spec` from the ledger, and create it first if it does not exist.

    Several organisations may try to create the same task at once; all of them get the one that was committed.

    Args:
        ledger: The ledger, accessed as one organisation.
        store: That organisation's blob store, from which the others fetch the initial model.
        spec: The task's specification, as the chaincode function tasks:Create takes it.
        initial: The encoded initial model.
        agreed: The fields in which an existing task must equal `spec`.

    Raises:
        LedgerRefused: A different task was created under this ID (FL-CONFLICT).
    """
    name = str(spec["id"])
    existing = ledger.find_task(name)
    if existing is None:
        store.put(initial)  # This comes first, so that no task refers to a model that cannot be fetched.
        try:
            return ledger.create_task(dict(spec))
        except LedgerRefused as refusal:
            existing = ledger.find_task(name)  # another organisation was quicker
            if refusal.code != "FL-CONFLICT" or existing is None:
                raise
    record = existing.to_json()
    # Any member can create the task first. Without masks, or with smaller groups, it would reveal each one's totals.
    groups, wanted_groups = ((each.get("masking") or {}).get("groups") for each in (record, spec))
    if groups != wanted_groups or any(record.get(field) != spec.get(field) for field in agreed):
        raise LedgerRefused(
            "FL-CONFLICT",
            f"{name} does not match the task before it: {existing.sponsor} created it with other settings",
        )
    return existing
