"""Warnings for the creator of a new task, shared by the Python SDK, the command line and the web forms.

Add a notice that follows from the task itself to `task_notices`. One that needs the ledger belongs in
`create.checked_draft`, which all three also call. With `in_form`, remedies name the form's fields.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from fabric_fl.reporting.contributions import creation_notices
from fabric_fl.reporting.masking_notice import unrounded_metric_warning
from fabric_fl.reporting.validators import traffic_warning
from fl_chaincode.records import Task


def task_notices(task: Task, *, in_form: bool = False) -> tuple[str, ...]:
    """Return warnings for a task's creator about its scoring, payments, privacy and network traffic.

    The task need not be on the ledger yet.
    """
    notices = (
        *creation_notices(task, in_form=in_form),
        unrounded_metric_warning(task),
        traffic_warning(task, in_form=in_form),
    )
    return tuple(filter(None, notices))


def unmasked_notices(spec: Mapping[str, Any], *, in_form: bool = False) -> Iterator[str]:
    """Yield a warning if a new task does not use secure aggregation, which means that validators can read each update.

    This takes the task's fields as a mapping, because the warning must appear before the task is on the ledger. With
    `in_form`, the advice refers to the web form instead of the Python argument.
    """
    if not spec.get("masking"):
        remedy = "choose “Hide the updates”" if in_form else 'add masking={"groups": 1}'
        yield (
            f"{spec['id']} is not masked: its validators can read each organisation's update. "
            f"To hide the updates, {remedy}."
        )
