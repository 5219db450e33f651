"""The task in which everybody adds up what another one's best model is worth: who comes first creates it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from fabric_fl.blobs import BlobStore
from fabric_fl.ledger import FLLedger, LedgerFormatError, LedgerRefused
from fabric_fl.ledger.client import LONGEST_ID, with_newest_versions
from fabric_fl.ledger.display_names import all_of, listed, named
from fabric_fl.ledger.masked_weights import MaskedTasks
from fabric_fl.reporting.best_model import number_to_use
from fabric_fl.tabular.benefit.task import initial_model, is_judged, judged_number, worth_spec
from fabric_fl.tasks.taskgroup import Question, benefit_id
from fl_chaincode import canonical
from fl_chaincode.records import CANCELLED, RUNNING, WAITING, Task
from fl_chaincode.training.spec_parser import specification

_AGREED = ("trainers", "validators", "q", "model", "data", "max_examples", "quantisation")


def judging_task(ledger: FLLedger, store: BlobStore, task: Task) -> Task | None:
    """Return the task that judges the models of another one, which has ended; None where nobody judges them.

    Args:
        ledger: In the name of an organisation.
        store: Its own, where the others fetch the initial model.
        task: The other one.

    Raises:
        LedgerRefused: Somebody has created another task under this name (FL-CONFLICT).
    """
    if not _is_due(ledger, task):
        return None
    judging = Question(ledger, task.id).benefit
    number = number_to_use(ledger, task.id) if judging is None else judged_number(judging)
    return created_once(ledger, store, worth_spec(task, number), initial_model(), _AGREED)


def why_no_benefit(ledger: FLLedger, task: Task) -> str:
    """Return in a sentence why nobody may add up what a task's models are worth; "" where everybody may.

    The same organisations hold out the same records for each task. So two such sums, of five organisations and of three
    of them, tell how many records the two others have held out, and how far off their own models are. Each of the two
    takes off its own part, and reads the other's.

    Args:
        ledger: Read, never written.
        task: The one whose models would be judged.
    """
    if not _is_due(ledger, task):
        return ""
    if len(benefit_id(task.id)) > LONGEST_ID:
        return f"The combined benefit is not computed: its ID would exceed {LONGEST_ID} characters."
    judging = Question(ledger, task.id).benefit
    if judging is None:  # which model it is about plays no part here
        spec = with_newest_versions(worth_spec(task, 1), None)
        judging = specification("task", canonical.encode(dict(spec)).decode())
    elif ledger.round(judging.id, 1).status != WAITING:
        return ""
    try:
        shown = MaskedTasks(ledger).shown(judging)
    except LedgerFormatError as error:
        return f"The combined benefit is not computed: {error.message}."
    if not shown:
        return ""
    others = listed(
        [name for name in dict.fromkeys(name for case in shown for name in case.tasks) if name != judging.id]
    )
    members = [case.member for case in shown]
    why = "The combined benefit is not computed: its totals, minus those of " + others + ", would reveal what "
    told = why + all_of(members) + (" has added." if len(members) == 1 else " have added.")
    return named(told, {participant.msp_id: participant.name for participant in ledger.participants()})


def _is_due(ledger: FLLedger, task: Task) -> bool:
    """Return whether a task has ended with models that everybody may judge."""
    if not is_judged(task):
        return False
    status = ledger.status(task.id)
    return status.head.status != RUNNING and status.state != CANCELLED and bool(status.head.j)


def created_once(
    ledger: FLLedger, store: BlobStore, spec: Mapping[str, Any], initial: bytes, agreed: Sequence[str]
) -> Task:
    """Return a task that follows another one by itself, and that every participant creates if no other has yet.

    Args:
        ledger: In the name of an organisation.
        store: Its own, where the others fetch the initial model.
        spec: What tasks:Create takes.
        initial: The initial model.
        agreed: Fields that all must have written alike.

    Raises:
        LedgerRefused: Somebody has created another task under this name (FL-CONFLICT).
    """
    name = str(spec["id"])
    made = ledger.find_task(name)
    if made is None:
        store.put(initial)  # first, so that nobody reads a task whose model is nowhere
        try:
            return ledger.create_task(dict(spec))
        except LedgerRefused as refusal:
            made = ledger.find_task(name)  # another organisation was quicker
            if refusal.code != "FL-CONFLICT" or made is None:
                raise
    record = made.to_json()
    if any(record.get(field) != spec.get(field) for field in agreed):
        raise LedgerRefused(
            "FL-CONFLICT",
            f"{name} does not match the task before it: {made.sponsor} created it with other settings",
        )
    return made
