"""Read tasks that a newer fabric-fl created: tolerate unknown fields in listings, and reject them elsewhere."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from fabric_fl.ledger.newer_fields import known_part
from fabric_fl.ledger.transport import LedgerFormatError
from fl_chaincode import canonical
from fl_chaincode.codec import SCHEMA
from fl_chaincode.errors import FLError
from fl_chaincode.records import Task
from fl_chaincode.training.spec_parser import specification


@dataclass(frozen=True)
class NewerTask(Task):
    """A task that a newer fabric-fl created, reduced to the fields that the installed fabric-fl knows.

    Attributes:
        unknown: The names of the dropped fields, such as `training.warmup`.
    """

    unknown: tuple[str, ...] = ()


def read_listed(value: Any) -> Task:
    """Parse a task's JSON leniently: return a `NewerTask` if it has fields that the installed fabric-fl lacks."""
    try:
        return Task.from_json(value)
    except FLError:
        unknown = [] if value["schema"] == SCHEMA else ["schema"]
        known = known_part(Task, value, unknown)
        if not unknown:
            raise
        return NewerTask.from_json(known | {"schema": SCHEMA, "unknown": unknown})


def read_task(value: Any) -> Task:
    """Parse a task's JSON strictly, rejecting fields that only a newer version knows.

    Raises:
        LedgerFormatError: The task has a field that this version does not know.
    """
    task = read_listed(value)
    if isinstance(task, NewerTask):
        require_understood(task, "the task cannot be read")
    return task


def objection_to(spec: Mapping[str, Any]) -> str:
    """Return why the contract in the installed fabric-fl would reject a new task; "" if it would not."""
    try:
        specification("task", canonical.encode(dict(spec)).decode())
    except FLError as error:
        return error.message
    return ""


def require_understood(task: Task, consequence: str) -> None:
    """Raise an error if a task has a field or value that the installed fabric-fl is too old to understand.

    Args:
        task: The task, as read from the ledger.
        consequence: The start of the error message, which says what the caller therefore cannot do.

    Raises:
        LedgerFormatError: There is such a field or value. The message names the task and the field.
    """
    if isinstance(task, NewerTask):
        cause = f"this version does not know its {', '.join(task.unknown)}"
    else:
        cause = objection_to({name: value for name, value in task.to_json().items() if name != "sponsor"})
    if cause:
        raise LedgerFormatError(
            f"{consequence}, because a newer version has created {task.id}: {cause}",
            remedy="Upgrade fabric-fl, and run this again.",
        )
